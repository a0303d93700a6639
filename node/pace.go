package node

import (
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

const (
	fastestPoll = 5 * time.Millisecond  // while nothing but its members' first answers keeps a leader from being steady
	fastPoll    = 10 * time.Millisecond // while Postgres is about to get somewhere by itself; a look costs less than 1 ms
	slowPoll    = 50 * time.Millisecond // while others, or a step that wakes the loop at its end, are waited for
)

// pollInterval is how long to wait before looking again. In an election every host would otherwise spend its
// processors on looking, when Postgres needs them.
func (a *agent) pollInterval(v ha.InstanceView) time.Duration {
	l, s, busy := v.Leadership, v.Server, a.op != nil
	switch {
	case l.Phase == model.Steady && !busy:
		return ha.Rest(&v, a.idleFor())
	case busy && (s.State == ha.Running || a.op.task.Do == ha.Stop): // a stop tells when the log has its end
		return slowPoll
	case l.Phase == model.Promoting && l.Primary == v.Self.Incarnation && s.Primary:
		return fastestPoll
	case v.TakesOver(), // as soon as it has the end of the old leader's log
		s.State == ha.Starting, // it recovers
		l.Phase == model.Promoting && l.Primary == v.Self.Incarnation,                                 // its members connect and flush
		!s.Primary && s.State == ha.Running && s.Receiver == "" && v.Local.Promise < l.Epoch && !busy: // its end of log has to settle
		return fastPoll
	}
	return slowPoll
}
