package instance

import "time"

// waits are the commits that waited at the last look at a leader. PostgreSQL knows only how old their statements are: a
// procedure may have committed a thousand times, and an update may have worked for an hour.
type waits struct {
	since  map[string]time.Duration // by process and transaction: it did not wait before
	looked time.Duration            // 0: never
}

// oldest is for how long the oldest of them has waited at most.
func (w *waits) oldest(waiting []string, statement, now time.Duration) (age time.Duration) {
	since := map[string]time.Duration{}
	for _, commit := range waiting {
		began, known := w.since[commit]
		if !known {
			began = w.looked
		}
		since[commit] = began
		age = max(age, now-began)
	}
	w.since, w.looked = since, now
	return min(age, statement)
}
