package instance

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
)

// positionInterval is the time between samples of the WAL position. A data directory that was replaced by an older
// snapshot is detected if it lacks more than about two intervals of WAL.
const positionInterval = 10 * time.Second

// positionRecorder records the WAL position outside the data directory, so that a rollback of the directory is
// detected.
type positionRecorder struct {
	env
	sampledAt time.Duration
	sample    model.Position // a record boundary, possibly not yet flushed
	recorded  model.Position
}

// Reconcile takes a new sample and records the previous one if it has been flushed by now.
func (r *positionRecorder) Reconcile(ctx context.Context, task node.Task) error {
	need := ha.Need{Subject: ha.Untraced, Within: positionInterval}
	upToDate := task.Idle && r.sample == r.recorded && r.recorded.Known()
	if !r.isDue(need, task.Evidence, r.sampledAt) || upToDate {
		return nil
	}
	r.sampledAt = r.now()

	observed := task.View.Postgres
	next := observed.Replayed
	flushed := observed.Replayed // a standby replays only flushed WAL
	if observed.Primary {
		var err error
		next, flushed, err = r.pg.WALPositions(ctx)
		if err != nil {
			return err
		}
	}

	previous := r.sample
	r.sample = model.Position{Timeline: observed.Timeline, LSN: next}
	if previous.Timeline != observed.Timeline || previous.LSN > flushed || previous == r.recorded {
		return nil
	}

	if err := r.pg.RecordPosition(previous); err != nil {
		return err
	}
	r.recorded = previous
	return nil
}

// recordAcknowledged maintains ha.Local.Acknowledged on a primary. Should its standbys be reverted to snapshots while
// it is down, only that tells its last WAL from WAL that no client was told of.
func recordAcknowledged(state *stateStore) ReconcilerFunc {
	return func(_ context.Context, task node.Task) error {
		v := &task.View
		waitsForStandbys := v.Leadership.Mode == model.Quorum && len(v.Members) > 1
		if !v.Postgres.Primary || !v.Postgres.Acknowledged.Known() || !waitsForStandbys {
			return nil
		}
		return state.updateLocal(func(l *ha.Local) { l.Acknowledged = v.Postgres.Acknowledged })
	}
}
