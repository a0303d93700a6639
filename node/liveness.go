package node

import (
	"context"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// liveness detects that a loop has stopped iterating.
type liveness struct {
	mu      sync.Mutex
	limit   time.Duration // time allowed until the next checkIn; 0 means unlimited
	elapsed time.Duration // since the last checkIn, as counted by watchLiveness
}

const (
	idleLimit    = 4 * ha.HeartbeatInterval // loops sleep for at most two intervals; the rest is slack for a busy host
	observeLimit = 3 * observeTimeout       // one agent iteration; exceeded if Observe ignores its timeout
	roundLimit   = 10 * time.Second         // one controller round, which may cover thousands of clusters
)

// checkIn records that the loop is running and will check in again within limit.
func (l *liveness) checkIn(limit time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limit, l.elapsed = limit, 0
}

// advance adds elapsed to the timer and reports whether the loop is overdue. Zero resets the timer.
func (l *liveness) advance(elapsed time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if elapsed == 0 {
		l.elapsed = 0
	}
	l.elapsed += elapsed
	return l.limit > 0 && l.elapsed > l.limit
}

// watchLiveness calls Config.ReportLiveness every heartbeat interval. If its own tick is late, the host was
// paused or overloaded and the other loops could not run either, so their timers are reset.
func (n *Node) watchLiveness(ctx context.Context) {
	for last := n.Clock(); sleep(ctx, n.untilNext(ha.HeartbeatInterval), nil); {
		now := n.Clock()
		elapsed := now - last
		if last = now; elapsed > 2*ha.HeartbeatInterval {
			elapsed = 0
		}
		n.ReportLiveness(n.stuckLoop(elapsed))
	}
}

// stuckLoop advances all timers and returns the name of an overdue loop, or "".
func (n *Node) stuckLoop(elapsed time.Duration) (loop string) {
	if n.heartbeatLiveness.advance(elapsed) {
		loop = "heartbeats" // also detects a deadlock on mu, so this function must not block on it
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
