package standby

import (
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// UpstreamName returns the application_name with which an instance follows. It changes with the upstream, and is no
// member name, so it can never count as a synchronous standby.
func UpstreamName(v *ha.InstanceView, source model.Standby) string {
	if FollowsSource(v, source) {
		return leaderName(v.Self.Name)
	}
	return followerName(v.Leadership.Primary)
}

func leaderName(instance string) string { return "pgctl-" + instance }

func followerName(leader model.Incarnation) string { return "pgctl-via-" + string(leader) }

// FollowsSource reports whether an instance gets its data from the source itself, and not from the standby leader. All
// instances read a repository: they have no role in common with which they could log in to each other.
func FollowsSource(v *ha.InstanceView, source model.Standby) bool {
	return v.Leadership.Primary == v.Self.Incarnation || !source.Streams()
}

// Act is like [ha.Act] for a cluster in the phase model.Following. The steps Clone and Follow then refer to the source
// or the standby leader, and Start with Upstream keeps what Follow has configured.
func Act(v ha.InstanceView, source model.Standby) []ha.Step {
	l := v.Leadership
	s := v.Postgres
	if steps := ha.Act(v); steps != nil { // those that apply in every phase
		return steps
	}

	isLeader := l.Primary == v.Self.Incarnation
	switch {
	case s.Busy != "" || (v.Self.Desired != model.DesiredRunning && !isLeader) || v.Self.Desired == model.DesiredStopped:
		return nil
	case v.Local.Promise > l.Epoch || v.Local.Rule != nil: // it has been promoted; the store is stale
		return nil
	case s.Primary:
		return []ha.Step{{Action: ha.Stop, Timeout: ha.FailoverStopTimeout, Reason: "instance was promoted outside pgctl"}}
	case s.DirectoryError != "" || Lost(&v) != "":
		return nil
	case !source.Enabled() && isLeader: // detach and report the end of WAL, as in an election
		v.Leadership.Phase = model.Recruiting
		v.Leadership.Primary = ""
		return ha.Act(v)
	case !source.Enabled():
		return nil
	}
	return follow(&v, source)
}

func follow(v *ha.InstanceView, source model.Standby) []ha.Step {
	l := &v.Leadership
	s := &v.Postgres
	hasLeader := slices.ContainsFunc(v.Members, func(m model.Instance) bool { return m.Incarnation == l.Primary })
	hasUpstream := l.Primary == v.Self.Incarnation || (hasLeader && l.Serving)
	switch {
	case s.Directory == ha.NoDirectory && hasUpstream:
		return []ha.Step{{Action: ha.Clone, Reason: "instance has no data directory"}}
	case s.Directory == ha.NoDirectory:
		return nil
	case s.Upstream != UpstreamName(v, source) && hasLeader:
		return []ha.Step{{Action: ha.Follow, Reason: "the cluster is a standby of " + source.String()}}
	case s.State == ha.Down:
		return []ha.Step{{Action: ha.Start, Standby: true, Upstream: true, Reason: "standby is down"}}
	case s.State != ha.Running || s.NeedsWAL:
		return nil
	case v.Self.Restart > v.Local.Restarted:
		return []ha.Step{{Action: ha.Restart, Timeout: ha.PlannedStopTimeout, Reason: "restart requested"}}
	}

	var slots []string
	for _, m := range v.Members {
		if m.Incarnation != v.Self.Incarnation && m.Desired != model.DesiredRemoved {
			slots = append(slots, m.Incarnation.Slot())
		}
	}
	slices.Sort(slots)
	if !slices.Equal(slots, s.Slots) {
		return []ha.Step{{Action: ha.ReconcileSlots, Slots: slots, Reason: "replication slots do not match the members"}}
	}
	return nil
}

// Lost returns why an instance that was stopped after a promotion outside pgctl must be reinitialized, or "".
func Lost(v *ha.InstanceView) string {
	if s := &v.Postgres; s.State == ha.Down && !s.StandbySignal && v.Local.Promise <= v.Leadership.Epoch {
		return "it was promoted outside pgctl"
	}
	return ""
}

// Diverged reports whether a standby that has replayed up to own has WAL that an upstream on a later timeline lacks.
func Diverged(own model.Position, upstream model.Timeline, history model.TimelineHistory) bool {
	end, shared := history.EndOf(own.Timeline)
	return own.Timeline < upstream && (!shared || own.LSN > end)
}
