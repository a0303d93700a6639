package sim

import (
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// relents are faults that end: which, and for whom.
const (
	repairPower = iota
	repairDaemon
	repairLink
	repairSlowHost
	repairReplayBlock
	repairPause
	repairElection
	repairVote
	repairWALLoss
	repairReplayPause
)

// shortDuration and long draw how long something lasts.
func (w *World) shortDuration() time.Duration {
	return time.Duration(100+w.intN(1900)) * time.Millisecond
}

func (w *World) longDuration() time.Duration {
	if w.intN(3) == 0 {
		return w.shortDuration()
	}
	return time.Duration(2000+w.intN(15000)) * time.Millisecond
}

// maybeScheduleFault lets something bad happen soon after a phase began: that is when it matters.
func (w *World) maybeScheduleFault() {
	defer w.useRNG(&w.faultRNG)()
	if w.intN(3) == 0 {
		w.after(time.Nanosecond+time.Duration(w.intN(w.intN(2)*400+60))*time.Millisecond, evNemesis, 0, 1, 0)
	}
}

// victim is a host; the leader's, or the last one's, more often than chance would have it.
func (w *World) victim() int {
	l := &w.raft.latest().leadership
	if primary := w.raft.latest().hostOf(l.Primary); w.Benign && w.Faults[0] == PowerLoss && primary >= 0 {
		return (primary + 1 + w.intN(len(w.hosts)-1)) % len(w.hosts) // anybody else
	}
	switch w.intN(5) {
	case 0, 1:
		if h := w.raft.latest().hostOf(l.Primary); h >= 0 {
			return h
		}
	case 2:
		if h := w.raft.latest().hostOf(l.Rule.Primary); h >= 0 {
			return h
		}
	}
	return w.intN(len(w.hosts))
}

// onNemesis lets one bad thing happen. Sometimes the next follows on its heels. Beside the chain of those
// (chained), one may be provoked by a change of the leadership.
func (w *World) onNemesis(chained bool) {
	if len(w.Faults) == 0 || w.Script != nil {
		return
	}
	if w.Benign && !w.fullyRedundant() { // what went before still shows: nobody promised that two faults move nobody
		w.after(time.Second, evNemesis, 0, 0, 0)
		return
	}
	restore := w.useRNG(&w.faultRNG)
	if chained {
		next := w.jitter(w.FaultInterval)
		switch {
		case w.Benign: // one after the other has ended
			next = 18*time.Second + w.shortDuration()
		case w.intN(4) == 0:
			next /= 20
		}
		w.after(next, evNemesis, 0, 0, 0)
	}
	s := Strike{At: w.now - startTime, Fault: w.Faults[w.intN(len(w.Faults))], Host: w.victim(), Seed: uint64(w.intN(1_000_000))}
	restore()
	w.inject(s)
}

// fullyRedundant says whether all standbys are waited for, and stream.
func (w *World) fullyRedundant() bool {
	l := &w.raft.latest().leadership
	return l.Phase == model.Steady && l.NextRule == nil && len(l.Rule.Standbys) == w.Instances-1 && w.missingStandby(w.raft.latest().hostOf(l.Primary), *l) < 0
}

// applyFault says whether the fault could happen.
func (w *World) applyFault(f Fault, h int) bool {
	x := &w.hosts[h]
	if f <= SlowHost || f == LostConnection {
		return w.applyHostFault(f, h)
	}
	w.tracef(h, "%s", f)
	switch f {
	case DiskStall:
		x.stalledUntil = w.now + w.longDuration()
	case DiskLoss, DataLoss:
		return w.loseData(f, h)
	case DataRollback:
		return w.rollBackData(h)
	case IsolatePair:
		return w.isolatePair(h, w.intN(len(w.hosts)))
	case FreezeAll:
		until := w.now + w.shortDuration()
		w.oracle.frozenUntil = until
		for o := range w.hosts {
			w.hosts[o].frozenUntil = max(w.hosts[o].frozenUntil, until)
		}
	case ReplayBlock:
		if !x.up || x.pg.primary || x.pg.state != ha.Running {
			return false
		}
		x.pg.blocked = true
		w.after(w.longDuration()*2, evRepair, h, repairReplayBlock, x.pg.pid)
	case RaftElection:
		if w.raft.leader < 0 {
			return false
		}
		w.raft.leader, w.raft.quorumAt = -1, w.now-time.Second
	case Switchover, Failover, LossyFailover:
		return w.requestLeaderChange(f, h)
	case CommitCancel:
		p := &x.pg
		if len(p.waiting) == 0 || p.waiting[0].internal {
			return false
		}
		ordered := x.disk.local.Mark >= p.timeline() // who promotes by hand does not wait until its agent has ended the sessions
		if l := &w.raft.latest().leadership; l.Phase == model.Promoting && l.Primary == p.incarnation && p.primary && !p.conf.open && ordered {
			w.violate("I2: %s, which is being promoted, tells an older session of commit %d", p.incarnation, p.waiting[0].id)
		}
		p.waiting = append(p.waiting[:0:0], p.waiting[1:]...) // the client is told, with a warning (P9)
	case ExternalPromotion:
		p := &x.pg
		if p.primary || p.state != ha.Running {
			return false
		}
		p.promote, w.promotedExternally = true, true
		w.wakeStartup(h, w.localDelay())
	case StoreRestored:
		return w.restoreStore()
	case DiskFull:
		w.fillDisk(h)
	case PartitionedElection:
		return w.electPartitioned(h)
	case SpecChange:
		return w.changeSpec()
	case RestartRequest:
		return w.requestRestart(h)
	case Pause:
		w.setPaused(true)
		w.after(w.longDuration(), evRepair, 0, repairPause, 0)
	default:
		return w.injectExtended(f, h)
	}
	return true
}

// applyHostFault is what happens to machines, processes and links.
func (w *World) applyHostFault(f Fault, h int) bool {
	x := &w.hosts[h]
	if !x.up && f <= PostgresKill {
		return false
	}
	other := w.intN(len(w.hosts))
	w.tracef(h, "%s (%d)", f, other)
	switch f {
	case PowerLoss:
		w.powerOff(h)
		w.after(w.longDuration(), evRepair, h, repairPower, 0)
	case Freeze:
		x.frozenUntil = max(x.frozenUntil, w.now+w.longDuration()) // never shorter: what was to happen meanwhile waits for the end
	case ShortFreeze:
		x.frozenUntil = max(x.frozenUntil, w.now+w.shortDuration())
	case DaemonKill:
		w.killDaemon(h)
		w.after(w.longDuration()/4, evRepair, h, repairDaemon, 0)
	case DaemonHang:
		x.hungUntil = max(x.hungUntil, w.now+w.longDuration())
	case PostgresKill:
		w.exitPostgres(h, false, false)
	case CutOneWay, CutPair:
		if other == h {
			return false
		}
		w.cutLink(h, other, f == CutPair)
	case Isolate:
		way := w.intN(3)
		for o := range w.hosts {
			if o != h && way != 0 {
				w.cutLink(h, o, way == 2)
			} else if o != h {
				w.cutLink(o, h, false)
			}
		}
		w.after(w.longDuration(), evRepair, h, repairLink, 255)
	case Split:
		for a := range w.hosts {
			for b := range w.hosts {
				if a != b && a <= other && b > other {
					w.cutLink(a, b, true)
				}
			}
		}
	case SlowHost:
		w.slow[h] = time.Duration(w.intN(500)) * time.Millisecond
		w.after(w.longDuration(), evRepair, h, repairSlowHost, 0)
	case LostConnection:
		if len(w.conns) == 0 {
			return false
		}
		i := w.intN(len(w.conns))
		c := &w.conns[i]
		w.after(0, evBroken, int([]int8{c.up, c.down}[w.intN(2)]), int32(i), c.id)
	}
	return true
}

// cutLink cuts a link for a while, in one direction or in both.
func (w *World) cutLink(from, to int, both bool) {
	w.cut[from][to] = true
	w.cut[to][from] = w.cut[to][from] || both
	w.after(w.longDuration(), evRepair, from, repairLink, uint64(to))
}

// electPartitioned has a server elected soon that does not hear this host.
func (w *World) electPartitioned(h int) bool {
	s := w.intN(servers)
	if s == h {
		return false
	}
	w.cutLink(h, s, w.intN(2) == 0)
	w.after(w.shortDuration()*2, evRepair, s, repairElection, 0)
	return true
}

// isolatePair cuts two hosts off together.
func (w *World) isolatePair(h, with int) bool {
	if h == with || !w.hosts[with].up {
		return false
	}
	for o := range w.hosts {
		if o != h && o != with {
			w.cutLink(h, o, true)
			w.cutLink(with, o, true)
		}
	}
	w.cut[h][with], w.cut[with][h] = false, false
	w.killDaemon(with)
	w.after(w.shortDuration()/4, evRepair, with, repairDaemon, 0)
	return true
}

// loseData loses a disk, or the data directory on it.
func (w *World) loseData(f Fault, h int) bool {
	x := &w.hosts[h]
	if h >= w.Instances || !x.up || w.oracle.disksLost >= w.Acks {
		return false // more than what the rule promises to survive proves nothing
	}
	w.oracle.disksLost++
	if f == DiskLoss {
		w.powerOff(h)
		w.wipeServer(h)
		x.disk = disk{runtimeConfig: runtimeConfig{names: namesBlocking}}
		w.after(w.longDuration(), evRepair, h, repairPower, 0)
	}
	w.exitPostgres(h, false, true)
	x.pg = postgres{state: ha.Down, incarnation: x.pg.incarnation}
	return true
}

// rollBackData replaces a data directory by what it was some time ago, in a snapshot say, with its life.
func (w *World) rollBackData(h int) bool {
	x := &w.hosts[h]
	p := &x.pg
	least := min(x.disk.recordedEnd-1, p.flushed-1, p.wal.end()-1)
	if !x.up || !p.exists || p.rewinding || x.disk.local.Rewinding != 0 || least < 1 || w.oracle.disksLost >= w.Acks {
		return false
	}
	w.oracle.disksLost++
	w.exitPostgres(h, false, true)
	p.wal.truncate(max(1, least-w.intN(20)))
	p.flushed, p.replayed = p.wal.end(), min(p.replayed, p.wal.end())
	p.checkpoint = min(p.checkpoint, p.timeline())
	return true
}

// onRepair ends what does not last.
func (w *World) onRepair(e event) {
	h := int(e.host)
	x := &w.hosts[h]
	switch e.arg {
	case repairPower:
		if !x.up {
			w.tracef(h, "power returns")
			w.boot(h)
		}
	case repairDaemon:
		w.startDaemon(h)
	case repairLink:
		if e.token == 255 {
			for o := range w.hosts {
				w.cut[h][o], w.cut[o][h] = false, false
			}
		} else {
			w.cut[h][e.token], w.cut[e.token][h] = false, false
		}
		w.tracef(h, "links return")
	case repairSlowHost:
		w.slow[h] = 0
	case repairReplayBlock:
		if x.pg.pid == e.token {
			w.unblockReplay(h)
		}
	case repairReplayPause:
		if x.pg.pid == e.token {
			w.resumeReplay(h)
		}
	case repairPause:
		w.setPaused(false)
	case repairVote:
		w.readmit(h)
	case repairWALLoss:
		w.walLoss = 0
	case repairElection:
		if w.hasQuorum(h) {
			w.elect(h)
		}
	}
}
