package instance

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/provision/backup"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// bootstrapSteps creates the data directory, with initdb, from a backup repository or from another instance.
type bootstrapSteps struct {
	env
	state    *stateStore
	secrets  *secretWriter
	dataDir  *dataDir
	diverged *divergedWAL

	prepareRestore func(context.Context, model.Cluster, *control.Instance) (control.Restore, error)
	versions       func() []model.PostgresVersion
}

func (s *bootstrapSteps) initialize(ctx context.Context, task node.Task) error {
	if err := s.secrets.write(ctx); err != nil {
		return err
	}
	if task.Cluster.Origin != nil {
		return s.restore(ctx, task.Cluster)
	}
	if len(task.Cluster.Replaced) > 0 { // the cluster has had data, so initdb would be wrong in any case
		return s.upgrade(ctx, task.Cluster)
	}
	if err := s.pg.Init(ctx, task.Cluster.Spec.InitDB); err != nil {
		return err
	}
	return s.register(ctx, 1, 0)
}

// restore creates the data directory of a clone's first instance from the backups of its source.
func (s *bootstrapSteps) restore(ctx context.Context, cluster model.Cluster) error {
	// The state file lets a purge find the directory, with its credentials, even if the restore never succeeds.
	if err := s.state.updateLocal(func(*ha.Local) {}); err != nil {
		return err
	}
	var latest backup.Update
	defer s.dataDir.setRestoreProgress("", 0, 0)
	s.dataDir.setRestoreProgress("waiting for the latest WAL of "+cluster.Origin.Clone.Cluster, 0, 0)
	prepare := func() (control.Restore, error) { return s.prepareRestore(ctx, cluster, s.pg) }
	err := s.pg.Restore(ctx, prepare, func(line []byte) {
		if json.Unmarshal(line, &latest) == nil {
			s.dataDir.setRestoreProgress(latest.Describe(), latest.Done, latest.Total)
		}
	})
	if err != nil {
		return err
	}
	if latest.Reached != "" && cluster.Origin.Live {
		s.eventf(model.SeverityInfo, "backup.restored", "copied %s up to %s", cluster.Origin.Clone.Cluster, latest.Reached)
	} else if latest.Reached != "" {
		s.eventf(model.SeverityInfo, "backup.restored", "restored backup %s of %s up to %s",
			latest.Backup, cluster.Origin.Clone.Cluster, latest.Reached)
	}
	return s.ensureRegistered(ctx)
}

func (s *bootstrapSteps) clone(ctx context.Context, task node.Task) error {
	if err := s.secrets.write(ctx); err != nil {
		return err
	}
	source := task.View.Source
	s.diverged.noteRetired(ctx, source)
	s.secrets.prepareLogin(ctx, source.StreamAddress(), source.Port)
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
