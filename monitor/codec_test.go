package monitor

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/prometheus/procfs"
	"pgregory.net/rapid"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/monitor/history"
)

func TestSnapshotsRoundTrip(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		encoder := newSnapshotEncoder()
		rows := map[int]*row{}
		var records []history.Record
		for at := range int64(8) {
			for _, pid := range rapid.SliceOfN(rapid.IntRange(1, 6), 0, 6).Draw(t, "pids") {
				r := newRow(pid)
				if rows[pid] != nil {
					r = *rows[pid]
				}
				r.numbers[rapid.IntRange(0, numberColumns-1).Draw(t, "column")] = rapid.Int64Range(missing, 9).Draw(t, "number")
				r.texts[rapid.IntRange(0, textColumns-1).Draw(t, "column")] = rapid.StringMatching("[ab]{0,2}").Draw(t, "text")
				rows[pid] = &r
			}
			delete(rows, rapid.IntRange(1, 12).Draw(t, "exited"))
			want := &snapshot{header: header{Status: rapid.SampledFrom(statuses).Draw(t, "status")}}
			for _, pid := range slices.Sorted(maps.Keys(rows)) {
				want.rows = append(want.rows, rows[pid])
			}
			records = append(records, history.Record{Time: at, Detail: encoder.encode(want, at)})
			if got, err := decodeSnapshot(records); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("record %d: got %+v, %v; want %+v", at, got, err, want)
			}
		}
	})
}

func FuzzDecodeSnapshot(f *testing.F) {
	r := newRow(7)
	r.numbers[colMemory] = 100
	r.texts[colQuery] = "select 1"
	f.Add(newSnapshotEncoder().encode(&snapshot{header{Status: pgview.StatusRunning}, []*row{&r}}, 1))
	f.Fuzz(func(_ *testing.T, data []byte) {
		if s, err := decodeSnapshot([]history.Record{{Detail: data}, {Detail: data}}); err == nil {
			s.sample(testTarget, 0, hostRecord{}, true)
		}
	})
}

func TestSummarize(t *testing.T) {
	var hosts []history.Record
	for _, second := range []int64{9, 10, 11, 12, 13, 20, 2000} {
		hosts = append(hosts, history.Record{Time: second * 1000, Summary: []int64{second * 10, missing}})
	}
	instance := func(second, status, cpu, blocked int64) history.Record {
		summary := slices.Repeat([]int64{missing}, instanceSummarySize)
		summary[sumStatus] = status
		summary[sumCPU] = cpu
		summary[sumBlocked] = blocked
		return history.Record{Time: second * 1000, Summary: summary}
	}
	// The instance is unknown at second 9, and its last record has expired at second 2000.
	instances := []history.Record{instance(10, 0, 100, 3), instance(11, 0, 0, 0), instance(13, 1, 7, missing)}
	got := summarize(hosts, instances, 2000)
	const want = `[{"time":"1970-01-01T00:00:10Z","status":"running","cpuUser":10.5,"cpu":50,"blocked":3},` +
		`{"time":"1970-01-01T00:00:12Z","status":"unresponsive","cpuUser":12.5,"cpu":3.5,"blocked":0},` +
		`{"time":"1970-01-01T00:00:20Z","status":"unresponsive","cpuUser":20,"cpu":7}]`
	if toJSON(got) != want {
		t.Errorf("got  %s\nwant %s", toJSON(got), want)
	}
	if got := summarize(hosts, []history.Record{{Time: hosts[0].Time}}, 2000); len(got) != 0 {
		t.Errorf("a gap in the history has points: %s", toJSON(got))
	}
}

// The parsers agree with package procfs on this process.
func TestProcFiles(t *testing.T) {
	pid := os.Getpid()
	reader := newProcReader(procfs.DefaultMountPoint)
	budget := reader.budget
	fs, err := procfs.NewDefaultFS()
	must(t, err)
	thread, err := fs.Thread(pid, pid)
	must(t, err)
	var files procFiles
	eventually.NoError(t, "two equal readings", func() error {
		stat, _ := parseStat(reader.read(pid, &files, statFile, true))
		got := []int64{
			stat.user, stat.system, stat.started, parseIO(reader.read(pid, &files, ioFile, true), "\nwrite_bytes: "),
			parseStatm(reader.read(pid, &files, statmFile, true)),
		}
		s, _ := thread.Stat()
		io, _ := thread.IO()
		m, _ := thread.Statm()
		want := []int64{
			int64(s.UTime), int64(s.STime), int64(s.Starttime), int64(io.WriteBytes >> 10),
			int64(m.ResidentBytes()-m.SHRBytes()) >> 10,
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
	if reader.release(&files); reader.budget != budget {
		t.Errorf("%d descriptors were not returned", budget-reader.budget)
	}
}

func FuzzProcFiles(f *testing.F) {
	f.Add([]byte("7 (a) b) S 1 7 7 0 -1 4194304 1 0 0 0 11 12 0 0 20 0 1 0 19 0\nread_bytes: 4096\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		if s, _ := parseStat(text); min(s.user, parseIO(text, "\nread_bytes: "), parseStatm(text)) < missing {
			t.Error("negative value")
		}
	})
}
