package instance

import (
	"context"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/guard"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// Guard is what the instances of a host need of its guard.
type Guard struct {
	deadlines *guard.Deadlines
	guard     string // off, auto or required
	watchdog  string // likewise
}

// NewGuard makes the daemon's side; nil where no guard is wanted.
func NewGuard(cfg config.Daemon) *Guard {
	if cfg.Guard == config.GuardOff {
		return nil
	}
	return &Guard{guard.NewDeadlines(config.GuardFile(cfg), clock.BootID(), clock.SinceBoot), cfg.Guard, cfg.Watchdog}
}

// Extend moves the deadline of an armed incarnation after a lease renewal.
func (g *Guard) Extend(incarnation model.Incarnation, epoch model.Epoch, until model.Instant) error {
	return g.deadlines.Extend(incarnation, epoch, until)
}

// Close releases the deadline file. Armed deadlines stay in effect.
func (g *Guard) Close() error { return g.deadlines.Close() }

// required says whether a leader by lease may serve only while a guard would stop it.
func (g *Guard) required() bool {
	return g != nil && (g.guard == config.GuardRequired || g.watchdog == config.GuardRequired)
}

// trouble says why nobody would kill an instance at its deadline, or "".
func (g *Guard) trouble(armed bool) string {
	if err := g.deadlines.Answers(); err != nil {
		return model.Message(err)
	}
	if g.watchdog != config.GuardRequired {
		return ""
	}
	switch state := g.deadlines.Watchdog(); {
	case state == guard.WatchdogOff:
		return "the guard was started without the watchdog that is required"
	case state == guard.WatchdogMissing, armed && state != guard.WatchdogArmed:
		return "the watchdog device that is required cannot be armed"
	}
	return ""
}

// observeGuard looks whether the guard has a deadline for this instance's postmaster, and would act on it.
func (s *localServer) observeGuard(o *node.Observed, server control.Observation) {
	g := s.deps.Guard
	if g == nil {
		return
	}
	slot := g.deadlines.Look(s.self.Incarnation)
	seen := &ha.GuardState{Required: g.required(), Armed: slot.Armed}
	seen.Stale = slot.Armed && server.PID != 0 && (slot.Postmaster != server.PID || slot.Started != server.Started)
	uptime := s.deps.Clock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if seen.Trouble = g.trouble(seen.Armed); seen.Trouble == "" {
		s.guardedAt = uptime
	} else if s.guardedAt == 0 {
		s.guardedAt = uptime // it had no time to answer yet
	}
	seen.Silent = uptime - s.guardedAt
	o.Guard = seen
}

// arm gives the guard the deadline of the lease by which this instance leads.
func (s *localServer) arm(task node.Task) error {
	g := s.deps.Guard
	if g == nil || task.Until == (model.Instant{}) {
		return nil
	}
	if task.Until.Up <= s.deps.Clock() { // the step waited for long, and the lease was renewed meanwhile: it is done again
		return model.Errorf(model.CodeUnavailable, "the lease that %s was to be guarded for is over", s.self.Name)
	}
	pid, started, _, running := s.pg.Processes.Find(s.pg.PGData())
	if !running {
		return model.Errorf(model.CodeUnavailable, "%s does not run", s.self.Name)
	}
	return g.deadlines.Arm(guard.Instance{
		Name: s.self.Name, Cluster: s.self.Cluster, Incarnation: s.self.Incarnation, Directory: s.pg.PGData(), Postmaster: pid, Started: started,
	}, task.Epoch, task.Until)
}

// disarm takes the deadline back, and says if the guard acted on it.
func (s *localServer) disarm() error {
	g := s.deps.Guard
	if g == nil {
		return nil
	}
	slot := g.deadlines.Look(s.self.Incarnation)
	if err := g.deadlines.Disarm(s.self.Incarnation); err != nil {
		return err
	}
	if slot.Armed && slot.Killed > 0 {
		s.note(model.SeverityError, "guard.killed", "the guard killed %s (%d processes): its lease was over, and its daemon had not stopped it",
			s.self.Name, slot.Killed)
	}
	return nil
}

// releaseEarly takes the deadline back before a stop that may last longer than the lease, once nobody is
// left to whom anything could be acknowledged: a planned stop writes its last checkpoint, which a kill would
// cut off.
func (s *localServer) releaseEarly(ctx context.Context, task node.Task) {
	if g := s.deps.Guard; g == nil || task.Budget <= ha.LeaseTime || !g.deadlines.Look(s.self.Incarnation).Armed {
		return
	}
	closing, cancel := context.WithTimeout(ctx, ha.LeaseTime/2)
	defer cancel()
	err := s.shut(closing)
	if err == nil {
		err = s.disarm()
	}
	if err != nil {
		s.log.Warn("the stop has to end with the lease, or the guard ends it", "error", err)
	}
}

// NoteListed notes durably which leader will ask this member before it goes on by itself.
func (s *localServer) NoteListed(_ context.Context, leader model.Incarnation) error {
	return s.noteLocal(func(l *ha.Local) { l.Listed = leader })
}
