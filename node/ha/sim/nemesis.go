package sim

import (
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// Arguments of evRepair.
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
	repairStutter // the next stop
)

// shortDuration returns a random fault duration between 0.1 s and 2 s.
func (w *World) shortDuration() time.Duration {
	return time.Duration(100+w.intN(1900)) * time.Millisecond
}

// longDuration returns a random fault duration between 0.1 s and 17 s.
func (w *World) longDuration() time.Duration {
	if w.intN(3) == 0 {
		return w.shortDuration()
	}
	return time.Duration(2000+w.intN(15000)) * time.Millisecond
}

// maybeScheduleFault schedules an extra fault with probability 1/3. It is called on leadership changes, when
// the protocol is most exposed.
func (w *World) maybeScheduleFault() {
	defer w.useRNG(&w.faultRNG)()
	if w.intN(3) == 0 {
		w.after(time.Nanosecond+time.Duration(w.intN(w.intN(2)*400+60))*time.Millisecond, evNemesis, 0, 1, 0)
	}
}

// victim picks a host for a fault, favoring the current or previous primary's.
func (w *World) victim() int {
	l := &w.raft.latest().leadership
	if primary := w.raft.latest().hostOf(l.Primary); w.Benign && w.Faults[0] == PowerLoss && primary >= 0 {
		return (primary + 1 + w.intN(len(w.hosts)-1)) % len(w.hosts) // any other host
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

// onNemesis injects a random fault. If chained is set, it also schedules the next one.
func (w *World) onNemesis(chained bool) {
	if len(w.Faults) == 0 || w.Script != nil {
		return
	}
	if w.Benign && !w.fullyRedundant() { // I4 does not cover overlapping faults
		w.after(time.Second, evNemesis, 0, 0, 0)
		return
	}
	restore := w.useRNG(&w.faultRNG)
	if chained {
		next := w.jitter(w.FaultInterval)
		switch {
		case w.Benign: // longer than any fault lasts
			next = 18*time.Second + w.shortDuration()
		case w.intN(4) == 0:
			next /= 20
		}
		w.after(next, evNemesis, 0, 0, 0)
	}
	s := Injection{
		At: w.now - startTime, Fault: w.Faults[w.intN(len(w.Faults))], Host: w.victim(),
		Seed: uint64(w.intN(1_000_000)),
	}
	restore()
	w.inject(s)
}

// fullyRedundant reports whether all standbys are streaming and in the sync rule.
func (w *World) fullyRedundant() bool {
	l := &w.raft.latest().leadership
	return l.Phase == model.Steady && l.NextRule == nil && len(l.Rule.Standbys) == w.Instances-1 &&
		w.missingStandby(w.raft.latest().hostOf(l.Primary), *l) < 0
}

// applyFault applies f to h and reports whether it was applicable.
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
		w.freezeAll()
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
		return w.cancelCommit(h)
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

// freezeAll freezes every host for the same short time.
func (w *World) freezeAll() {
	until := w.now + w.shortDuration()
	w.oracle.frozenUntil = until
	for h := range w.hosts {
		w.hosts[h].frozenUntil = max(w.hosts[h].frozenUntil, until)
	}
}

// cancelCommit cancels the oldest waiting commit on h, if it is a client's.
func (w *World) cancelCommit(h int) bool {
	x := &w.hosts[h]
	p := &x.pg
	if len(p.waiting) == 0 || p.waiting[0].internal {
		return false
	}
	// An external promotion does not wait for the agent to terminate sessions, so it is exempt.
	ordered := x.disk.local.MaxTimeline >= p.timeline()
	l := &w.raft.latest().leadership
	if l.Phase == model.Promoting && l.Primary == p.incarnation && p.primary && !p.conf.open && ordered {
		w.violate("I2: %s reported commit %d to an old session during promotion", p.incarnation, p.waiting[0].id)
	}
	p.waiting = append(p.waiting[:0:0], p.waiting[1:]...) // the client sees success with a warning (P9)
	return true
}

// applyHostFault applies a host, process or network fault and reports whether it was applicable.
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
		// Never shorten a freeze: events have already been postponed to its end.
		x.frozenUntil = max(x.frozenUntil, w.now+w.longDuration())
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

// cutLink temporarily cuts a link in one or both directions.
func (w *World) cutLink(from, to int, both bool) {
	w.cut[from][to] = true
	w.cut[to][from] = w.cut[to][from] || both
	w.after(w.longDuration(), evRepair, from, repairLink, uint64(to))
}

// electPartitioned cuts the link from h to a random server and schedules that server's election.
func (w *World) electPartitioned(h int) bool {
	s := w.intN(servers)
	if s == h {
		return false
	}
	w.cutLink(h, s, w.intN(2) == 0)
	w.after(w.shortDuration()*2, evRepair, s, repairElection, 0)
	return true
}

// isolatePair cuts two hosts off from all others and restarts the daemon of the second.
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

// loseData applies DiskLoss or DataLoss.
func (w *World) loseData(f Fault, h int) bool {
	x := &w.hosts[h]
	if h >= w.Instances || !x.up || w.oracle.disksLost >= w.Acks {
		return false // stay within the losses that the sync rule tolerates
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

// rollBackData reverts a data directory to an earlier state of the same incarnation, as restoring a file
// system snapshot would.
func (w *World) rollBackData(h int) bool {
	x := &w.hosts[h]
	p := &x.pg
	least := min(x.disk.recordedEnd-1, p.flushed-1, p.wal.end()-1)
	if !x.up || !p.exists || p.rewinding || x.disk.local.RewindEpoch != 0 || least < 1 || w.oracle.disksLost >= w.Acks {
		return false
	}
	w.oracle.disksLost++
	w.exitPostgres(h, false, true)
	p.wal.truncate(max(1, least-w.intN(20)))
	p.flushed, p.replayed = p.wal.end(), min(p.replayed, p.wal.end())
	p.checkpoint = min(p.checkpoint, p.timeline())
	return true
}

// onRepair ends a temporary fault.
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
	case repairStutter:
		w.stutter(h, x.stuttersUntil)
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
