package rollout

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

const (
	// errorTimeout is how long an instance may keep failing before the rollout counts as failed.
	errorTimeout = 30 * time.Second
	// stepTimeout is how long a step may take before the rollout fails and gives up its worker.
	stepTimeout = 15 * time.Minute
)

// Progress is the observed state of a cluster that has a stored rollout.
type Progress struct {
	Cluster  *model.Cluster
	Changes  []string      // that are pending now; see model.RestartCauses.Changes
	Leaving  bool          // the primary has yet to leave its host
	Obstacle string        // why the restart is not finished; empty if it is
	Error    string        // with which an instance keeps failing
	Refusal  string        // why the instance that is next could not start again
	Idle     time.Duration // since the rollout began or took its last step
}

// Begin returns r as running with the given changes. An earlier failure is kept until the retry succeeds, unless the
// manifest has been corrected and the changes are different ones.
func Begin(r model.Rollout, c *model.Cluster, changes []string, now time.Time) model.Rollout {
	failedBefore := func(change string) bool { return slices.Contains(r.Changes, change) }
	if r.Failure == "" || (c.Status.Rollback == nil && len(changes) > 0 && !slices.ContainsFunc(changes, failedBefore)) {
		r.Changes = changes
		r.Failure = ""
	}
	return r.Start(now)
}

// Review returns the next state of a stored rollout, and whether it differs from r. A failure is recorded as early as
// possible, to hold back other clusters, but the rollout keeps running until the cluster is consistent again or a step
// times out or is refused. After that, the remaining steps wait for a window again.
func Review(r model.Rollout, p Progress) (next model.Rollout, changed bool) {
	next = r
	c := p.Cluster
	switch {
	case c.Spec.Instances == 0: // the next start applies everything
		next.Running = false
		next.Now = false
		next.Failure = ""
	case r.Running && c.Status.Rollback != nil && c.Revision > r.Revision:
		next.Failure = c.Status.Rollback.Summary() + ": " + c.Status.Rollback.Reason
		return next, true
	case p.Obstacle == "":
		next.Running = false
		next.Now = r.Now && p.Leaving
		if c.Status.Rollback == nil {
			next.Failure = ""
		}
	case !r.Running:
	case p.Refusal != "":
		next.Running = false
		next.Now = false
		next.Failure = p.Refusal
	case p.Idle >= stepTimeout:
		next.Running = false
		next.Now = false
		if r.Failure == "" {
			next.Failure = fmt.Sprintf("no progress for %.0f minutes: %s", stepTimeout.Minutes(), p.Obstacle)
		}
	case r.Failure != "" || r.Dismissed:
	case p.Idle >= errorTimeout && p.Error != "":
		next.Failure = p.Error
	default: // changes that were applied meanwhile join this restart
		for _, change := range p.Changes {
			if !slices.Contains(next.Changes, change) {
				next.Changes = append(slices.Clip(next.Changes), change)
			}
		}
	}

	changed = next.Running != r.Running || next.Now != r.Now || next.Failure != r.Failure ||
		len(next.Changes) != len(r.Changes)
	return next, changed
}
