package monitor

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
	osprocess "github.com/pgctl/pgctl/system/process"
)

func toJSON(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

func TestSampler(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		t.Run(version.Version, func(t *testing.T) {
			t.Parallel()
			server := startServer(t, version, "shared_preload_libraries=pg_stat_statements", "autovacuum=off",
				"track_activity_query_size=1MB", "max_connections=20", "max_prepared_transactions=1",
				"synchronous_standby_names=absent", "synchronous_commit=local", "shared_buffers=16MB")
			for _, test := range []struct {
				name string
				run  func(*testing.T, *testServer, *testLoop)
			}{
				{"idle", testIdle},
				{"locks", testLocks},
				{"hostile queries", testHostileQueries},
				{"statistics", testStatistics},
				{"load", testLoad},
				{"signals", testSignals},
				{"unreadable proc", testUnreadableProc},
				{"unnoticed run", testUnnoticedRun},
				{"hang", testHang},
				{"crash", testCrash}, // last, because it ends the server
			} {
				t.Run(test.name, func(t *testing.T) {
					l := newTestLoop(t, New(server.options(t.TempDir())), time.Now())
					l.until("the first sample", isRunning)
					test.run(t, server, l)
				})
			}
		})
	}
}

func historySize(tb testing.TB, dir string) (size int64) {
	must(tb, filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			info, _ := entry.Info()
			size += info.Size()
		}
		return err
	}))
	return size
}

// An instance whose sessions sleep causes neither SQL nor writes, yet its samples are complete and can be replayed.
func testIdle(t *testing.T, server *testServer, l *testLoop) {
	l.until("the partitions", func(s pgview.Sample) bool {
		data := s.Partitions[0]
		return len(s.Partitions) == 2 && data.Free != nil && data.Size != nil && *data.Size > 1<<20
	})
	client := server.connect(t, "").exec("select 1")
	l.untilProcess(client.pid, "the session", waitsFor("ClientRead"))
	i := l.instances[testTarget.Name]
	state := func() string {
		cpu, _ := osprocess.CPUTime(i.ownPID)
		return fmt.Sprint(cpu, i.query.started, historySize(t, filepath.Join(l.options.HistoryDir, i.stream)))
	}
	eventually.NoError(t, "30 samples without SQL and without a record", func() error {
		before := state()
		for range 30 {
			l.step()
		}
		if after := state(); after != before {
			return fmt.Errorf("%s became %s", before, after)
		}
		return nil
	})
	s, err := l.At(testTarget.Name, l.now.Add(-10*time.Second))
	must(t, err)
	var pids []int
	for _, p := range s.Processes {
		pids = append(pids, p.PID)
		if p.Type == "" || p.UserCPU == nil || p.PrivateMemory == nil || *p.PrivateMemory == 0 {
			t.Errorf("incomplete process: %s", toJSON(p))
		}
	}
	want := append(osprocess.ChildPIDs(server.PID), server.PID)
	want = slices.DeleteFunc(want, func(pid int) bool { return pid == i.ownPID })
	if slices.Sort(want); !slices.Equal(pids, want) {
		t.Errorf("got processes %v, want %v", pids, want)
	}
	if want := (pgview.Connections{Total: 2, Max: 20}); *s.Connections != want {
		t.Errorf("got %+v, want %+v", *s.Connections, want)
	}
	client.start("select pg_sleep(600)")
	l.untilProcess(client.pid, "the session to wake up", waitsFor("PgSleep"))
}

func testLocks(t *testing.T, server *testServer, l *testLoop) {
	blockedBy := func(pids ...int) func(pgview.Process) bool {
		return func(p pgview.Process) bool { return slices.Equal(p.BlockedBy, pids) }
	}
	holder := server.connect(t, "").exec("create table locked ()", "begin", "lock locked")
	middle := server.connect(t, "").exec("begin", "select pg_advisory_xact_lock(1)").start("lock locked")
	last := server.connect(t, "").start("select pg_advisory_lock(1)")
	l.untilProcess(middle.pid, "the first waiter", blockedBy(holder.pid))
	l.untilProcess(last.pid, "the second waiter", blockedBy(middle.pid))
	s := l.until("the counts", func(s pgview.Sample) bool { return s.Connections != nil && s.Connections.Blocked == 2 })
	if p := processOf(s, holder.pid); p.State != "idle in transaction" || p.Query != "lock locked" ||
		p.TransactionAgeMs == nil || p.User != "app" || p.Database != "postgres" || s.Connections.IdleInTransaction != 1 {
		t.Errorf("the holder: %s in %+v", toJSON(p), s.Connections)
	}
	holder.exec("prepare transaction 'p'") // changes the blocker of a process that does not run
	l.untilProcess(middle.pid, "the prepared transaction", blockedBy(0))
	holder.exec("rollback prepared 'p'")
	l.untilProcess(middle.pid, "the lock to be granted", blockedBy())
}

