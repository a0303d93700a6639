package writer_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/system/process"
)

// instance is a standalone PostgreSQL, run as user postgres when the tests run as root.
type instance struct {
	t    *testing.T
	bin  string
	dir  string
	port int
	as   *syscall.Credential
	run  *exec.Cmd
}

var portCounter atomic.Int32

func newInstance(t *testing.T) *instance {
	t.Helper()
	bins, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(bins) == 0 {
		t.Skip("there is no PostgreSQL in /usr/lib/postgresql: scripts/install-postgres installs it")
	}
	dir, err := os.MkdirTemp("", "pgctl-writer-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	s := &instance{t: t, bin: filepath.Dir(bins[0]), dir: filepath.Join(dir, "data")}
	if os.Getuid() == 0 {
		u, err := user.Lookup("postgres")
		if err != nil {
			t.Fatal(err)
		}
		uid, _ := strconv.Atoi(u.Uid)
		gid, _ := strconv.Atoi(u.Gid)
		s.as = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		if err := os.Chown(dir, uid, gid); err != nil {
			t.Fatal(err)
		}
	}
	// Stay below the ephemeral port range. A client that keeps retrying could otherwise connect to itself and
	// occupy the port.
	for {
		s.port = 10000 + os.Getpid()%20000 + int(portCounter.Add(1))
		if listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", s.port)); err == nil {
			_ = listener.Close()
			break
		}
	}
	out, err := s.command("initdb", "-D", s.dir, "-U", "app", "-A", "trust", "--no-sync").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return s
}

func (s *instance) command(name string, args ...string) *exec.Cmd {
	c := exec.Command(filepath.Join(s.bin, name), args...)
	c.Dir = filepath.Dir(s.dir)
	c.SysProcAttr = &syscall.SysProcAttr{Credential: s.as}
	return c
}

func (s *instance) start() {
	s.t.Helper()
	s.run = s.command("postgres", "-D", s.dir, "-p", strconv.Itoa(s.port), "-h", "127.0.0.1",
		"-c", "unix_socket_directories=")
	s.run.Dir = s.dir
	if err := s.run.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(s.kill)
}

// kill sends SIGKILL to all of the instance's processes.
func (s *instance) kill() {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := (process.Local{}).KillAll(ctx, s.dir); err != nil {
		s.t.Error(err)
	}
	_ = s.run.Wait()
}

func (s *instance) dsn() string {
	return fmt.Sprintf("postgres://app@127.0.0.1:%d/postgres?target_session_attrs=read-write&sslmode=disable", s.port)
}

func wait(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !ok(); {
		if time.Now().After(deadline) {
			t.Fatal(what)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

func TestRowsSurviveAKill(t *testing.T) {
	t.Parallel()
	s := newInstance(t)
	s.start()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	began := time.Now()
	w, err := writer.Start(ctx, writer.Config{DSN: s.dsn(), Connections: 2, Interval: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	more := func(n int) {
		t.Helper()
		from := w.Report().Acknowledged
		wait(t, "no rows are written", func() bool { return w.Report().Acknowledged >= from+n })
	}
	more(20)
	s.kill()
	const outage = 200 * time.Millisecond
	wait(t, "no failure noticed", func() bool { return w.Failure() != nil && w.Report().SinceLast >= outage })
	s.start()
	more(20)
	report := w.Stop()
	if all := time.Since(began); report.LongestGap < outage || report.LongestGap > all {
		t.Errorf("the longest gap is %v, want %v to %v", report.LongestGap, outage, all)
	}
	if missing, err := w.Missing(ctx); err != nil || len(missing) > 0 {
		t.Errorf("missing %v, %v", missing, err)
	}

	// Lost rows are detected.
	conn, err := pgx.Connect(ctx, s.dsn())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Exec(ctx, "DELETE FROM pgctl_writer WHERE id IN (3, 4)"); err != nil {
		t.Fatal(err)
	}
	_ = conn.Close(ctx)
	if missing, err := w.Missing(ctx); err != nil || len(missing) != 2 {
		t.Errorf("missing %v, %v", missing, err)
	}
}

func TestStartFailsWithoutPostgres(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := writer.Start(ctx, writer.Config{DSN: "postgres://app@127.0.0.1:1/x"}); err == nil {
		t.Error("Start succeeded without PostgreSQL")
	}
}

// A commit whose wait for standbys is canceled succeeds, but can still be lost.
func TestWarningIsNotAcknowledged(t *testing.T) {
	t.Parallel()
	s := newInstance(t)
	s.start()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var paused atomic.Bool
	w, err := writer.Start(ctx, writer.Config{DSN: s.dsn(), Interval: time.Millisecond, Paused: paused.Load})
	if err != nil {
		t.Fatal(err)
	}
	conn, err := pgx.Connect(ctx, s.dsn())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	for _, sql := range []string{"ALTER SYSTEM SET synchronous_standby_names = 'absent'", "SELECT pg_reload_conf()"} {
		if _, err := conn.Exec(ctx, sql); err != nil {
			t.Fatal(err)
		}
	}
	warnings := func(n int) writer.Report {
		t.Helper()
		wait(t, "no commit raised a warning", func() bool {
			_, err := conn.Exec(ctx, "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
			return err == nil && w.Report().Warned >= n
		})
		return w.Report()
	}
	before := warnings(1) // all commits block from here on
	if after := warnings(4); after.Acknowledged != before.Acknowledged || after.Unknown < 4 {
		t.Errorf("before: %+v, after: %+v", before, after)
	}
	paused.Store(true) // otherwise Stop would wait for a blocked commit
	w.Stop()
}
