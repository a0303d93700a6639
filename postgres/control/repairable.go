package control

import (
	"cmp"
	"context"
	"path/filepath"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// readLabel returns where the recovery of a data directory starts according to its backup_label, and the position of
// that checkpoint's record. Both are 0 if it has no label.
func (i *Instance) readLabel(pgdata string) (begin, checkpoint model.LSN) {
	label, _ := i.Files().ReadFile(filepath.Join(pgdata, "backup_label")) // recovery reports an unreadable one
	for line := range strings.Lines(string(label)) {
		if text, found := strings.CutPrefix(line, "START WAL LOCATION: "); found {
			text, _, _ = strings.Cut(text, " ")
			begin, _ = model.ParseLSN(text)
		}
		if text, found := strings.CutPrefix(line, "CHECKPOINT LOCATION: "); found {
			checkpoint, _ = model.ParseLSN(strings.TrimSpace(text))
		}
	}
	return begin, checkpoint
}

// checkRepairable applies wal.CopyCheck to a data directory that pg_basebackup or pg_rewind has just written. Neither
// notices such records. timeline is that of the source, or 0 for the highest of which there is WAL. It also fails if
// the WAL cannot be read.
func (i *Instance) checkRepairable(ctx context.Context, pgdata string, timeline model.Timeline) error {
	w := localWAL{files: i.Files(), dir: filepath.Join(pgdata, "pg_wal")}
	entries, err := w.files.ReadDir(w.dir)
	for _, e := range entries {
		f := wal.ParseName(e.Name())
		if info, err := e.Info(); err == nil && f.Kind == wal.Segment && wal.IsSegmentSize(info.Size()) {
			w.segmentSize = info.Size()
			w.newest = cmp.Or(timeline, max(w.newest, f.Timeline))
		}
	}
	begin, _ := i.readLabel(pgdata)
	if err != nil || begin == 0 || w.newest == 0 {
		return err
	}

	history, _ := w.files.ReadFile(filepath.Join(w.dir, wal.HistoryName(w.newest))) // timeline 1 has none
	w.history, err = model.ParseHistory(string(history))
	if err != nil {
		return err
	}

	var check wal.CopyCheck
	if err := w.scan(ctx, begin, check.Note); err != nil {
		return err
	}
	return check.Err()
}

// checkRewound is checkRepairable after pg_rewind, which may keep some WAL of the abandoned timeline.
func (i *Instance) checkRewound(ctx context.Context) error {
	data, err := i.ControlData(ctx)
	if err != nil {
		return err
	}
	return i.checkRepairable(ctx, i.PGData(), data.MinRecovery.Timeline)
}
