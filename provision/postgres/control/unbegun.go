package control

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/node/model"
)

// removeEmptyTimelines removes what a promotion left that was cut off before its first record: a copy of the last segment under the
// number of the next timeline, perhaps that timeline's history, and the placeholders below it. A server that finds them takes the
// timeline for real, and asks everybody for a log that never was. above is the timeline that the data itself is on.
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
		left, err := filepath.Glob(filepath.Join(i.PGData(), "pg_wal", fmt.Sprintf("%08X????????????????", uint32(t))))
		if err != nil {
			return err
		}
		for _, path := range left {
			if err := remove(path); err != nil {
				return err
			}
		}
		i.Log.Info("a timeline that was never begun is forgotten", "instance", i.Name, "timeline", t)
	}
}

// hasRecords says whether there is a record on a timeline: something where it left its parent, by its history.
func (i *Instance) hasRecords(t model.Timeline) (bool, error) {
	h, err := i.History(t)
	if model.CodeOf(err) == model.CodeNotFound || err == nil && len(h) == 0 {
		return false, nil // it is written after the copy, and before the first record
	}
	if err != nil {
		return false, err
	}
	segments, err := filepath.Glob(filepath.Join(i.PGData(), "pg_wal", fmt.Sprintf("%08X????????????????", uint32(t))))
	if err != nil || len(segments) == 0 {
		return false, err
	}
	info, err := os.Stat(segments[0])
	if err != nil || info.Size() == 0 {
		return true, err // nothing is known
	}
	end, size := int64(h.Parent().End), info.Size()
	file, err := openRegularFile(filepath.Join(i.PGData(), "pg_wal", fmt.Sprintf("%08X%08X%08X", uint32(t), end>>32, end&0xFFFFFFFF/size)))
	if errors.Is(err, os.ErrNotExist) {
		return true, nil // it was begun long ago
	}
	if err != nil {
		return false, err
	}
	defer file.Close()
	var first [8]byte // a record begins with its length, a page with its kind
	if _, err := file.ReadAt(first[:], end%size); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	return first != [8]byte{}, nil
}
