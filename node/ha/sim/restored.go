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
	if w.raft.leader < 0 || last < 1 || w.regiven {
		return false
	}
	back := 1 + w.n(4)
	if w.n(3) == 0 {
		back = 1 + w.n(last)
	}
	was := w.raft.versions[max(0, last-back)]
	if was.leadership.SystemID == "" { // nothing was acknowledged yet
		return false
	}
	old := w.raft.now().leadership
	was.leadership.Phase, was.leadership.CatchUp = model.Unknown, nil
	w.say(-1, "the store is restored: version %d of %d", max(0, last-back), last)
	w.raft.commit(was)
	w.observeLeadership(old, w.raft.now().leadership)
	w.oracle.judged, w.restored = "", true
	w.spread(w.raft.leader)
	for s := range servers {
		w.hosts[s].controller.request = nil // nobody waits for the answer any more
	}
	return true
}

// newerThan says whether a life that runs may hold what the store has not heard of: then nobody stops it. As cmd's.
func newerThan(was *ha.Local, l *model.Leadership) bool {
	return was.SystemID == l.SystemID && (was.Beyond(l) || l.Phase == model.Unknown)
}

// operate is what a person does about a cluster whose store was restored, where its leader does not prove itself: see where
// every log ends, perhaps stop a leader that is not to go on, and say that the furthest instance leads. Whoever decides while a host
// is silent accepts loss.
func (w *World) operate() {
	now := w.raft.now()
	if now.leadership.Phase != model.Unknown || w.n(40) > 0 && (w.Faults != nil || w.n(4) > 0) {
		return
	}
	s := w.raft.leader
	if s < 0 || !w.hosts[s].leads || w.hosts[s].controller.request != nil {
		return
	}
	best, all, unready := -1, true, false // unready: where one log ends will not be known, and has to be given up
	for h := range w.Instances {
		x := &w.hosts[h]
		knows := x.up && x.daemon && x.ready && x.frozen <= w.now && x.seen == w.raft.last()
		if x.pg.primary && !knows {
			return // nobody could say that it has stopped
		}
		if !knows || !x.pg.exists || x.pg.incarnation != now.incarnation(h) || x.agent.lost != "" || x.pg.rewinding || x.disk.local.Rewinding != 0 {
			all, unready = false, unready || x.disk.local.Rewound
			continue
		}
		if best < 0 || w.shownEnd(best).Compare(w.shownEnd(h)) < 0 {
			best = h
		}
	}
	if best < 0 || !all && w.n(4) > 0 && w.Faults != nil {
		return
	}
	stops := w.n(2) == 0
	for h := range w.Instances {
		if p := &w.hosts[h].pg; h != best && p.primary && stops {
			w.say(h, "an operator stops it")
			w.down(h, false, false)
		}
	}
	w.oracle.judged = now.incarnation(best)
	for _, a := range w.oracle.acked {
		if p := &w.hosts[best].pg; !p.log.has(a.id, a.position) || a.position > p.flushed { // what is not flushed can still go
			w.oracle.judged = ""
		}
	}
	w.count("an operator says who leads")
	w.say(best, "is to lead, says an operator, who knows where every log ends: %v", all)
	c := &w.hosts[s].controller
	c.request, c.asked = &ha.Request{To: now.incarnation(best), Failover: true, Lossy: unready, OldDead: stops}, w.now // who has not stopped the others claims nothing
}

// shownEnd is where an operator sees a log end, once it has come to rest: a disk that is stalled for ever flushes no more of it.
func (w *World) shownEnd(h int) model.Position {
	p := &w.hosts[h].pg
	if w.Lasting == StalledDisk && w.broken == h+1 {
		return p.log.position(p.flushed)
	}
	return p.log.position(p.log.end())
}
