package instance

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/node/ha"
)

// TestWithoutRoomItCanBeRead: a server that needs the next segment of its log ends when there is no room for it, and a
// primary cannot end its recovery. As a standby it can be read. With room again it goes on, and has everything.
func TestWithoutRoomItCanBeRead(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root, to mount a small file system")
	}
	b := newBench(t)
	disk := b.around.Disks.usual
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=150m,mode=755"); err != nil {
		t.Skipf("needs the right to mount: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	sockets, err := os.MkdirTemp("", "pgctl-run") // in production they are on no disk
	if err == nil {
		err = os.Chmod(sockets, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(sockets) })
	b.around.SocketDir = filepath.Join(sockets, "run")
	s := b.started(false)
	rows := b.fill(s)
	if o := s.Observe(b.ctx); o.State != ha.Down || !o.Crashed {
		t.Fatalf("it is %s", o.State)
	}
	start := b.task
	start.Step = ha.Step{Do: ha.Start}
	if err := s.Do(b.ctx, start); err == nil {
		t.Error("a primary starts: nobody would need a standby")
	} else {
		t.Log(err)
	}
	if err := os.WriteFile(filepath.Join(disk, "others"), make([]byte, 150<<20), 0o600); err == nil {
		t.Fatal("the disk is not full to the last byte")
	}
	b.do(s, ha.Step{Do: ha.Start, Standby: true, Reads: true})
	b.eventually("it cannot be read", func() bool { return s.Observe(b.ctx).State == ha.Running })
	if found := b.count(s); found != rows || !s.Observe(b.ctx).Open {
		t.Errorf("%d rows can be read, %d were written", found, rows)
	}
	if err := syscall.Mount("tmpfs", disk, "tmpfs", syscall.MS_REMOUNT, "size=400m"); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Do: ha.Stop, Budget: ha.StopFailover})
	b.do(s, ha.Step{Do: ha.Start})
	if found := b.count(s); found != rows {
		t.Errorf("%d rows are left, %d were written", found, rows)
	}
	if _, err := s.pg.FlushedProbe(b.ctx); err != nil {
		t.Errorf("with room again: %v", err)
	}
}

// fill writes until the server ends, and says how many rows were committed.
func (b *bench) fill(s *localServer) (rows int) {
	b.t.Helper()
	conn, err := s.pg.Connect(b.ctx, "postgres")
	if err == nil {
		_, err = conn.Exec(b.ctx, "set synchronous_commit = local; create table public.t (n int)") // nobody acknowledges here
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
		_, _ = conn.Exec(b.ctx, "select pg_switch_wal()") // errors leave the log where it is
	}
	b.t.Log(rows, err)
	b.eventually("it goes on without room", func() bool { return s.Observe(b.ctx).State == ha.Down })
	return rows
}

func (b *bench) count(s *localServer) (rows int) {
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
