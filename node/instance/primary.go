package instance

import (
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/sync"
)

// primarySteps promotes an instance, puts its sync rule into effect and opens it to clients.
type primarySteps struct {
	env
	state        *stateStore
	cluster      *clusterCache
	config       *configurator
	guard        *leaseGuard
	archiver     *archiver
	access       *accessKeeper
	consumers    *consumerGuard
	secrets      *secretWriter
	changeIndex  func(cluster string) uint64
	confirmEpoch func(ctx context.Context, cluster string, incarnation model.Incarnation, epoch model.Epoch) error
}

// confirm sets synchronous_standby_names for the task's sync rule and verifies that it is in effect (steps 2 to 4 of
// a rule change). It refuses a rule older than the last one written.
func (s *primarySteps) confirm(ctx context.Context, task node.Task) error {
	version := ha.RuleVersion{Epoch: task.Epoch, Version: task.Rule.Version}
	before := s.state.snapshot()
	written := before.local.Rule
	current := before.runtime.SyncNames
	unverified := before.runtime.SyncUnverified || before.proof.inDoubt()
	if written != nil && version.Older(*written) {
		return model.Errorf(model.CodeConflict,
			"sync rule %d of epoch %d is older than the last one written", version.Version, version.Epoch)
	}

	members, desired := syncStandbyNames(task.Step, task.View.Members)
	seen, err := s.pg.Observe(ctx)
	if err != nil {
		return err
	}
	_, err = sync.Confirm(ctx, s.pg, sync.Change{
		Names:     desired,
		Acks:      task.Rule.Acks,
		Members:   members,
		Joint:     task.Joint.Standbys,
		FromAsync: (current == "" || unverified) && desired != "",
		ToAsync:   current != "" && desired == "",
		Set: func(ctx context.Context, names string) error {
			if err := s.state.updateLocal(func(l *ha.Local) { l.RecordRule(task.Step) }); err != nil {
				return err
			}
			return s.config.update(ctx, func(rc *runtimeConfig) {
				rc.SyncUnverified = rc.SyncUnverified || unverified || rc.SyncNames == "" || names == ""
				rc.SyncNames = names
			})
		},
	})
	if err != nil {
		return err
	}

	if desired != "" { // if there was doubt, a commit has now been seen to wait
		if err := s.config.update(ctx, func(rc *runtimeConfig) { rc.SyncUnverified = false }); err != nil {
			return err
		}
	}

	confirmation := &ha.Confirmation{Epoch: task.Epoch, Version: task.Rule.Version}
	s.state.locked(func(st *protocolState) { st.proof.confirm(confirmation, seen.PID, before.proof.overrides) })
	return nil
}

// syncStandbyNames returns the application names in a step's sync rule and the matching synchronous_standby_names.
func syncStandbyNames(step ha.Step, instances []model.Instance) (members []string, value string) {
	names := map[model.Incarnation]string{}
	for _, i := range instances {
		names[i.Incarnation] = i.Name
	}
	for _, incarnation := range step.Rule.Standbys {
		members = append(members, model.LabelMemberName(incarnation.MemberName(step.Epoch), names[incarnation]))
	}

	if step.Rule.Acks > len(members) {
		return members, config.BlockCommits // too few standbys remain, so commits must block
	}
	return members, config.SyncNames(step.Rule.Acks, members)
}

// open admits clients and, if the step has one, applies a new primary's first sync rule. If commits need no
// acknowledgement, it first confirms the epoch with the store, because nothing else would stop a deposed primary.
func (s *primarySteps) open(ctx context.Context, task node.Task) error {
	if err := s.detachFromSource(ctx, &task); err != nil {
		return err
	}
	if hasOlderData(&task.Cluster, &task.View, s.state.snapshot().runtime) {
		if err := s.replaceInheritedPasswords(ctx, &task); err != nil {
			return err
		}
	}

	if task.VerifyEpoch {
		if err := s.confirmEpoch(ctx, s.self.Cluster, s.self.Incarnation, task.Epoch); err != nil {
			return err
		}
	}
	if until := task.LeaseExpiry; until != (model.Instant{}) && until.Up <= s.now() { // slow store or suspended host
		return model.Errorf(model.CodeUnavailable, "cannot open %s to clients: its lease has expired", s.self.Name)
	}

	if task.View.Leadership.Mode == model.Lease {
		if err := s.guard.arm(task); err != nil {
			if s.guard.host.required() {
				return err
			}
			s.log.Warn("failed to arm the guard; will retry", "error", err)
		}
	}

	if task.Rule == nil {
		return s.config.update(ctx, (*runtimeConfig).openAsPrimary)
	}

	if err := s.state.updateLocal(func(l *ha.Local) { l.RecordRule(task.Step) }); err != nil {
		return err
	}
	_, names := syncStandbyNames(task.Step, task.View.Members)
	err := s.config.update(ctx, func(rc *runtimeConfig) {
		rc.SyncNames = names
		rc.openAsPrimary()
	})
	if err != nil {
		return err
	}

	s.state.locked(func(st *protocolState) {
		st.proof.confirmed = &ha.Confirmation{Epoch: task.Epoch, Version: task.Rule.Version}
		st.proof.confirmedPID = st.proof.promotedPID
	})
	s.pg.AwaitSignalsHandled(ctx) // so that the next observation finds it open
	return nil
}

