package sim

import (
	"fmt"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// PermanentFault is a failure of one host that begins when all other faults end. The cluster must accept
// writes again despite it.
type PermanentFault uint8

// The permanent faults.
const (
	NoPermanentFault    PermanentFault = iota
	PermanentPowerLoss                 // the host is powered off
	PermanentDaemonLoss                // the daemon is down while PostgreSQL runs
	PermanentDiskStall                 // fsync never returns
	StuckPromotion                     // promotion never completes
	NoWALSenders                       // replication connections to the host fail
	BusyReplay                         // the host is powered off and queries block replay on all standbys
	numBasePermanent
	PermanentDiskFull PermanentFault = numBasePermanent // the disk stays full
)

// injectPermanent applies the permanent fault, preferring the primary's host.
func (w *World) injectPermanent() {
	if w.Permanent == NoPermanentFault {
		return
	}
	w.raft.wiped = 0 // I3 requires a Raft quorum
	h := w.victim()
	if w.Permanent == StuckPromotion || h >= w.Instances {
		h = w.intN(w.Instances)
	}
	if l := &w.raft.latest().leadership; w.Permanent == NoWALSenders && h == w.raft.latest().hostOf(l.Primary) {
		h = (h + 1) % w.Instances // a strict primary without standbys blocks by design
	}
	w.broken = h + 1
	w.tracef(h, "permanent fault %d", w.Permanent)
	switch w.Permanent {
	case StuckPromotion, NoWALSenders: // these matter only in a failover, so force one
		primary := w.raft.latest().hostOf(w.raft.latest().leadership.Primary)
		if primary >= 0 && primary != h && w.Instances > 2 && w.hosts[primary].up {
			w.powerOff(primary)
			w.poweredOff = primary + 1
		}
	case PermanentPowerLoss, BusyReplay:
		w.powerOff(h)
	case PermanentDaemonLoss:
		w.killDaemon(h)
	case PermanentDiskFull:
		w.hosts[h].fullUntil = w.now + time.Hour
	case PermanentDiskStall:
		w.hosts[h].stalledUntil = w.now + time.Hour
	}
	for o := range w.hosts {
		// An instance that was started detached does not delay replay for queries.
		if p := &w.hosts[o].pg; w.Permanent == BusyReplay && !p.primary && p.state == ha.Running && !p.detached {
			p.blocked = true
		}
	}
}

// permanentlyDown reports whether a permanent fault makes h unusable.
func (w *World) permanentlyDown(h int) bool {
	disabling := w.Permanent == PermanentPowerLoss || w.Permanent == BusyReplay ||
		w.Permanent == PermanentDiskStall || w.Permanent == PermanentDiskFull || w.Permanent == PermanentDaemonLoss
	return w.poweredOff == h+1 || w.broken == h+1 && disabling
}

// heal ends all temporary faults, stops injecting new ones and applies the permanent fault.
func (w *World) heal() {
	w.tracef(-1, "all temporary faults end")
	w.Faults = nil
	for h := range w.hosts {
		x := &w.hosts[h]
		x.frozenUntil = min(x.frozenUntil, w.now)
		x.hungUntil = min(x.hungUntil, w.now)
		x.stalledUntil = min(x.stalledUntil, w.now)
		x.fullUntil, x.pg.sessionsUntil = min(x.fullUntil, w.now), 0
		w.slow[h], x.stuttersUntil, x.machine.starvedUntil = 0, 0, 0
		x.firewallUntil = 0
		x.linkFaultyUntil = 0
		w.unblockReplay(h)
		if !w.LastingPauses {
			w.resumeReplay(h)
		}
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
