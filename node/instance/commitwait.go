package instance

import (
	"time"
)

// commitWaits estimates how long commits have been waiting for standbys. PostgreSQL exposes only the age of the
// statement, which can be far greater: a procedure may commit many times, and an update may run for an hour first.
type commitWaits struct {
	since      map[string]time.Duration // by PID and transaction ID: the last observation at which it was not waiting
	observedAt time.Duration
}

// longest records the commits that are waiting now and returns an upper bound on the longest wait.
func (w *commitWaits) longest(waiting []string, statementAge, now time.Duration) (age time.Duration) {
	since := map[string]time.Duration{}
	for _, commit := range waiting {
		start, known := w.since[commit]
		if !known {
			start = w.observedAt
		}
		since[commit] = start
		age = max(age, now-start)
	}

	w.since = since
	w.observedAt = now
	return min(age, statementAge)
}
