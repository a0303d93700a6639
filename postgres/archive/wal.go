package archive

import (
	"errors"
	"io"
	"io/fs"
	"iter"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// WAL reads the records that an archive holds along one history.
type WAL struct {
	Store       Store
	History     model.TimelineHistory // see LatestHistory
	SegmentSize int64                 // in bytes
}

// Segment returns the name of the segment that holds lsn. One with a switch point belongs to the later timeline.
func (w WAL) Segment(lsn model.LSN) string {
	return wal.SegmentName(w.SegmentTimeline(lsn), lsn, w.SegmentSize)
}

// SegmentTimeline returns the timeline in the name of the segment that holds lsn.
func (w WAL) SegmentTimeline(lsn model.LSN) model.Timeline {
	return w.TimelineAt(w.floor(lsn) + model.LSN(w.SegmentSize))
}

// TimelineAt returns the timeline of the WAL that ends at lsn.
func (w WAL) TimelineAt(lsn model.LSN) model.Timeline {
	for _, t := range w.History {
		if lsn <= t.End {
			return t.Timeline
		}
	}
	return w.History.Parent().Timeline
}

func (w WAL) floor(lsn model.LSN) model.LSN { return lsn - lsn%model.LSN(w.SegmentSize) }

// End returns the end of the last segment of the history that the archive lists, or 0. Earlier ones may be missing. Its
// errors are those of Store.List.
func (w WAL) End() (end model.LSN, err error) {
	for _, t := range w.History {
		names, err := w.Store.List(wal.TimelineName(t.Timeline))
		if err != nil {
			return 0, err
		}
		for _, name := range names {
			if f := wal.ParseName(name); f.Kind == wal.Segment && w.Segment(f.Start(w.SegmentSize)) == name {
				end = max(end, f.End(w.SegmentSize))
			}
		}
	}
	return end, nil
}

// Records yields the records that lie wholly in the segments with the WAL from one LSN up to another. It ends with an
// error at a segment that is missing (model.CodeNotFound), unreadable or damaged.
// The record that comes with an error has only a Start and End, both the start of that segment.
func (w WAL) Records(from, to model.LSN) iter.Seq2[wal.Record, error] {
	return func(yield func(wal.Record, error) bool) {
		var segment model.LSN
		var openErr error
		open := func(start model.LSN) (f io.ReadCloser, err error) {
			segment = start
			if start >= to {
				return nil, io.EOF
			}
			f, openErr = w.open(start)
			return f, openErr
		}
		reader := wal.Reader{Open: open, SegmentSize: w.SegmentSize}
		defer reader.Close()

		reader.StartInPage(w.floor(from))
		record, err := reader.Next()
		for err == nil && yield(record, nil) {
			record, err = reader.Next()
		}
		if err == nil || segment >= to {
			return
		}

		if openErr == nil {
			err = Damaged(w.Key(segment), err)
		}
		yield(wal.Record{Start: segment, End: segment}, err)
	}
}

func (w WAL) open(segment model.LSN) (io.ReadCloser, error) {
	f, err := w.Store.Get(w.Key(segment))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, model.Errorf(model.CodeNotFound, "gap in the WAL archive: %s is missing", w.Segment(segment))
	}
	return f, err
}

// LastCommit returns the time and the end of the last commit in the segments with the WAL from one LSN up to another,
// or the zero value if they have none. It reads backwards, so usually only the last of them. Errors are those of
// Records.
func (w WAL) LastCommit(from, to model.LSN) (last model.RecoveryPoint, err error) {
	for end := to; end > w.floor(from) && last.LSN == 0; end = w.floor(end - 1) {
		for r, err := range w.Records(end-1, to) {
			if err != nil {
				return model.RecoveryPoint{}, err
			}
			if r.Start >= end {
				break
			}
			if t, commit := r.Stamp(); commit {
				last = model.RecoveryPoint{Time: t, Timeline: w.TimelineAt(r.End), LSN: r.End}
			}
		}
	}
	return last, nil
}
