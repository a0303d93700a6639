package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// A full disk affects both the data directory and the agent's state files. Only some writes fail: PostgreSQL
// keeps running in a recycled WAL segment and exits when it needs a new one.

// fillDisk makes the disk of h temporarily full.
func (w *World) fillDisk(h int) {
	w.hosts[h].fullUntil = max(w.hosts[h].fullUntil, w.now+w.longDuration())
}

// outOfSpace reports whether a write on h fails. On a full disk, one in three does.
func (w *World) outOfSpace(h int) bool { return w.hosts[h].fullUntil > w.now && w.intN(3) == 0 }

// failWrite fails a client write on a full disk. Half of such failures crash PostgreSQL.
func (w *World) failWrite(h int) {
	if w.intN(2) == 0 {
		w.count("server ended by a full disk")
		w.exitPostgres(h, false, false)
	}
}

// recoveryPollInterval is how often Walk checks for recovery after the faults have ended.
const recoveryPollInterval = 500 * time.Millisecond

// trackFullDisk updates the oracle's expectations under PermanentDiskFull. All that is required of the
// affected instance is that, as a running primary, it switches over to a streaming standby. A rewound standby
// that needs more WAL to accept connections does not qualify (P12).
func (w *World) trackFullDisk() {
	if w.Permanent != PermanentDiskFull {
		return
	}
	now, h := w.raft.latest(), w.broken-1
	l := &now.leadership
	hasSuccessor := slices.ContainsFunc(w.conns, func(c conn) bool {
		x := &w.hosts[c.down]
		return c.sending && c.receiving && c.streaming && int(c.up) == h && c.epoch == l.Epoch &&
			now.instances[c.down].Desired == model.DesiredRunning && !(x.disk.local.Rewound && x.pg.needsWAL())
	})
	w.oracle.canSwitchFor += recoveryPollInterval
	if !hasSuccessor || l.Phase != model.Steady || l.Primary != now.incarnation(h) || !w.hosts[h].pg.primary {
		w.oracle.canSwitchFor = 0
	}
	if w.unrecoverableReason() != "" {
		w.oracle.unrecoverableAt = w.now
	}
}

// deadlineExtended reports whether the cluster became recoverable less than RecoveryTimeout ago. Writes to a
// full disk succeed at random, so that can happen late.
func (w *World) deadlineExtended() bool {
	return w.oracle.unrecoverableAt > 0 && w.oracle.unrecoverableAt < w.now &&
		w.now < w.oracle.unrecoverableAt+RecoveryTimeout
}
