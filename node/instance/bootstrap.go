package instance

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/backup/restore"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// bootstrapSteps creates the data directory, with initdb, from a backup repository or from another instance.
type bootstrapSteps struct {
	env
	state    *stateStore
	secrets  *secretWriter
	dataDir  *dataDir
	diverged *divergedWAL

	apply      func(context.Context, fsm.Command) error
	versions   func() []model.PostgresVersion
	liveStatus func(cluster string) []api.LiveStatus

	standbyFailed  bool // as the source of a copy; steps do not overlap
	failedRebuilds int  // from the repository
	linkRefused    bool // after an upgrade
}

func (s *bootstrapSteps) initialize(ctx context.Context, task node.Task) (err error) {
	if err := s.secrets.write(ctx); err != nil {
		return err
	}

	if task.Cluster.Status.Data.Origin != nil {
		return s.restore(ctx, task.Cluster)
	}
	if len(task.Cluster.Status.Replaced) > 0 { // the cluster has had data, so initdb would be wrong in any case
		return s.upgrade(ctx, task.Cluster)
	}

	var xidEpoch uint32
	if s.hooks.XIDEpoch != nil {
		xidEpoch, err = s.hooks.XIDEpoch(ctx, task.Cluster, s.pg.Handle)
		if err != nil {
			return err
		}
	}
	if err := s.pg.Init(ctx, task.Cluster.Spec.InitDB, xidEpoch); err != nil {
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

	defer s.dataDir.setRestoreStep("")
	s.dataDir.setRestoreStep("waiting for the latest WAL of " + cluster.Status.Data.Origin.Clone.Cluster)
	prepare := func() (control.Restore, error) { return s.hooks.PrepareRestore(ctx, cluster, s.pg.Handle) }
	latest, err := s.runRestore(ctx, prepare, func(result restore.RestoreUpdate) error {
		return s.commitEvents(ctx, s.restoreEvents(cluster.Status.Data.Origin, result))
	})
	if err != nil {
		return err
	}

	s.reportCopy(ctx, latest, false)
	return s.ensureRegistered(ctx)
}

func (s *bootstrapSteps) clone(ctx context.Context, task node.Task) error {
	if err := s.secrets.write(ctx); err != nil {
		return err
	}

	if adopted, err := s.adoptBuild(ctx, &task); adopted {
		return err
	}

	source := task.View.Source
	s.diverged.noteRetired(ctx, source)

	// The state file lets a purge find what an interrupted copy has left.
	if err := s.state.updateLocal(func(*ha.Local) {}); err != nil {
		return err
	}
	if done, err := s.link(ctx, &task); done {
		return err
	}

	address, isStandby := s.copySource(&task)
	s.secrets.prepareLogin(ctx, address, source.Port)
	damaged := damagedSource(&task, address)
	if damaged != nil && s.pg.CopySource() == "" && s.failedRebuilds < maxRebuilds {
		if backups := task.Cluster.RepairSources(); len(backups) > 0 {
			return s.rebuild(ctx, task, backups[s.failedRebuilds%len(backups)])
		}
	}

	request := s.copyRequest(address, source.Port)
	argument, err := json.Marshal(request)
	if err != nil {
		return err
	}

	var result restore.RestoreUpdate
	err = s.pg.Copy(ctx, sourceName(address, source.Port), append(backup.Command(request), string(argument)),
		s.dataDir.setCloneProgress, func(line []byte) { _ = json.Unmarshal(line, &result) }) // others are errors
	s.dataDir.endClone()
	if err != nil {
		if isStandby && ctx.Err() == nil {
			s.standbyFailed = true
		}
		return err
	}

	s.reportCopy(ctx, result, isStandby)
	if damaged != nil && result.Damage == "" { // a copy does not notice what is absent or stale
		s.recordDamage(ctx, damaged.LastScrub(), result.Size)
	}
	return s.register(ctx, source.Timeline, task.Epoch)
}

func (s *bootstrapSteps) copyRequest(address string, port int) restore.CopyStandby {
	from := s.pg.Upstream(address, port, "pgctl-copy")
	from.Bulk = true
	request := restore.CopyStandby{
		Layout:   restore.Layout{Incarnation: s.self.Incarnation, Seed: restore.Seed{Dir: s.pg.Seed()}},
		Conninfo: config.GoConninfo(from),
		Slot:     s.self.Incarnation.Slot(),
	}
	if s.pg.WALRoot != "" {
		request.WALDir = s.pg.WALDir()
	}
	return request
}

// maxRebuilds is how often the repository is tried before a damaged primary is copied after all.
const maxRebuilds = 4

// rebuild creates the data directory of a standby from a backup.
func (s *bootstrapSteps) rebuild(ctx context.Context, task node.Task, from model.RepairSource) error {
	defer s.dataDir.setRestoreStep("")
	prepare := func() (control.Restore, error) { return s.hooks.PrepareRebuild(ctx, task.Cluster, s.pg.Handle, from) }
	result, err := s.runRestore(ctx, prepare, func(restore.RestoreUpdate) error { return nil })
	if err != nil {
		if ctx.Err() == nil && !errors.Is(err, model.ErrNoSpace) { // a copy would not fit either
			s.failedRebuilds++
			s.eventf(model.SeverityWarning, model.EventRepairFailed,
				"failed to build %s from backup %s (attempt %d of %d): %.600s",
				s.self.Name, from.Backup, s.failedRebuilds, maxRebuilds, model.Message(err))
		}
		return err
	}

	s.eventf(model.SeverityInfo, model.EventRepairRestored, "%s was built from backup %s, because the primary is damaged",
		s.self.Name, cmp.Or(result.Backup, from.Backup))
	s.reportCopy(ctx, result, false)
	return s.register(ctx, task.View.Source.Timeline, task.Epoch)
}

// runRestore runs a job that reads the repository, shows its progress, and returns its last report. accept gets that
// report before the data directory exists.
func (s *bootstrapSteps) runRestore(
	ctx context.Context, prepare func() (control.Restore, error), accept func(restore.RestoreUpdate) error,
) (latest restore.RestoreUpdate, err error) {
	onLine := func(line []byte) {
		if json.Unmarshal(line, &latest) == nil {
			s.dataDir.setRestoreProgress(latest.Progress)
			s.dataDir.noteFindings(latest.Findings)
		}
	}
	err = s.pg.Restore(ctx, prepare, onLine, func() error { return accept(latest) })
	return latest, err
}

// reportCopy records what was notable about a copy or restore.
func (s *bootstrapSteps) reportCopy(ctx context.Context, result restore.RestoreUpdate, fromStandby bool) {
	if result.Fetched < result.Size*9/10 {
		source := ""
		if fromStandby {
			source = " from a standby"
		}
		s.eventf(model.SeverityInfo, model.EventInstanceCopied, "%s has fetched %s of %s%s, and had the rest already",
			s.self.Name, model.FormatBytes(result.Fetched), model.FormatBytes(result.Size), source)
	}

	if result.Damage != "" {
		s.recordDamage(ctx, model.Scrub{Damage: result.Damage}, result.Size)
	}
}

// recordDamage gives a copy of size bytes the damage of its source. A standby with damaged pages is better than none.
// The scrub of its source follows from the record.
func (s *bootstrapSteps) recordDamage(ctx context.Context, found model.Scrub, size int64) {
	damage := fmt.Sprintf("%.300s, as copied from its source", found.Damage)
	ctx, cancel := context.WithTimeout(ctx, ha.HangTimeout)
	defer cancel()
	record := fsm.RecordScrub{Instance: s.self.Name, Incarnation: s.self.Incarnation, Damage: damage}
	record.Hidden = found.Hidden
	record.NoRoom = !s.pg.HasRoomForCopy(size)
	if err := s.apply(ctx, record); err != nil {
		s.eventf(model.SeverityError, model.EventDataDamaged, "%s is damaged: %s", s.self.Name, damage)
	}
}

// register records the system identifier, timeline and epoch of a new data directory.
func (s *bootstrapSteps) register(ctx context.Context, timeline model.Timeline, epoch model.Epoch) error {
	data, err := s.pg.ControlData(ctx)
	if err != nil {
		return err
	}
	return s.state.updateLocal(func(l *ha.Local) {
		l.SystemID = data.SystemID
		l.MaxTimeline = max(l.MaxTimeline, timeline)
		l.Promise = max(l.Promise, epoch)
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
