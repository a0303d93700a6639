package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// mishap is what happens to servers of the store, data centers, slots, clocks, replay and the log on its way. It says whether that could happen.
func (w *World) mishap(f Fault, h int) bool {
	switch f {
	case ServerEmptied:
		return w.emptyServer(h)
	case DaemonsGone:
		away := w.long()
		for o := range w.hosts {
			w.endDaemon(o)
			w.after(away+w.short()/4, evRelent, o, backDaemon, 0)
		}
	case SlotLoss:
		return w.dropSlot(h)
	case ClockStep:
		w.stepClock(h, time.Duration(w.n(7200)-3600)*time.Second)
	case WALLoss:
		w.walLoss = []int{30, 100}[w.n(2)]
		w.after(w.long(), evRelent, h, backWAL, 0)
	case ReplayPause:
		return w.pauseReplay(h)
	case CenterLoss:
		w.loseCenter(w.center(h))
	}
	return true
}

// pauseReplay is pg_wal_replay_pause. No agent ends that, but by a promotion or a restart; its receiver goes on acknowledging.
func (w *World) pauseReplay(h int) bool {
	p := &w.hosts[h].pg
	if p.primary || p.promote || p.state != ha.Running {
		return false
	}
	p.paused = true
	w.after(w.long()*2, evRelent, h, backUnpaused, p.pid)
	return true
}

func (w *World) resumeReplay(h int) {
	if p := &w.hosts[h].pg; p.paused {
		p.paused = false
		w.startup(h, w.soon())
	}
}

// emptyServer takes its copy of the store from a server. It comes back as another one, without a vote, so that both others are
// needed meanwhile. One at a time: two would end the group, and what a recovery makes of that is a restored store.
func (w *World) emptyServer(s int) bool {
	if s >= servers || w.raft.empty != 0 {
		return false
	}
	w.endDaemon(s)
	w.raft.empty, w.hosts[s].seen = s+1, 0
	w.after(w.short(), evRelent, s, backDaemon, 0)
	w.after(w.long(), evRelent, s, backVote, 0)
	return true
}

// readmit gives it a vote once it has the state, as raftstore's AddServer does.
func (w *World) readmit(s int) {
	if w.raft.empty != s+1 {
		return
	}
	if !w.running(s) || !w.linearize(s) {
		w.after(time.Second, evRelent, s, backVote, 0)
		return
	}
	w.say(s, "votes again")
	w.raft.empty = 0
}

// dropSlot drops one of a server's slots, and ends the WAL sender that has it.
func (w *World) dropSlot(h int) bool {
	p := &w.hosts[h].pg
	if p.state != ha.Running || len(p.slots) == 0 {
		return false
	}
	at := w.n(len(p.slots))
	for i, c := range w.conns {
		if c.sending && int(c.up) == h && c.incarnation == p.slots[at] {
			w.endSender(i)
		}
	}
	p.slots = slices.Delete(p.slots, at, at+1)
	return true
}

// stepClock sets a wall clock. Daemons read none, PostgreSQL does: it stamps a standby's answers with it, and commits that
// wait look younger when it is set back. Older they do not look, since the agent counts for itself.
func (w *World) stepClock(h int, by time.Duration) {
	w.hosts[h].wall += by
	for _, c := range w.hosts[h].pg.waiting {
		w.oracle.since[c.id] -= min(by, 0)
	}
}
