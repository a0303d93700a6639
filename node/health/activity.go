package health

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Planned work that takes longer than this is a problem.
const (
	handoverLimit = 7 * time.Second  // until the target of a switchover commits
	rejoinLimit   = 30 * time.Second // from its promotion until all standbys are synchronous again
	restartLimit  = time.Minute      // for each instance of a rolling restart
	changeLimit   = 30 * time.Second // until a change is in effect, or its restart or copy has begun
	admitLimit    = 10 * time.Second // until an added standby is admitted, and its copy has outlasted the refused one
)

// handoverEffects are the problems that every switchover causes for a moment.
var handoverEffects = []model.ProblemCode{
	codeSwitchoverRunning,
	codePromotionRunning,
	codePrimaryClosed,
	codeCommitsBlocked,
}

// rejoinEffects are the problems that instances have while they restart or change their roles.
var rejoinEffects = []model.ProblemCode{
	codeStandbyFailed,
	codeStandbyStarting,
	codeStandbyNotStreaming,
	codeStandbyNotCandidate,
	codeStandbyNotSynchronous,
	codeSyncStandbyMissing,
	codeSyncCountDiffers,
	codeSyncRuleChanging,
	codeSpecPending,
	codeLimitsRaised,
	codeCollationsUnknown,
	codeInstanceRestarting,
	codeRestartRequested,
	codeRestartPending,
}

// changeEffects are the problems that say only that a changed manifest is not in effect yet.
var changeEffects = []model.ProblemCode{
	codeSpecPending,
	codeRestartPending,
	codeModeChanging,
	codeSyncCountDiffers,
	codeSyncRuleChanging,
	codeInstancesSurplus,
	codeInstanceLeaving,
}

// takeActivity removes and returns the problems that planned work explains.
func (h *Check) takeActivity() (activity []api.Problem) {
	if len(h.Problems) == 0 || h.Leadership == nil || h.showsFault() {
		return nil
	}

	expected := h.expectedEffects()
	var rest []api.Problem
	for _, p := range h.Problems {
		if (slices.Contains(expected, p.Code) || h.concernsNewcomer(p)) && !p.NeedsOperator {
			activity = append(activity, p)
		} else {
			rest = append(rest, p)
		}
	}
	h.Problems = rest
	return activity
}

// showsFault reports whether anything is wrong that planned work does not cause.
func (h *Check) showsFault() bool {
	for _, i := range h.Instances {
		if !i.Added.IsZero() && h.Now.Sub(i.Added).Abs() < admitLimit && h.live[i.Incarnation].LastError != "" {
			continue
		}

		live, reported := h.live[i.Incarnation]
		comesOrGoes := !reported && (h.isJoining(i) || i.Desired == model.DesiredRemoved)
		if (h.Unreachable(i.Incarnation) && !comesOrGoes) || live.Problem != "" || live.LastError != "" || i.Reinit {
			return true
		}
	}
	return slices.ContainsFunc(h.Problems, func(p api.Problem) bool { return p.RootCause })
}

// expectedEffects returns the codes of the problems that the planned work in progress may cause.
func (h *Check) expectedEffects() (codes []model.ProblemCode) {
	age, switched := h.switchoverAge()
	if switched && age < handoverLimit {
		codes = append(codes, handoverEffects...)
	}
	if (switched && age < rejoinLimit) || h.isRestarting() {
		codes = append(codes, rejoinEffects...)
		for _, rules := range h.Features {
			codes = append(codes, rules.Passing...)
		}
	}

	if h.isRecent(h.Cluster.Status.Changed) {
		codes = append(codes, changeEffects...)
		if h.Unplaced == "" {
			codes = append(codes, codeInstancesUnplaced)
		}
	}
	if slices.ContainsFunc(h.Operations, func(op model.Operation) bool {
		return op.Kind == model.OpRestart && h.isRecent(op.Created)
	}) {
		codes = append(codes, codeRestartRequested)
	}
	if h.isGrowing() {
		codes = append(codes, codeSyncStandbyMissing, codeSyncCountDiffers, codeSyncRuleChanging)
	}
	return codes
}

func (h *Check) isRecent(t time.Time) bool {
	return !t.IsZero() && h.Now.Sub(t).Abs() < changeLimit // another host's clock may be ahead
}

// isJoining reports whether i was added to a serving cluster, and is on time. Its copy needs no limit, because one that
// stalls ends with an error.
func (h *Check) isJoining(i *model.Instance) bool {
	return h.isRecent(i.Added) || (!i.Added.IsZero() && h.live[i.Incarnation].State == api.StateCreating)
}

// concernsNewcomer reports whether p says only that an added standby has not joined yet.
func (h *Check) concernsNewcomer(p api.Problem) bool {
	if !slices.Contains(rejoinEffects, p.Code) && p.Code != codeStandbyUnreachable { // until its first report
		return false
	}
	return slices.ContainsFunc(h.Instances, func(i *model.Instance) bool {
		return i.Name == p.Instance && i.Incarnation != h.Leadership.Primary && h.isJoining(i)
	})
}

// isGrowing reports whether instances are being added, and the sync rule suffices for those that were there before.
func (h *Check) isGrowing() bool {
	before := 0
	adding := h.isRecent(h.Cluster.Status.Changed) && len(h.Instances) < h.Cluster.Spec.Instances && h.Unplaced == ""
	for _, i := range h.Instances {
		if h.isJoining(i) {
			adding = true
		} else {
			before++
		}
	}
	return adding && h.Leadership.Rule.Acks >= h.Cluster.Spec.Durability.Acks(before)
}

// switchoverAge returns the time since the switchover of the current epoch began, or false if there is none. It is 0
// until the old primary has stopped: if that takes too long, the switchover becomes an election.
func (h *Check) switchoverAge() (time.Duration, bool) {
	l := h.Leadership
	if l.Phase == model.Recruiting {
		return 0, l.Switchover != nil && l.Switchover.Timeout > 0 && !l.Switchover.Released
	}

	for _, r := range slices.Backward(l.History) {
		if r.Epoch == l.Epoch && r.CleanShutdown {
			return r.Durations.Election + h.Now.Sub(r.At).Abs(), true // another host's clock may be ahead
		}
	}
	return 0, false
}

// isRestarting reports whether a rolling restart is running, and on time.
func (h *Check) isRestarting() bool {
	limit := time.Duration(len(h.Instances)) * restartLimit
	return slices.ContainsFunc(h.Maintenance.Rollouts, func(r model.Rollout) bool {
		running := r.Cluster == h.Cluster.Name && r.Work == model.WorkRestart && r.Running
		return running && r.Failure == "" && h.Now.Sub(r.Started).Abs() < limit
	})
}
