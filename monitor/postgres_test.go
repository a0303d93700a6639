package monitor

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	osprocess "github.com/pgctl/pgctl/system/process"
)

var testTarget = Target{Name: "shop-1", Cluster: "shop", Team: "acme", Incarnation: "aaaaaaaa"}

// testServer is a PostgreSQL instance with the superusers pgctl and app. It listens only on a Unix socket.
type testServer struct {
	*pgtest.Server
	tb testing.TB
	pg *control.Handle
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func startServer(tb testing.TB, version model.PostgresVersion, settings ...string) *testServer {
	server, pg := pgtest.StartForAgent(tb, pgtest.Options{Version: version, Name: testTarget.Name, Settings: settings})
	server.SQL("set synchronous_commit = local; create role app superuser login")
	server.Superuser = "app" // for pgbench, whose sessions must not count as the agent's
	return &testServer{Server: server, tb: tb, pg: pg}
}

// options returns the options of a sampler for this instance.
func (s *testServer) options(historyDir string) Options {
	return Options{
		Host: "db1", HistoryDir: historyDir, LoadDir: filepath.Join(historyDir, "..", "load"),
		HistoryAge: 24 * time.Hour, HistorySize: 1 << 30,
		Targets:    func() []Target { return []Target{testTarget} },
		Locate:     func(string) (*control.Handle, error) { return s.pg, nil },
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
	eventually.NoError(l.tb, what, func() error {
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

func locateNothing(string) (*control.Handle, error) { return nil, os.ErrNotExist }
