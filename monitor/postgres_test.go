package monitor

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	osprocess "github.com/pgctl/pgctl/system/process"
)

var testTarget = Target{Name: "shop-1", Cluster: "shop", Team: "acme", Incarnation: "aaaaaaaa"}

// testVersions returns the oldest and the newest PostgreSQL that is available.
func testVersions(tb testing.TB) []model.PostgresVersion {
	globs := append(filepath.SplitList(os.Getenv("PGCTL_TEST_POSTGRES")), control.BinDirs...)
	all := control.Discover(tb.Context(), globs)
	if len(all) == 0 {
		tb.Fatal("no PostgreSQL from 15 on is installed")
	}
	slices.SortFunc(all, func(a, b model.PostgresVersion) int { return a.Major - b.Major })
	return slices.Delete(all, 1, max(len(all)-1, 1))
}

// testServer is a PostgreSQL instance with the superusers pgctl and app. It listens only on a Unix socket.
type testServer struct {
	tb         testing.TB
	pg         *control.Instance
	credential *syscall.Credential
	postmaster *exec.Cmd
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func startServer(tb testing.TB, version model.PostgresVersion, settings ...string) *testServer {
	dir, err := os.MkdirTemp("", "pgview") // unlike TempDir, short enough for a socket
	must(tb, err)
	tb.Cleanup(func() { _ = os.RemoveAll(dir) })
	s := &testServer{tb: tb}
	s.pg, err = control.New(control.Options{
		Data: dir, Name: testTarget.Name, Incarnation: testTarget.Incarnation, Version: version, SocketDir: dir,
		Port: 5432, Processes: osprocess.Local{}, Log: slog.New(slog.DiscardHandler),
	})
	must(tb, err)
	must(tb, os.MkdirAll(s.pg.Dir(), 0o755))
	if os.Getuid() == 0 {
		owner, err := user.Lookup("postgres")
		must(tb, err)
		uid, _ := strconv.Atoi(owner.Uid)
		gid, _ := strconv.Atoi(owner.Gid)
		s.credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		must(tb, os.Chown(dir, uid, gid))
		must(tb, os.Chown(s.pg.Dir(), uid, gid))
	}
	s.run("initdb", "-D", s.pg.PGData(), "-U", "pgctl", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
	s.postmaster = s.command("postgres", "-D", s.pg.PGData(), "-k", dir, "-p", "5432")
	for _, setting := range append([]string{"listen_addresses=", "fsync=off", "cluster_name=shop-1"}, settings...) {
		s.postmaster.Args = append(s.postmaster.Args, "-c", setting)
	}
	must(tb, s.postmaster.Start())
	tb.Cleanup(s.kill)
	poll(tb, "PostgreSQL to start", func() error {
		conn, err := s.pg.Connect(tb.Context(), "postgres")
		if err == nil {
			defer conn.Close(tb.Context())
			_, err = conn.Exec(tb.Context(), "set synchronous_commit = local; create role app superuser login")
		}
		return err
	})
	return s
}

func (s *testServer) command(program string, args ...string) *exec.Cmd {
	c := exec.Command(filepath.Join(s.pg.Version.Bin, program), args...)
	c.Dir = "/"
	c.SysProcAttr = &syscall.SysProcAttr{Credential: s.credential}
	c.Env = append(os.Environ(), "PGHOST="+s.pg.SocketDir, "PGPORT=5432", "PGUSER=app", "PGDATABASE=postgres")
	return c
}

func (s *testServer) run(program string, args ...string) {
	s.tb.Helper()
	if out, err := s.command(program, args...).CombinedOutput(); err != nil {
		s.tb.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// kill sends SIGKILL to all processes of the instance.
func (s *testServer) kill() {
	must(s.tb, s.pg.Processes.KillAll(context.Background(), s.pg.PGData()))
	_ = s.postmaster.Wait() // reports the signal
}

// options returns the options of a sampler for this instance.
func (s *testServer) options(historyDir string) Options {
	return Options{
		Host: "db1", HistoryDir: historyDir, LoadDir: filepath.Join(historyDir, "..", "load"),
		HistoryAge: 24 * time.Hour, HistorySize: 1 << 30,
		Targets:    func() []Target { return []Target{testTarget} },
		Locate:     func(string) (*control.Instance, error) { return s.pg, nil },
		MemberName: func(_, name string) string { return name },
		Log:        slog.New(slog.DiscardHandler),
	}
}

// testSession is a session of the role app. It ends with the test.
type testSession struct {
	tb   testing.TB
	conn *pgx.Conn
	pid  int
	done chan error // receives the result of start
}

func (s *testServer) connect(tb testing.TB, options string) *testSession {
	tb.Helper()
	conn, err := pgx.Connect(tb.Context(), fmt.Sprintf("host=%s port=5432 user=app dbname=postgres %s",
		s.pg.SocketDir, options))
	must(tb, err)
	c := &testSession{tb: tb, conn: conn, pid: int(conn.PgConn().PID())}
	started := osprocess.StartTime(c.pid)
	tb.Cleanup(func() {
		_ = osprocess.Local{}.Signal(c.pid, started, syscall.SIGTERM) // may have exited
		if c.done != nil {
			<-c.done
		}
		_ = conn.Close(context.Background())
	})
	return c
}

func (c *testSession) exec(statements ...string) *testSession {
	c.tb.Helper()
	for _, sql := range statements {
		_, err := c.conn.Exec(c.tb.Context(), sql)
		must(c.tb, err)
	}
	return c
}

// start runs a statement in the background.
func (c *testSession) start(sql string) *testSession {
	c.done = make(chan error, 1)
	go func() {
		defer close(c.done)
		_, err := c.conn.Exec(context.Background(), sql)
		c.done <- err
	}()
	return c
}

func poll(tb testing.TB, what string, check func() error) {
	tb.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			tb.Fatalf("waiting for %s: %v", what, err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// testLoop takes samples on demand, on a clock that advances by one Interval for each.
type testLoop struct {
	*loop
	tb  testing.TB
	now time.Time
}

func newTestLoop(tb testing.TB, s *Sampler, start time.Time) *testLoop {
	l, err := s.newLoop()
	must(tb, err)
	tb.Cleanup(l.stop)
	return &testLoop{loop: l, tb: tb, now: start}
}

// step takes a sample, waits until it is saved, and returns it.
func (l *testLoop) step() pgview.Sample {
	l.now = l.now.Add(Interval)
	l.sample(l.tb.Context(), l.now)
	for l.recording.running() && len(l.recording.done) == 0 {
		time.Sleep(100 * time.Microsecond)
	}
	sample, err := l.At(testTarget.Name, l.now)
	must(l.tb, err)
	return sample
}

// until takes samples until one satisfies the condition.
func (l *testLoop) until(what string, holds func(pgview.Sample) bool) (sample pgview.Sample) {
	l.tb.Helper()
	poll(l.tb, what, func() error {
		sample = l.step()
		if !holds(sample) {
			return fmt.Errorf("last sample: %s", toJSON(sample))
		}
		return nil
	})
	return sample
}

// untilProcess takes samples until the process with the given PID satisfies the condition.
func (l *testLoop) untilProcess(pid int, what string, holds func(pgview.Process) bool) pgview.Process {
	l.tb.Helper()
	return processOf(l.until(what, func(s pgview.Sample) bool { return holds(processOf(s, pid)) }), pid)
}

// processOf returns the process with the given PID, or the zero Process.
func processOf(s pgview.Sample, pid int) pgview.Process {
	for _, p := range s.Processes {
		if p.PID == pid {
			return p
		}
	}
	return pgview.Process{}
}

func isRunning(s pgview.Sample) bool { return s.Status == pgview.StatusRunning && s.Postgres != nil }

func waitsFor(event string) func(pgview.Process) bool {
	// PostgreSQL reads the wait event later than the state, so one sample can combine two statements.
	return func(p pgview.Process) bool {
		return p.WaitEvent == event && (p.State == "active") != (event == "ClientRead")
	}
}

func locateNothing(string) (*control.Instance, error) { return nil, os.ErrNotExist }
