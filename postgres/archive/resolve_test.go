package archive

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/wal"
)

// The layout of WAL, stated apart from the decoder.
const (
	testPage         = 8 << 10
	testSegment      = 1 << 20
	pageHeaderSize   = 24
	recordHeaderSize = 24
	pageContinues    = 0x1
	pageOverwrites   = 0x8

	backupEnd wal.Kind = 0x50
)

// testWAL lays out records as PostgreSQL does, from the second segment on, and is a Store of the result.
type testWAL struct {
	Store
	data     []byte
	previous model.LSN
	missing  string
}

func (w *testWAL) end() model.LSN { return model.LSN(testSegment + len(w.data)) }

func (w *testWAL) pageHeader(flags uint16, rest int) {
	header := make([]byte, wal.SegmentHeaderSize)
	binary.NativeEndian.PutUint16(header[2:], flags)
	binary.NativeEndian.PutUint64(header[8:], uint64(w.end()))
	binary.NativeEndian.PutUint32(header[16:], uint32(rest))
	binary.NativeEndian.PutUint32(header[32:], testSegment)
	binary.NativeEndian.PutUint32(header[36:], testPage)
	if len(w.data)%testSegment != 0 {
		header = header[:pageHeaderSize]
	}
	w.data = append(w.data, header...)
}

// add appends a record and returns its end.
func (w *testWAL) add(kind wal.Kind, xid uint32, body string) model.LSN {
	if len(w.data)%testPage == 0 {
		w.pageHeader(0, 0)
	}

	record := append(make([]byte, recordHeaderSize), body...)
	binary.NativeEndian.PutUint32(record, uint32(len(record)))
	binary.NativeEndian.PutUint32(record[4:], xid)
	binary.NativeEndian.PutUint64(record[8:], uint64(w.previous))
	binary.LittleEndian.PutUint16(record[16:], uint16(kind))
	sum := crc32.Checksum(append([]byte(body), record[:20]...), crc32.MakeTable(crc32.Castagnoli))
	binary.NativeEndian.PutUint32(record[20:], sum)

	for w.previous = w.end(); len(record) > 0; {
		n := min(len(record), testPage-len(w.data)%testPage)
		w.data = append(w.data, record[:n]...)
		record = record[n:]
		if len(record) > 0 {
			w.pageHeader(pageContinues, len(record))
		}
	}
	w.data = append(w.data, make([]byte, -len(w.data)&7)...)
	return w.end()
}

func mainData(data string) string { return string([]byte{255, byte(len(data))}) + data }

func second(n int) time.Time { return time.Date(2026, 12, 25, 0, 0, n, 0, time.UTC) }

func (w *testWAL) finish(kind wal.Kind, xid uint32, at int) model.LSN {
	stamp := binary.NativeEndian.AppendUint64(nil, uint64(second(at).UnixMicro()-946_684_800_000_000))
	return w.add(kind, xid, mainData(string(stamp)))
}

func (w *testWAL) commit(at int) model.LSN { return w.finish(wal.Commit, 1, at) }

// fill appends a record that leaves the given number of bytes in the segment.
func (w *testWAL) fill(left int) {
	w.add(wal.HeapInsert, 0, "") // so that the page has its header
	room := testSegment - len(w.data)%testSegment
	w.add(wal.HeapInsert, 0, strings.Repeat("x", room-room/testPage*pageHeaderSize-left-recordHeaderSize))
}

func (w *testWAL) switchSegment() model.LSN {
	w.add(wal.Switch, 0, "")
	w.data = append(w.data, make([]byte, -len(w.data)&(testSegment-1))...)
	return w.end()
}

func (w *testWAL) segment(name string) []byte {
	at := int(wal.ParseName(path.Base(name)).Start(testSegment)) - testSegment
	if at+testSegment > len(w.data) || (w.missing != "" && strings.HasSuffix(name, w.missing)) {
		return nil
	}
	return w.data[at : at+testSegment]
}

func (w *testWAL) Get(name string) (io.ReadCloser, error) {
	if w.segment(name) == nil {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(w.segment(name))), nil
}

func (w *testWAL) wal() WAL {
	return WAL{Store: w, History: model.TimelineHistory{{Timeline: 1, End: OpenEnded}}, SegmentSize: testSegment}
}

