// Package wait polls the REST API until an asynchronous operation completes, and reports its progress.
package wait

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// Waiter waits for clusters and hosts to reach a state. All exported fields are required.
type Waiter struct {
	Client  *client.Client
	Timeout time.Duration // limit for each wait
	// Progress prints one line. It may be called concurrently.
	Progress func(format string, args ...any)

	pastEpoch model.Epoch            // events of this epoch and earlier ones are not reported
	hide      func(model.Event) bool // if not nil, selects further events that are not reported
	interval  time.Duration          // between polls; 0 means 250 ms
}

// Condition reports whether a wait is over and, if not, describes the current state to the user.
type Condition func(context.Context) (done bool, state string, err error)

// Until polls done until it reports true, and meanwhile reports the events after the given store index for the named
// cluster, or all events if name is empty. It retries CodeUnavailable errors and returns any other. On timeout it
// returns CodeUnavailable with the last state.
func (w Waiter) Until(ctx context.Context, name string, after uint64, done Condition) error {
	ctx, cancel := context.WithTimeout(ctx, w.Timeout)
	followed := make(chan struct{})
	go func() {
		defer close(followed)
		_ = w.Client.FollowEvents(ctx, name, after, func(e model.Event) error {
			if (e.Epoch == 0 || e.Epoch > w.pastEpoch) && (w.hide == nil || !w.hide(e)) {
				w.Progress("%s  %s", e.At.Local().Format("15:04:05"), FormatEvent(e))
			}
			return nil
		})
	}()
	defer func() { cancel(); <-followed }()
	state, reportedAt, ticker := "", time.Now(), time.NewTicker(cmp.Or(w.interval, 250*time.Millisecond))
	defer ticker.Stop()
	for {
		finished, text, err := done(ctx)
		if err != nil && model.CodeOf(err) != model.CodeUnavailable && ctx.Err() == nil {
			return err
		}
		if finished {
			return nil
		}
		if err != nil {
			text = model.Message(err)
		}
		if ctx.Err() != nil {
			text = state
		}
		if text != state || time.Since(reportedAt) > 10*time.Second {
			state, reportedAt = text, time.Now()
			w.Progress("%s  %s", reportedAt.Format("15:04:05"), strings.TrimPrefix(name+": "+state, ": "))
		}
		select {
		case <-ctx.Done():
			if ctx.Err() == context.DeadlineExceeded {
				subject := ""
				if name != "" {
					subject = "cluster " + name + " is "
				}
				return model.Errorf(model.CodeUnavailable, "%snot ready after %s: %s", subject, w.Timeout, state).
					WithHint("the operation continues; see %s", strings.TrimSpace("pgctl status "+name))
			}
			return ctx.Err()
		case <-ticker.C:
		}
	}
}

// heartbeatGracePeriod is how long a daemon may lack heartbeat data because it has just started.
const heartbeatGracePeriod = 5 * time.Second

// Healthy waits until a cluster is healthy, or stopped on request, as of the given store index or later. It fails as
// soon as only problems remain that waiting does not resolve. It waits for planned work to get its turn, but not for a
// maintenance window.
func (w Waiter) Healthy(ctx context.Context, name string, after uint64) error {
	var stuck error
	err := w.Status(ctx, name, after, func(c api.ClusterStatus) (over bool) {
		over, stuck = outcome(c)
		return over
	})
	return cmp.Or(err, stuck)
}

// outcome reports whether the wait for a cluster to become healthy is over and, if so, whether it has failed.
func outcome(c api.ClusterStatus) (over bool, err error) {
	switch m := c.Maintenance; {
	case m.WaitsFor(model.WaitFailure):
		return true, model.Errorf(model.CodeRefused, "%s: %s", c.Name, m.Summary).WithHint("%s", m.Hint(c.Name))
	case m.WaitsFor(model.WaitWorkers):
		return false, nil
	}
	err = stuckError(c)
	return err != nil || c.Health == api.LevelHealthy || c.Health == api.LevelStopped, err
}

// stuckError returns a cluster's first problem if all of them need an operator, and otherwise nil.
func stuckError(c api.ClusterStatus) error {
	if len(c.Problems) == 0 || slices.ContainsFunc(c.Problems, func(p api.Problem) bool { return !p.NeedsOperator }) {
		return nil
	}
	p := c.Problems[0]
	return model.Errorf(model.CodeRefused, "%s: %s: %s", c.Name, p.Message, p.Reason).WithHint("%s", p.Hint)
}

// Status waits until ok accepts a cluster's status as of the given store index or later. It fails if the daemon has
// no heartbeat data, which only Raft servers receive.
func (w Waiter) Status(ctx context.Context, name string, after uint64, ok func(api.ClusterStatus) bool) error {
	began := time.Now()
	return w.Until(ctx, name, after, func(ctx context.Context) (bool, string, error) {
		status, err := w.Client.Status(ctx, name, client.ReadOptions{})
		if err := requireHeartbeats(status.ClusterStatus, began); err != nil {
			return false, "", err
		}
		finished := !status.NoHeartbeats && status.Index >= after && ok(status.ClusterStatus)
		if finished {
			w.Progress("%s: %s", name, describe(status.ClusterStatus))
		}
		return finished, describe(status.ClusterStatus), err
	})
}

