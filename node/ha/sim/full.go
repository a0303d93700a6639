package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// A full disk is that of the data, and of what the agent keeps beside them. Some things still fit: a server goes on in a
// segment that it has recycled, and ends when it needs another one.

// fillDisk leaves no room on a host's disk for a while.
func (w *World) fillDisk(h int) {
	w.hosts[h].fullUntil = max(w.hosts[h].fullUntil, w.now+w.longDuration())
}

// outOfSpace says whether something that needs room on a host's disk does not get it now.
func (w *World) outOfSpace(h int) bool { return w.hosts[h].fullUntil > w.now && w.intN(3) == 0 }

// failWrite is what becomes of a client's write without room: an error, or the end of the server.
func (w *World) failWrite(h int) {
	if w.intN(2) == 0 {
		w.count("server ended by a full disk")
		w.exitPostgres(h, false, false)
	}
}

// recoveryPollInterval is how often a world is looked at after everything healed.
const recoveryPollInterval = 500 * time.Millisecond

// trackFullDisk notes what can be expected beside a disk that is full for ever. Nothing of its own instance, but that a leader which
// runs there hands over to one that streams from it. Not to one that was rewound and needs another record to take sessions (P12).
func (w *World) trackFullDisk() {
	if w.Lasting != FullDisk {
		return
	}
	now, h := w.raft.latest(), w.broken-1
	l := &now.leadership
	hasSuccessor := slices.ContainsFunc(w.conns, func(c conn) bool {
		x := &w.hosts[c.down]
		return c.sending && c.receiving && c.streaming && int(c.up) == h && c.epoch == l.Epoch &&
			now.instances[c.down].Desired == model.DesiredRunning && !(x.disk.local.Rewound && x.pg.needsWAL())
	})
	if w.oracle.canSwitchFor += recoveryPollInterval; !hasSuccessor || l.Phase != model.Steady || l.Primary != now.incarnation(h) || !w.hosts[h].pg.primary {
		w.oracle.canSwitchFor = 0
	}
	if w.unrecoverableReason() != "" {
		w.oracle.unrecoverableAt = w.now
	}
}

// deadlineExtended says whether there has been hope only for a short time: what fits on a full disk is luck, and may come late.
func (w *World) deadlineExtended() bool {
	return w.oracle.unrecoverableAt > 0 && w.oracle.unrecoverableAt < w.now && w.now < w.oracle.unrecoverableAt+RecoveryTimeout
}
