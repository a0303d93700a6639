package service

import (
	"context"
	"sync"
)

// LeaderWatcher reports Raft leadership. It is implemented by *raftstore.Store.
type LeaderWatcher interface {
	// WatchLeader reports whether this host is the Raft leader, and returns a channel that is closed when that, or
	// the term in which it leads, changes.
	WatchLeader() (isLeader bool, changed <-chan struct{})
}

// WhileLeader returns a service that runs s whenever this host becomes the Raft leader, and cancels its context when
// leadership is lost. If s returns nil, it is not run again until the next election. On an agent s never runs.
//
// Runs on one host never overlap, but a deposed leader may be slow to notice, so s can briefly run on two hosts. Its
// writes to the store should be idempotent or conditional on a revision.
func WhileLeader(store LeaderWatcher, s Service) Service {
	run := s.Run
	s.Run = func(ctx context.Context) error {
		for ctx.Err() == nil {
			isLeader, changed := store.WatchLeader()
			if isLeader {
				if err := runUntil(ctx, changed, run); err != nil {
					return err
				}
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		return nil
	}
	return s
}

// runUntil calls run with a context that is canceled when stop is closed. It ignores errors after cancellation.
func runUntil(ctx context.Context, stop <-chan struct{}, run func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait() // afterwards, the goroutine must not take a value from stop
	defer cancel()
	wg.Go(func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	})

	if err := run(ctx); ctx.Err() == nil {
		return err
	}
	return nil
}
