package instance

import (
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/system/guard"
)

// Guard is the daemon's handle on the host's guard, the process that kills a primary when its lease expires. All
// instances of a host share it.
type Guard struct {
	deadlines    *guard.Deadlines
	mode         string // auto or required
	watchdogMode string // off, auto or required
}

// NewGuard returns the guard handle for cfg, or nil if the guard is disabled.
func NewGuard(cfg config.Daemon) *Guard {
	if cfg.Guard == config.GuardOff {
		return nil
	}
	deadlines := guard.NewDeadlines(config.GuardFile(cfg), clock.BootID(), clock.SinceBoot)
	return &Guard{deadlines: deadlines, mode: cfg.Guard, watchdogMode: cfg.Watchdog}
}

// Extend moves the deadline of an armed incarnation after a lease renewal. It fails, leaving the deadline as it was,
// if the deadline file cannot be opened: with model.CodeConflict if another daemon has locked it.
func (g *Guard) Extend(incarnation model.Incarnation, epoch model.Epoch, until model.Instant) error {
	return g.deadlines.Extend(incarnation, epoch, until)
}

// Close releases the deadline file. Armed deadlines stay in effect. It never fails.
func (g *Guard) Close() error { return g.deadlines.Close() }

// Missing reports whether the guard is enabled but does not run. g may be nil.
func (g *Guard) Missing() bool { return g != nil && g.deadlines.CheckAlive() != nil }

// required reports whether a primary in lease mode may be open only while the guard works.
func (g *Guard) required() bool {
	return g != nil && (g.mode == config.GuardRequired || g.watchdogMode == config.GuardRequired)
}

// failure returns the reason why a deadline would not be enforced, or "".
func (g *Guard) failure(armed bool) string {
	if err := g.deadlines.CheckAlive(); err != nil {
		return model.Message(err)
	}

	if g.watchdogMode != config.GuardRequired {
		return ""
	}
	switch state := g.deadlines.Watchdog(); {
	case state == guard.WatchdogOff:
		return "the guard was started without the watchdog, which is required"
	case state == guard.WatchdogMissing, armed && state != guard.WatchdogArmed:
		return "the required watchdog device cannot be armed"
	}
	return ""
}

// leaseGuard manages the guard deadline of one instance.
type leaseGuard struct {
	env
	host *Guard // nil if the guard is disabled

	mu        sync.Mutex
	healthyAt time.Duration // when the guard last worked, or was first checked
	slot      guard.Slot    // as last observed
}

// observe returns the guard's state for the postmaster in seen, or nil if the guard is disabled. idle means that no
// step has run since the last call, so that an unarmed slot still is.
func (g *leaseGuard) observe(seen control.Observation, idle bool) *ha.GuardState {
	if g.host == nil {
		return nil
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if !idle || g.slot.Armed {
		g.slot = g.host.deadlines.Lookup(g.self.Incarnation)
	}
	state := &ha.GuardState{Required: g.host.required(), Armed: g.slot.Armed}
	state.Stale = state.Armed && seen.PID != 0 && (g.slot.Postmaster != seen.PID || g.slot.Started != seen.Started)

	now := g.now()
	state.Failure = g.host.failure(state.Armed)
	if state.Failure == "" || g.healthyAt == 0 {
		g.healthyAt = now
	}
	state.FailingFor = now - g.healthyAt
	return state
}

func (g *leaseGuard) armed() bool {
	return g.host != nil && g.host.deadlines.Lookup(g.self.Incarnation).Armed
}

// arm sets the deadline to the end of the task's lease, if it has one.
func (g *leaseGuard) arm(task node.Task) error {
	if g.host == nil || task.LeaseExpiry == (model.Instant{}) {
		return nil
	}
	if task.LeaseExpiry.Up <= g.now() { // the step was delayed; it is retried with the renewed lease
		return model.Errorf(model.CodeUnavailable, "cannot arm the guard: the lease of %s has expired", g.self.Name)
	}
	pid, started, _, running := g.pg.Processes.Find(g.pg.PGData())
	if !running {
		return model.Errorf(model.CodeUnavailable, "cannot arm the guard: %s is not running", g.self.Name)
	}

	return g.host.deadlines.Arm(guard.Instance{
		Name:        g.self.Name,
		Cluster:     g.self.Cluster,
		Incarnation: g.self.Incarnation,
		Directory:   g.pg.PGData(),
		Postmaster:  pid,
		Started:     started,
	}, task.Epoch, task.LeaseExpiry)
}

// disarm removes the deadline and records an event if the guard has enforced it.
func (g *leaseGuard) disarm() error {
	if g.host == nil {
		return nil
	}

	slot := g.host.deadlines.Lookup(g.self.Incarnation)
	if err := g.host.deadlines.Disarm(g.self.Incarnation); err != nil {
		return err
	}
	if slot.Armed && slot.Killed > 0 {
		g.eventf(model.SeverityError, model.EventGuardKilled,
			"the guard killed %s (%d processes): its lease expired and the daemon had not stopped it",
			g.self.Name, slot.Killed)
	}
	return nil
}
