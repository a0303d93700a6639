package instance

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	trimInterval = 500 * time.Millisecond
	// spareWAL is the amount of recent WAL, in bytes, that is not worth a checkpoint or any other measure.
	spareWAL = 16 << 20
)

// walTrimmer gives up WAL when a member of the cluster is short of space. Calls of trim must not overlap.
type walTrimmer struct {
	env
	state      *stateStore
	activity   *activityTracker
	archiver   *archiver
	slots      *slotManager
	leadership func(cluster string) (model.Leadership, bool)

	keepsUnarchived atomic.Bool // see config.Shortage.KeepUnarchived
	hurriedAt       time.Duration
	hadRoomAt       time.Duration // just before the disk became full; what fills it may go on for a while
	wasFull         bool
	trimmedAt       time.Duration
}

// trimRound is the input of one call of trim.
type trimRound struct {
	spaceState
	task      node.Task // with the current leadership and replay position
	seen      control.Observation
	members   []api.LiveStatus
	primary   api.LiveStatus
	isPrimary bool // by the leadership; PostgreSQL may be down
	archives  bool
	shortest  disk.Level // the highest level of any member
}

// trim takes the measures that the levels call for. It does nothing during an election, and without a task.
func (t *walTrimmer) trim(ctx context.Context, task *node.Task, space spaceState) error {
	l, _ := t.leadership(t.self.Cluster)
	unconcerned := space.worst.Level == disk.Ample && l.Primary != t.self.Incarnation
	idleWithRoom := t.activity.idle() && space.worst.Level < disk.Full
	trimmedLately := t.now()-t.trimmedAt < slotInterval
	resting := trimmedLately && (unconcerned || idleWithRoom)
	settled := l.Phase == model.Steady || l.Phase == model.Following
	if task == nil || resting || !settled {
		return nil
	}

	t.trimmedAt = t.now()
	if !t.wasFull {
		t.hadRoomAt = t.trimmedAt
	}
	t.wasFull = space.worst.Level == disk.Full

	r := t.newRound(*task, l, space)
	t.protectUnarchived(r)
	t.hurryArchiver(r)

	switch {
	case r.shortest == disk.Ample || t.state.snapshot().local.RewindEpoch != 0:
		return nil
	case r.seen.State == control.Running && r.seen.Open:
		return errors.Join(t.abandonBacklog(r), t.checkpoint(ctx, r), t.trimOpen(ctx, r))
	case space.wal.Exhausted:
		return t.trimClosed(ctx, r)
	}
	return nil
}

func (t *walTrimmer) newRound(task node.Task, l model.Leadership, space spaceState) *trimRound {
	r := &trimRound{
		spaceState: space,
		task:       task,
		seen:       t.activity.latest(),
		members:    t.slots.liveStatus(t.self.Cluster),
		isPrimary:  l.Primary == t.self.Incarnation,
		archives:   task.Cluster.Spec.ArchiveMode() && l.Phase != model.Following,
		shortest:   space.worst.Level,
	}
	r.task.View.Leadership = l
	r.task.View.Postgres.Replayed = r.seen.Replay

	for _, m := range r.members {
		if m.Incarnation == l.Primary {
			r.primary = m
		} else if r.isPrimary && m.Current().Streaming {
			r.shortest = max(r.shortest, m.DiskLevel)
		}
	}
	return r
}

// protectUnarchived lifts a standby's limit on the WAL of slots from when archiving fails until it has caught up.
func (t *walTrimmer) protectUnarchived(r *trimRound) {
	switch {
	case r.isPrimary || !r.archives:
		t.keepsUnarchived.Store(false)
	case r.primary.ArchiveError != "" || r.primary.ArchiveCommandError != "":
		t.keepsUnarchived.Store(true)
	case r.primary.Archived != 0 && r.primary.LSN < r.primary.Archived+model.LSN(r.wal.Budget.Floor()):
		t.keepsUnarchived.Store(false)
	}
}

// hurryArchiver has a failing archiver retry while writes may be waiting for it. The instance is then idle, and would
// notice the return of the repository only after up to a minute.
func (t *walTrimmer) hurryArchiver(r *trimRound) {
	if t.archiver.isFailing() && r.worst.Level == disk.Full && t.now()-t.hurriedAt >= archiveErrorTimeout {
		t.hurriedAt = t.now()
		t.pg.Processes.WakeArchiver(t.pg.PGData())
	}
}

// abandonBacklog gives up the WAL that cannot be archived, if the manifest prefers that to refusing writes.
func (t *walTrimmer) abandonBacklog(r *trimRound) error {
	if r.seen.InRecovery || !r.task.Cluster.Spec.Backup.KeepWriting || r.shortest < disk.Scarce {
		return nil
	}
	return errors.Join(t.archiver.abandon(archive.ToRepository), t.archiver.abandon(archive.ToCommand))
}

