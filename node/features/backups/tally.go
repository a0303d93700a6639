package backups

import "github.com/pgctl/pgctl/model"

// maxStretches is enough for hours of samples. Earlier ones are merged.
const maxStretches = 1000

// walReading is the insert position of a primary, with the counters of pg_stat_wal.
type walReading struct {
	lsn            model.LSN
	bytes, records int64
}

// stretch is the WAL between two readings.
type stretch struct {
	span, filled int64
	// What pg_stat_wal has added meanwhile. A backend reports only when its transaction has ended, so these tell the
	// length of records, but not how much was written.
	bytes, records int64
}

func (s stretch) plus(o stretch) stretch {
	return stretch{s.span + o.span, s.filled + o.filled, s.bytes + o.bytes, s.records + o.records}
}

func stretchOf(a model.WALAmount) stretch { return stretch{a.Span, a.Bytes, a.Bytes, a.Records} }

func (s stretch) amount() model.WALAmount {
	var counted model.WALAmount
	if s.bytes > s.filled/4 {
		counted = model.WALAmount{Span: s.bytes, Records: s.records}
	}
	return model.WALAmount{Span: s.span, Bytes: s.filled, Records: counted.Over(s.filled).Records}
}

// tally estimates what a primary's WAL since the newest backup consists of, without reading it.
type tally struct {
	last      walReading
	stretches []stretch // oldest first; they end at last
}

// add takes a reading. The first continues from what this or another primary has stored.
func (t *tally) add(r walReading, segmentSize model.LSN, stored model.WALTally) {
	last := t.last
	t.last = r
	if last.lsn == 0 && stored.Span > 0 {
		span := max(0, stored.Span+int64(r.lsn)-int64(stored.End))
		t.stretches = []stretch{stretchOf(stored.Over(span))}
	}
	if last.lsn == 0 || r.lsn < last.lsn || r == last {
		return
	}

	s := stretch{span: int64(r.lsn - last.lsn)}
	if r.bytes >= last.bytes && r.records >= last.records { // otherwise they were reset
		s.bytes = r.bytes - last.bytes
		s.records = r.records - last.records
	}

	// Readings are closer together than archive_timeout, so at most one segment between them has ended early.
	s.filled = s.span
	if r.lsn/segmentSize > last.lsn/segmentSize {
		certain := max(s.span-int64(segmentSize), int64(r.lsn%segmentSize))
		s.filled = min(s.span, max(certain, s.bytes))
	}

	if len(t.stretches) == maxStretches {
		t.stretches[1] = t.stretches[1].plus(t.stretches[0])
		t.stretches = t.stretches[1:]
	}
	t.stretches = append(t.stretches, s)
}

// since returns what is known of the WAL from start on, and forgets the earlier.
func (t *tally) since(start model.LSN) model.WALTally {
	var sum stretch
	wanted := walBetween(start, t.last.lsn)
	first := len(t.stretches)
	for first > 0 && sum.span < wanted {
		first--
		s := t.stretches[first]
		if rest := wanted - sum.span; s.span > rest {
			s = stretchOf(s.amount().Over(rest))
		}
		sum = sum.plus(s)
	}

	t.stretches = t.stretches[first:]
	return model.WALTally{WALAmount: sum.amount(), End: t.last.lsn}
}

// walBetween returns the distance between two LSNs, or 0 if to is the earlier.
func walBetween(from, to model.LSN) int64 { return int64(max(from, to) - from) }
