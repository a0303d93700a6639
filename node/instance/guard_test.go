package instance

import (
	"context"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/system/guard"
)

// newGuardedFixture returns a fixture with a deadline file but no running guard.
func newGuardedFixture(t *testing.T, policy string) *fixture {
	b := newFixture(t)
	b.deps.Clock = clock.SinceBoot
	deadlines := guard.NewDeadlines(filepath.Join(b.deps.Disks.defaultRoot, "guard"), clock.BootID(), clock.SinceBoot)
	t.Cleanup(func() { _ = deadlines.Close() })
	b.deps.Guard = &Guard{deadlines, policy, config.GuardOff}
	b.task.View.Leadership.Mode = model.Lease
	return b
}

func (b *fixture) setLease(left time.Duration) {
	b.task.LeaseExpiry = model.Instant{Boot: clock.BootID(), Up: clock.SinceBoot() + left}
}

// runGuard runs a guard until the test ends.
func (b *fixture) runGuard() {
	b.t.Helper()
	path := filepath.Join(b.deps.Disks.defaultRoot, "guard")
	g, err := guard.New(guard.Options{Path: path, Boot: clock.BootID(), Log: func([]byte) {}})
	if err != nil {
		b.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(b.t.Context())
	done := make(chan error, 1)
	go func() { done <- g.Run(ctx) }()
	b.t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			b.t.Error(err)
		}
	})
}

// The guard is armed before the instance opens and disarmed when it stops. If the lease expires, the guard
// kills PostgreSQL and an event is recorded.
func TestGuardEnforcesLease(t *testing.T) {
	b := newGuardedFixture(t, config.GuardAuto)
	var events []string
	b.deps.RecordEvent = func(e model.Event) { events = append(events, e.Kind.String()+" "+e.Message) }
	s := b.start(false)
	deadlines := b.deps.Guard.deadlines
	state := func() *ha.GuardState { return s.Observe(b.ctx).Guard }
	if g := state(); g.Armed || !strings.Contains(g.Failure, "no guard has run") {
		t.Errorf("before a guard runs: %+v", g)
	}
	b.runGuard()
	eventually.True(b.t, "the guard's heartbeat", func() bool { return state().Failure == "" })
	b.setLease(time.Hour)
	b.do(s, ha.Step{Action: ha.Open, Epoch: 3})
	slot := deadlines.Lookup(s.self.Incarnation)
	pid, started, _, _ := s.pg.Processes.Find(s.pg.PGData())
	if !state().Armed || state().Stale ||
		slot.Deadline != b.task.LeaseExpiry || slot.Postmaster != pid || slot.Started != started {
		t.Errorf("opened: %+v, %+v", state(), slot)
	}
	b.do(s, ha.Step{Action: ha.Stop, Timeout: ha.FailoverStopTimeout, Epoch: 3})
	if state().Armed {
		t.Error("stopped, but armed")
	}
	b.do(s, ha.Step{Action: ha.Start})
	b.setLease(300 * time.Millisecond)
	b.do(s, ha.Step{Action: ha.Open, Epoch: 3})
	eventually.True(b.t, "the guard kills PostgreSQL", func() bool { return s.Observe(b.ctx).State == ha.Down })
	eventually.True(b.t, "the guard records the kill", func() bool {
		return deadlines.Lookup(s.self.Incarnation).Killed > 0
	})
	b.do(s, ha.Step{Action: ha.Disarm})
	if state().Armed || !strings.Contains(strings.Join(events, "\n"), "guard.killed the guard killed shop-0") {
		t.Errorf("%+v; events: %q", state(), events)
	}
	b.do(s, ha.Step{Action: ha.Start})
	b.setLease(time.Hour)
	b.do(s, ha.Step{Action: ha.Open, Epoch: 3})
	pid, _, _, _ = s.pg.Processes.Find(s.pg.PGData())
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually.True(b.t, "PostgreSQL is down", func() bool { return s.Observe(b.ctx).State == ha.Down })
	b.do(s, ha.Step{Action: ha.Start})
	if g := state(); !g.Armed || !g.Stale {
		t.Errorf("deadline of the previous postmaster is not stale: %+v", g)
	}
	b.do(s, ha.Step{Action: ha.Arm, Epoch: 3})
	if g := state(); !g.Armed || g.Stale {
		t.Errorf("after rearming: %+v", g)
	}
}

// A planned stop disarms the guard as soon as all clients are gone, before the shutdown checkpoint.
func TestPlannedStopDisarmsGuardEarly(t *testing.T) {
	b := newGuardedFixture(t, config.GuardAuto)
	s := b.start(false)
	b.setLease(time.Hour)
	b.do(s, ha.Step{Action: ha.Open, Epoch: 3})
	task := b.task
	task.Step = ha.Step{Action: ha.Stop, Timeout: ha.PlannedStopTimeout}
	s.executor.stopper.disarmBeforeLongStop(b.ctx, task)
	seen := s.Observe(b.ctx)
	if seen.Guard.Armed || seen.Open || seen.State != ha.Running {
		t.Errorf("%s, open %v, armed %v", seen.State, seen.Open, seen.Guard.Armed)
	}
	b.do(s, task.Step)
}

// If the guard is required, an instance does not open unless the guard can be armed.
func TestRequiredGuard(t *testing.T) {
	b := newGuardedFixture(t, config.GuardRequired)
	s := b.start(false)
	b.task.LeaseExpiry = model.Instant{Boot: "another", Up: 1 << 62}
	task := b.task
	task.Step = ha.Step{Action: ha.Open, Epoch: 3}
	if err := s.Do(b.ctx, task); err == nil || s.Observe(b.ctx).Open {
		t.Errorf("opened: %v", err)
	}
	b.deps.Guard.mode = config.GuardAuto
	if err := s.Do(b.ctx, task); err != nil || !s.Observe(b.ctx).Open {
		t.Errorf("not opened although the guard is optional: %v", err)
	}
}

// A guard that runs without a required watchdog is reported as failed.
func TestRequiredWatchdog(t *testing.T) {
	b := newGuardedFixture(t, config.GuardAuto)
	b.deps.Guard.watchdogMode = config.GuardRequired
	b.runGuard()
	eventually.True(b.t, "the guard's heartbeat", func() bool { return b.deps.Guard.deadlines.CheckAlive() == nil })
	if g := b.deps.Guard; !g.required() || !strings.Contains(g.failure(true), "without the watchdog") {
		t.Errorf("required = %v, failure = %q", g.required(), g.failure(true))
	}
}
