package node

import (
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

const (
	fastestPoll = 5 * time.Millisecond  // a promoted primary waits only for its standbys' first replies
	fastPoll    = 10 * time.Millisecond // PostgreSQL is about to change state; one poll costs under 1 ms
	slowPoll    = 50 * time.Millisecond // waiting for other hosts, or for a step that wakes the loop

	usualStartTime = time.Second // of a standby that was stopped cleanly
)

// pollInterval returns the delay until the next observation. Only instances on the critical path poll
// quickly, so that an election leaves the CPU to PostgreSQL.
func (a *agent) pollInterval(v ha.InstanceView) time.Duration {
	l := v.Leadership
	s := v.Postgres
	busy := a.op != nil

	switch {
	case s.Directory == ha.NoDirectory && (l.Phase == model.Bootstrapping || a.queued.ticket != nil):
		return ha.IdlePollInterval // the queue, the step or the store wakes the loop
	case a.startTurn != nil && !a.startTurn.Admitted():
		return ha.CalmInterval
	case a.queued.ticket != nil && l.Phase == model.Steady:
		return ha.HeartbeatInterval
	case s.Opening && s.State == ha.Running && !busy: // PostgreSQL has been told to reload
		return fastPoll
	case l.Phase == model.Following && (s.Upstream != "" || s.State != ha.Running):
		return ha.HeartbeatInterval
	case l.Phase == model.Steady && !busy && a.isAboutToFollow(v): // a primary that has restarted too waits for that
		return fastPoll
	case l.Phase == model.Steady && !busy:
		return ha.PollInterval(&v, a.idleFor())
	case busy && (s.State == ha.Running || a.op.task.Action == ha.Stop): // Stop notifies the loop once the WAL is complete
		return slowPoll
	case followsCandidate(&v):
		return ha.HeartbeatInterval
	case l.Phase == model.Promoting && l.Primary == v.Self.Incarnation && s.Primary:
		return fastestPoll
	case v.AwaitsFinalWAL(), // waiting for the old primary's final WAL
		s.State == ha.Starting, // in recovery
		l.Phase == model.Promoting && l.Primary == v.Self.Incarnation: // waiting for standbys to connect and flush
		return fastPoll
	case !s.Primary && s.State == ha.Running && s.Receiver == "" && v.Local.Promise < l.Epoch && !busy:
		// A detached standby can promise as soon as its end of WAL is stable.
		return fastPoll
	}
	return slowPoll
}

// followsCandidate reports whether a standby has done its part in a promotion. The candidate reports what it flushes.
func followsCandidate(v *ha.InstanceView) bool {
	l := &v.Leadership
	return l.Phase == model.Promoting && l.Primary != v.Self.Incarnation && v.Postgres.State == ha.Running &&
		!v.Postgres.NeedsWAL && v.Postgres.Upstream == v.Self.Incarnation.MemberName(l.Epoch)
}

// expectsWakeup reports whether a step is running that wakes the loop as soon as there is something to report.
func (a *agent) expectsWakeup() bool {
	if a.op == nil {
		return false
	}
	switch a.op.task.Action {
	case ha.Detach, ha.RecordPromise, ha.Follow:
		return true
	case ha.Promote: // standbys can attach once replay has ended, and their replies count once it is a primary
		return a.observed.ReplayDone
	}
	return false
}

// mayAwaitChange reports whether an instance without a step needs a query only after a sign of change. Signs of WAL
// can be missed, so that excludes switchovers and catch-ups, which wait for it, and elections that judge a lag.
func mayAwaitChange(l *model.Leadership, primary bool) bool {
	switch {
	case primary:
		return l.Phase == model.Promoting
	case l.Switchover != nil || l.CatchUp != nil:
		return false
	case l.Phase == model.Recruiting:
		return !l.UsesLease()
	}
	return l.Phase == model.Promoting || (l.Phase == model.Steady && l.Serving)
}

// awaitsEndOfWAL reports whether a detached standby has yet to be seen at the end of its WAL, which takes two
// observations.
func awaitsEndOfWAL(s *ha.PostgresStatus) bool {
	return s.State == ha.Running && !s.Primary && s.Upstream == "" && !s.ReplayDone
}

// isAboutToFollow reports whether a standby has just been started, and has no upstream yet.
func (a *agent) isAboutToFollow(v ha.InstanceView) bool {
	justStarted := a.launchedAt != 0 && a.node.Clock()-a.launchedAt < usualStartTime
	return justStarted && v.Leadership.Primary != v.Self.Incarnation && v.Postgres.Upstream == ""
}