func testHostileQueries(t *testing.T, server *testServer, l *testLoop) {
	const sleep = "select pg_sleep(600) "
	server.connect(t, "").exec("create database latin encoding 'LATIN1' template template0")
	for _, c := range []struct{ options, query, want string }{
		{"", sleep + "--" + strings.Repeat("é", 500_000), sleep + "--" + strings.Repeat("é", 1011) + "…"},
		{"", sleep + "-- <b>\x1b[2J", sleep + "-- <b>\x1b[2J"},
		{"", sleep + "; alter role app PASSWORD 's3cret'", sleep + "; alter role app PASSWORD '…"},
		{"dbname=latin client_encoding=UTF8", sleep + "-- é x ÿ", sleep + "-- \uFFFD x \uFFFD"},
		{"user=pgctl", sleep, ""},
	} {
		client := server.connect(t, c.options).start(c.query)
		if p := l.untilProcess(client.pid, "the query", waitsFor("PgSleep")); p.Query != c.want {
			t.Errorf("got %d bytes %.80q, want %d bytes %.80q", len(p.Query), p.Query, len(c.want), c.want)
		}
	}
}

func testStatistics(t *testing.T, server *testServer, l *testLoop) {
	client := server.connect(t, "").exec("create extension pg_stat_statements",
		"select pg_create_physical_replication_slot('held', true)",
		"create table big as select generate_series(1, 100000) n")
	vacuum := server.connect(t, "").exec("set vacuum_cost_delay = 100", "set vacuum_cost_limit = 1").start("vacuum big")
	s := l.until("all statistics", func(s pgview.Sample) bool {
		client.exec("insert into big values (1)", "select pg_stat_force_next_flush()")
		p := s.Postgres
		return p != nil && p.Commits != nil && *p.Commits > 0 && p.WAL != nil && *p.WAL > 0 && len(p.Vacuums) == 1 &&
			slices.ContainsFunc(p.Statements, func(s pgview.Statement) bool {
				return s.Query == "insert into big values ($1)" && s.Calls > 0 && s.User == "app"
			})
	})
	p := s.Postgres
	if p.Role != "primary" || p.Vacuums[0].PID != vacuum.pid || p.XIDsLeft < 2e9 || p.XIDsLeft >= 1<<31-1 ||
		len(p.Slots) != 1 || p.Slots[0].Name != "held" || *p.Slots[0].RetainedBytes < 1<<20 {
		t.Errorf("got %s", toJSON(p))
	}
}

func testSignals(t *testing.T, server *testServer, l *testLoop) {
	send := func(signal Signal, want model.Code, text string) {
		t.Helper()
		err := l.Send(t.Context(), testTarget.Name, signal)
		if model.CodeOf(err) != want || (err != nil && !strings.Contains(err.Error(), text)) {
			t.Fatalf("%+v: got %v, want %q with %q", signal, err, want, text)
		}
	}
	ends := func(c *testSession, text string) {
		t.Helper()
		if err := <-c.done; err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("the statement ended with %v, want an error with %q", err, text)
		}
	}
	reader := server.connect(t, "").exec("create table written (n int)").start("select pg_sleep(600)")
	started := l.untilProcess(reader.pid, "the query", waitsFor("PgSleep")).Started
	send(Signal{PID: reader.pid, Started: started + 1}, model.CodeNotFound, "no session")
	eventually.NoError(t, "the query to be old enough", func() error {
		return l.Send(t.Context(), testTarget.Name, Signal{PID: reader.pid, Started: started})
	})
	ends(reader, "57014")
	l.untilProcess(reader.pid, "the query to end", waitsFor("ClientRead"))
	send(Signal{PID: reader.pid}, model.CodeRefused, "not running a query")

	committer := server.connect(t, "").exec("set synchronous_commit = on").start("insert into written values (1)")
	l.untilProcess(committer.pid, "the commit", waitsFor("SyncRep"))
	send(Signal{PID: committer.pid}, model.CodeRefused, "waiting for standbys")
	send(Signal{PID: committer.pid, Terminate: true}, "", "")
	ends(committer, "")

	writer := server.connect(t, "").exec("begin", "insert into written values (2)").start("do 'begin loop end loop; end'")
	l.untilProcess(writer.pid, "CPU time", func(p pgview.Process) bool {
		return strings.HasPrefix(p.Query, "do") && p.UserCPU != nil && *p.UserCPU > 0
	})
	send(Signal{PID: writer.pid}, model.CodeRefused, "may be about to commit")

	send(Signal{PID: os.Getpid(), Terminate: true}, model.CodeNotFound, "no session")
	send(Signal{PID: l.instances[testTarget.Name].ownPID, Terminate: true}, model.CodeRefused, "belongs to")
	for _, p := range l.step().Processes {
		if p.Type == "checkpointer" {
			send(Signal{PID: p.PID, Terminate: true}, model.CodeRefused, "belongs to")
		}
	}
}

