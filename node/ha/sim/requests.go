package sim

import (
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// requestLeaderChange submits a switchover or failover request to the Raft leader and reports whether it
// could.
func (w *World) requestLeaderChange(f Fault, h int) bool {
	s := w.raft.leader
	if f == LossyFailover && w.anyPrimary() { // operators accept data loss only if the old primary is dead
		return false
	}
	// In phase Unknown, runOperator makes the requests.
	if s < 0 || !w.hosts[s].leads || w.hosts[s].controller.request != nil ||
		w.raft.latest().leadership.Phase == model.Unknown {
		return false
	}
	r := &ha.Request{
		To: w.raft.latest().incarnation(h), Failover: f != Switchover, AllowDataLoss: f == LossyFailover,
		OldPrimaryIsDead: f == LossyFailover,
	}
	if f == Switchover && w.intN(2) == 0 {
		r.To = ""
	}
	c := &w.hosts[s].controller
	c.request, c.requestedAt = r, w.now
	return true
}

// anyPrimary reports whether any PostgreSQL is running as a primary, open or closed.
func (w *World) anyPrimary() bool {
	return slices.ContainsFunc(w.hosts, func(x host) bool { return x.pg.primary })
}

// requestRestart requests a restart of the standby on h, as a rolling restart does.
func (w *World) requestRestart(h int) bool {
	now := w.raft.latest()
	if h >= len(now.instances) || w.raft.leader < 0 || now.leadership.Primary == now.instances[h].Incarnation {
		return false
	}
	instances := append([]model.Instance(nil), now.instances...)
	instances[h].Restart++
	w.raft.amend(state{leadership: now.leadership, instances: instances})
	w.replicate(w.raft.leader)
	return true
}

func (w *World) setPaused(paused bool) {
	now := w.raft.latest()
	if w.raft.leader < 0 && paused || now.leadership.Paused == paused {
		return
	}
	l := now.leadership
	l.Paused = paused
	w.raft.commit(state{leadership: l, instances: now.instances})
	if w.raft.leader >= 0 {
		w.replicate(w.raft.leader)
	}
}
