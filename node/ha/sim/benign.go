package sim

import (
	"time"
)

// maxBenignWait is the longest a commit may wait in a benign walk, not counting FreezeAll. It allows for all
// replication connections breaking at once and reconnecting after 100 ms.
const maxBenignWait = 250 * time.Millisecond

// recordWriteAttempt starts the I4 timer, whether or not an instance accepts the client. Attempts before the
// first acknowledged commit and during FreezeAll are ignored.
func (w *World) recordWriteAttempt() {
	o := &w.oracle
	if !w.Benign || o.lastAckAt == 0 || o.blockedSince != 0 || w.now < o.frozenUntil || o.mayWait {
		return
	}
	o.blockedSince = w.now
}

// checkWriteAvailability checks the second half of I4: benign faults do not interrupt writes.
func (w *World) checkWriteAvailability() {
	if w.oracle.blockedSince == 0 {
		return
	}
	since := max(w.oracle.blockedSince, w.oracle.frozenUntil)
	if w.now-since > maxBenignWait {
		w.violate("I4: writes have stopped for %s", (w.now - since).Round(time.Millisecond))
	}
}