func TestResolve(t *testing.T) {
	w := &testWAL{}
	w.commit(10)
	backup := model.BaseBackup{Timeline: 1, Start: testSegment + wal.SegmentHeaderSize, End: w.add(backupEnd, 0, "")}
	w.switchSegment()
	first := w.commit(20)
	dropped := w.add(wal.DropDatabase, 7, "")
	drop := w.finish(wal.Commit, 7, 30)
	w.finish(wal.Abort, 8, 35)
	third := w.switchSegment()
	last := w.commit(40)
	end := w.switchSegment()
	afterHeader := end + wal.SegmentHeaderSize
	known := func(lsn model.LSN, at int) model.RecoveryPoint {
		return model.RecoveryPoint{Time: second(at), Timeline: 1, LSN: lsn}
	}
	at := func(n int) model.Clone { return model.Clone{Time: second(n)} }
	for name, c := range map[string]struct {
		goal    Goal
		missing string
		want    model.LSN
		err     string
	}{
		"no target":                 {want: last},
		"before any commit":         {goal: Goal{Target: at(15)}, want: backup.End},
		"at a commit":               {goal: Goal{Target: at(20)}, want: first},
		"before a drop":             {goal: Goal{Target: at(29)}, want: first},
		"LSN before a drop commits": {goal: Goal{Target: model.Clone{LSN: dropped}}, want: first},
		"LSN of a commit":           {goal: Goal{Target: model.Clone{LSN: drop}}, want: drop},
		"LSN at the end":            {goal: Goal{Target: model.Clone{LSN: afterHeader}}, want: last},
		"LSN beyond":                {goal: Goal{Target: model.Clone{LSN: end + 48}}, err: "beyond"},
		"at the last commit":        {goal: Goal{Target: at(40)}, want: last},
		"idle, unknown":             {goal: Goal{Target: at(45)}, err: "beyond"},
		"idle, known":               {goal: Goal{Target: at(45), Known: known(afterHeader, 50)}, want: last},
		"after the known":           {goal: Goal{Target: at(55), Known: known(end, 50)}, err: "beyond"},
		"inside the backup":         {goal: Goal{Target: at(5)}, err: "from after the target"},

		"hole":              {missing: "2", err: "000000010000000000000002 is missing"},
		"no backup WAL":     {missing: "1", err: "is missing"},
		"lost tail":         {goal: Goal{Known: known(end, 50), Listed: third}, missing: "3", err: "is missing"},
		"lost tail, time":   {goal: Goal{Target: at(45), Known: known(end, 50)}, missing: "3", err: "is missing"},
		"before the hole":   {goal: Goal{Target: at(33)}, missing: "3", want: drop},
		"known before hole": {goal: Goal{Target: at(37), Known: known(third, 38)}, missing: "3", want: drop},
		"lost timeline":     {goal: Goal{Known: model.RecoveryPoint{Timeline: 2, LSN: end}}, err: "timeline 2 is missing"},
	} {
		c.goal.Backup = backup
		w.missing = c.missing
		if c.goal.Listed == 0 {
			c.goal.Listed = end
		}
		stop, err := w.wal().Resolve(c.goal)
		if (c.err != "" && !strings.Contains(fmt.Sprint(err), c.err)) || (c.err == "" && (err != nil || stop.End != c.want)) {
			t.Errorf("%s: %s, %v; want %s %s", name, stop.End, err, c.want, c.err)
		}
		if len(stop.Edits.Patches) > 0 {
			t.Errorf("%s: edits %v", name, stop.Edits)
		}
	}
}

// ALTER DATABASE SET TABLESPACE removes the old files after its commit. Left behind, they would prevent a move back.
func TestResolveCompletesMove(t *testing.T) {
	w := &testWAL{}
	backup := model.BaseBackup{Timeline: 1, Start: testSegment + wal.SegmentHeaderSize, End: w.commit(10)}
	w.commit(20)
	moved := w.add(wal.DropDatabase, 0, "")
	w.commit(30)
	stop, err := w.wal().Resolve(Goal{Backup: backup, Target: model.Clone{Time: second(25)}, Listed: w.switchSegment()})
	if err != nil || stop.End != moved || len(stop.Edits.Patches) > 0 {
		t.Errorf("%+v, %v; want %s", stop, err, moved)
	}
}

func TestKnownPointAfterFailover(t *testing.T) {
	w := WAL{SegmentSize: testSegment}
	w.History = model.TimelineHistory{{Timeline: 1, End: 3*testSegment + 800}, {Timeline: 3, End: OpenEnded}}
	kept := model.RecoveryPoint{Time: second(1), Timeline: 1, LSN: 3 * testSegment}
	for known, want := range map[model.RecoveryPoint]model.RecoveryPoint{
		kept: kept,
		{Time: second(1), Timeline: 1, LSN: 4 * testSegment}: {LSN: 3 * testSegment},
		{Time: second(1), Timeline: 2, LSN: 4 * testSegment}: {},
	} {
		if got, err := w.vouched(known); got != want || err != nil {
			t.Errorf("vouched(%v) = %v, %v", known, got, err)
		}
	}
	if name := w.Segment(3 * testSegment); name != "000000030000000000000003" {
		t.Errorf("the segment with the switch point is %s", name)
	}
}

