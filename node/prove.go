package node

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// What Prove found besides a sign of life or its absence; they wrap the error that says so.
var (
	ErrDiskFull = errors.New("the disk of its data is full")
	ErrFrozen   = errors.New("its postmaster was stopped by a signal")
)

const (
	healthCheckInterval = time.Second
	healthCheckTimeout  = 3 * time.Second
)

// runHealthChecks keeps the age of the server's last proof of health. A server that starts or recovers owes none: its
// progress is watched instead. Of one that went by itself only its disk is looked at.
func (a *agent) runHealthChecks(ctx context.Context) {
	for sleep(ctx, a.node.untilNext(healthCheckInterval), nil) {
		a.mu.Lock()
		required := a.observed.State == ha.Running || a.observed.Mute
		removed := a.observed.State == ha.Down && a.observed.Crashed
		a.mu.Unlock()
		if !required && !removed {
			a.recordHealth(nil, false)
			continue
		}
		timeoutCtx, cancel := context.WithTimeout(ctx, healthCheckTimeout)
		err := a.manager.Prove(timeoutCtx)
		cancel()
		a.recordHealth(err, required)
	}
}

// recordHealth notes what a proof showed; asked is false when none was owed.
func (a *agent) recordHealth(err error, asked bool) {
	full, frozen := errors.Is(err, ErrDiskFull), errors.Is(err, ErrFrozen)
	a.mu.Lock()
	changed := full != a.diskFull || frozen != a.frozen
	a.diskFull, a.frozen = full, frozen
	if asked && (err == nil || full) { // a server without room lives
		a.healthyAt = a.node.Clock()
	}
	a.mu.Unlock()
	if changed {
		notify(a.wake)
	}
}

// serveProbe has this host's member of a cluster look at the leader, when a server asks for it: beside the proofs of
// its own server, since one that hangs must not keep anybody from vouching for the leader.
func (n *Node) serveProbe(ctx context.Context, _ string, body json.RawMessage) (any, error) {
	a, err := n.agentOf(body)
	if err == nil {
		a.probePrimary(ctx)
	}
	return struct{}{}, err
}
