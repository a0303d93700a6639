package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// injectExtended applies the faults from RaftDataLoss on and reports whether f was applicable.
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
	case Starvation:
		w.injectStarvation(h)
	case Firewall:
		w.raiseFirewall(h, 2*w.longDuration(), w.intN(3) == 0)
	case HostSnapshot:
		w.takeSnapshots(w.drawHosts(h))
	case HostRevert:
		return w.revertHosts(w.drawHosts(h))
	case Stutter:
		w.stutter(h, w.now+w.longDuration())
	}
	return true
}

// pauseReplay models pg_wal_replay_pause. The WAL receiver keeps acknowledging. An agent ends the pause only
// by a promotion or restart, or when the controller asks for it.
func (w *World) pauseReplay(h int) bool {
	p := &w.hosts[h].pg
	if p.primary || p.promote || p.state != ha.Running {
		return false
	}
	p.paused = true
	if !w.LastingPauses {
		w.after(w.longDuration()*2, evRepair, h, repairReplayPause, p.pid)
	}
	return true
}

// requestResume mirrors controller.requestResume in package node, for server s and host h.
func (w *World) requestResume(s, h int) {
	if h >= 0 && w.reaches(s, h) && w.reaches(h, s) && w.hosts[h].agent.assigned {
		w.count("replay resumed")
		w.after(w.latency()+w.localDelay(), evRepair, h, repairReplayPause, w.hosts[h].pg.pid)
	}
}

// pausedForGood reports whether the standby on h, or one that it replicates from, is left paused.
func (w *World) pausedForGood(h int) bool {
	return w.LastingPauses && slices.ContainsFunc(w.hosts, func(x host) bool {
		return x.pg.paused && (x.name == w.hosts[h].name || x.instance == w.Tags[h].From)
	})
}

func (w *World) resumeReplay(h int) {
	if p := &w.hosts[h].pg; p.paused {
		p.paused = false
		w.wakeStartup(h, w.localDelay())
	}
}

// wipeServer deletes a server's Raft data. It rejoins as a non-voter, so a quorum needs both other servers
// until readmit. Only one is wiped at a time: losing two requires a recovery, which StoreRestored covers.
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

// readmit makes a wiped server a voter once it has caught up, like raftstore's AddServer.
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

// dropSlot drops a random replication slot on h and terminates its WAL sender.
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

// stepClock steps the wall clock of h. Only PostgreSQL reads it, for reply times and the age of waiting
// commits. A backward step makes those commits appear younger. A forward step does not age them, because the
// agent also times the wait itself.
func (w *World) stepClock(h int, by time.Duration) {
	w.hosts[h].wallOffset += by
	for _, c := range w.hosts[h].pg.waiting {
		w.oracle.since[c.id] -= min(by, 0)
	}
}
