package sim

import (
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// relents are faults that end: which, and for whom.
const (
	backPower = iota
	backDaemon
	backLink
	backSlow
	backReplay
	backPause
	backElection
	backVote
	backWAL
	backUnpaused
)

// short and long draw how long something lasts.
func (w *World) short() time.Duration { return time.Duration(100+w.n(1900)) * time.Millisecond }

func (w *World) long() time.Duration {
	if w.n(3) == 0 {
		return w.short()
	}
	return time.Duration(2000+w.n(15000)) * time.Millisecond
}

// provoke lets something bad happen soon after a phase began: that is when it matters.
func (w *World) provoke() {
	defer w.drawing(&w.luck)()
	if w.n(3) == 0 {
		w.after(time.Nanosecond+time.Duration(w.n(w.n(2)*400+60))*time.Millisecond, evNemesis, 0, 1, 0)
	}
}

// victim is a host; the leader's, or the last one's, more often than chance would have it.
func (w *World) victim() int {
	l := &w.raft.now().leadership
	if leader := w.raft.now().hostOf(l.Primary); w.Calm && w.Faults[0] == PowerLoss && leader >= 0 {
		return (leader + 1 + w.n(len(w.hosts)-1)) % len(w.hosts) // anybody else
	}
	switch w.n(5) {
	case 0, 1:
		if h := w.raft.now().hostOf(l.Primary); h >= 0 {
			return h
		}
	case 2:
		if h := w.raft.now().hostOf(l.Rule.Primary); h >= 0 {
			return h
		}
	}
	return w.n(len(w.hosts))
}

// onNemesis lets one bad thing happen. Sometimes the next follows on its heels. Beside the chain of those
// (chained), one may be provoked by a change of the leadership.
func (w *World) onNemesis(chained bool) {
	if len(w.Faults) == 0 || w.Script != nil {
		return
	}
	if w.Calm && !w.whole() { // what went before still shows: nobody promised that two faults move nobody
		w.after(time.Second, evNemesis, 0, 0, 0)
		return
	}
	back := w.drawing(&w.luck)
	if chained {
		next := w.wait(w.Pace)
		switch {
		case w.Calm: // one after the other has ended
			next = 18*time.Second + w.short()
		case w.n(4) == 0:
			next /= 20
		}
		w.after(next, evNemesis, 0, 0, 0)
	}
	s := Strike{At: w.now - dawn, Fault: w.Faults[w.n(len(w.Faults))], Host: w.victim(), Dice: uint64(w.n(1_000_000))}
	back()
	w.strike(s)
}

// whole says whether all standbys are waited for, and stream.
func (w *World) whole() bool {
	l := &w.raft.now().leadership
	return l.Phase == model.Steady && l.NextRule == nil && len(l.Rule.Standbys) == w.Instances-1 && w.alone(w.raft.now().hostOf(l.Primary), *l) < 0
}

// inflict says whether the fault could happen.
func (w *World) inflict(f Fault, h int) bool {
	x := &w.hosts[h]
	if f <= SlowHost || f == LostConnection {
		return w.disturb(f, h)
	}
	w.say(h, "%s", f)
	switch f {
	case DiskStall:
		x.stalled = w.now + w.long()
	case DiskLoss, DataLoss:
		return w.loseData(f, h)
	case OldData:
		return w.putBack(h)
	case Secession:
		return w.secede(h, w.n(len(w.hosts)))
	case StandStill:
		until := w.now + w.short()
		w.oracle.thaws = until
		for o := range w.hosts {
			w.hosts[o].frozen = max(w.hosts[o].frozen, until)
		}
	case ReplayBlock:
		if !x.up || x.pg.primary || x.pg.state != ha.Running {
			return false
		}
		x.pg.blocked = true
		w.after(w.long()*2, evRelent, h, backReplay, x.pg.pid)
	case ServerMoves:
		if w.raft.leader < 0 {
			return false
		}
		w.raft.leader, w.raft.quiet = -1, w.now-time.Second
	case Switchover, Failover, LossyFailover:
		return w.ask(f, h)
	case Cancel:
		p := &x.pg
		if len(p.waiting) == 0 || p.waiting[0].own {
			return false
		}
		ordered := x.disk.local.Mark >= p.timeline() // who promotes by hand does not wait until its agent has ended the sessions
		if l := &w.raft.now().leadership; l.Phase == model.Promoting && l.Primary == p.incarnation && p.primary && !p.conf.open && ordered {
			w.violate("I2: %s, which is being promoted, tells an older session of commit %d", p.incarnation, p.waiting[0].id)
		}
		p.waiting = append(p.waiting[:0:0], p.waiting[1:]...) // the client is told, with a warning (P9)
	case HandPromotion:
		p := &x.pg
		if p.primary || p.state != ha.Running {
			return false
		}
		p.promote, w.stray = true, true
		w.startup(h, w.soon())
	case StoreRestored:
		return w.restoreStore()
	case DiskFull:
		w.fill(h)
	case DeafElected:
		return w.electDeaf(h)
	case Redeclared:
		return w.redeclare()
	case RestartOrder:
		return w.orderRestart(h)
	case Pause:
		w.setPaused(true)
		w.after(w.long(), evRelent, 0, backPause, 0)
	default:
		return w.mishap(f, h)
	}
	return true
}

// disturb is what happens to machines, processes and links.
func (w *World) disturb(f Fault, h int) bool {
	x := &w.hosts[h]
	if !x.up && f <= PostgresKill {
		return false
	}
	other := w.n(len(w.hosts))
	w.say(h, "%s (%d)", f, other)
	switch f {
	case PowerLoss:
		w.powerOff(h)
		w.after(w.long(), evRelent, h, backPower, 0)
	case Freeze:
		x.frozen = max(x.frozen, w.now+w.long()) // never shorter: what was to happen meanwhile waits for the end
	case Stun:
		x.frozen = max(x.frozen, w.now+w.short())
	case DaemonKill:
		w.endDaemon(h)
		w.after(w.long()/4, evRelent, h, backDaemon, 0)
	case DaemonHang:
		x.hung = max(x.hung, w.now+w.long())
	case PostgresKill:
		w.down(h, false, false)
	case CutOneWay, CutPair:
		if other == h {
			return false
		}
		w.sever(h, other, f == CutPair)
	case Isolate:
		way := w.n(3)
		for o := range w.hosts {
			if o != h && way != 0 {
				w.sever(h, o, way == 2)
			} else if o != h {
				w.sever(o, h, false)
			}
		}
		w.after(w.long(), evRelent, h, backLink, 255)
	case Split:
		for a := range w.hosts {
			for b := range w.hosts {
				if a != b && a <= other && b > other {
					w.sever(a, b, true)
				}
			}
		}
	case SlowHost:
		w.slow[h] = time.Duration(w.n(500)) * time.Millisecond
		w.after(w.long(), evRelent, h, backSlow, 0)
	case LostConnection:
		if len(w.conns) == 0 {
			return false
		}
		i := w.n(len(w.conns))
		c := &w.conns[i]
		w.after(0, evBroken, int([]int8{c.up, c.down}[w.n(2)]), int32(i), c.id)
	}
	return true
}

// sever cuts a link for a while, in one direction or in both.
func (w *World) sever(from, to int, both bool) {
	w.cut[from][to] = true
	w.cut[to][from] = w.cut[to][from] || both
	w.after(w.long(), evRelent, from, backLink, uint64(to))
}

// electDeaf has a server elected soon that does not hear this host.
func (w *World) electDeaf(h int) bool {
	s := w.n(servers)
	if s == h {
		return false
	}
	w.sever(h, s, w.n(2) == 0)
	w.after(w.short()*2, evRelent, s, backElection, 0)
	return true
}

// secede cuts two hosts off together.
func (w *World) secede(h, with int) bool {
	if h == with || !w.hosts[with].up {
		return false
	}
	for o := range w.hosts {
		if o != h && o != with {
			w.sever(h, o, true)
			w.sever(with, o, true)
		}
	}
	w.cut[h][with], w.cut[with][h] = false, false
	w.endDaemon(with)
	w.after(w.short()/4, evRelent, with, backDaemon, 0)
	return true
}

// loseData loses a disk, or the data directory on it.
func (w *World) loseData(f Fault, h int) bool {
	x := &w.hosts[h]
	if h >= w.Instances || !x.up || w.oracle.lost >= w.Acks {
		return false // more than what the rule promises to survive proves nothing
	}
	w.oracle.lost++
	if f == DiskLoss {
		w.powerOff(h)
		w.emptyServer(h)
		x.disk = disk{runtimeConfig: runtimeConfig{names: namesNobody}}
		w.after(w.long(), evRelent, h, backPower, 0)
	}
	w.down(h, false, true)
	x.pg = postgres{state: ha.Down, incarnation: x.pg.incarnation}
	return true
}

// putBack replaces a data directory by what it was some time ago, in a snapshot say, with its life.
func (w *World) putBack(h int) bool {
	x := &w.hosts[h]
	p := &x.pg
	least := min(x.disk.noted-1, p.flushed-1, p.log.end()-1)
	if !x.up || !p.exists || p.rewinding || x.disk.local.Rewinding != 0 || least < 1 || w.oracle.lost >= w.Acks {
		return false
	}
	w.oracle.lost++
	w.down(h, false, true)
	p.log.cut(max(1, least-w.n(20)))
	p.flushed, p.replayed = p.log.end(), min(p.replayed, p.log.end())
	p.checkpoint = min(p.checkpoint, p.timeline())
	return true
}

// onRelent ends what does not last.
func (w *World) onRelent(e event) {
	h := int(e.where)
	x := &w.hosts[h]
	switch e.what {
	case backPower:
		if !x.up {
			w.say(h, "power returns")
			w.boot(h)
		}
	case backDaemon:
		w.startDaemon(h)
	case backLink:
		if e.mark == 255 {
			for o := range w.hosts {
				w.cut[h][o], w.cut[o][h] = false, false
			}
		} else {
			w.cut[h][e.mark], w.cut[e.mark][h] = false, false
		}
		w.say(h, "links return")
	case backSlow:
		w.slow[h] = 0
	case backReplay:
		if x.pg.pid == e.mark {
			w.unblock(h)
		}
	case backUnpaused:
		if x.pg.pid == e.mark {
			w.resumeReplay(h)
		}
	case backPause:
		w.setPaused(false)
	case backVote:
		w.readmit(h)
	case backWAL:
		w.walLoss = 0
	case backElection:
		if w.majority(h) {
			w.elect(h)
		}
	}
}
