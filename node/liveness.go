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
	observeLimit = 3 * ha.CheckInterval     // one agent iteration; exceeded if Observe ignores its timeout
	// calmTicks is the number of checks in a row in which an overdue loop must have been free to run.
	calmTicks = 2
)

// checkIn records that the loop is running and will check in again within limit.
func (l *liveness) checkIn(limit time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limit, l.elapsed = limit, 0
}

// advance adds elapsed to the timer and returns by how much the loop is overdue, or 0. Zero resets the timer.
func (l *liveness) advance(elapsed time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if elapsed == 0 {
		l.elapsed = 0
	}
	l.elapsed += elapsed
	if l.limit == 0 {
		return 0
	}
	return max(l.elapsed-l.limit, 0)
}

// watchLiveness calls Config.ReportLiveness every heartbeat interval. If its own tick is late, the host was
// paused or overloaded and the other loops could not run either, so their timers are reset.
func (n *Node) watchLiveness(ctx context.Context) {
	check := hangCheck{contention: n.Contention}
	for last := n.Clock(); sleep(ctx, n.untilNext(ha.HeartbeatInterval), nil); {
		now := n.Clock()
		elapsed := now - last
		if last = now; elapsed > 2*ha.HeartbeatInterval {
			elapsed = 0
		}
		loop, overdue := n.overdueLoop(elapsed)
		if !check.stuck(overdue, elapsed) {
			loop = ""
		}
		n.ReportLiveness(loop)
	}
}

// hangCheck tells a loop that is stuck from one that is starved of CPU time or waits for a disk. A restart cures the
// first, but only adds work to an overloaded host.
type hangCheck struct {
	contention func() (cpuWait time.Duration, inIO bool)

	sampled bool // cpuWait is from the previous tick
	cpuWait time.Duration
	calm    int // ticks in a row with an overdue loop and no contention
}

// stuck is called on every tick, with the longest time by which a loop is overdue and the time since the last tick.
// It reports whether the daemon should be restarted. It measures contention only while a loop is overdue.
func (h *hangCheck) stuck(overdue, elapsed time.Duration) bool {
	if overdue == 0 {
		h.sampled, h.calm = false, 0
		return false
	}
	cpuWait, inIO := h.contention()
	if h.calm++; !h.sampled || inIO || cpuWait-h.cpuWait > elapsed/10 {
		h.calm = 0
	}
	h.sampled, h.cpuWait = true, cpuWait
	return h.calm >= calmTicks || overdue > ha.StarvedTimeout
}

// overdueLoop advances all timers and returns the loop that is overdue by the longest time, or "" and 0.
func (n *Node) overdueLoop(elapsed time.Duration) (loop string, overdue time.Duration) {
	check := func(name string, l *liveness) {
		if by := l.advance(elapsed); by > overdue {
			loop, overdue = name, by
		}
	}
	check("heartbeats", &n.heartbeatLiveness) // also detects a deadlock on mu, so this function must not block on it
	check("controllers", &n.controllerLiveness)
	if n.mu.TryLock() {
		defer n.mu.Unlock()
		for name, a := range n.agents {
			check(name, &a.liveness)
		}
	}
	return loop, overdue
}
