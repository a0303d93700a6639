package node

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// Errors that Prober.CheckHealth wraps to identify conditions that need special handling.
var (
	ErrDiskFull = errors.New("no space left on the data directory's file system")
	ErrFrozen   = errors.New("postmaster is suspended by a signal")
	ErrStarved  = errors.New("PostgreSQL is waiting for a CPU")
)

// runHealthChecks checks the instance periodically. No check is required during startup and recovery, where
// progress is monitored instead. After a crash, and until a full or faulty disk works, it checks only for the disk.
func (a *agent) runHealthChecks(ctx context.Context) {
	due := a.node.Clock() + rand.N(ha.LoginInterval) // spreads the instances of a host
	var loggedInAt time.Duration
	for sleep(ctx, a.untilOwn(ha.CheckInterval), nil) {
		l, _ := a.node.Store.State().Leadership(a.self.Cluster)
		a.mu.Lock()
		delay := ha.CheckDelay(a.checkedAt, a.node.Clock())
		last := cmp.Or(a.checkedAt, a.node.Clock()) + delay
		a.starvedFor += delay
		a.checkedAt = 0
		thorough := ha.NeedsLogin(a.self.Incarnation, &a.observed, &l, ha.LoginCause{
			Due: a.node.Clock() >= due, SinceLast: a.node.Clock() - loggedInAt, Overloaded: a.node.Budget.Overloaded(),
		})
		required := a.observed.State == ha.Running || a.observed.Unresponsive
		diskOnly := (a.observed.State == ha.Down && a.observed.Crashed) || a.diskFull ||
			a.observed.Failure != "" || a.diskFault.State != ""
		a.mu.Unlock()

		if !required && !diskOnly {
			a.waitWhileStopped(ctx)
			a.recordHealth(nil, false, last)
			continue
		}

		if thorough {
			loggedInAt = a.node.Clock()
		}
		timeoutCtx, cancel := context.WithTimeout(ctx, ha.ConfirmedHangTimeout)
		err := a.manager.CheckHealth(timeoutCtx, thorough)
		cancel()
		a.recordHealth(err, required, last)
		for thorough && due <= a.node.Clock() {
			due += ha.LoginInterval
		}
	}
}

// recordHealth stores the result of a health check. It advances healthyAt only if a check was required. The result
// covers the time from since.
func (a *agent) recordHealth(err error, required bool, since time.Duration) {
	full := errors.Is(err, ErrDiskFull)
	frozen := errors.Is(err, ErrFrozen)
	disk, _ := errors.AsType[DiskError](err)

	a.mu.Lock()
	changed := full != a.diskFull || frozen != a.frozen
	a.diskFull = full
	a.frozen = frozen
	if disk.Fault != a.diskFault {
		a.diskFault = disk.Fault
		a.probe = nil // one that has failed may have done so because of this disk
		notify(a.wakeFence)
		notify(a.node.wakeDiskReport)
	}
	a.checkedAt = a.node.Clock()
	switch {
	case required && (err == nil || full): // PostgreSQL is still alive when its disk is full
		a.healthyAt = a.node.Clock()
		a.starvedFor = 0
	case errors.Is(err, ErrStarved):
		a.starvedFor += a.node.Clock() - since
	case required && !frozen && disk.Fault.State == "": // PostgreSQL may be asleep because it waits for this daemon
		a.starvedFor += a.node.Budget.Excuse(a.node.Clock() - since)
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

		timeoutCtx, cancel := context.WithTimeout(ctx, ha.CheckInterval)
		p := a.manager.ProbePrimary(timeoutCtx, host.Address, cluster.Status.Port)
		cancel()
		p.Primary = l.Primary
		p.Epoch = l.Epoch

		a.mu.Lock()
		a.probe = &p
		a.probedAt = a.node.Clock()
		a.mu.Unlock()

		a.log.Info("probed the primary", "address", net.JoinHostPort(host.Address, strconv.Itoa(cluster.Status.Port)),
			"progress", p.Progress, "answered", p.Answered, "refused", p.Refused)
		notify(a.node.wakeHeartbeat)
	}
}
