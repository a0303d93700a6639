package wal_test

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/wal"
)

const segmentSize = 1 << 20

// workload writes records of most kinds, every optional part of a commit, and a record that is longer than a segment.
const workload = `create table t (n int primary key, x text);
	insert into t select n, repeat('x', n) from generate_series(1, 500) n;
	create table wide as select n, repeat('x', 1500) from generate_series(1, 1500) n;
	delete from wide where n > 500; vacuum wide; select pg_switch_wal(); drop table wide;
	set wal_compression = pglz; checkpoint;
	update t set x = 'y' where n % 7 = 0; delete from t where n % 5 = 0; vacuum t;
	select pg_logical_emit_message(true, 'long', repeat('x', 2500000));
	create tablespace space location :'location'; drop tablespace space;
	create database copy strategy file_copy; drop database copy;
	begin; savepoint a; truncate t; release a; rollback;
	begin; create table u (); prepare transaction 'p'; rollback prepared 'p';
	begin; savepoint a; drop table t; prepare transaction 'p'; commit prepared 'p';
	select pg_switch_wal()`

// recording is a stopped server whose WAL crosses a crash and a promotion. Its pg_control is from before both.
type recording struct {
	*pgtest.Server
	instance *control.Instance
	archive  archive.WAL
	from, to model.LSN // boundaries of segments
}

// flatStore presents pg_wal as an archive.
type flatStore struct {
	archive.Store
	dir string
}

func (s flatStore) Get(key string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(s.dir, filepath.Base(key)))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func record(t *testing.T, version model.PostgresVersion) recording {
	s, handle := pgtest.StartForAgent(t, pgtest.Options{
		Version:  version,
		Name:     "wal-1",
		Settings: []string{"wal_keep_size=1GB", "max_prepared_transactions=1", "autovacuum=off"},
	})
	instance, err := control.New(handle.Options)
	if err != nil {
		t.Fatal(err)
	}

	dir := filepath.Join(s.Data, "pg_wal")
	location := pgtest.TempDir(t)
	pgtest.Chown(t, location)
	nextSegment := func() model.LSN {
		last := s.SQL("select pg_walfile_name(pg_switch_wal() - 1)")
		return wal.ParseName(last).End(segmentSize)
	}

	r := recording{Server: s, instance: instance, from: nextSegment()}
	s.SQL("checkpoint")
	controlFile := filepath.Join(s.Data, "global", "pg_control")
	early, err := os.ReadFile(controlFile)
	must(t, err)
	s.SQL(workload, "--set=location="+location)

	// The crash loses the second half of a record.
	s.SQL("checkpoint")
	lost := nextSegment() + segmentSize
	s.SQL("select pg_logical_emit_message(true, 'torn', repeat('x', 1500000))")
	s.Kill()
	must(t, os.Remove(filepath.Join(dir, wal.SegmentName(1, lost, segmentSize))))
	s.Start()
	s.Stop()

	signal := filepath.Join(s.Data, "standby.signal")
	must(t, os.WriteFile(signal, nil, 0o600))
	pgtest.Chown(t, signal)
	s.Start()
	s.SQL("select pg_promote();"+workload, "--set=location="+location)
	r.to = nextSegment()
	s.Stop()
	must(t, os.WriteFile(controlFile, early, 0o600))

	r.archive = archive.WAL{Store: flatStore{dir: dir}, SegmentSize: segmentSize}
	r.archive.History, err = archive.HistoryOf(r.archive.Store, 2)
	must(t, err)
	return r
}

func (r recording) segmentPath(lsn model.LSN) string {
	return filepath.Join(r.Data, "pg_wal", r.archive.Segment(lsn))
}

func (r recording) readArchive() (records []wal.Record, err error) {
	for record, err := range r.archive.Records(r.from, r.to) {
		if err != nil {
			return records, err
		}
		records = append(records, record.Clone())
	}
	return records, nil
}

// dump returns a line of pg_waldump for each record.
func (r recording) dump(t *testing.T) (lines []string) {
	from := r.from
	for _, timeline := range r.archive.History {
		to := min(timeline.End, r.to)
		cmd := r.Command("pg_waldump", "-t", fmt.Sprint(timeline.Timeline), "-s", from.String(), "-e", to.String())
		cmd.Env = append(cmd.Env, "TZ=UTC")
		lines = append(lines, strings.Split(pgtest.Output(t, cmd), "rmgr: ")[1:]...)
		from = to
	}
	return lines
}

func TestWALOfPostgreSQL(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		t.Run(version.Version, func(t *testing.T) {
			t.Parallel()
			r := record(t, version)
			records, err := r.readArchive()
			must(t, err)

			checkControlData(t, r)
			lines := r.dump(t)
			checkRecords(t, records, lines)
			checkSummaries(t, r, records, lines)
			checkCutOff(t, r, records)
		})
	}
}

func checkControlData(t *testing.T, r recording) {
	data, err := os.ReadFile(filepath.Join(r.Data, "global", "pg_control"))
	must(t, err)
	got, err := wal.ParseControlData(data)
	must(t, err)
	want, err := wal.ParseControlText(r.Run("pg_controldata"))
	must(t, err)

	if !reflect.DeepEqual(got, want) || !wal.IsControlIntact(data) {
		t.Errorf("pg_control is torn or has %+v, and pg_controldata prints %+v", got, want)
	}
}

