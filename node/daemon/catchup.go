package daemon

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/raftstore"
)

// catchUp tracks whether the local state includes everything that was committed before the daemon started. Until then
// the state may be arbitrarily stale.
type catchUp struct {
	store *raftstore.Store
	done  chan struct{}
}

func newCatchUp(store *raftstore.Store) *catchUp {
	return &catchUp{store: store, done: make(chan struct{})}
}

// run retries a linearizable read until one succeeds or ctx is canceled.
func (c *catchUp) run(ctx context.Context) {
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, time.Second)
		err := c.store.Linearize(attemptCtx)
		cancel()
		if err == nil {
			close(c.done)
			return
		}
		if clock.Sleep(ctx, 50*time.Millisecond) != nil {
			return
		}
	}
}

func (c *catchUp) isDone() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// then returns a service function that calls run once the state has caught up.
func (c *catchUp) then(run func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-c.done:
			return run(ctx)
		case <-ctx.Done():
			return nil
		}
	}
}