// promote promotes the instance to the task's timeline and leaves it closed. Client sessions are terminated both
// before and after, so that none from its time as a standby can write.
func (s *primarySteps) promote(ctx context.Context, task node.Task) error {
	if err := s.closeForPromotion(ctx); err != nil {
		return err
	}
	if err := s.holdInheritedWorkers(ctx, &task.View.Leadership); err != nil {
		return err
	}
	if err := s.noteOlderData(&task); err != nil {
		return err
	}

	// A standby that is still starting has never had sessions and accepts connections only once promoted.
	starting := task.View.Postgres.NeedsWAL
	if starting {
		if err := s.pg.Reload(ctx); err != nil { // there is no way to ask whether it has loaded the files
			return err
		}
		seen, err := s.pg.Observe(ctx)
		starting = err == nil && seen.State == control.Starting
	}
	if !starting {
		if err := evictClients(ctx, s.pg); err != nil {
			return err
		}
	}

	err := s.state.updateLocal(func(l *ha.Local) {
		l.MaxTimeline = max(l.MaxTimeline, task.Timeline)
		l.Promise = max(l.Promise, task.Epoch)
	})
	if err != nil {
		return err
	}

	s.archiver.prepareForPromotion(task)
	if err := s.pg.Promote(ctx, task.Timeline); err != nil {
		return err
	}
	if starting {
		if err := evictClients(ctx, s.pg); err != nil {
			return err
		}
	}
	s.consumers.afterPromotion(ctx, &task)

	seen, err := s.pg.Observe(ctx)
	if err == nil && seen.Sessions > 0 {
		if err := terminateSessions(ctx, s.pg); err != nil {
			return err
		}
	}
	if err != nil || seen.InRecovery || seen.End.LSN == 0 {
		return model.Errorf(model.CodeUnavailable, "cannot read the WAL position after promotion").
			WithHint("pgctl retries automatically")
	}

	promotion := &ha.Promotion{Epoch: task.Epoch, Timeline: seen.Timeline, Record: seen.End.LSN}
	s.state.locked(func(st *protocolState) {
		st.proof.promotedPID = seen.PID
		st.runtime.Promoted = promotion
	})
	// Reporting before persisting is safe: after a crash, the repeated step finds the promotion done and records it.
	if task.Notify != nil {
		task.Notify()
	}

	s.access.tryEnsure(ctx, task) // the primary cannot open until standbys have logged in
	return s.config.persist(func(rc *runtimeConfig) {
		rc.Promoted = promotion
		rc.Upstream = nil
	})
}

// closeForPromotion closes the instance, blocks commits and removes any apply delay. The target of a switchover is
// already in that state; its primary_conninfo is left in place, since a primary ignores it.
func (s *primarySteps) closeForPromotion(ctx context.Context) error {
	var ready bool
	s.state.locked(func(st *protocolState) {
		rc := st.runtime
		delayed := rc.applyDelay(s.cluster.spec().Tags[s.self.Name]) > 0
		ready = !rc.Open && rc.SyncNames == config.BlockCommits && rc.Promoted == nil && !delayed
	})

	if ready {
		return s.config.update(ctx, nil)
	}
	return s.config.update(ctx, func(rc *runtimeConfig) {
		rc.SyncNames = config.BlockCommits
		rc.Upstream = nil
		rc.Open = false
		rc.Promoted = nil
		rc.Candidate = true
	})
}
