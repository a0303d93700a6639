package instance

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
)

// PostgreSQL exits when it cannot create a WAL segment, and then cannot finish recovery as a primary. It can
// serve reads as a standby, and resumes without data loss once there is space.
func TestFullDiskAllowsReads(t *testing.T) {
	testscope.RareCase(t)
	if os.Getuid() != 0 {
		t.Skip("needs root, to mount a small file system")
	}
	b := newFixture(t)
	disk := b.deps.Disks.defaultRoot
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=150m,mode=755"); err != nil {
		t.Skipf("needs permission to mount: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	sockets, err := os.MkdirTemp("", "pgctl-run") // sockets are not on the data disk in production
	if err == nil {
		err = os.Chmod(sockets, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(sockets) })
	b.deps.SocketDir = filepath.Join(sockets, "run")
	s := b.start(false)
	rows := b.fill(s)
	if o := s.Observe(b.ctx); o.State != ha.Down || !o.Crashed {
		t.Fatalf("state = %s, want crashed", o.State)
	}
	start := b.task
	start.Step = ha.Step{Action: ha.Start}
	if err := s.Do(b.ctx, start); err == nil {
		t.Error("primary started on a full disk")
	} else {
		t.Log(err)
	}
	if err := os.WriteFile(filepath.Join(disk, "others"), make([]byte, 150<<20), 0o600); err == nil {
		t.Fatal("the disk is not completely full")
	}
	p := &prober{env: s.env, admission: s.observer.admission}
	eventually.True(b.t, "a routine check finds the full disk", func() bool {
		return errors.Is(p.checkLiveness(b.ctx, false), node.ErrDiskFull)
	})
	b.do(s, ha.Step{Action: ha.Start, Standby: true, ReadOnly: true})
	eventually.True(b.t, "the standby runs", func() bool { return s.Observe(b.ctx).State == ha.Running })
	if found := b.count(s); found != rows || !s.Observe(b.ctx).Open {
		t.Errorf("%d rows can be read, %d were written", found, rows)
	}
	if err := syscall.Mount("tmpfs", disk, "tmpfs", syscall.MS_REMOUNT, "size=400m"); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Action: ha.Stop, Timeout: ha.FailoverStopTimeout})
	b.do(s, ha.Step{Action: ha.Start})
	if found := b.count(s); found != rows {
		t.Errorf("%d rows are left, %d were written", found, rows)
	}
	if _, err := s.pg.FlushedProbe(b.ctx); err != nil {
		t.Errorf("write after growing the disk: %v", err)
	}
}

// fill inserts rows until PostgreSQL exits and returns how many were committed.
func (b *fixture) fill(s *testInstance) (rows int) {
	b.t.Helper()
	conn, err := s.pg.Connect(b.ctx, "postgres")
	if err == nil {
		_, err = conn.Exec(b.ctx, "set synchronous_commit = local; create table public.t (n int)") // no standbys
	}
	if err != nil {
		b.t.Fatal(err)
	}
	defer func() { _ = conn.Close(b.ctx) }()
	for !conn.IsClosed() {
		const many = 20000
		if _, err = conn.Exec(b.ctx, "insert into public.t select generate_series(1, $1)", many); err == nil {
			rows += many
			continue
		}
		_, _ = conn.Exec(b.ctx, "select pg_switch_wal()") // failed inserts do not advance the WAL
	}
	b.t.Log(rows, err)
	eventually.True(b.t, "the full disk stops PostgreSQL", func() bool { return s.Observe(b.ctx).State == ha.Down })
	return rows
}

func (b *fixture) count(s *testInstance) (rows int) {
	b.t.Helper()
	conn, err := s.pg.Connect(b.ctx, "postgres")
	if err != nil {
		b.t.Fatal(err)
	}
	defer func() { _ = conn.Close(b.ctx) }()
	if err := conn.QueryRow(b.ctx, "select count(*) from public.t").Scan(&rows); err != nil {
		b.t.Fatal(err)
	}
	return rows
}