// describe returns the summary of c, and what its planned work waits for.
func describe(c api.ClusterStatus) string {
	if m := c.Maintenance; m != nil && m.Wait != nil {
		return c.Summary + "; pending work " + m.Wait.Message
	}
	return c.Summary
}

// requireHeartbeats returns an error if c is not based on heartbeats although the grace period since began is over.
func requireHeartbeats(c api.ClusterStatus, began time.Time) error {
	if !c.NoHeartbeats || time.Since(began) <= heartbeatGracePeriod {
		return nil
	}
	return model.Invalid("address", "cannot determine health: this daemon has no heartbeat data").
		WithHint("the operation continues; connect to one of the hosts listed by pgctl servers")
}

// NewPrimary waits until a cluster has a primary that is open to clients in an epoch later than the given one, and
// returns that instance.
func (w Waiter) NewPrimary(ctx context.Context, name string, after uint64, epoch model.Epoch) (model.Instance, error) {
	var primary model.Instance
	w.pastEpoch = epoch // the last event of the previous change of primary may be recorded only now
	err := w.Until(ctx, name, after, func(ctx context.Context) (bool, string, error) {
		detail, err := w.Client.Cluster(ctx, name, client.ReadOptions{})
		if err != nil || detail.Leadership == nil || detail.Leadership.Epoch <= epoch {
			return false, "waiting for a new epoch", err
		}
		l := detail.Leadership
		i := slices.IndexFunc(detail.Instances, func(i api.InstanceDetail) bool { return i.Incarnation == l.Primary })
		if i < 0 {
			return false, "waiting for a new primary to be elected", nil
		}
		primary = detail.Instances[i].Instance
		live := detail.Instances[i].Live
		if l.Phase == model.Following {
			w.Progress("%s: %s is the standby leader", name, primary.Name)
			return true, "", nil
		}
		if l.Phase != model.Steady || live == nil || !live.Open || live.Role != api.RolePrimary {
			return false, primary.Name + " was elected, but does not accept connections yet", nil
		}
		w.Progress("%s: %s is primary in epoch %d and accepts connections", name, primary.Name, l.Epoch)
		return true, "", nil
	})
	return primary, err
}

// Drained waits until the named host has no instances other than those of deleted clusters, whose data is only
// retained.
func (w Waiter) Drained(ctx context.Context, name string) error {
	var kept []string
	err := w.Until(ctx, "", 0, func(ctx context.Context) (bool, string, error) {
		out, err := w.Client.Hosts(ctx, client.ReadOptions{})
		at := slices.IndexFunc(out.Hosts, func(h api.HostDetail) bool { return h.Name == name })
		if err != nil || at < 0 {
			return false, "", err
		}
		all, err := w.Client.Clusters(ctx, client.ReadOptions{})
		if err != nil {
			return false, "", err
		}
		var left []string
		kept = nil
		for _, instance := range out.Hosts[at].Instances {
			deleted := func(c api.ClusterSummary) bool {
				return c.Deleted && c.Name+"-" == instance[:strings.LastIndexByte(instance, '-')+1]
			}
			if slices.ContainsFunc(all.Clusters, deleted) {
				kept = append(kept, instance)
			} else {
				left = append(left, instance)
			}
		}
		return len(left) == 0, fmt.Sprintf("%s still has %s", name, strings.Join(left, ", ")), nil
	})
	if err == nil && len(kept) > 0 {
		w.Progress("%s retains data of deleted clusters: %s (remove it with pgctl delete NAME --keep 0s)",
			name, strings.Join(kept, ", "))
	}
	return err
}

const electionTimeout = 10 * time.Second

// ForElection gives a cluster up to ten seconds to finish an ongoing or imminent election. It reports no error: if
// the cluster still has no open primary, the caller's next request fails with the reason.
func ForElection(ctx context.Context, c *client.Client, name string) {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	for ctx.Err() == nil {
		detail, err := c.Cluster(ctx, name, client.ReadOptions{})
		if err != nil || detail.Leadership == nil {
			return
		}
		isOpenPrimary := func(i api.InstanceDetail) bool {
			return i.Incarnation == detail.Leadership.Primary && (i.Live == nil || i.Live.Open && i.Live.AgeMs < 1000)
		}
		if detail.Leadership.Phase.Stable() && slices.ContainsFunc(detail.Instances, isOpenPrimary) {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// FormatEvent formats an event's subject, severity and message as one line, without the time.
func FormatEvent(e model.Event) string {
	subject := cmp.Or(e.Instance, e.Cluster, e.Host)
	if e.Severity == model.SeverityInfo {
		return fmt.Sprintf("%-16s %s", subject, e.Message)
	}
	return fmt.Sprintf("%-16s %s: %s", subject, e.Severity, e.Message)
}
