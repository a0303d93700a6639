package instance

import (
	"context"
	"errors"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// pollInterval is the delay between checks while a step waits for PostgreSQL.
const pollInterval = 5 * time.Millisecond

// startSteps starts PostgreSQL.
type startSteps struct {
	env
	state     *stateStore
	config    *configurator
	trial     *specTrial
	secrets   *secretWriter
	access    *accessKeeper
	dataDir   *dataDir
	startup   *startupTracker
	crashes   *crashReporter
	bootstrap *bootstrapSteps
	outbox    *outbox
	slots     *logicalSlots
}

// start starts PostgreSQL with a synchronous_standby_names that no standby matches, so that it cannot acknowledge a
// commit. Unless the task asks otherwise, the instance is closed and has no upstream.
func (s *startSteps) start(ctx context.Context, task node.Task) error {
	s.crashes.beforeStart(&task)
	if observed := &task.View.Postgres; observed.Crashed && observed.StandbySignal {
		s.createMissingTablespace(ctx)
	}
	s.state.locked(func(st *protocolState) { st.settings.invalidate() })
	s.slots.prepareStart(&task)

	s.startup.forgetStoppedEnd()
	if !task.Standby { // it has passed its comparison, if it needed one
		if err := s.state.updateLocal(func(l *ha.Local) { l.Cold = false }); err != nil {
			return err
		}
	}

	err := s.configureAndStart(ctx, task)
	// Fall back within this step. A failed step of a primary causes a failover, to an instance with the same spec.
	for exitedDuringStartup(err) && (s.undoAlterSystem(err) || s.trial.startFailed(err)) {
		s.log.Warn("PostgreSQL failed to start; trying earlier parameters", "error", err)
		err = s.configureAndStart(ctx, task)
	}
	if err != nil {
		s.dataDir.invalidate() // the directory may have been replaced
	}
	return err
}

// undoAlterSystem resets the parameters that ALTER SYSTEM has changed and PostgreSQL has never started with. It reports
// whether there were any.
func (s *startSteps) undoAlterSystem(cause error) bool {
	names := s.trial.swapUntried(nil)
	if len(names) == 0 {
		return false
	}
	changed, err := s.pg.ResetAlterSystem(names)
	if err != nil || !changed {
		return false // the start reports its own error
	}
	s.pg.OnRepair("undid ALTER SYSTEM after a failed start: " + cause.Error())
	return true
}

func exitedDuringStartup(err error) bool {
	_, exited := errors.AsType[*control.StartupError](err)
	return exited
}

// createMissingTablespace lets a standby replay a CREATE TABLESPACE whose directory exists only on the primary's
// host. If that fails, the start is still attempted so that PostgreSQL's own error is reported.
func (s *startSteps) createMissingTablespace(ctx context.Context) {
	switch dir, err := s.pg.CreateTablespaceDir(ctx); {
	case err != nil:
		s.log.Warn("failed to create tablespace directory", "error", err)
	case dir != "":
		s.eventf(model.SeverityWarning, model.EventTablespaceCreated,
			"created missing tablespace directory %s on %s; check that it is on the intended disk", dir, s.self.Host)
	}
}

func (s *startSteps) configureAndStart(ctx context.Context, task node.Task) error {
	if err := s.startup.earlyExit(s.state.snapshot().runtime.Started); err != nil {
		return err
	}
	if err := s.secrets.write(ctx); err != nil {
		return err
	}
	s.secrets.ldap.prepareStart(ctx)
	if err := s.bootstrap.ensureRegistered(ctx); err != nil {
		return err
	}

	// A standby may have been the primary, and have crashed. A primary may not get far enough to archive.
	if task.Standby || task.View.Postgres.DiskFull {
		s.outbox.fill()
	}
	if err := s.pg.SetStandby(task.Standby); err != nil { // first, because rendering depends on standby.signal
		return err
	}
	err := s.config.update(ctx, func(rc *runtimeConfig) {
		if task.Upstream && task.View.Leadership.Phase == model.Following { // it was never anything but a standby
			rc.Started = true
			return
		}

		rc.SyncNames = config.BlockCommits
		rc.SyncUnverified = false
		rc.Upstream = nil
		rc.Open = task.ReadOnly
		rc.ReplayNow = task.HurriesReplay()
		rc.Started = true
		// Slot synchronization must never be enabled with a wal_level that permits no logical slots.
		rc.SyncSlots = rc.SyncSlots && config.PermitsLogicalSlots(s.pg.Version.Major, task.Cluster.Spec.Parameters)
		if task.Upstream {
			rc.Upstream = upstreamFor(task, s.self.Incarnation)
		}
	})
	if err != nil {
		return err
	}

	if err := s.pg.Start(ctx); err != nil {
		s.startup.starting.Store(false)
		return err
	}
	if task.Standby {
		s.startup.starting.Store(true)
		if !task.Upstream {
			s.startup.markDetached()
		}
		return nil
	}

	err = awaitRunning(ctx, s.pg)
	if control.IsLockedOut(err) {
		err = s.unlockAgent(ctx)
	}
	if err != nil {
		return err
	}
	_, err = s.access.ensure(ctx, task, false)
	return err
}

// unlockAgent recovers a primary that went down just after SQL had locked out both of the agent's roles. The primary
// has only just started and is closed, so the restart affects no client.
func (s *startSteps) unlockAgent(ctx context.Context) error {
	if _, err := s.pg.Stop(ctx, ha.PlannedStopTimeout); err != nil {
		return err
	}
	if err := s.pg.UnlockAgent(ctx); err != nil {
		return err
	}
	s.access.repairs.add("restored role " + config.AgentRole + " in single-user mode, because it was locked out")

	if err := s.pg.Start(ctx); err != nil {
		return err
	}
	return awaitRunning(ctx, s.pg)
}

// awaitRunning waits until PostgreSQL accepts connections, which may require crash recovery.
func awaitRunning(ctx context.Context, pg *control.Instance) error {
	for delay := pollInterval; ; delay = clock.NextPoll(delay) {
		seen, err := pg.Observe(ctx)
		switch {
		case err == nil && seen.State == control.Running:
			return nil
		case seen.State == control.Down:
			return pg.StartupFailure()
		case control.IsLockedOut(err):
			return err
		}

		if err := clock.Sleep(ctx, delay); err != nil {
			return err
		}
	}
}
