package raftstore

import (
	"sync"
	"time"
)

const (
	// stallTimeout is how long a write may take before the server acts as one whose disk has stalled.
	stallTimeout = 2 * time.Second
	// writeMemory is how long a slow write counts after it has returned. It exceeds Raft's leader lease, so a leader
	// that has resigned steps down before it speaks again.
	writeMemory = 3 * time.Second
)

// writeTimer measures the writes to a server's disk. It is safe for concurrent use.
type writeTimer struct {
	stalls chan struct{} // signaled when a write has taken stallTimeout

	mu        sync.Mutex
	began     map[*time.Timer]time.Time // of the writes in progress
	slowest   time.Duration             // of those that have returned lately
	slowestAt time.Time
}

func newWriteTimer() *writeTimer {
	return &writeTimer{stalls: make(chan struct{}, 1), began: map[*time.Timer]time.Time{}}
}

// measure calls write and returns its error.
func (w *writeTimer) measure(write func() error) error {
	began := time.Now()
	alarm := time.AfterFunc(stallTimeout, func() { offer(w.stalls, struct{}{}) })
	w.mu.Lock()
	w.began[alarm] = began
	w.mu.Unlock()

	err := write()
	alarm.Stop()
	took := time.Since(began)

	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.began, alarm)
	if took > w.slowest || took >= stallTimeout || time.Since(w.slowestAt) > writeMemory {
		w.slowest = took
		w.slowestAt = time.Now()
	}
	return err
}

// pending returns the age of the oldest write in progress, or 0.
func (w *writeTimer) pending() (age time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, began := range w.began {
		age = max(age, time.Since(began))
	}
	return age
}

// recent returns the duration of the slowest write that is in progress or has returned within writeMemory.
func (w *writeTimer) recent() time.Duration {
	pending := w.pending()

	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.slowestAt) > writeMemory {
		return pending
	}
	return max(pending, w.slowest)
}
