package instance

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// standbySteps changes where an instance gets its WAL from.
type standbySteps struct {
	env
	state    *stateStore
	config   *configurator
	startup  *startupTracker
	diverged *divergedWAL
	secrets  *secretWriter
	activity *activityTracker
}

// detach ensures that the instance receives no more WAL, even after a restart. It keeps serving reads unless it is
// the target of a switchover, which closes now to shorten the promotion.
func (s *standbySteps) detach(ctx context.Context, task node.Task) error {
	switchover := task.View.Leadership.Switchover
	err := s.config.update(ctx, func(rc *runtimeConfig) {
		rc.Upstream = nil
		rc.ReplayNow = true
		rc.SyncNames = config.BlockCommits
		rc.Open = rc.Open && (switchover == nil || switchover.To != s.self.Incarnation)
	})
	if err != nil {
		return err
	}

	began := clock.SinceBoot()
	if s.pg.TryDrain(ctx) {
		return nil
	}
	if s.stopReceiver(ctx, ha.DetachTimeout-min(clock.SinceBoot()-began, ha.HeartbeatInterval)) {
		if err := unblockReplay(ctx, s.env); err != nil {
			s.log.Info("failed to terminate sessions that may block WAL replay; will retry", "error", err)
		}
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}

	s.log.Warn("WAL receiver did not exit; restarting PostgreSQL without an upstream")
	if _, err := s.pg.Stop(ctx, ha.FailoverStopTimeout); err != nil {
		return err
	}
	if err := s.pg.StartDetached(ctx); err != nil {
		return err
	}
	s.startup.markDetached()
	return nil
}

// stopReceiver reports whether the WAL receiver has exited for good in the time left. Time in which PostgreSQL
// is too short of CPU to answer does not count, up to ha.StarvedTimeout: a restart would only add to the load.
func (s *standbySteps) stopReceiver(ctx context.Context, left time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, ha.StarvedTimeout)
	defer cancel()

	loaded := false
	processes := s.pg.Processes
	for delay := pollInterval; left > 0; delay = clock.NextPoll(delay) {
		began := clock.SinceBoot()
		attempt, cancel := context.WithTimeout(ctx, left)
		loaded = loaded || s.pg.AwaitConfigLoaded(attempt) == nil // or PostgreSQL may start another WAL receiver
		gone, err := s.pg.TerminateReceiver(attempt)
		cancel()
		if err == nil && gone && loaded {
			return true
		}

		took := clock.SinceBoot() - began
		if took < ha.TickInterval || processes.Frozen(s.pg.PGData()) || !processes.Runnable(s.pg.PGData()) {
			left -= took
		}
		if clock.Sleep(ctx, delay) != nil {
			break
		}
		left -= delay
	}
	return false
}

// promise durably records that the instance acknowledges nothing to primaries of earlier epochs. Only a consistent
// instance gets this step, so any earlier rewind is complete.
func (s *standbySteps) promise(task node.Task) error {
	return s.state.updateLocal(func(l *ha.Local) {
		l.Promise = max(l.Promise, task.Epoch)
		l.RewindEpoch = 0
		l.Rewound = false
		if corrected := task.View.CorrectedLocal(); corrected != task.View.Local {
			l.MaxTimeline = corrected.MaxTimeline
			l.PendingEpoch = corrected.PendingEpoch
		}
	})
}

// recordCurrent durably records that the instance has all that it may have acknowledged before its host restarted.
func (s *standbySteps) recordCurrent() error {
	return s.state.updateLocal(func(l *ha.Local) { l.Cold = false })
}

// follow records the source's timeline, then streams from the source under the epoch's application_name and opens
// for reads. An instance that only catches up from another recruit is still in an election and is not opened.
func (s *standbySteps) follow(ctx context.Context, task node.Task) error {
	if err := s.state.updateLocal(func(l *ha.Local) { l.RecordFollow(task.Step) }); err != nil {
		return err
	}

	s.startup.markAttached()
	s.state.locked(func(st *protocolState) { st.sourceEnd = task.View.Source.End })
	s.secrets.prepareLogin(ctx, task.View.Source.StreamAddress(), task.View.Source.Port)
	err := s.config.update(ctx, func(rc *runtimeConfig) {
		rc.Upstream = upstreamFor(task, s.self.Incarnation)
		rc.SyncSlots = rc.SyncSlots && !rc.OpenedPrimary // its own slots would conflict; see standbySlots.plan
		rc.OpenedPrimary = false
		if task.Action == ha.Follow {
			rc.ReplayNow = false
			rc.Promoted = nil
			rc.Open = true
			rc.OlderData = false // it gets the passwords from its primary
			rc.Candidate = false
		}
	})
	if err != nil {
		return err
	}

	if last := s.activity.latest(); last.State == control.Running && !last.Detached && !task.View.Postgres.NeedsWAL {
		return nil // only a restart changes Detached
	}
	if seen, err := s.pg.Observe(ctx); err == nil && (seen.Detached || task.View.Postgres.NeedsWAL) {
		if _, err := s.pg.Stop(ctx, ha.FailoverStopTimeout); err != nil {
			return err
		}
		return s.pg.Start(ctx)
	}
	return nil
}

// resumeReplay ends a pause of WAL replay.
func (s *standbySteps) resumeReplay(ctx context.Context) error {
	resumed, err := s.pg.ResumeReplay(ctx)
	if resumed {
		s.eventf(model.SeverityWarning, model.EventReplayResumed,
			"resumed the paused WAL replay of %s, because the cluster cannot accept writes without it", s.self.Name)
	}
	return err
}

func upstreamFor(task node.Task, self model.Incarnation) *upstream {
	source := task.View.Source
	_, name := ha.Upstream(&task.View.Leadership, self)
	return &upstream{Host: source.StreamAddress(), Port: source.Port, Name: name}
}
