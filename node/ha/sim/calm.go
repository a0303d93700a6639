package sim

import "time"

// maxBenignWait is how long a client may wait for a commit in a calm walk, beyond the time for which everything stood still.
// Connections break sooner here than real ones, all at once at times, and receivers come back after 0.1 s.
const maxBenignWait = 250 * time.Millisecond

// recordWriteAttempt notes that a client wants to commit, whether or not anybody lets it in. That counts once the cluster has served, and
// not while everything stands still.
func (w *World) recordWriteAttempt() {
	o := &w.oracle
	if !w.Benign || o.lastAckAt == 0 || o.blockedSince != 0 || w.now < o.frozenUntil {
		return
	}
	o.blockedSince = w.now
}

// checkWriteAvailability holds the other half of I4: what must not move the leader does not stop writes either.
func (w *World) checkWriteAvailability() {
	if w.oracle.blockedSince == 0 {
		return
	}
	since := max(w.oracle.blockedSince, w.oracle.frozenUntil)
	if w.now-since > maxBenignWait {
		w.violate("I4: writes have stopped for %s", (w.now - since).Round(time.Millisecond))
	}
}
