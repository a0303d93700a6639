package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"

	"github.com/pgctl/pgctl/model"
)

// WAL reads the records that an archive holds along one history.
type WAL struct {
	Store       Store
	History     model.TimelineHistory // see LatestHistory
	SegmentSize int64                 // in bytes
}

// Segment returns the name of the segment that holds lsn. One with a switch point belongs to the later timeline.
func (w WAL) Segment(lsn model.LSN) string {
	return SegmentName(w.SegmentTimeline(lsn), lsn, w.SegmentSize)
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
		names, err := w.Store.List(fmt.Sprintf("%08X", uint32(t.Timeline)))
		if err != nil {
			return 0, err
		}
		for _, name := range names {
			if f, err := parseName(name); err == nil && f.segment && w.Segment(f.start(w.SegmentSize)) == name {
				end = max(end, f.start(w.SegmentSize)+model.LSN(w.SegmentSize))
			}
		}
	}
	return end, nil
}

// Records yields the records that lie wholly in the segments with the WAL from one LSN up to another. It ends with an
// error at a segment that is missing (model.CodeNotFound), unreadable or damaged.
func (w WAL) Records(from, to model.LSN) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		var d decoder
		for at, more := w.floor(from), true; more && at < to; at += model.LSN(w.SegmentSize) {
			var err error
			more, err = w.read(&d, at, func(r Record) bool { return yield(r, nil) })
			if err != nil {
				yield(Record{Start: at, End: at}, err)
			}
		}
	}
}

func (w WAL) read(d *decoder, address model.LSN, yield func(Record) bool) (more bool, err error) {
	name := w.Segment(address)
	f, err := w.Store.Get(name[:8] + "/" + name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, model.Errorf(model.CodeNotFound, "gap in the WAL archive: %s is missing", name)
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }() // read-only

	more, err = d.decode(f, address, model.LSN(w.SegmentSize), yield)
	if err != nil {
		return false, model.Errorf(model.CodeRefused, "%s is damaged: %v", name, err)
	}
	return more, nil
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
