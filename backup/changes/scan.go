package changes

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

const (
	// A batch ends after this much WAL, which bounds the copies for pg_waldump, or this many records of catalogs.
	batchBytes   = 256 << 20
	batchRecords = 8192
	// leastGap is the distance at which starting pg_waldump again is cheaper than letting it read on.
	leastGap = 2 << 20
)

// batch is a stretch of WAL after a first look. pg_waldump takes ten times as long to print a record as to read it, so
// it gets only the spans of those transactions that are not obviously harmless.
type batch struct {
	end      model.LSN
	records  []*catalogRecord
	suspects map[uint32]suspect // by transaction ID
}

type suspect struct {
	span
	records int // that delete or update a row; one on a catalog counts as many
}

// readBatch reads the records that end after from and by to. It may return some together with an error.
func (s *state) readBatch(wal archive.WAL, from, to model.LSN) (b batch, err error) {
	wal, stop := readAhead(wal, from, to)
	defer stop()

	b = batch{end: from, suspects: map[uint32]suspect{}}
	var blocks []archive.Block
	for r, err := range wal.Records(from, to) {
		if err != nil || r.End > to {
			return b, err
		}
		if r.End <= from {
			continue
		}

		if rmgr, _ := r.Kind(); rmgr <= rmgrHeap { // the others concern indexes
			var data []byte
			blocks, data = r.Parse(blocks[:0])
			found, err := s.Names.extract(r, blocks, data)
			if err != nil {
				return b, err
			}
			b.note(r, data, found, s.Open)
		}

		b.end = r.End
		if b.end == to || b.end-from >= batchBytes || len(b.records) >= batchRecords {
			break
		}
	}
	return b, nil
}

// readAhead returns a WAL for one call of Records, which fetches a segment while the one before it is decoded.
func readAhead(wal archive.WAL, from, to model.LSN) (_ archive.WAL, stop func()) {
	queue := make(chan fetched)
	done := make(chan struct{})
	go func() {
		defer close(queue)
		for size := model.LSN(wal.SegmentSize); from-from%size < to; from += size {
			file, err := wal.Store.Get(wal.Key(from))
			select {
			case queue <- fetched{file, err}:
			case <-done:
				return // the file is a buffer, or is closed with the process
			}
		}
	}()

	ahead := wal
	ahead.Store = queuedStore{wal.Store, queue}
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

func (b *batch) note(r archive.Record, data []byte, found *catalogRecord, open map[uint32]*transaction) {
	// From access/xact.h. A commit or abort has a time and, with the flag, a word that tells what else follows.
	const (
		commit                    = 0x00
		abort                     = 0x20
		abortPrepared             = 0x40
		hasInfo                   = 0x80
		subxactsOrFilesOrPrepared = 2 | 4 | 16
	)

	rmgr, info := r.Kind()
	kind := info & kindMask
	xid := r.XID()
	weight := 1
	if found != nil {
		b.records = append(b.records, found)
		weight = api.ManyRows
	}

	switch {
	case rmgr == rmgrHeap && (found != nil || kind == heapDelete || kind == heapUpdate || kind == heapHOT):
	case rmgr != rmgrTransaction || kind != commit && (kind < abort || kind > abortPrepared):
		return
	case b.suspects[xid].records < api.ManyRows && open[xid] == nil &&
		(info&hasInfo == 0 || len(data) >= 12 && u32(data, 8)&subxactsOrFilesOrPrepared == 0):
		delete(b.suspects, xid)
		return
	}

	known := b.suspects[xid]
	b.suspects[xid] = suspect{span{cmp.Or(known.from, r.Start), r.End}, known.records + weight}
}

// spans returns those of the suspects in order, joined where they are close.
func (b batch) spans() (joined []span) {
	byStart := func(a, b suspect) int { return cmp.Compare(a.from, b.from) }
	for _, s := range slices.SortedFunc(maps.Values(b.suspects), byStart) {
		if n := len(joined) - 1; n >= 0 && s.from <= joined[n].to+leastGap {
			joined[n].to = max(joined[n].to, s.to)
		} else {
			joined = append(joined, s.span)
		}
	}
	return joined
}

// apply advances the state over a batch, and returns the changes that commit after an LSN. After an error, the state is
// unusable.
func (s *state) apply(ctx context.Context, d dumper, b batch, after model.LSN) (changes []api.DataChange, err error) {
	redoUpTo := func(lsn model.LSN) {
		for ; len(b.records) > 0 && b.records[0].lsn < lsn; b.records = b.records[1:] {
			s.redo(b.records[0])
		}
	}

	onLine := func(l line) {
		if _, wanted := b.suspects[l.xid]; !wanted {
			return
		}
		switch kind := strings.TrimSuffix(string(l.kind), "+INIT"); {
		case l.isHeap && kind == "DELETE" && !l.movesRow():
			s.open(l.xid).Deleted[l.file()]++
		case l.isHeap && (kind == "UPDATE" || kind == "HOT_UPDATE" || kind == "DELETE"):
			s.open(l.xid).Updated[l.file()]++
		case !l.isHeap:
			e, at, ends := l.ending()
			lsn, err := model.ParseLSN(string(l.lsn))
			if !ends || err != nil {
				return
			}

			redoUpTo(lsn)
			for _, change := range s.end(e) {
				change.ID = model.Position{Timeline: d.wal.TimelineAt(lsn + 1), LSN: lsn}.String()
				change.Time = at
				if lsn >= after {
					changes = append(changes, change)
				}
			}
		}
	}

	for _, span := range b.spans() {
		if err := d.dump(ctx, span, onLine); err != nil {
			return nil, err
		}
	}
	redoUpTo(b.end)
	return changes, nil
}
