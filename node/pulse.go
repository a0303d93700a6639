package node

import (
	"context"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// liveness is the sign of life of a loop that must not stand still.
type liveness struct {
	mu      sync.Mutex
	limit   time.Duration // the next turn comes; 0: it may take its time
	elapsed time.Duration // since the last turn, as watchLiveness counts
}

const (
	idleLimit    = 4 * ha.Heartbeat   // the longest rest of a loop is two, and a busy host has a right to some more
	observeLimit = 3 * observeTimeout // of an agent, unless Observe does not return in time
	roundLimit   = 10 * time.Second   // of a controller: thousands of clusters may need a decision at once
)

// checkIn is called by the loop, and says within what time it will be again.
func (p *liveness) checkIn(limit time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.limit, p.elapsed = limit, 0
}

// advance counts on, and says whether the loop should have turned by now. A silence begins anew with 0.
func (p *liveness) advance(elapsed time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if elapsed == 0 {
		p.elapsed = 0
	}
	p.elapsed += elapsed
	return p.limit > 0 && p.elapsed > p.limit
}

// watchLiveness tells Config.Pulse every Heartbeat which loop hangs. It counts its own punctual ticks: when the host stood
// still, or is so busy that this loop is late, the others had no chance either.
func (n *Node) watchLiveness(ctx context.Context) {
	for last := n.Clock(); sleep(ctx, n.untilNext(ha.Heartbeat), nil); {
		now := n.Clock()
		elapsed := now - last
		if last = now; elapsed > 2*ha.Heartbeat {
			elapsed = 0
		}
		n.Pulse(n.stuckLoop(elapsed))
	}
}

// stuckLoop names a loop that hangs, or is "".
func (n *Node) stuckLoop(elapsed time.Duration) (loop string) {
	if n.heartbeatLiveness.advance(elapsed) {
		loop = "heartbeats" // it holds mu if anybody does, which is therefore not asked for
	}
	if n.controllerLiveness.advance(elapsed) {
		loop = "controllers"
	}
	if loop != "" || !n.mu.TryLock() {
		return loop
	}
	defer n.mu.Unlock()
	for name, a := range n.agents {
		if a.liveness.advance(elapsed) {
			loop = name
		}
	}
	return loop
}
