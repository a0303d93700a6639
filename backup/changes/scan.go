package changes

import (
	"io"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
)

// batchBytes is the amount of WAL after which a job looks at its deadline.
const batchBytes = 256 << 20

// batch is the result of reading a stretch of WAL.
type batch struct {
	end     model.LSN
	changes []api.DataChange
}

// readBatch advances the state over the records that end after from and by to, and returns the changes that commit at
// or after listFrom. Even with an error, the state is that at the end of the batch.
func (s *state) readBatch(w archive.WAL, from, to, listFrom model.LSN) (batch, error) {
	w, stop := readAhead(w, from, to)
	defer stop()

	b := batch{end: from}
	for r, err := range w.Records(from, to) {
		if err != nil || r.End > to {
			return b, err
		}
		if r.End <= from {
			continue
		}

		changes, err := s.apply(r)
		if err != nil {
			return b, err
		}
		if r.Start >= listFrom {
			for _, change := range changes {
				change.ID = model.Position{Timeline: w.TimelineAt(r.Start + 1), LSN: r.Start}.String()
				change.Time, _ = r.Stamp()
				b.changes = append(b.changes, change)
			}
		}

		b.end = r.End
		if b.end == to || b.end-from >= batchBytes {
			break
		}
	}
	return b, nil
}

// apply advances the state over one record, and returns the changes that it commits, without their ID and time.
func (s *state) apply(r wal.Record) ([]api.DataChange, error) {
	switch kind := r.Kind(); {
	case kind == wal.Commit, kind == wal.Abort, kind == wal.CommitPrepared, kind == wal.AbortPrepared:
		outcome, err := r.Outcome()
		if err != nil || s.endHarmless(outcome) {
			return nil, err
		}
		return s.end(outcome), nil

	case kind == wal.CopyDatabase:
		s.Names.copyDatabase(r.CopiedDatabase())

	case kind.MayChangeHeap():
		var data []byte
		s.blocks, data = r.Parse(s.blocks[:0])
		found, err := s.Names.extract(r, s.blocks, data)
		if err != nil {
			return nil, err
		}
		if found != nil {
			s.redo(found)
		}
		if len(s.blocks) > 0 {
			s.countRow(r, fileOf(s.blocks[0].Relation), data)
		}
	}
	return nil, nil
}

// countRow notes the row that a record with the given main data deletes or updates, if any.
func (s *state) countRow(r wal.Record, file fileID, data []byte) {
	kind := r.Kind()
	movesRow := kind == wal.HeapDelete && len(data) > flagsOffset && data[flagsOffset]&isPartitionMove != 0
	switch {
	case kind == wal.HeapUpdate, kind == wal.HeapHotUpdate, movesRow:
		s.open(r.XID()).Updated[file]++
	case kind == wal.HeapDelete:
		s.open(r.XID()).Deleted[file]++
	}
}

func fileOf(r wal.Relation) fileID { return fileID{r.Database, r.FileNode} }

// readAhead returns a WAL for one call of Records, which fetches a segment while the one before it is decoded.
func readAhead(w archive.WAL, from, to model.LSN) (_ archive.WAL, stop func()) {
	queue := make(chan fetched)
	done := make(chan struct{})
	go func() {
		defer close(queue)
		for size := model.LSN(w.SegmentSize); from-from%size < to; from += size {
			file, err := w.Store.Get(w.Key(from))
			select {
			case queue <- fetched{file, err}:
			case <-done:
				return // the file is a buffer, or is closed with the process
			}
		}
	}()

	ahead := w
	ahead.Store = queuedStore{w.Store, queue}
	return ahead, func() { close(done) }
}

type fetched struct {
	file io.ReadCloser
	err  error
}

type queuedStore struct {
	archive.Store
	queue <-chan fetched
}

func (s queuedStore) Get(string) (io.ReadCloser, error) {
	next := <-s.queue
	return next.file, next.err
}
