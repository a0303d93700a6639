package monitor

import (
	"encoding/binary"
	"encoding/json"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/monitor/history"
)

// The detail of an instance's record is the difference from the previous snapshot in the segment. All numbers are
// signed varints, and PIDs are differences from the one before:
//
//	length and JSON of the header; 0 if it is unchanged
//	count and PIDs of the rows that were removed
//	count and PIDs of the rows that were added or changed
//	for each of those, a bit mask of the changed columns
//	for each column, the changed values
//
// Keeping the values of a column together helps the compression. A text is written out once per segment, as a negative
// length and the bytes, and is afterwards referred to by its number.

// snapshotEncoder encodes the snapshots of one segment.
type snapshotEncoder struct {
	previous *snapshot
	texts    map[string]int64
}

func newSnapshotEncoder() *snapshotEncoder { return &snapshotEncoder{texts: map[string]int64{"": 0}} }

// base returns the value relative to which a numeric column is stored.
func base(column int, old *row, at int64) int64 {
	switch column {
	case colTransactionStart, colQueryStart:
		return at / startUnit
	case colMemory:
		return old.numbers[column]
	}
	return 0
}

func (e *snapshotEncoder) encode(s *snapshot, at int64) []byte {
	var header []byte
	var previous []*row
	if e.previous != nil {
		previous = e.previous.rows
	}
	if e.previous == nil || e.previous.header != s.header {
		header, _ = json.Marshal(s.header) // all its numbers are finite
	}
	e.previous = s

	removed, old, changed := diffRows(previous, s.rows)
	b := binary.AppendVarint(nil, int64(len(header)))
	b = append(b, header...)
	b = appendPIDs(b, removed)
	b = appendPIDs(b, changed)
	for i, r := range changed {
		b = binary.AppendVarint(b, changedColumns(old[i], r))
	}

	for column := range numberColumns {
		for i, r := range changed {
			if v := r.numbers[column]; v != old[i].numbers[column] {
				b = appendNumber(b, v, base(column, old[i], at))
			}
		}
	}
	for column := range textColumns {
		for i, r := range changed {
			if text := r.texts[column]; text != old[i].texts[column] {
				b = e.appendText(b, text)
			}
		}
	}
	return b
}

// diffRows compares two lists that are sorted by PID. old[i] is the earlier form of changed[i].
func diffRows(before, after []*row) (removed, old, changed []*row) {
	for _, r := range after {
		for len(before) > 0 && before[0].pid < r.pid {
			removed = append(removed, before[0])
			before = before[1:]
		}
		if len(before) == 0 || before[0].pid > r.pid {
			old = append(old, new(newRow(r.pid)))
			changed = append(changed, r)
			continue
		}
		if before[0] != r {
			old = append(old, before[0])
			changed = append(changed, r)
		}
		before = before[1:]
	}
	return append(removed, before...), old, changed
}

func changedColumns(a, b *row) (mask int64) {
	for column := range numberColumns {
		if a.numbers[column] != b.numbers[column] {
			mask |= 1 << column
		}
	}
	for column := range textColumns {
		if a.texts[column] != b.texts[column] {
			mask |= 1 << (numberColumns + column)
		}
	}
	return mask
}

func appendPIDs(b []byte, rows []*row) []byte {
	b = binary.AppendVarint(b, int64(len(rows)))
	previous := 0
	for _, r := range rows {
		b = binary.AppendVarint(b, int64(r.pid-previous))
		previous = r.pid
	}
	return b
}

// appendNumber stores v-base, with non-negative differences raised by one so that 0 can stand for missing.
func appendNumber(b []byte, v, base int64) []byte {
	switch {
	case v == missing:
		return append(b, 0)
	case v >= base:
		return binary.AppendVarint(b, v-base+1)
	}
	return binary.AppendVarint(b, v-base)
}

func (e *snapshotEncoder) appendText(b []byte, text string) []byte {
	if number, ok := e.texts[text]; ok {
		return binary.AppendVarint(b, number)
	}
	e.texts[text] = int64(len(e.texts))
	return append(binary.AppendVarint(b, -int64(len(text))), text...)
}

// snapshotDecoder applies the records of one segment in order.
type snapshotDecoder struct {
	header []byte
	rows   map[int]*row
	texts  []string
}

// decodeSnapshot returns the snapshot of the last record. The first record must begin a segment.
func decodeSnapshot(records []history.Record) (*snapshot, error) {
	decoder := snapshotDecoder{rows: map[int]*row{}, texts: []string{""}}
	for _, record := range records {
		d := history.Decoder{Data: record.Detail}
		decoder.apply(&d, record.Time)
		if d.Err != nil {
			return nil, d.Err
		}
	}

	s := &snapshot{}
	for _, pid := range slices.Sorted(maps.Keys(decoder.rows)) {
		s.rows = append(s.rows, decoder.rows[pid])
	}
	return s, json.Unmarshal(decoder.header, &s.header)
}

func (s *snapshotDecoder) apply(d *history.Decoder, at int64) {
	if header := d.Bytes(d.Count()); len(header) > 0 {
		s.header = header
	}
	for _, pid := range readPIDs(d) {
		delete(s.rows, pid)
	}

	pids := readPIDs(d)
	changed := make([]*row, len(pids))
	masks := make([]int64, len(pids))
	for i, pid := range pids {
		if s.rows[pid] == nil {
			s.rows[pid] = new(newRow(pid))
		}
		changed[i] = s.rows[pid]
		masks[i] = d.Int()
	}

	for column := range numberColumns {
		for i, r := range changed {
			if masks[i]&(1<<column) != 0 {
				r.numbers[column] = readNumber(d, base(column, r, at))
			}
		}
	}
	for column := range textColumns {
		for i, r := range changed {
			if masks[i]&(1<<(numberColumns+column)) != 0 {
				r.texts[column] = s.readText(d)
			}
		}
	}
}

func readPIDs(d *history.Decoder) []int {
	pids := make([]int, d.Count())
	pid := 0
	for i := range pids {
		pid += int(d.Int())
		pids[i] = pid
	}
	return pids
}

func readNumber(d *history.Decoder, base int64) int64 {
	v := d.Int()
	switch {
	case v == 0:
		return missing
	case v > 0:
		return base + v - 1
	}
	return base + v
}

func (s *snapshotDecoder) readText(d *history.Decoder) string {
	number := d.Int()
	switch {
	case number < 0:
		s.texts = append(s.texts, string(d.Bytes(int(-number))))
		return s.texts[len(s.texts)-1]
	case number >= int64(len(s.texts)):
		d.Fail()
		return ""
	}
	return s.texts[number]
}
