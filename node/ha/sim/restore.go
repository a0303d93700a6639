package sim

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// Two timelines with the same ID and fork point are indistinguishable if the store knows neither. Walks with
// StoreRestored therefore exclude ExternalPromotion, and stop restoring once a timeline ID may have been
// reused.

// restoreStore reverts the store to an earlier, usually recent, version, like "pgctl system raft restore".
func (w *World) restoreStore() bool {
	last := w.raft.last()
	if w.raft.leader < 0 || last < 1 || w.timelineReused {
		return false
	}
	back := 1 + w.intN(4)
	if w.intN(3) == 0 {
		back = 1 + w.intN(last)
	}
	saved := w.raft.versions[max(0, last-back)]
	if saved.leadership.SystemID == "" { // nothing was acknowledged yet
		return false
	}
	old := w.raft.latest().leadership
	saved.leadership.Phase, saved.leadership.CatchUp = model.Unknown, nil
	w.tracef(-1, "the store is restored: version %d of %d", max(0, last-back), last)
	w.raft.commit(saved)
	w.observeLeadership(old, w.raft.latest().leadership)
	w.oracle.losslessChoice, w.restored = "", true
	w.replicate(w.raft.leader)
	for s := range servers {
		w.hosts[s].controller.request = nil // pending requests do not survive a restore
	}
	return true
}

// newerThan reports whether an incarnation may have data that the store does not know about, in which case it
// must not be stopped. It mirrors the check in node/instance/incarnations.go.
func newerThan(local *ha.Local, l *model.Leadership) bool {
	return local.SystemID == l.SystemID && (local.NewerThan(l) || l.Phase == model.Unknown)
}

// runOperator models an operator who resolves phase Unknown after a store restore: compare WAL positions,
// possibly stop other primaries, and fail over to the most advanced instance. Deciding while a host is
// unreachable can lose data.
func (w *World) runOperator() {
	now := w.raft.latest()
	if now.leadership.Phase != model.Unknown || now.leadership.Revert != nil {
		return
	}
	if w.intN(40) > 0 && (w.Faults != nil || w.intN(4) > 0) {
		return
	}
	s := w.raft.leader
	if s < 0 || !w.hosts[s].leads || w.hosts[s].controller.request != nil {
		return
	}
	best, all, unready := -1, true, false // unready: an instance's end of WAL will remain unknown
	for h := range w.Instances {
		x := &w.hosts[h]
		knows := x.up && x.daemon && x.ready && x.frozenUntil <= w.now && x.applied == w.raft.last()
		if x.pg.primary && !knows {
			return // the operator cannot confirm that this primary has stopped
		}
		if !knows || !x.pg.exists || x.pg.incarnation != now.incarnation(h) || x.agent.lostReason != "" ||
			x.pg.rewinding || x.disk.local.RewindEpoch != 0 {
			all, unready = false, unready || x.disk.local.Rewound
			continue
		}
		if best < 0 || w.reportedEnd(best).Compare(w.reportedEnd(h)) < 0 {
			best = h
		}
	}
	if best < 0 || !all && w.intN(4) > 0 && w.Faults != nil {
		return
	}
	stops := w.intN(2) == 0
	for h := range w.Instances {
		if p := &w.hosts[h].pg; h != best && p.primary && stops {
			w.tracef(h, "stopped by the operator")
			w.exitPostgres(h, false, false)
		}
	}
	w.oracle.losslessChoice = now.incarnation(best)
	for _, a := range w.oracle.acked {
		if p := &w.hosts[best].pg; !p.wal.has(a.id, a.position) || a.position > p.flushed { // unflushed WAL can be lost
			w.oracle.losslessChoice = ""
		}
	}
	w.count("an operator says who leads")
	w.tracef(best, "chosen as primary by the operator (all WAL positions known: %v)", all)
	c := &w.hosts[s].controller
	c.request = &ha.Request{To: now.incarnation(best), Failover: true, AllowDataLoss: unready, OldPrimaryIsDead: stops}
	c.requestedAt = w.now
}

// reportedEnd returns the end of WAL that h will eventually report. A permanently stalled disk flushes
// nothing more.
func (w *World) reportedEnd(h int) model.Position {
	p := &w.hosts[h].pg
	if w.Permanent == PermanentDiskStall && w.broken == h+1 {
		return p.wal.position(p.flushed)
	}
	return p.wal.position(p.wal.end())
}
