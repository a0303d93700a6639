package instance

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/system/userfs"
)

// newSmallDisk returns a fixture on a file system of 400 MiB and 3,000 inodes, with an open primary that has a table t.
// It makes the periodic calls of an agent.
func newSmallDisk(t *testing.T) (*fixture, *testInstance) {
	testscope.RareCase(t)
	if os.Getuid() != 0 {
		t.Skip("needs root, to mount a small file system")
	}
	b := newFixture(t)
	root := b.deps.Disks.defaultRoot
	if err := syscall.Mount("tmpfs", root, "tmpfs", 0, "size=400m,nr_inodes=3000,mode=755"); err != nil {
		t.Skipf("needs permission to mount: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(root, syscall.MNT_DETACH) })
	b.deps.SocketDir = filepath.Join(pgtest.TempDir(t), "run") // sockets are not on the data disk in production
	b.deps.Leadership = func(string) (model.Leadership, bool) {
		return model.Leadership{Phase: model.Steady, Primary: b.self.Incarnation}, true
	}

	s := b.start(false)
	b.do(s, ha.Step{Action: ha.Open, Epoch: 1, Rule: &model.SyncRule{}})
	conn, err := s.pg.Connect(b.ctx, "postgres")
	b.must(err)
	_, err = conn.Exec(b.ctx, `set synchronous_commit = local; create role app login password 'app';
		create table public.t as select 'first' as text; alter table public.t owner to app`)
	b.must(errors.Join(err, conn.Close(b.ctx)))
	t.Cleanup(func() {
		if log, _ := s.pg.Files().ReadFile(s.pg.ServerLog()); t.Failed() {
			t.Logf("the server log:\n%s", log)
		}
	})

	var wg sync.WaitGroup
	t.Cleanup(wg.Wait) // b.ctx ends first
	wg.Go(func() {
		for clock.Sleep(b.ctx, 100*time.Millisecond) == nil {
			s.Observe(b.ctx)
			wakeUp(s.space.wakeGuard)
		}
	})
	eventually.True(t, "the reserve is complete", func() bool { return s.space.disks[0].Measure().Owed == 0 })
	return b, s
}

// asApp runs statements in a new session of an ordinary user.
func (b *fixture) asApp(statements ...string) error {
	conn, err := pgx.Connect(b.ctx,
		fmt.Sprintf("postgres://app:app@127.0.0.1:%d/postgres?target_session_attrs=primary", b.task.Cluster.Status.Port))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(b.ctx) }()
	for _, sql := range statements {
		if _, err := conn.Exec(b.ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

func (b *fixture) awaitWrites(accepted bool) {
	b.t.Helper()
	eventually.True(b.t, fmt.Sprint("writes are accepted: ", accepted), func() bool {
		err := b.asApp("insert into t values ('')")
		return (accepted && err == nil) || (!accepted && strings.Contains(fmt.Sprint(err), "read-only transaction"))
	})
}

// occupy takes all but left bytes of the disk at once, or all inodes if left is negative.
func (b *fixture) occupy(left int64) (free func()) {
	dir, err := os.MkdirTemp(b.deps.Disks.defaultRoot, "filler")
	b.must(err)
	f, err := os.CreateTemp(dir, "")
	b.must(err)
	defer f.Close()

	if left < 0 {
		for err == nil {
			_, err = os.MkdirTemp(dir, "")
		}
	} else {
		eventually.True(b.t, "the disk is filled", func() bool {
			space, err := userfs.Own.Space(dir)
			return err == nil && syscall.Fallocate(int(f.Fd()), 0, 0, space.Free-left) == nil
		})
	}
	return func() { b.must(os.RemoveAll(dir)) }
}

const overrideRefusal = "set default_transaction_read_only = off"

// Something else takes the last byte or inode. Reads go on, also after a restart, and the owner can remove data.
func TestReserveOutlastsFullDisk(t *testing.T) {
	for name, left := range map[string]int64{"bytes": 0, "inodes": -1} {
		t.Run(name, func(t *testing.T) {
			b, s := newSmallDisk(t)
			free := b.occupy(left)
			eventually.True(t, "the reserve is released", func() bool { return s.space.disks[0].Measure().Owed > 0 })
			b.awaitWrites(false)
			b.must(b.asApp("select from t"))
			b.must(s.CheckHealth(b.ctx, true))
			_, err := s.pg.FlushedProbe(b.ctx)
			b.must(err)

			b.do(s, ha.Step{Action: ha.Stop, Timeout: ha.PlannedStopTimeout})
			freeMore := b.occupy(left)
			b.do(s, ha.Step{Action: ha.Start})
			b.do(s, ha.Step{Action: ha.Open, Epoch: 1, Rule: &model.SyncRule{}})
			b.awaitWrites(false)
			b.must(b.asApp(overrideRefusal, "truncate t"))

			free()
			freeMore()
			b.awaitWrites(true)
			eventually.True(t, "the reserve is complete again", func() bool { return s.space.disks[0].Measure().Owed == 0 })
		})
	}
}

func TestWriterThatIgnoresRefusalIsTerminated(t *testing.T) {
	b, s := newSmallDisk(t)
	b.occupy(120 << 20)

	// The pauses limit it to 20 MB a second. Unlike the daemon, this test has no more right to a CPU than PostgreSQL.
	err := b.asApp(overrideRefusal, `do $$ begin for n in 1..1000 loop
		insert into t select repeat('x', 1000) from generate_series(1, 1000);
		perform pg_sleep(0.1);
	end loop; end $$`)
	if !strings.Contains(fmt.Sprint(err), "terminating connection due to administrator command") {
		t.Fatalf("the insert ended with %v", err)
	}

	// A scan of the aborted rows would set their hint bits, and so write each of their pages to the WAL.
	b.must(b.asApp("select from t limit 1", overrideRefusal, "truncate t"))
	b.awaitWrites(true)
	if o := s.Observe(b.ctx); o.State != ha.Running {
		t.Errorf("state = %s", o.State)
	}
}

// The first read of new rows sets their hint bits, and so writes each of their pages to the WAL.
func TestScanThatFillsWALIsTerminated(t *testing.T) {
	b, s := newSmallDisk(t)
	conn, err := s.pg.Connect(b.ctx, "postgres")
	b.must(err)
	defer func() { _ = conn.Close(b.ctx) }()
	_, err = conn.Exec(b.ctx, `alter table public.t set (autovacuum_enabled = off);
		insert into public.t select repeat('x', 1000) from generate_series(1, 80000); checkpoint`)
	b.must(err)
	b.must(s.pg.TrimWAL(b.ctx, archive.OpenEnded))

	// The checkpoint that would make room takes minutes on a large server.
	var checkpointer int
	const sql = "select pid from pg_stat_activity where backend_type = 'checkpointer'"
	b.must(conn.QueryRow(b.ctx, sql).Scan(&checkpointer))
	b.must(syscall.Kill(checkpointer, syscall.SIGSTOP))
	defer func() { _ = syscall.Kill(checkpointer, syscall.SIGCONT) }()

	b.occupy(4 << 20)
	b.awaitWrites(false)

	// The pauses limit it to 20 MB a second, as for the writer above.
	err = b.asApp("select count(case when random() < 0.01 then pg_sleep(0.005) end) from t")
	if !strings.Contains(fmt.Sprint(err), "terminating connection due to administrator command") {
		t.Fatalf("the scan ended with %v", err)
	}
	b.must(conn.Ping(b.ctx)) // a crash would have ended this session
	b.must(b.asApp("select pg_sleep(0.5)", overrideRefusal, "truncate t"))
}

// More WAL than fits is written, and less than max_wal_size. What is left suffices for crash recovery.
func TestSpareWALIsRemoved(t *testing.T) {
	b, s := newSmallDisk(t)
	b.occupy(100 << 20)
	conn, err := s.pg.Connect(b.ctx, "postgres")
	b.must(err)
	defer func() { _ = conn.Close(b.ctx) }()

	for range 10 {
		_, err := conn.Exec(b.ctx, "insert into public.t values ('kept'); select pg_switch_wal()")
		b.must(err)
		eventually.True(t, "WAL is removed", func() bool { return s.space.disks[0].Measure().Free > 60<<20 })
	}

	b.must(syscall.Kill(s.observer.activity.latest().PID, syscall.SIGQUIT))
	eventually.True(t, "PostgreSQL is down", func() bool { return s.Observe(b.ctx).State == ha.Down })
	b.do(s, ha.Step{Action: ha.Start})
	b.do(s, ha.Step{Action: ha.Open, Epoch: 1, Rule: &model.SyncRule{}})
	b.awaitWrites(true)
	b.must(b.asApp("do $$ begin assert (select count(*) from t where text = 'kept') = 10; end $$"))
}

func TestPrimaryThatCannotCloseIsStopped(t *testing.T) {
	b, s := newSmallDisk(t)
	s.space.stop() // it would release the reserve
	b.occupy(0)

	task := b.task
	task.Step = ha.Step{Action: ha.Close}
	task.View.Postgres.Primary = true
	t.Log(s.Do(b.ctx, task))
	if o := s.Observe(b.ctx); o.State != ha.Down {
		t.Errorf("state = %s, want down", o.State)
	}
}

// Confirming a sync rule writes WAL, also after something else has taken the released half of the reserve.
func TestConfirmationGetsRoomForWAL(t *testing.T) {
	b, s := newSmallDisk(t)
	b.occupy(0)
	b.awaitWrites(false)
	b.occupy(1 << 20)

	b.do(s, ha.Step{Action: ha.Confirm, Epoch: 1, Rule: &model.SyncRule{Version: 1}, Joint: &model.SyncRule{}})
	if budget := s.space.disks[0].Measure(); !budget.HasRoomForSegments(1) {
		t.Errorf("no room for a WAL segment: %+v", budget)
	}
}
