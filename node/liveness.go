package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// liveness detects that a loop has stopped iterating. It counts the ticks of watchLiveness and not time, because a
// paused or overloaded host delays both alike, and a restart would only add to its work.
type liveness struct {
	ticks     atomic.Int64 // since the last checkIn
	suspended atomic.Bool
}

// checkIn records that the loop is running.
func (l *liveness) checkIn() {
	l.ticks.Store(0)
	l.suspended.Store(false)
}

// suspend lets the loop block until its next checkIn.
func (l *liveness) suspend() { l.suspended.Store(true) }

// exceeds counts a tick, and reports whether the loop has not checked in for limit.
func (l *liveness) exceeds(limit time.Duration) bool {
	return !l.suspended.Load() && time.Duration(l.ticks.Add(1))*ha.HeartbeatInterval > limit
}

// watchLiveness calls Config.ReportLiveness every heartbeat interval.
func (n *Node) watchLiveness(ctx context.Context) {
	for sleep(ctx, n.untilNext(ha.HeartbeatInterval), nil) {
		n.ReportLiveness(n.stuckLoop())
	}
}

// stuckLoop counts a tick, and returns the name of a loop that is stuck, or "".
func (n *Node) stuckLoop() string {
	switch {
	case n.heartbeatLiveness.exceeds(ha.HangTimeout): // also on a deadlock on mu, so this function must not block on it
		return "heartbeats"
	case n.Quorum != nil && n.controllerLiveness.exceeds(ha.HangTimeout): // only servers run that loop
		return "controllers"
	case !n.mu.TryLock():
		return ""
	}
	defer n.mu.Unlock()

	stalled := n.diskFault.State == model.DiskStalled || n.raftFault.State == model.DiskStalled
	for name, a := range n.agents {
		if stalled || a.currentDiskFault().State == model.DiskStalled {
			continue // the daemon could not even exit, and nobody would be left to report the disk
		}
		if a.liveness.exceeds(ha.StarvedTimeout) { // it may be waiting for a disk, and should be able to report that
			return name
		}
	}
	return ""
}