// Each kind of record is cut by the end of a segment at every possible place.
func TestRecordsAcrossSegments(t *testing.T) {
	for left := 0; left < 64; left += 8 {
		w := &testWAL{}
		w.fill(left)
		commit := w.commit(1)
		w.fill(left)
		w.add(wal.CreateTablespace, 1, mainData("\x01\x01\x01\x01/srv/tablespace1\x00"))
		w.fill(left)
		w.switchSegment()
		w.add(wal.HeapInsert, 0, "")
		end := w.switchSegment()
		if got, err := w.wal().LastCommit(testSegment, end); err != nil || got.LSN != commit || !got.Time.Equal(second(1)) {
			t.Errorf("with %d bytes left, the last commit is %v, %v", left, got, err)
		}
		w.commit(2)
		goal := Goal{Backup: model.BaseBackup{Start: testSegment, End: commit}, Listed: w.switchSegment()}
		stop, err := w.wal().Resolve(goal)
		want := []Tablespace{{OID: 0x01010101, Location: "/srv/tablespace1", Alias: "_/0"}}
		if err != nil || !slices.Equal(stop.Edits.Tablespaces, want) {
			t.Fatalf("with %d bytes left: %+v, %v", left, stop, err)
		}
		w.apply(stop.Edits)
		if again, err := w.wal().Resolve(goal); err != nil || again.End != stop.End || again.Edits.Tablespaces != nil {
			t.Errorf("with %d bytes left, the edited WAL gives %+v, %v", left, again, err)
		}
	}
}

func (w *testWAL) apply(edits Edits) {
	for name, patches := range edits.Patches {
		for _, p := range patches {
			copy(w.segment(name)[p.Offset:], p.Bytes)
		}
	}
}

func TestCommitDuringDropDatabase(t *testing.T) {
	w := &testWAL{}
	invalidate := func(item uint16) {
		block := []byte{0, 0, 0, 0} // XLogRecordBlockHeader
		for _, n := range []uint32{pgdata.GlobalTablespace, 0, 1262, 3} {
			block = binary.NativeEndian.AppendUint32(block, n)
		}
		w.add(wal.HeapInplace, 0, string(block)+mainData(string(binary.NativeEndian.AppendUint16(nil, item))))
	}
	invalidate(4)
	goal := Goal{Backup: model.BaseBackup{Start: testSegment, End: w.commit(1)}, Target: model.Clone{Time: second(2)}}
	invalidate(5)
	w.add(wal.DropDatabase, 7, "")
	w.commit(2)
	invalidate(6)
	w.finish(wal.Commit, 7, 3)
	goal.Listed = w.switchSegment()
	stop, err := w.wal().Resolve(goal)
	if err != nil || !slices.Equal(stop.Edits.Overwritten, []string{"1262(3,5)"}) {
		t.Fatalf("%+v, %v", stop, err)
	}
	w.apply(stop.Edits)
	for r, err := range w.wal().Records(testSegment, goal.Listed) {
		if err != nil || r.Kind() == wal.DropDatabase {
			t.Errorf("the edited WAL removes the database, or is invalid: %v", err)
		}
	}
}

func TestDamagedWAL(t *testing.T) {
	for want, damage := range map[string]func(w *testWAL){
		"wrong checksum":    func(w *testWAL) { w.data[len(w.data)-8]++ },
		"does not follow":   func(w *testWAL) { w.previous += 8 },
		"another address":   func(w *testWAL) { w.data[testPage+9]++ },
		"does not continue": func(w *testWAL) { w.data[testPage+2] = 0 },
		"no record":         func(w *testWAL) { w.data = append(w.data, make([]byte, 8)...) },
		"<nil>": func(w *testWAL) { // a crash has cut off the long record
			w.data = w.data[:testPage]
			w.previous = testSegment + wal.SegmentHeaderSize
			w.pageHeader(pageOverwrites, 0)
		},
	} {
		w := &testWAL{}
		backup := model.BaseBackup{Start: testSegment, End: w.commit(1)}
		w.add(wal.HeapInsert, 0, strings.Repeat("x", testPage))
		damage(w)
		w.commit(2)
		_, err := w.wal().Resolve(Goal{Backup: backup, Listed: w.switchSegment()})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func FuzzResolve(f *testing.F) {
	f.Add([]byte(nil), uint16(wal.CreateTablespace), mainData("oid./srv\x00"))
	f.Add([]byte{1, 0}, uint16(wal.HeapInplace), strings.Repeat("\x00\x11", 20))
	f.Fuzz(func(t *testing.T, noise []byte, kind uint16, body string) {
		w := &testWAL{}
		backup := model.BaseBackup{Start: testSegment, End: w.commit(1)}
		w.add(wal.Kind(kind), 1, body) // random bytes would never get past the checksum
		w.commit(2)
		end := w.switchSegment()
		for i, b := range noise[:min(len(noise), testSegment)] {
			w.data[i] ^= b
		}
		_, _ = w.wal().Resolve(Goal{Backup: backup, Listed: end})
		_, _ = w.wal().LastCommit(testSegment, end)
		if sameUpToSwitch(w.data, nil) {
			t.Error("a segment equals an empty file")
		}
	})
}
