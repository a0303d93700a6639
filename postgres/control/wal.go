package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// EndOfWAL finds the end of WAL of an instance that accepts no connections, by reading the records from the
// last redo point as recovery does. The instance must not receive WAL meanwhile. It returns
// model.CodeUnavailable if the redo point moves during the scan or the WAL ends before the minimum recovery
// point.
func (i *Instance) EndOfWAL(ctx context.Context) (model.Position, error) {
	control, err := i.ControlData(ctx)
	if err != nil {
		return model.Position{}, err
	}

	current := max(control.Timeline, control.MinRecovery.Timeline)
	newest := current
	// Find the latest timeline as recovery does. Placeholders have no ancestors and are skipped.
	for t := current + 1; i.Files().Exists(i.historyFile(t)); t++ {
		h, err := i.History(t)
		if err != nil {
			return model.Position{}, err
		}
		if _, descends := h.EndOf(current); descends {
			newest = t
		}
	}
	history, err := i.History(newest)
	if err != nil {
		return model.Position{}, err
	}

	w, err := i.localWAL(newest, history)
	if err != nil {
		return model.Position{}, err
	}
	last, end, err := w.lastRecord(ctx, control.Redo)
	if err != nil {
		return model.Position{}, err
	}

	now, err := i.ControlData(ctx)
	if err != nil {
		return model.Position{}, err
	}
	if now.Redo != control.Redo { // segments may have been removed during the scan
		return model.Position{}, model.Errorf(model.CodeUnavailable,
			"%s completed a restartpoint during the WAL scan", i.Name)
	}
	if end < now.MinRecovery.LSN {
		return model.Position{}, model.Errorf(model.CodeUnavailable,
			"WAL of %s ends at %s, before the minimum recovery point %s", i.Name, end, now.MinRecovery.LSN)
	}
	return model.Position{Timeline: w.timelineAt(last), LSN: end}, nil
}

// localWAL is the WAL of a timeline and its ancestors in pg_wal.
type localWAL struct {
	files       userfs.Files
	dir         string
	newest      model.Timeline
	history     model.TimelineHistory
	segmentSize int64
}

// localWAL takes the size of segments from an existing one, and fails if there is none.
func (i *Instance) localWAL(newest model.Timeline, history model.TimelineHistory) (localWAL, error) {
	w := localWAL{files: i.Files(), dir: i.file("pg_wal"), newest: newest, history: history}
	entries, err := w.files.ReadDir(w.dir)
	if err != nil {
		return w, err
	}

	for _, e := range entries {
		if wal.ParseName(e.Name()).Kind != wal.Segment {
			continue
		}
		if info, err := e.Info(); err == nil && wal.IsSegmentSize(info.Size()) {
			w.segmentSize = info.Size()
			return w, nil
		}
	}
	return w, fmt.Errorf("no WAL segments in %s", w.dir)
}

// timelineAt returns the timeline of the record at lsn.
func (w localWAL) timelineAt(lsn model.LSN) model.Timeline {
	for _, s := range w.history {
		if lsn < s.End {
			return s.Timeline
		}
	}
	return w.newest
}

// lastRecord reads from the given position and returns the start and end of the last valid record.
func (w localWAL) lastRecord(ctx context.Context, from model.LSN) (start, end model.LSN, err error) {
	err = w.scan(ctx, from, func(r wal.Record) {
		start = r.Start
		end = r.End
	})
	if err == nil && end == 0 {
		err = fmt.Errorf("no valid WAL record at %s in %s", from, w.dir)
	}
	return start, end, err
}

// scan visits the records from the given position to the end of WAL.
func (w localWAL) scan(ctx context.Context, from model.LSN, visit func(wal.Record)) error {
	reader := w.reader(from)
	defer reader.Close()

	for ctx.Err() == nil {
		record, err := reader.Next()
		if err != nil {
			return ignoreEndOfWAL(err)
		}
		visit(record)
	}
	return ctx.Err()
}

// recordAt returns the record at the given position, if there is a valid one.
func (w localWAL) recordAt(at model.LSN) (record wal.Record, found bool, err error) {
	reader := w.reader(at)
	defer reader.Close()

	record, err = reader.Next()
	return record, err == nil, ignoreEndOfWAL(err)
}

// ignoreEndOfWAL drops the errors at which recovery ends too. A failure to read proves nothing, and stays an error.
func ignoreEndOfWAL(err error) error {
	if errors.Is(err, wal.ErrInvalid) || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (w localWAL) reader(from model.LSN) *wal.Reader {
	openSegment := w.segmentOpener()
	open := func(page model.LSN) (io.ReadCloser, error) {
		file, err := openSegment(page)
		if err != nil {
			return nil, err
		}
		if _, err := file.Seek(int64(page%model.LSN(w.segmentSize)), io.SeekStart); err != nil {
			return nil, errors.Join(err, file.Close())
		}
		return file, nil
	}

	reader := &wal.Reader{Open: open, SegmentSize: w.segmentSize, SkipLongData: true}
	reader.StartAt(from)
	return reader
}

// segmentOpener returns a function that opens the segment with a position on the newest timeline that has it, or
// returns fs.ErrNotExist. Like recovery, it never goes back to a lower timeline than one that it has opened.
func (w localWAL) segmentOpener() func(at model.LSN) (*os.File, error) {
	timelines := []model.Timeline{w.newest}
	for _, ancestor := range slices.Backward(w.history) {
		timelines = append(timelines, ancestor.Timeline)
	}

	return func(at model.LSN) (*os.File, error) {
		for n, t := range timelines {
			file, err := w.files.Open(filepath.Join(w.dir, wal.SegmentName(t, at, w.segmentSize)))
			if !errors.Is(err, fs.ErrNotExist) {
				timelines = timelines[:n+1]
				return file, err
			}
		}
		return nil, fs.ErrNotExist
	}
}
