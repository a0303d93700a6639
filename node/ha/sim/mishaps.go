package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// injectExtended is what happens to servers of the store, data centers, slots, clocks, replay and the log on its way. It says whether that could happen.
func (w *World) injectExtended(f Fault, h int) bool {
	switch f {
	case RaftDataLoss:
		return w.wipeServer(h)
	case DaemonKillAll:
		downtime := w.longDuration()
		for o := range w.hosts {
			w.killDaemon(o)
			w.after(downtime+w.shortDuration()/4, evRepair, o, repairDaemon, 0)
		}
	case SlotLoss:
		return w.dropSlot(h)
	case ClockStep:
		w.stepClock(h, time.Duration(w.intN(7200)-3600)*time.Second)
	case WALLoss:
		w.walLoss = []int{30, 100}[w.intN(2)]
		w.after(w.longDuration(), evRepair, h, repairWALLoss, 0)
	case ReplayPause:
		return w.pauseReplay(h)
	case DataCenterLoss:
		w.failDataCenter(w.dataCenter(h))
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
	w.after(w.longDuration()*2, evRepair, h, repairReplayPause, p.pid)
	return true
}

func (w *World) resumeReplay(h int) {
	if p := &w.hosts[h].pg; p.paused {
		p.paused = false
		w.wakeStartup(h, w.localDelay())
	}
}

// wipeServer takes its copy of the store from a server. It comes back as another one, without a vote, so that both others are
// needed meanwhile. One at a time: two would end the group, and what a recovery makes of that is a restored store.
func (w *World) wipeServer(s int) bool {
	if s >= servers || w.raft.wiped != 0 {
		return false
	}
	w.killDaemon(s)
	w.raft.wiped, w.hosts[s].applied = s+1, 0
	w.after(w.shortDuration(), evRepair, s, repairDaemon, 0)
	w.after(w.longDuration(), evRepair, s, repairVote, 0)
	return true
}

// readmit gives it a vote once it has the state, as raftstore's AddServer does.
func (w *World) readmit(s int) {
	if w.raft.wiped != s+1 {
		return
	}
	if !w.running(s) || !w.linearize(s) {
		w.after(time.Second, evRepair, s, repairVote, 0)
		return
	}
	w.tracef(s, "votes again")
	w.raft.wiped = 0
}

// dropSlot drops one of a server's slots, and ends the WAL sender that has it.
func (w *World) dropSlot(h int) bool {
	p := &w.hosts[h].pg
	if p.state != ha.Running || len(p.slots) == 0 {
		return false
	}
	at := w.intN(len(p.slots))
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
	w.hosts[h].wallOffset += by
	for _, c := range w.hosts[h].pg.waiting {
		w.oracle.since[c.id] -= min(by, 0)
	}
}
