package restore

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/wal"
)

// RestoreUnpromoted is the job that makes a standby for a [Restore] with the same goal. It replays up to the same
// record, and is then like a standby that was stopped just before a failover: it follows the new timeline.
type RestoreUnpromoted struct {
	Goal
	Postgres
	Layout
	EndFile string `json:"endFile,omitempty"` // see Restore
}

// Name implements backup.Job.
func (RestoreUnpromoted) Name() string { return "restore-unpromoted" }

// Run implements backup.Job.
func (u RestoreUnpromoted) Run(ctx context.Context, report func(RestoreUpdate)) error {
	return Restore{Goal: u.Goal, Postgres: u.Postgres, Layout: u.Layout, EndFile: u.EndFile}.restore(ctx, true, report)
}

// replayUnpromoted recovers the files, and leaves a standby whose WAL ends there. It
// returns that end, or the zero value if the data is only good for sparing a copy its transfers.
func (p replayer) replayUnpromoted(ctx context.Context) (none model.TimelineSwitch, err error) {
	p.report(datacopy.Progress{Step: stepReplay})
	if err := p.prepareEdits(p.dataDir, p.stop.Edits); err != nil {
		return none, err
	}
	s, err := p.startRecovery(ctx)
	if err != nil {
		return none, err
	}
	if err := s.awaitShutdown(ctx); err != nil {
		return none, err
	}

	fork := model.TimelineSwitch{Timeline: p.stop.Timeline, End: p.stop.End}
	err = errors.Join(
		p.finishEdits(p.dataDir, p.stop.Edits),
		cutWAL(filepath.Join(p.dataDir, "pg_wal"), fork, p.wal.SegmentSize),
		p.spool.close(),
		os.RemoveAll(filepath.Join(p.dataDir, NotesDir)),
		os.Remove(filepath.Join(p.dataDir, "recovery.signal")),
		control.WriteDurable(filepath.Join(p.dataDir, "standby.signal"), nil),
	)
	if err == nil {
		err = p.sync(ctx)
	}
	if err != nil {
		return none, err
	}

	data, err := control.ReadControlData(ctx, p.Bin, p.dataDir)
	if err != nil || hasEditsFrom(p.stop.Edits, data.Redo, p.wal.SegmentSize) {
		return none, err
	}
	return fork, nil
}

// hasEditsFrom reports whether a standby that starts at redo would meet edited WAL, which only a restore can replay.
func hasEditsFrom(edits archive.Edits, redo model.LSN, segmentSize int64) bool {
	for name, patches := range edits.Patches {
		for _, p := range patches {
			if wal.ParseName(name).Start(segmentSize)+model.LSN(p.Offset) >= redo {
				return true
			}
		}
	}
	return false
}

// cutWAL removes all that follows a fork from a pg_wal directory. Recovery keeps whole segments and the histories of
// later timelines there, with which a standby would go on past the target.
func cutWAL(dir string, fork model.TimelineSwitch, segmentSize int64) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}

	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		switch f := wal.ParseName(entry.Name()); {
		case f.Kind == wal.History && f.Timeline > fork.Timeline, f.HasRecords() && f.Start(segmentSize) >= fork.End:
			err = os.Remove(path)
		case f.Holds(fork.End-1, segmentSize) && f.Timeline >= fork.Timeline:
			// The first segment of a later timeline begins with a copy of its parent's last.
			last := filepath.Join(dir, wal.SegmentName(fork.Timeline, fork.End-1, segmentSize))
			err = errors.Join(clearFrom(path, int64(fork.End-f.Start(segmentSize)), segmentSize), os.Rename(path, last))
		}
		if err != nil {
			return err
		}
	}
	return durable.SyncDirs(dir)
}

// clearFrom durably zeroes a file of the given size from an offset on.
func clearFrom(path string, offset, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(offset), f.Truncate(size), f.Sync(), f.Close())
}

// limitForStandbys lowers the settings of the temporary server to what the WAL needs. It logs them when it is promoted,
// and a hot standby stops at a limit that is above its own.
func (p replayer) limitForStandbys(ctx context.Context, settings map[string]string) error {
	const defaultConnections = 100
	data, err := control.ReadControlData(ctx, p.Bin, p.dataDir)
	if err != nil {
		return err
	}

	prepared := max(data.PrimaryLimits["max_prepared_transactions"], p.stop.MaxPrepared)
	settings["max_prepared_transactions"] = strconv.Itoa(prepared)
	settings["max_connections"] = strconv.Itoa(min(data.PrimaryLimits["max_connections"], defaultConnections))
	settings["max_wal_senders"] = "0"
	return nil
}

// blankHistories writes an empty history file for each timeline between a parent and its child. A standby asks for all
// of them, although recovery does not keep all (lab/findings/restored-primary-lacks-history.sh), and must follow none.
func blankHistories(dir string, parent, child model.Timeline) (err error) {
	for t := parent + 1; t < child; t++ {
		err = errors.Join(err, control.WriteDurable(filepath.Join(dir, wal.HistoryName(t)), nil))
	}
	return err
}

// retainWAL creates the slots of standbys in a server that has just been promoted. They hold the WAL from its
// end-of-recovery checkpoint on, which is the first record of the new timeline.
func (s *server) retainWAL(ctx context.Context, standbys []model.Incarnation) error {
	const sql = "select slot_name::text from pg_create_physical_replication_slot($1, immediately_reserve => true)"
	for _, standby := range standbys {
		if _, err := s.sharedQuery(ctx, sql, standby.Slot()); err != nil {
			return err
		}
	}
	return nil
}
