package instance

import (
	"context"
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testport"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/systemd"
)

// hookedJobs calls functions around the start of each job.
type hookedJobs struct {
	process.Local
	before, after func()
}

func (h hookedJobs) StartJob(
	ctx context.Context, path string, args, env []string, dir string, output *os.File, as *syscall.Credential,
) error {
	h.before()
	defer h.after()
	return h.Local.StartJob(ctx, path, args, env, dir, output, as)
}

func (h hookedJobs) StartUrgentJob(
	ctx context.Context, path string, args, env []string, dir string, output *os.File, as *syscall.Credential,
) error {
	h.before()
	defer h.after()
	return h.Local.StartUrgentJob(ctx, path, args, env, dir, output, as)
}

// jobFixture is a second instance whose jobs use a running primary as their source.
type jobFixture struct {
	fixture
	source int // PID of the primary's postmaster
}

func newJobFixture(t *testing.T) *jobFixture {
	t.Helper()
	first := newFixture(t)
	primary := first.start(false)
	first.must(primary.pg.EnsureSlots(first.ctx, []model.Incarnation{"bbbbbbbb"}))
	b := &jobFixture{fixture: *first}
	b.source, _, _, _ = primary.pg.Processes.Find(primary.pg.PGData())
	t.Cleanup(func() { _ = syscall.Kill(b.source, syscall.SIGCONT) })
	b.self.Name = "shop-1"
	b.self.Incarnation = "bbbbbbbb"
	b.task.Cluster.Status.Port = testport.Reserve(t)
	b.task.View.Source = &ha.Source{Epoch: 1, Timeline: 1, Address: "127.0.0.1", Port: first.task.Cluster.Status.Port}
	return b
}

// interrupt begins a step whose job cannot end, because its source is suspended, and cancels it with the given cause.
func (b *jobFixture) interrupt(step ha.Step, cause error) {
	b.t.Helper()
	ctx, cancel := context.WithCancelCause(b.ctx)
	defer cancel(nil)
	s := b.open()
	task := b.task
	s.pg.Processes = hookedJobs{
		before: func() { b.must(syscall.Kill(b.source, syscall.SIGSTOP)) }, after: func() { cancel(cause) },
	}
	task.Step = step
	if err := s.Do(ctx, task); !errors.Is(err, context.Canceled) {
		b.t.Fatalf("interrupted %s = %v", step.Action, err)
	}
	b.must(s.Close())
}

// resume completes a step in a new manager, as after a restart of the daemon, and fails if that starts another job.
func (b *jobFixture) resume(step ha.Step) *testInstance {
	b.t.Helper()
	s := b.open()
	s.pg.Processes = hookedJobs{before: func() { b.t.Errorf("%s started over", step.Action) }, after: func() {}}
	if o := s.Observe(b.ctx); !o.HasJob || o.DirectoryError != "" {
		b.t.Errorf("during the %s: job found: %t, directory error: %q", step.Action, o.HasJob, o.DirectoryError)
	}
	b.must(syscall.Kill(b.source, syscall.SIGCONT))
	b.do(s, step)
	return s
}

// niceOf returns the nice value of the process that runs tool in dir.
func niceOf(tool, dir string) (nice int, found bool) {
	all, _ := procfs.AllProcs()
	for _, p := range all {
		if cwd, _ := p.Cwd(); cwd == dir {
			if stat, err := p.Stat(); err == nil && stat.Comm == tool {
				return stat.Nice, true
			}
		}
	}
	return 0, false
}

// A base backup and a rewind continue while no daemon runs, and a rewind that cannot connect costs no data directory.
func TestJobsOutliveTheDaemon(t *testing.T) {
	b := newJobFixture(t)
	clone := ha.Step{Action: ha.Clone, Epoch: 1}
	staging := b.open().pg.PGData() + ".new"
	b.interrupt(clone, node.ErrSuperseded)
	if _, err := os.Stat(staging); err != nil {
		t.Errorf("the next attempt cannot resume: %v", err)
	}
	b.interrupt(clone, node.ErrUnassigned)
	if _, running := niceOf(jobBinary, staging); running {
		t.Error("a superseded base backup is still running")
	}
	if _, err := os.Stat(staging); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("directory of a superseded base backup: %v", err)
	}

	b.interrupt(clone, context.Canceled)
	eventually.True(b.t, "the copy runs with a low priority", func() bool {
		nice, _ := niceOf(jobBinary, staging)
		return nice >= systemd.JobNice
	})
	s := b.resume(clone)
	t.Cleanup(func() { _ = s.pg.KillAll(context.WithoutCancel(b.ctx)) })
	b.do(s, ha.Step{Action: ha.Start, Standby: true})
	b.must(awaitRunning(b.ctx, s.pg))
	conn, err := s.pg.Connect(b.ctx, "postgres")
	b.must(err)
	_, err = conn.Exec(b.ctx, "select pg_promote()")
	b.must(errors.Join(err, s.pg.Checkpoint(b.ctx), conn.Close(b.ctx)))

	rewind := ha.Step{Action: ha.Rewind, Epoch: 1, Timeline: 1}
	ca := s.pg.TLS().CA
	s.pg.Processes = hookedJobs{before: func() { b.must(os.Rename(ca, ca+".hidden")) }, after: func() {}}
	task := b.task
	task.Step = rewind
	if err := s.Do(b.ctx, task); !errors.Is(err, control.ErrNotRewound) {
		t.Fatalf("rewind that cannot connect = %v", err)
	}
	b.must(errors.Join(os.Rename(ca+".hidden", ca), s.Close()))
	if o := b.open().Observe(b.ctx); o.DirectoryError != "" || o.Local.RewindEpoch != 0 {
		t.Fatalf("after a failed connection: directory error %q, state %+v", o.DirectoryError, o.Local)
	}

	b.interrupt(rewind, context.Canceled)
	s = b.resume(rewind)
	if o := s.Observe(b.ctx); o.DirectoryError != "" || !o.Local.Rewound {
		t.Fatalf("after the rewind: directory error %q, state %+v", o.DirectoryError, o.Local)
	}
	b.task.View.Leadership = model.Leadership{Epoch: 1, Phase: model.Steady, Primary: "aaaaaaaa"}
	b.do(s, ha.Step{Action: ha.Start, Standby: true, Upstream: true, Epoch: 1})
	eventually.True(b.t, "the rewound instance streams on timeline 1", func() bool {
		o := s.Observe(b.ctx)
		return o.State == ha.Running && o.Receiver != "" && o.Timeline == 1
	})
}
