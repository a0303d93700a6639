package instance

import (
	"context"
	"errors"

	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// bootstrapSteps creates the data directory, with initdb or from a base backup.
type bootstrapSteps struct {
	env
	state    *stateStore
	secrets  *secretWriter
	dataDir  *dataDir
	diverged *divergedWAL
}

func (s *bootstrapSteps) initialize(ctx context.Context, task node.Task) error {
	if err := s.secrets.write(ctx); err != nil {
		return err
	}
	if err := s.pg.Init(ctx, task.Cluster.Spec.InitDB); err != nil {
		return err
	}
	return s.register(ctx, 1, 0)
}

func (s *bootstrapSteps) clone(ctx context.Context, task node.Task) error {
	if err := s.secrets.write(ctx); err != nil {
		return err
	}
	source := task.View.Source
	s.diverged.noteRetired(ctx, source)
	from := s.pg.Upstream(source.StreamAddress(), source.Port, "pgctl-copy")
	err := s.pg.BaseBackup(ctx, from, s.self.Incarnation.Slot(), s.dataDir.setCloneProgress)
	s.dataDir.endClone()
	if errors.Is(err, control.ErrPageChecksum) {
		s.eventf(model.SeverityError, "data.damaged",
			"the base backup source on %s has corrupt pages, which are copied unchanged; "+
				"check its disk and its PostgreSQL log (%v)", source.StreamAddress(), err)
	}
	if err != nil {
		return err
	}
	return s.register(ctx, source.Timeline, task.Epoch)
}

// register records the system identifier, timeline and epoch of a new data directory.
func (s *bootstrapSteps) register(ctx context.Context, timeline model.Timeline, epoch model.Epoch) error {
	data, err := s.pg.ControlData(ctx)
	if err != nil {
		return err
	}
	return s.state.updateLocal(func(l *ha.Local) {
		l.SystemID, l.MaxTimeline, l.Promise = data.SystemID, max(l.MaxTimeline, timeline), max(l.Promise, epoch)
	})
}

// ensureRegistered registers a data directory that was created just before the daemon was killed.
func (s *bootstrapSteps) ensureRegistered(ctx context.Context) error {
	if s.state.snapshot().local.SystemID != "" {
		return nil
	}
	data, err := s.pg.ControlData(ctx)
	if err != nil {
		return err
	}
	return s.register(ctx, data.Timeline, 0)
}