// checkpoint keeps the WAL that crash recovery needs short. A primary also does so for its standbys, whose
// restartpoints cannot pass its last checkpoint.
func (t *walTrimmer) checkpoint(ctx context.Context, r *trimRound) error {
	data, err := t.pg.ControlData(ctx)
	if err != nil {
		return err
	}

	distance := max(r.wal.Budget.Floor()/2, spareWAL)
	switch {
	case r.worst.Level == disk.Full && r.worst.Budget.LacksInodes() && t.now()-t.hadRoomAt > slotInterval:
		distance = 1 << 10 // more than a checkpoint writes; only the next one removes the files of a dropped table
	case r.wal.Level == disk.Full:
		distance = spareWAL + data.SegmentSize
	case r.shortest == disk.Short:
		distance *= 2
	}

	if r.seen.End.LSN < data.Redo+model.LSN(distance) || !t.canCheckpoint() {
		return nil
	}
	return t.pg.Checkpoint(ctx)
}

// canCheckpoint reports whether there is room for the small files of a checkpoint. PostgreSQL stops if there is
// not, as before the reserve has been released.
func (t *walTrimmer) canCheckpoint() bool {
	const files = 8
	space, err := userfs.Own.Space(t.pg.Dir())
	lacksSpace := space.Total > 0 && space.Free < disk.Piece
	lacksInodes := space.Inodes > 0 && space.FreeInodes < files
	return err == nil && !lacksSpace && !lacksInodes
}

// trimOpen removes the WAL that only wal_keep_size, or the wait for the next checkpoint, would keep.
func (t *walTrimmer) trimOpen(ctx context.Context, r *trimRound) error {
	mayRewind := slices.ContainsFunc(r.members, func(m api.LiveStatus) bool {
		return m.Timeline != r.primary.Timeline // it needs WAL from before its slot
	})
	keepsForRewind := mayRewind && r.wal.Level == disk.Short
	if r.wal.Level == disk.Ample || keepsForRewind {
		return nil
	}

	limit := min(t.archivedEnd(r), r.seen.End.LSN)
	if !r.isPrimary {
		if err := t.slots.advanceToMembers(ctx, r.task); err != nil {
			return err
		}
	}
	if r.wal.Level >= disk.Scarce {
		if err := t.releaseAbsent(ctx, r, limit); err != nil {
			return err
		}
	}

	needed, err := t.pg.WALNeededFrom(ctx, limit)
	if err != nil {
		return err
	}
	return t.pg.TrimWAL(ctx, needed)
}

// archivedEnd returns the LSN before which the archive needs no WAL, or 0 if that is unknown.
func (t *walTrimmer) archivedEnd(r *trimRound) model.LSN {
	switch {
	case !r.archives:
		return archive.OpenEnded
	case r.isPrimary:
		return archive.ReadBacklog(t.pg.Files(), t.pg.PGData()).From
	}
	return r.primary.Archived
}

// releaseAbsent advances the slots that retain much WAL for standbys that neither stream nor count for commits.
func (t *walTrimmer) releaseAbsent(ctx context.Context, r *trimRound, to model.LSN) error {
	slots, err := t.pg.Slots(ctx)
	if err != nil {
		return err
	}

	l := &r.task.View.Leadership
	for incarnation, from := range slots {
		streams := slices.ContainsFunc(r.members, func(m api.LiveStatus) bool {
			return m.Incarnation == incarnation && m.Current().Streaming
		})
		needed := streams || incarnation == l.Primary || l.EffectiveRule().HasStandby(incarnation)
		if needed || from == 0 || to < from+model.LSN(r.wal.Budget.Floor()) {
			continue
		}

		if err := t.pg.AdvanceSlot(ctx, incarnation, to); err != nil {
			return err
		}
		t.log.Warn("gave up the WAL for an absent standby, to save disk space", "standby", incarnation, "before", to)
	}
	return nil
}

// trimClosed is the way out for an instance that has no room to start or to stream. It leaves alone one that may have
// to be rewound, or has slots whose needs only PostgreSQL can tell.
func (t *walTrimmer) trimClosed(ctx context.Context, r *trimRound) error {
	if !t.pg.HasOnlyMemberSlots() {
		return nil
	}
	data, err := t.pg.ControlData(ctx)
	if err != nil {
		return err
	}
	mayRewind := !r.isPrimary && data.Timeline != r.primary.Timeline
	if mayRewind {
		return nil
	}

	limit := t.archivedEnd(r)
	for _, m := range r.members {
		if m.LSN != 0 && r.task.View.Leadership.EffectiveRule().HasStandby(m.Incarnation) {
			limit = min(limit, m.LSN)
		}
	}
	return t.pg.TrimWAL(ctx, limit)
}
