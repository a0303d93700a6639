package instance

import (
	"context"
	"errors"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// rewind stops PostgreSQL and runs pg_rewind against the task's source.
func (s *standbySteps) rewind(ctx context.Context, task node.Task) error {
	if !s.pg.HasJob() { // otherwise the previous daemon has done this, and a stop would kill its pg_rewind
		if err := s.stopForRewind(ctx, task); err != nil {
			return err
		}
		fetchCtx, cancel := context.WithTimeout(ctx, fetchTimeout)
		defer cancel()
		if err := s.secrets.write(fetchCtx); err != nil { // the password may have changed while the host was down
			return err
		}
	}

	// A reconciler that is still running must not write into the directory during the rewind.
	return s.config.withFilesLocked(func(files config.Files) error { return s.runRewind(ctx, task, files) })
}

func (s *standbySteps) stopForRewind(ctx context.Context, task node.Task) error {
	if unfinishedRewind(s.state.snapshot().local) != task.Epoch {
		if err := s.pg.ClearRewound(); err != nil {
			return err
		}
	}
	if _, err := s.pg.Stop(ctx, ha.FailoverStopTimeout); err != nil {
		return err
	}
	return s.state.resetForRewind()
}

// runRewind records the rewind immediately before the data changes. Any later, and an interrupted rewind would leave
// a corrupt directory unmarked; any earlier, and an unreachable source would cost an intact one.
func (s *standbySteps) runRewind(ctx context.Context, task node.Task, files config.Files) error {
	source := task.View.Source
	before := s.state.snapshot().local
	err := s.pg.Rewind(ctx, s.pg.Upstream(source.Address, source.Port, "pgctl-rewind"), files, func() error {
		s.diverged.keep(ctx, source)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := s.pg.ClearPosition(); err != nil { // the position is about to move back on purpose
			return err
		}
		return s.state.updateLocal(func(l *ha.Local) {
			l.RewindEpoch = task.Epoch
			l.Rewound = false
			l.Promise = max(l.Promise, task.Epoch)
		})
	})
	if errors.Is(err, control.ErrNotRewound) { // the instance stays usable even if the primary changes
		return errors.Join(err, s.state.updateLocal(func(l *ha.Local) {
			l.RewindEpoch = before.RewindEpoch
			l.Rewound = before.Rewound
		}))
	}
	if errors.Is(err, control.ErrReinitRequired) {
		return node.ReinitRequiredError{Err: err}
	}
	if err != nil {
		return err
	}

	err = s.state.updateLocal(func(l *ha.Local) {
		l.Rewound = true
		l.MaxTimeline = max(l.MaxTimeline, source.Timeline)
	})
	if err != nil {
		return err
	}
	return s.pg.ClearRewound()
}

// unfinishedRewind returns the epoch of a rewind that was started but not recorded as complete, or 0.
func unfinishedRewind(l ha.Local) model.Epoch {
	if l.Rewound {
		return 0
	}
	return l.RewindEpoch
}
