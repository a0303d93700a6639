package instance

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// stop stops within the budget, notes where the log ended, and leaves the instance closed: a stray hand that starts it
// lets nobody in.
func (s *localServer) stop(ctx context.Context, task node.Task) error {
	if task.View.Server.Stray {
		s.note(model.SeverityWarning, "instance.stray", "somebody else started the Postgres of %s, which only pgctl may do: it is stopped, and started as it should be", s.self.Name)
	}
	if own := task.View.Disowned(); own != task.View.Local {
		if err := s.noteLocal(func(l *ha.Local) { l.Disown(own) }); err != nil {
			return err
		}
	}
	if task.Epoch != 0 || task.Do == ha.Restart {
		s.flush(ctx)
	}
	if task.Epoch != 0 && planted.PromisedBeforeStop.On() {
		_ = s.noteStop(ctx, task.Epoch)
	}
	if err := s.halt(ctx, task); err != nil {
		return err
	}
	v := &task.View
	if given, _ := v.Leadership.Record(v.Server.Timeline); v.Server.Primary && v.Server.Timeline > 1 && given.Primary != s.self.Incarnation {
		defer s.note(model.SeverityWarning, "timeline.foreign", "%s was a primary on timeline %d, which the store has not given to it, as after a promotion by hand: it is stopped",
			s.self.Name, v.Server.Timeline)
	}
	if err := s.disarm(); err != nil {
		s.log.Warn("the guard's deadline was not taken back; it is tried again", "error", err)
	}
	return s.assume(ctx, func(p *runtimeConfig) { p.Names, p.Upstream, p.Open = config.Nobody, nil, false })
}

// halt is the stop itself. Sessions are not ended and the way in is not closed before, because a shutdown does
// both, and sooner; but a WAL sender that is no member's would make it wait. That it is no crash is noted first, unless
// the disk is full or hangs: clients would go on trying this server.
func (s *localServer) halt(ctx context.Context, task node.Task) error {
	const patience = time.Second
	s.mu.Lock()
	s.runtimeConfig.Started, s.pending, s.applied, s.confirmed = false, nil, 0, nil
	left := s.runtimeConfig
	s.mu.Unlock()
	noted := make(chan struct{})
	go func() {
		defer close(noted)
		if err := s.save("posture.json", left); err != nil {
			s.log.Warn("a stop is not noted: it passes for a crash if the daemon is started anew", "error", err)
		}
	}()
	defer func() { <-noted }() // or it would be written over what is noted next
	select {
	case <-noted:
	case <-time.After(patience):
	}
	s.releaseEarly(ctx, task)
	s.turnAway(true) // it would start a process for each, to tell it that it is shutting down
	if left, err := s.pg.DismissSenders(ctx); err != nil || left > 0 {
		s.log.Info("others still stream, and the stop may wait for them", "senders", left, "error", err)
	}
	clean, err := s.pg.StopTelling(ctx, task.Budget, func() {
		if task.Epoch != 0 && task.Tell != nil && s.noteStop(ctx, task.Epoch) == nil { // or it is noted at the end
			task.Tell() // others wait for nothing else
		}
	})
	if err == nil && clean && task.Epoch != 0 {
		err = s.noteStop(ctx, task.Epoch)
	}
	return err
}

// flush writes what was changed since the checkpoint before the switchover, while clients still write: the last
// checkpoint, for which they wait, has that much less to do.
func (s *localServer) flush(ctx context.Context) {
	bounded, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := s.pg.Checkpoint(bounded); err != nil {
		s.log.Info("there was no last checkpoint before the stop", "error", err)
	}
}

// restart notes that it was carried out first: a server that does not come back must not be stopped
// again and again. What follows is the start of any stopped instance.
func (s *localServer) restart(ctx context.Context, task node.Task) error {
	s.mu.Lock()
	s.pending, s.applied = nil, 0 // or it would seem to need another one before it is asked again
	s.trial = trial{}             // what it did not start with may be repaired
	s.mu.Unlock()
	if err := s.noteLocal(func(l *ha.Local) { l.Restarted = task.View.Self.Restart }); err != nil {
		return err
	}
	return s.stop(ctx, task)
}

// shut lets nobody in but the agent and members, and ends the sessions of everybody else.
func (s *localServer) shut(ctx context.Context) error {
	s.mu.Lock()
	s.confirmed = nil // to open again it has to prove its rule again
	s.mu.Unlock()
	if err := s.assume(ctx, func(p *runtimeConfig) { p.Open, p.Hurry = false, p.Upstream != nil }); err != nil { // a standby is to lead
		return err
	}
	return s.emptied(ctx)
}
