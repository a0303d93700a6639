package control

import (
	"context"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
)

// attemptTimeout is when an attempt is given up, so that a new one can be made.
const attemptTimeout = 10 * queryTimeout

// attempt is a check that outlasts the timeouts of its callers. On a host that is short of CPU time, checks that were
// abandoned after a second would all fail, and their repetitions would keep it saturated. The zero value is idle. It is
// safe for concurrent use.
type attempt struct {
	mu      sync.Mutex
	current *attemptRun // nil if idle
}

type attemptRun struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error
	ended  time.Duration // since boot
}

// start runs f in the background, unless an earlier function is still running or has a recent result for await.
func (a *attempt) start(f func(context.Context) error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if r := a.current; r != nil && (!r.over() || clock.SinceBoot()-r.ended < 2*queryTimeout) {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
	r := &attemptRun{cancel: cancel, done: make(chan struct{})}
	a.current = r
	go func() {
		defer close(r.done)
		defer cancel()
		r.err = f(ctx)
		r.ended = clock.SinceBoot()
	}()
}

func (r *attemptRun) over() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// await returns the result of the function, which makes a idle. If ctx is done first, it returns ctx's error.
func (a *attempt) await(ctx context.Context) error {
	a.mu.Lock()
	r := a.current
	a.mu.Unlock()
	if r == nil {
		return nil
	}

	select {
	case <-r.done:
	case <-ctx.Done():
		if !r.over() {
			return ctx.Err()
		}
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if a.current == r {
		a.current = nil
	}
	return r.err
}

// cancel ends the function's context.
func (a *attempt) cancel() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.current != nil {
		a.current.cancel()
	}
}
