package control

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
)

// removeEmptyTimelines removes the segments left by a promotion that was interrupted before its first record,
// so that removeHistoriesAbove removes its history files too. PostgreSQL would otherwise follow that timeline
// and request WAL that never existed. above is the timeline in pg_control.
func (i *Instance) removeEmptyTimelines(above model.Timeline) error {
	for {
		t, err := i.highestTimeline(func(_, _ uint64) bool { return true })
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
	return i.Files().Glob(filepath.Join(i.PGData(), "pg_wal", fmt.Sprintf("%08X????????????????", uint32(t))))
}

// hasRecords reports whether timeline t has WAL at the point where it branched from its parent.
func (i *Instance) hasRecords(t model.Timeline) (bool, error) {
	h, err := i.History(t)
	if model.CodeOf(err) == model.CodeNotFound || err == nil && len(h) == 0 {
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

	end := int64(h.Parent().End)
	size := info.Size()
	name := fmt.Sprintf("%08X%08X%08X", uint32(t), end>>32, end&0xFFFFFFFF/size)
	file, err := i.Files().Open(filepath.Join(i.PGData(), "pg_wal", name))
	if errors.Is(err, os.ErrNotExist) {
		return true, nil // its first segment has already been recycled
	}
	if err != nil {
		return false, err
	}
	defer file.Close()

	var first [8]byte // a record starts with its length and a page with its magic number; neither is zero
	if _, err := file.ReadAt(first[:], end%size); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	return first != [8]byte{}, nil
}