// kinds has the names that pg_waldump prints.
var kinds = map[string]wal.Kind{
	"XLOG CHECKPOINT_SHUTDOWN":    wal.ShutdownCheckpoint,
	"XLOG CHECKPOINT_ONLINE":      wal.OnlineCheckpoint,
	"XLOG SWITCH":                 wal.Switch,
	"XLOG END_OF_RECOVERY":        wal.EndOfRecovery,
	"XLOG OVERWRITE_CONTRECORD":   wal.OverwriteContrecord,
	"Transaction COMMIT":          wal.Commit,
	"Transaction PREPARE":         wal.Prepare,
	"Transaction ABORT":           wal.Abort,
	"Transaction COMMIT_PREPARED": wal.CommitPrepared,
	"Transaction ABORT_PREPARED":  wal.AbortPrepared,
	"Database CREATE_FILE_COPY":   wal.CopyDatabase,
	"Database DROP":               wal.DropDatabase,
	"Tablespace CREATE":           wal.CreateTablespace,
	"Tablespace DROP":             wal.DropTablespace,
	"Heap INSERT":                 wal.HeapInsert,
	"Heap DELETE":                 wal.HeapDelete,
	"Heap UPDATE":                 wal.HeapUpdate,
	"Heap HOT_UPDATE":             wal.HeapHotUpdate,
	"Heap INPLACE":                wal.HeapInplace,
}

var (
	linePattern    = regexp.MustCompile(`^(\w+) .*? tx: +(\d+), lsn: (\S+), prev \S+ desc: (\w+)`)
	blockPattern   = regexp.MustCompile(`rel \d+/\d+/\d+( fork \w+)? blk \d+`)
	outcomePattern = regexp.MustCompile(`_PREPARED \d+|\S+ \S+ UTC|rels:( base/\d+/\d+)+|subxacts:( \d+)+`)
)

func checkRecords(t *testing.T, records []wal.Record, lines []string) {
	if len(records) != len(lines) {
		t.Fatalf("read %d records, and pg_waldump %d", len(records), len(lines))
	}

	seen := map[string]bool{}
	for n, line := range lines {
		r := records[n]
		m := linePattern.FindStringSubmatch(line)
		start, err := model.ParseLSN(m[3])
		must(t, err)
		name := m[1] + " " + m[4]
		seen[name] = true

		if kind, named := kinds[name]; r.Start != start || fmt.Sprint(r.XID()) != m[2] || (named && r.Kind() != kind) {
			t.Fatalf("got kind %#x of transaction %d at %s for %s", r.Kind(), r.XID(), r.Start, line)
		}
		if got := describeBlocks(t, r); !slices.Equal(got, blockPattern.FindAllString(line, -1)) {
			t.Fatalf("got %q for %s", got, line)
		}
		if got := describeOutcome(t, r); got != nil && !slices.Equal(got, outcomePattern.FindAllString(line, -1)) {
			t.Fatalf("got %q for %s", got, line)
		}
	}

	for name := range kinds {
		if !seen[name] {
			t.Errorf("the workload wrote no %s", name)
		}
	}
}

func describeBlocks(t *testing.T, r wal.Record) (parts []string) {
	forks := []string{"", " fork fsm", " fork vm", " fork init"}
	blocks, _ := r.Parse(nil)
	for _, b := range blocks {
		_, err := b.Page()
		must(t, err)
		relation := fmt.Sprintf("%d/%d/%d", b.Tablespace, b.Database, b.FileNode)
		parts = append(parts, fmt.Sprintf("rel %s%s blk %d", relation, forks[b.Fork], b.Number))
	}
	return parts
}

// describeOutcome returns nil unless r ends a transaction.
func describeOutcome(t *testing.T, r wal.Record) (parts []string) {
	if !slices.Contains([]wal.Kind{wal.Commit, wal.Abort, wal.CommitPrepared, wal.AbortPrepared}, r.Kind()) {
		return nil
	}
	o, err := r.Outcome()
	must(t, err)

	if o.XID != r.XID() {
		parts = append(parts, fmt.Sprint("_PREPARED ", o.XID))
	}
	at, _ := r.Stamp()
	parts = append(parts, at.Format("2006-01-02 15:04:05.000000 MST"))

	var files []string
	for _, relation := range o.Unlinked {
		files = append(files, fmt.Sprintf("base/%d/%d", relation.Database, relation.FileNode))
	}
	if files != nil {
		parts = append(parts, "rels: "+strings.Join(files, " "))
	}
	if o.Subtransactions != nil {
		parts = append(parts, "subxacts: "+strings.Trim(fmt.Sprint(o.Subtransactions), "[]"))
	}
	return parts
}

// checkCutOff destroys the WAL from ever earlier records on. That ends a local scan, but is an error in an archive.
func checkCutOff(t *testing.T, r recording, records []wal.Record) {
	for n := len(records) - 1; n > 10; n-- {
		pieces := records[n].Encode(segmentSize)
		isLong := len(pieces) > 2
		followsBoundary := records[n].Kind() == wal.EndOfRecovery || records[n-1].End%segmentSize == 0
		if !isLong && !followsBoundary && records[n].Kind() != wal.OverwriteContrecord && n%200 != 0 {
			continue
		}

		cut := pieces[len(pieces)/2].At
		segment, err := os.ReadFile(r.segmentPath(cut))
		must(t, err)
		for at := cut % segmentSize; at < segmentSize; at++ {
			segment[at]++
		}
		must(t, os.WriteFile(r.segmentPath(cut), segment, 0o600))

		end := records[n-1].End
		want := model.Position{Timeline: r.archive.TimelineAt(end), LSN: end}
		if got, err := r.instance.EndOfWAL(t.Context()); got != want || err != nil {
			t.Fatalf("cut off at %s, the local WAL ends at %s, %v; want %s", cut, got, err, want)
		}
		if got, err := r.readArchive(); len(got) != n || model.CodeOf(err) != model.CodeRefused {
			t.Fatalf("cut off at %s, the archive has %d records and %v; want %d and damage", cut, len(got), err, n)
		}
	}
}
