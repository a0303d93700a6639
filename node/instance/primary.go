package instance

import (
	"context"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
	"github.com/pgctl/pgctl/provision/postgres/sync"
)

// confirm carries out steps 2 to 4 of a rule change. It never writes names older than the last ones.
func (s *localServer) confirm(ctx context.Context, task node.Task) error {
	mark := ha.RuleMark{Epoch: task.Epoch, Version: task.Rule.Version}
	s.mu.Lock()
	written, names, lax := s.local.Rule, s.runtimeConfig.Names, s.runtimeConfig.Lax || s.written.doubts > s.written.dispelled
	doubts := s.written.doubts
	s.mu.Unlock()
	if written != nil && mark.Older(*written) && !planted.OlderVersionApplied.On() {
		return model.Errorf(model.CodeConflict, "rule %d of epoch %d is older than what was written last", mark.Version, mark.Epoch)
	}
	members, wanted := namesOf(task.Step)
	seen, err := s.pg.Observe(ctx)
	if err != nil {
		return err
	}
	_, err = sync.Confirm(ctx, s.pg, sync.Change{
		Names: wanted, Acks: task.Rule.Acks, Members: members, Joint: task.Joint.Standbys,
		FromNobody: (names == "" || lax) && wanted != "", ToNobody: names != "" && wanted == "",
		Set: func(ctx context.Context, names string) error {
			if err := s.noteLocal(func(l *ha.Local) { l.Rule = &mark }); err != nil {
				return err
			}
			return s.assume(ctx, func(p *runtimeConfig) { p.Lax, p.Names = p.Lax || lax || p.Names == "" || names == "", names })
		},
	})
	if err == nil && wanted != "" { // commits were seen to wait, if there was doubt
		err = s.assume(ctx, func(p *runtimeConfig) { p.Lax = false })
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.written.doubts == doubts { // else commits may have been acknowledged alone after the probe, and the step comes again
		s.confirmed, s.pid, s.written.dispelled = &ha.Confirmation{Epoch: task.Epoch, Version: task.Rule.Version}, seen.PID, doubts
	}
	return nil
}

// namesOf are the members of a step's rule, and the value of synchronous_standby_names that asks for them.
func namesOf(step ha.Step) (members []string, value string) {
	for _, incarnation := range step.Rule.Standbys {
		members = append(members, incarnation.MemberName(step.Epoch))
	}
	if step.Rule.Acks > len(members) {
		return members, config.Nobody // after a loss: nobody is left who could acknowledge
	}
	return members, config.SyncNames(step.Rule.Acks, members)
}

// open lets clients in, with the names of a new leader's first rule if the step has one. When nobody has to
// acknowledge, the store is asked first whether this epoch is still its own: nothing else would stop a deposed leader.
func (s *localServer) open(ctx context.Context, task node.Task) error {
	if task.Asks {
		if err := s.deps.ConfirmEpoch(ctx, s.self.Cluster, s.self.Incarnation, task.Epoch); err != nil {
			return err
		}
	}
	if until := task.Until; until != (model.Instant{}) && until.Up <= s.deps.Clock() { // the store took long to answer, or this host stood still
		return model.Errorf(model.CodeUnavailable, "the lease that %s was to open with is over", s.self.Name)
	}
	if task.View.Leadership.Mode == model.Lease {
		if err := s.arm(task); err != nil && s.deps.Guard.required() {
			return err
		} else if err != nil {
			s.log.Warn("the guard was not given a deadline; it is tried again", "error", err)
		}
	}
	if task.Rule == nil {
		return s.assume(ctx, func(p *runtimeConfig) { p.Open, p.Leads = true, true })
	}
	mark := ha.RuleMark{Epoch: task.Epoch, Version: task.Rule.Version}
	if err := s.noteLocal(func(l *ha.Local) { l.Rule = &mark }); err != nil {
		return err
	}
	_, names := namesOf(task.Step)
	if err := s.assume(ctx, func(p *runtimeConfig) { p.Names, p.Open, p.Leads = names, true, true }); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed, s.pid = &ha.Confirmation{Epoch: task.Epoch, Version: task.Rule.Version}, s.promoted
	return nil
}

// promote promotes, closed, to the ordered timeline; older sessions are gone before and after. For a switchover it was
// closed before; that it still has an upstream configured matters to no primary.
func (s *localServer) promote(ctx context.Context, task node.Task) error {
	s.mu.Lock()
	was, delayed := s.runtimeConfig, s.delay(s.cluster.Spec) > 0
	s.mu.Unlock()
	var closed func(*runtimeConfig)
	if was.Open || was.Names != config.Nobody || was.Promoted != nil || delayed {
		closed = func(p *runtimeConfig) {
			p.Names, p.Upstream, p.Open, p.Promoted, p.Hurry = config.Nobody, nil, false, nil, true
		}
	}
	if err := s.assume(ctx, closed); err != nil {
		return err
	}
	refuses := task.View.Server.Unasked // it has never let anybody in, and does when it is promoted
	if refuses {
		if err := s.pg.Reload(ctx); err != nil { // nobody can see whether it goes by its files
			return err
		}
		seen, err := s.pg.Observe(ctx)
		refuses = err == nil && seen.State == control.Starting
	}
	if !refuses {
		if err := s.emptied(ctx); err != nil {
			return err
		}
	}
	err := s.noteLocal(func(l *ha.Local) { l.Mark, l.Promise = max(l.Mark, task.Timeline), max(l.Promise, task.Epoch) })
	if err != nil {
		return err
	}
	s.archiveAgain(task)
	if err := s.pg.Promote(ctx, task.Timeline); err != nil {
		return err
	}
	if refuses {
		if err := s.emptied(ctx); err != nil {
			return err
		}
	}
	seen, err := s.pg.Observe(ctx)
	if err == nil && seen.Sessions > 0 {
		if err := s.dismissed(ctx); err != nil {
			return err
		}
	}
	if err != nil || seen.InRecovery || seen.End.LSN == 0 {
		return model.Errorf(model.CodeUnavailable, "the promoted server does not say where its log is").WithHint("it is asked again")
	}
	done := &ha.Promotion{Epoch: task.Epoch, Timeline: seen.Timeline, Record: seen.End.LSN}
	s.mu.Lock()
	s.promoted, s.runtimeConfig.Promoted = seen.PID, done
	s.mu.Unlock()
	if task.Tell != nil { // who is not told again after a crash finds the promotion done, and notes it then
		task.Tell()
	}
	return s.noteRuntimeConfig(func(p *runtimeConfig) { p.Promoted, p.Upstream = done, nil }) // the files have nothing of it
}
