package control

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// removeEmptyTimelines removes the segments left by a promotion that was interrupted before its first record,
// so that removeHistoriesAbove removes its history files too. PostgreSQL would otherwise follow that timeline
// and request WAL that never existed. above is the timeline in pg_control.
func (i *Instance) removeEmptyTimelines(above model.Timeline) error {
	for {
		t, err := i.highestTimeline(wal.File.HasRecords)
		if err != nil || t <= above {
			return err
		}
		begun, err := i.hasRecords(t)
		if err != nil || begun {
			return err
		}

		left, err := i.timelineSegments(t)
		if err != nil {
			return err
		}
		for _, path := range left {
			if err := remove(i.Files(), path); err != nil {
				return err
			}
		}
		i.Log.Info("removed empty timeline of an interrupted promotion", "instance", i.Name, "timeline", t)
	}
}

// timelineSegments returns the paths of the segments of timeline t.
func (i *Instance) timelineSegments(t model.Timeline) ([]string, error) {
	paths, err := i.Files().Glob(filepath.Join(i.PGData(), "pg_wal", wal.TimelineName(t)+"*"))
	isOther := func(path string) bool { return wal.ParseName(filepath.Base(path)).Kind != wal.Segment }
	return slices.DeleteFunc(paths, isOther), err
}

// hasRecords reports whether timeline t has WAL at the point where it branched from its parent.
func (i *Instance) hasRecords(t model.Timeline) (bool, error) {
	h, err := i.History(t)
	isPlaceholder := err == nil && len(h) == 0
	if model.CodeOf(err) == model.CodeNotFound || isPlaceholder {
		return false, nil // the history file is written before the first record
	}
	if err != nil {
		return false, err
	}

	segments, err := i.timelineSegments(t)
	if err != nil || len(segments) == 0 {
		return false, err
	}
	info, err := i.Files().Stat(segments[0])
	if err != nil || info.Size() == 0 {
		return true, err // unknown: keep the timeline
	}

	end := h.Parent().End
	size := info.Size()
	name := wal.SegmentName(t, end, size)
	file, err := i.Files().Open(filepath.Join(i.PGData(), "pg_wal", name))
	if errors.Is(err, os.ErrNotExist) {
		return true, nil // its first segment has already been recycled
	}
	if err != nil {
		return false, err
	}
	defer file.Close()

	var first [8]byte // a record starts with its length and a page with its magic number; neither is zero
	if _, err := file.ReadAt(first[:], int64(end)%size); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	return first != [8]byte{}, nil
}