// Values from files that are absent or malformed are missing, and SQL still describes the processes.
func testUnreadableProc(t *testing.T, server *testServer, _ *testLoop) {
	client := server.connect(t, "").start("select pg_sleep(600)")
	sampler := New(server.options(t.TempDir()))
	sampler.procDir = t.TempDir()
	for _, name := range []string{"stat", "meminfo", "loadavg", "diskstats"} {
		must(t, os.WriteFile(filepath.Join(sampler.procDir, name), []byte("cpu garbage\n"), 0o600))
	}
	l := newTestLoop(t, sampler, time.Now())
	l.untilProcess(client.pid, "the query", waitsFor("PgSleep"))
	s := l.step()
	series, err := l.Series(testTarget.Name, l.now.Add(-time.Second), l.now, 1)
	must(t, err)
	text := toJSON([]any{s.Host, s.Processes, s.Partitions, series.Points})
	for _, key := range strings.Fields("cpu load memory pressure utime read write privateMemory cpuUser") {
		if strings.Contains(text, `"`+key+`":`) || len(series.Points) != 1 {
			t.Errorf("%s should be missing from one point and the sample: %s", key, text)
		}
	}
}

// While SQL hangs, /proc still shows which process is busy.
func testHang(t *testing.T, server *testServer, l *testLoop) {
	busy := server.connect(t, "").start("do 'begin loop end loop; end'")
	l.untilProcess(busy.pid, "the query", func(p pgview.Process) bool { return p.State == "active" })
	i := l.instances[testTarget.Name]
	l.until("an idle session", func(pgview.Sample) bool { return !i.query.running() && i.ownPID != 0 })
	own := i.ownPID
	must(t, syscall.Kill(own, syscall.SIGSTOP))
	s := l.until("the hang to show", func(s pgview.Sample) bool {
		p := processOf(s, busy.pid)
		return s.Status == pgview.StatusUnresponsive && p.UserCPU != nil && *p.UserCPU > 0 && s.Host.CPU != nil
	})
	if !strings.Contains(s.Problem, "does not answer") || s.Connections != nil {
		t.Errorf("got %s", toJSON(s))
	}
	must(t, syscall.Kill(own, syscall.SIGCONT))
	l.until("the recovery", isRunning)

	must(t, syscall.Kill(server.PID, syscall.SIGSTOP))
	l.until("the suspended postmaster", func(s pgview.Sample) bool { return strings.Contains(s.Problem, "suspended") })
	must(t, syscall.Kill(server.PID, syscall.SIGCONT))
	l.until("the recovery", isRunning)
}

// The end of a transaction shows even if the session's CPU clock has not revealed it.
func testUnnoticedRun(t *testing.T, server *testServer, l *testLoop) {
	client := server.connect(t, "").exec("begin")
	l.untilProcess(client.pid, "the transaction", func(p pgview.Process) bool { return p.State == "idle in transaction" })
	i := l.instances[testTarget.Name]
	p := i.processes[client.pid]
	l.until("the session to rest", func(pgview.Sample) bool { return !i.query.running() && !p.stale && !p.working })
	client.exec("commit")
	eventually.NoError(t, "the commit", func() error {
		p.cpu, _ = osprocess.CPUTime(p.pid)
		p.cpuAtRead = p.cpu
		if state := processOf(l.step(), p.pid).State; state != "idle" {
			return fmt.Errorf("the session is %s", state)
		}
		return nil
	})
}

