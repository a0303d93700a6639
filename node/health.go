package node

import (
	"context"
	"errors"
	"net"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// Errors that Prober.CheckHealth wraps to identify conditions that need special handling.
var (
	ErrDiskFull = errors.New("no space left on the data directory's file system")
	ErrFrozen   = errors.New("postmaster is suspended by a signal")
)

const (
	healthCheckInterval = time.Second
	healthCheckTimeout  = 3 * time.Second
)

// runHealthChecks checks the instance periodically. No check is required during startup and recovery, where
// progress is monitored instead. After a crash, the check only serves to detect a full disk.
func (a *agent) runHealthChecks(ctx context.Context) {
	for sleep(ctx, a.node.untilNext(healthCheckInterval), nil) {
		a.mu.Lock()
		required := a.observed.State == ha.Running || a.observed.Unresponsive
		crashed := a.observed.State == ha.Down && a.observed.Crashed
		a.mu.Unlock()
		if !required && !crashed {
			a.recordHealth(nil, false)
			continue
		}
		timeoutCtx, cancel := context.WithTimeout(ctx, healthCheckTimeout)
		err := a.manager.CheckHealth(timeoutCtx)
		cancel()
		a.recordHealth(err, required)
	}
}

// recordHealth stores the result of a health check. It advances healthyAt only if a check was required.
func (a *agent) recordHealth(err error, required bool) {
	full, frozen := errors.Is(err, ErrDiskFull), errors.Is(err, ErrFrozen)
	a.mu.Lock()
	changed := full != a.diskFull || frozen != a.frozen
	a.diskFull, a.frozen = full, frozen
	if required && (err == nil || full) { // PostgreSQL is still alive when its disk is full
		a.healthyAt = a.node.Clock()
	}
	a.mu.Unlock()
	if changed {
		notify(a.wake)
	}
}

// probePrimary probes the primary from this standby and sends the result in an immediate heartbeat.
func (a *agent) probePrimary(ctx context.Context) {
	state := a.node.Store.State()
	l, _ := state.Leadership(a.self.Cluster)
	cluster, _ := state.Cluster(a.self.Cluster)
	for m := range state.Instances(a.self.Cluster) {
		host, known := state.Host(m.Host)
		if m.Incarnation != l.Primary || m.Incarnation == a.self.Incarnation || !known {
			continue
		}
		timeoutCtx, cancel := context.WithTimeout(ctx, observeTimeout)
		p := a.manager.ProbePrimary(timeoutCtx, host.Address, cluster.Port)
		cancel()
		p.Primary, p.Epoch = l.Primary, l.Epoch
		a.mu.Lock()
		a.probe, a.probedAt = &p, a.node.Clock()
		a.mu.Unlock()
		a.log.Info("probed the primary", "address", net.JoinHostPort(host.Address, strconv.Itoa(cluster.Port)),
			"progress", p.Progress, "answered", p.Answered, "refused", p.Refused)
		notify(a.node.wakeHeartbeat)
	}
}
