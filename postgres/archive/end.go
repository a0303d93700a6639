package archive

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// FindEnd returns the highest timeline in s, and where the WAL ends on the highest one that has any. It leaves Answer
// empty. It fails if s, or the last segment or history file, cannot be read.
func FindEnd(s Store) (found model.ArchivedWAL, err error) {
	dirs, err := s.List("")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return found, err
	}

	for _, dir := range slices.Backward(dirs) {
		timeline, ok := wal.ParseTimeline(dir)
		if !ok {
			continue
		}
		files, err := listFiles(s, dir)
		if err != nil {
			return found, err
		}
		if len(files) == 0 {
			continue
		}

		found.HighestTimeline = max(found.HighestTimeline, timeline)
		if last := files[len(files)-1]; last.Kind == wal.Segment {
			found.End, found.Parent, err = endIn(s, last)
			return found, err
		}
	}
	return found, nil
}

// endIn returns the end of the WAL whose last segment is given, and where the timeline of that end has forked.
func endIn(s Store, last wal.File) (end model.Position, parent model.TimelineSwitch, err error) {
	w := WAL{Store: s}
	w.SegmentSize, err = segmentSize(s, last)
	if err != nil {
		return end, parent, err
	}
	w.History, err = HistoryOf(s, last.Timeline)
	if err != nil {
		return end, parent, err
	}

	lsn, err := w.LastRecordEnd(last.End(w.SegmentSize))
	if err != nil || lsn == 0 {
		return end, parent, err
	}

	end = model.Position{Timeline: w.TimelineAt(lsn), LSN: lsn}
	at := slices.IndexFunc(w.History, func(t model.TimelineSwitch) bool { return t.Timeline == end.Timeline })
	return end, w.History[:at].Parent(), nil
}

// LastRecordEnd returns the end of the last record that lies wholly before the end of a segment, without the padding
// that follows a switch record. It returns 0 if a missing segment precedes any, and otherwise fails like Records.
func (w WAL) LastRecordEnd(to model.LSN) (end model.LSN, err error) {
	for from := to; from > 0 && end == 0; from = w.floor(from - 1) {
		for r, err := range w.Records(from-1, to) {
			if model.CodeOf(err) == model.CodeNotFound {
				return end, nil
			}
			if err != nil {
				return 0, err
			}

			end = r.End
			if r.Kind() == wal.Switch {
				pieces := r.Encode(w.SegmentSize)
				last := pieces[len(pieces)-1]
				end = last.At + model.LSN(len(last.Bytes))
			}
		}
	}
	return end, nil
}
