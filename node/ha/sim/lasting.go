package sim

import (
	"fmt"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// PermanentFault is what is wrong with one host for ever when everything else heals: the cluster has to write again
// without it.
type PermanentFault uint8

// What lasts.
const (
	Nothing             PermanentFault = iota
	PermanentPowerLoss                 // it has no power
	PermanentDaemonLoss                // its daemon does not run; PostgreSQL does
	PermanentDiskStall                 // its disk does not flush
	StuckPromotion                     // its server cannot be promoted
	NoWALSenders                       // nobody can stream from its server
	BusyReplay                         // it has no power, and queries hold up the replay of all others, again and again
	numBasePermanent
	FullDisk PermanentFault = numBasePermanent // its disk has no room
)

// injectPermanent breaks the host that does not heal: mostly the leader's.
func (w *World) injectPermanent() {
	if w.Lasting == Nothing {
		return
	}
	w.raft.wiped = 0 // I3 is promised only with most servers
	h := w.victim()
	if w.Lasting == StuckPromotion || h >= w.Instances {
		h = w.intN(w.Instances)
	}
	if l := &w.raft.latest().leadership; w.Lasting == NoWALSenders && h == w.raft.latest().hostOf(l.Primary) {
		h = (h + 1) % w.Instances // a strict leader that nobody can follow waits, and has not failed
	}
	w.broken = h + 1
	w.tracef(h, "is broken for ever: %d", w.Lasting)
	switch w.Lasting {
	case StuckPromotion, NoWALSenders: // it is only seen when another one has to lead
		primary := w.raft.latest().hostOf(w.raft.latest().leadership.Primary)
		if primary >= 0 && primary != h && w.Instances > 2 && w.hosts[primary].up {
			w.powerOff(primary)
			w.poweredOff = primary + 1
		}
	case PermanentPowerLoss, BusyReplay:
		w.powerOff(h)
	case PermanentDaemonLoss:
		w.killDaemon(h)
	case FullDisk:
		w.hosts[h].fullUntil = w.now + time.Hour
	case PermanentDiskStall:
		w.hosts[h].stalledUntil = w.now + time.Hour
	}
	for o := range w.hosts {
		if p := &w.hosts[o].pg; w.Lasting == BusyReplay && !p.primary && p.state == ha.Running && !p.detached { // that was started without delays for queries
			p.blocked = true
		}
	}
}

// permanentlyDown says whether nothing can be expected of a host.
func (w *World) permanentlyDown(h int) bool {
	return w.poweredOff == h+1 || w.broken == h+1 && (w.Lasting == PermanentPowerLoss || w.Lasting == BusyReplay || w.Lasting == PermanentDiskStall || w.Lasting == FullDisk || w.Lasting == PermanentDaemonLoss)
}

// heal ends everything bad, and nothing bad follows.
func (w *World) heal() {
	w.tracef(-1, "everything heals")
	w.Faults = nil
	for h := range w.hosts {
		x := &w.hosts[h]
		x.frozenUntil, x.hungUntil, x.stalledUntil = min(x.frozenUntil, w.now), min(x.hungUntil, w.now), min(x.stalledUntil, w.now)
		x.fullUntil, x.pg.sessionsUntil = min(x.fullUntil, w.now), 0
		w.slow[h] = 0
		w.unblockReplay(h)
		w.resumeReplay(h)
		if !x.up {
			w.boot(h)
		}
		w.startDaemon(h)
	}
	w.injectPermanent()
	w.cut = [8][8]bool{}
	w.LossPercent = 0
	w.walLoss = 0
	w.setPaused(false)
	w.WriteInterval = min(w.WriteInterval, 200*time.Millisecond)
	w.after(0, evWrite, 0, 0, 0)
	if w.tracing {
		w.tracef(-1, "%s", fmt.Sprint(w.raft.latest().leadership.Phase))
	}
}
