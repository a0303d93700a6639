package control

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// History parses the history file of timeline t. The result is empty for timeline 1 and for a placeholder
// file. It returns model.CodeNotFound if the file is missing.
func (h *Handle) History(t model.Timeline) (model.TimelineHistory, error) {
	if t <= 1 {
		return nil, nil
	}

	text, err := h.Files().ReadFile(h.historyFile(t))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, model.Errorf(model.CodeNotFound, "%s has no history file for timeline %d", h.Name, t)
	}
	if err != nil {
		return nil, err
	}
	return model.ParseHistory(string(text))
}

func (h *Handle) historyFile(t model.Timeline) string {
	return filepath.Join(h.PGData(), "pg_wal", wal.HistoryName(t))
}

// writePlaceholders creates empty history files for the timelines strictly between from and to. Promotion
// picks the first timeline without a history file (fact P3), which is then to.
func (i *Instance) writePlaceholders(from, to model.Timeline) error {
	if i.Files().Exists(i.historyFile(to)) {
		return model.Errorf(model.CodeConflict, "%s already has a history file for timeline %d", i.Name, to).
			WithHint("promote to a higher timeline")
	}

	for t := from + 1; t < to; t++ {
		if i.Files().Exists(i.historyFile(t)) {
			continue
		}
		if _, err := i.write(i.historyFile(t), nil); err != nil {
			return fmt.Errorf("write placeholder history file for timeline %d: %w", t, err)
		}
	}
	return nil
}

// removeHistoriesAbove removes the history files of timelines above t. A standby started with them hangs
// silently.
func (i *Instance) removeHistoriesAbove(t model.Timeline) error {
	entries, err := i.Files().ReadDir(filepath.Join(i.PGData(), "pg_wal"))
	if err != nil {
		return err
	}

	for _, e := range entries {
		if f := wal.ParseName(e.Name()); f.Kind == wal.History && f.Timeline > t {
			if err := remove(i.Files(), filepath.Join(i.PGData(), "pg_wal", e.Name())); err != nil {
				return err
			}
			i.Log.Info("removed history file of a future timeline", "instance", i.Name, "file", e.Name())
		}
	}
	return nil
}

// highestTimeline returns the highest timeline among the files in pg_wal that match, or 0 if there are none.
func (i *Instance) highestTimeline(match func(wal.File) bool) (model.Timeline, error) {
	entries, err := i.Files().ReadDir(filepath.Join(i.PGData(), "pg_wal"))
	if err != nil {
		return 0, err
	}

	var highest model.Timeline
	for _, e := range entries {
		if f := wal.ParseName(e.Name()); match(f) {
			highest = max(highest, f.Timeline)
		}
	}
	return highest, nil
}

// WALRange returns outer bounds of the WAL in pg_wal, including preallocated segments, or zeros if unknown.
func (i *Instance) WALRange() (from, to model.LSN) {
	entries, err := i.Files().ReadDir(filepath.Join(i.PGData(), "pg_wal"))
	if err != nil {
		return 0, 0
	}

	size := int64(0)
	for _, e := range entries {
		f := wal.ParseName(e.Name())
		if f.Kind != wal.Segment {
			continue
		}
		if !wal.IsSegmentSize(size) { // all whole segments have the same
			info, err := e.Info()
			if err != nil { // recycled concurrently
				continue
			}
			size = info.Size()
		}

		at := f.Start(size)
		to = max(to, f.End(size))
		if from == 0 || at < from {
			from = at
		}
	}
	return from, to
}

// receivedTimeline returns the timeline on which the byte before end was received. segment is the segment
// size.
func (i *Instance) receivedTimeline(end model.LSN, segment uint64) (model.Timeline, error) {
	if segment == 0 || end == 0 {
		return 0, nil
	}
	return i.highestTimeline(func(f wal.File) bool { return f.Holds(end-1, int64(segment)) })
}
