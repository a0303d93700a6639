package raftstore

import "sync"

// WatchLeader reports whether this server is the Raft leader, and returns a channel that is closed when it next gains
// or loses leadership, or is re-elected in a later term. A change concurrent with the call may close the channel even
// though isLeader already reflects it.
//
// Any number of goroutines may watch. They do not consume LeaderChanges and cannot delay its reader.
func (s *Store) WatchLeader() (isLeader bool, changed <-chan struct{}) {
	changed = s.watchers.next() // before reading the state, so that no change is missed
	return s.IsLeader(), changed
}

// broadcast wakes any number of goroutines without waiting for them. The zero value is ready to use.
type broadcast struct {
	mu      sync.Mutex
	pending chan struct{}
}

// next returns a channel that the next call to notify closes.
func (b *broadcast) next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pending == nil {
		b.pending = make(chan struct{})
	}
	return b.pending
}

func (b *broadcast) notify() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pending != nil {
		close(b.pending)
		b.pending = nil
	}
}

// offer sends v unless the buffer of c is full, which means that its receiver has a notification pending.
func offer[T any](c chan<- T, v T) {
	select {
	case c <- v:
	default:
	}
}
