package instance

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/postgres/control"
)

// postmasterCPUPerProbe is the CPU time of the postmaster between two probes. So a burst of connections is probed at
// once, and a quiet instance hardly ever.
const postmasterCPUPerProbe = control.LoginBurst

// queueMonitor finds out whether new connections wait for the postmaster. It runs no SQL, which is slow at such a time.
// Only one goroutine may call its methods at a time.
type queueMonitor struct {
	since   control.ActivityMark // the first one after the last probe, so that a probe does not cause the next
	cancel  context.CancelFunc
	running sync.WaitGroup
	probing atomic.Bool
	queued  atomic.Bool
}

// observe returns model.Access.Queued, and starts to probe if that is due. It does not block.
func (m *queueMonitor) observe(ctx context.Context, e env, mark control.ActivityMark) bool {
	used := mark.PostmasterCPUSince(m.since)
	switch {
	case m.probing.Load():
	case m.since == control.ActivityMark{}, used < 0:
		m.since = mark
	case used >= postmasterCPUPerProbe:
		m.since = control.ActivityMark{}
		m.start(ctx, e)
	}
	return m.queued.Load()
}

// start probes without a pause until a connection is answered in time, which dates the end of the queue.
func (m *queueMonitor) start(ctx context.Context, e env) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	m.cancel = cancel
	m.probing.Store(true)

	m.running.Go(func() {
		defer panics.ToLog(e.log, "connection queue")
		defer cancel()
		defer m.probing.Store(false)
		defer m.queued.Store(false)

		for e.pg.ConnectionsQueue(ctx) {
			m.queued.Store(true)
		}
	})
}

// stop ends a running probe.
func (m *queueMonitor) stop() {
	if m.cancel != nil {
		m.cancel()
	}
	m.running.Wait()
}