// Every sample of the minute before a crash of PostgreSQL and of the sampler is replayed exactly.
func testCrash(t *testing.T, server *testServer, l *testLoop) {
	client := server.connect(t, "").exec("begin")
	var samples []pgview.Sample
	for n := range 60 {
		query := fmt.Sprint("select ", n)
		client.exec(query)
		seen := func(s pgview.Sample) bool { return processOf(s, client.pid).Query == query }
		samples = append(samples, l.until(query, seen))
	}
	server.Kill()
	restarted := newTestLoop(t, New(l.options), l.now.Add(time.Minute)) // the first sampler has closed nothing
	if s := restarted.step(); s.Status != pgview.StatusStopped || len(s.Processes) != 0 || s.Postgres != nil {
		t.Errorf("after the crash: %s", toJSON(s))
	}
	for _, want := range samples {
		got, err := restarted.At(testTarget.Name, want.Time.Add(Interval/2))
		if err != nil || toJSON(got) != toJSON(want) {
			t.Fatalf("%v\ngot  %s\nwant %s", err, toJSON(got), toJSON(want))
		}
	}
	_, err := restarted.At(testTarget.Name, l.now.Add(30*time.Second))
	if model.CodeOf(err) != model.CodeNotFound || !strings.Contains(err.Error(), formatTime(l.now.UnixMilli())) {
		t.Errorf("in the gap: %v", err)
	}
	series, err := restarted.Series(testTarget.Name, samples[0].Time, restarted.now, 3600)
	must(t, err)
	first := series.Points[0]
	last := series.Points[len(series.Points)-1]
	if len(series.Points) < 61 || *first.Active != 1 || last.Status != pgview.StatusStopped || last.Connections != nil {
		t.Errorf("series: %s", toJSON(series))
	}

	options := l.options
	options.Targets = func() []Target { return []Target{{Name: testTarget.Name, Team: "ecom"}} }
	other := newTestLoop(t, New(options), restarted.now)
	other.step()
	if _, err := other.At(testTarget.Name, samples[0].Time); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("another team's history: %v", err)
	}
}

// Sampling continues while the history cannot be written, and says so.
func TestUnwritableHistory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "history")
	must(t, os.WriteFile(dir, nil, 0o600))
	options := (&testServer{}).options(dir)
	options.Locate = locateNothing
	l := newTestLoop(t, New(options), time.Now())
	problem := func() string {
		l.step()
		l.step()
		s, err := l.Latest(testTarget.Name)
		must(t, err)
		return s.HistoryProblem
	}
	if text := problem(); !strings.Contains(text, "not being saved") {
		t.Errorf("got problem %q", text)
	}
	must(t, os.Remove(dir))
	if text := problem(); text != "" || historySize(t, dir) == 0 {
		t.Errorf("after the repair: problem %q, %d bytes", text, historySize(t, dir))
	}
}

func TestTaskPanicReachesTheLoop(t *testing.T) {
	var task task[int]
	task.start(time.Now(), func() int { panic("boom") })
	defer func() {
		if p := recover(); !strings.Contains(fmt.Sprint(p), "boom") {
			t.Errorf("recovered %v", p)
		}
	}()
	task.finish(nil)
}

func TestTimeUntilFull(t *testing.T) {
	var f fileSystem
	var out pgview.FileSystem
	now := time.Now()
	free := int64(1000 << 20)
	advance := func(seconds int, bytesPerSecond int64) {
		for range seconds {
			now = now.Add(time.Second)
			free = free - bytesPerSecond
			out = pgview.FileSystem{}
			f.addSpace(&out, 2000<<20, free, now)
		}
	}
	if advance(10, 1<<20); out.UntilFullMs != nil {
		t.Errorf("an estimate from 10 samples: %d", *out.UntilFullMs)
	}
	if advance(90, 1<<20); out.UntilFullMs == nil || *out.UntilFullMs < 899_000 || *out.UntilFullMs > 900_000 {
		t.Errorf("900 MB at 1 MB/s: %s", toJSON(out))
	}
	if advance(1, -200<<20); out.UntilFullMs != nil {
		t.Errorf("an estimate although space was freed: %d", *out.UntilFullMs)
	}
}

func TestCleanQuery(t *testing.T) {
	for query, want := range map[string]string{
		"select password from users where id = 1":         "select password from users where id = 1",
		"ALTER ROLE a PASSWORD\nE's3cret' VALID UNTIL ''": "ALTER ROLE a PASSWORD\nE'…",
		"create role a password $x$s3cret$x$":             "create role a password $x$…",
		"create role a password /* */ 's3cret'":           "create role a password /*…",
		"select dblink('host=a password=s3cret', '')":     "select dblink('host=a password=…",
		"select dblink('postgresql://a:s3cret@b', '')":    "select dblink('postgresql://a:…",
	} {
		if got := cleanQuery(query, maxQuerySize); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
