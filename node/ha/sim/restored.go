package sim

import (
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// Two timelines of one number that began at one place, and of which the store knows neither, nobody can tell apart. So in
// walks with this fault nobody promotes by hand, and what was given out again is not forgotten again.

// restoreStore puts an earlier state of the store in place of the present one, as pgctl snapshot restore does: mostly what
// was saved a moment ago, sometimes long ago.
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
		w.hosts[s].controller.request = nil // nobody waits for the answer any more
	}
	return true
}

// newerThan says whether a life that runs may hold what the store has not heard of: then nobody stops it. As cmd's.
func newerThan(saved *ha.Local, l *model.Leadership) bool {
	return saved.SystemID == l.SystemID && (saved.Beyond(l) || l.Phase == model.Unknown)
}

// runOperator is what a person does about a cluster whose store was restored, where its leader does not prove itself: see where
// every log ends, perhaps stop a leader that is not to go on, and say that the furthest instance leads. Whoever decides while a host
// is silent accepts loss.
func (w *World) runOperator() {
	now := w.raft.latest()
	if now.leadership.Phase != model.Unknown || w.intN(40) > 0 && (w.Faults != nil || w.intN(4) > 0) {
		return
	}
	s := w.raft.leader
	if s < 0 || !w.hosts[s].leads || w.hosts[s].controller.request != nil {
		return
	}
	best, all, unready := -1, true, false // unready: where one log ends will not be known, and has to be given up
	for h := range w.Instances {
		x := &w.hosts[h]
		knows := x.up && x.daemon && x.ready && x.frozenUntil <= w.now && x.applied == w.raft.last()
		if x.pg.primary && !knows {
			return // nobody could say that it has stopped
		}
		if !knows || !x.pg.exists || x.pg.incarnation != now.incarnation(h) || x.agent.lostReason != "" || x.pg.rewinding || x.disk.local.Rewinding != 0 {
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
			w.tracef(h, "an operator stops it")
			w.exitPostgres(h, false, false)
		}
	}
	w.oracle.losslessChoice = now.incarnation(best)
	for _, a := range w.oracle.acked {
		if p := &w.hosts[best].pg; !p.wal.has(a.id, a.position) || a.position > p.flushed { // what is not flushed can still go
			w.oracle.losslessChoice = ""
		}
	}
	w.count("an operator says who leads")
	w.tracef(best, "is to lead, says an operator, who knows where every log ends: %v", all)
	c := &w.hosts[s].controller
	c.request, c.requestedAt = &ha.Request{To: now.incarnation(best), Failover: true, Lossy: unready, OldDead: stops}, w.now // who has not stopped the others claims nothing
}

// reportedEnd is where an operator sees a log end, once it has come to rest: a disk that is stalled for ever flushes no more of it.
func (w *World) reportedEnd(h int) model.Position {
	p := &w.hosts[h].pg
	if w.Lasting == PermanentDiskStall && w.broken == h+1 {
		return p.wal.position(p.flushed)
	}
	return p.wal.position(p.wal.end())
}
