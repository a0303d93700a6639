package instance

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
)

// Whatever matters to a failover must show without a query, or the agent would act on an outdated answer.
func TestIdleObservationSeesActivity(t *testing.T) {
	b := newFixture(t)
	var now atomic.Int64
	b.deps.Clock = func() time.Duration { return time.Duration(now.Load()) }
	s := b.startOpen(parameters{"autovacuum": "off"})
	conn, err := s.pg.Connect(b.ctx, "postgres") // opened early: a new connection is activity in itself
	b.must(err)
	defer conn.Close(b.ctx)
	// rest advances the clock until an observation is reused. With the clock stopped, only activity ends that.
	rest := func() (obs node.Observation) {
		eventually.True(b.t, "PostgreSQL is left alone", func() bool {
			at := time.Duration(now.Add(int64(settleTime)))
			obs = s.ObserveIdle(b.ctx)
			return obs.Reused && s.observer.activity.queriedAt < at
		})
		time.Sleep(20 * time.Millisecond) // modification times have the resolution of the kernel's tick
		return obs
	}
	sees := func(what, sql string, seen func(before, after *node.Observation) bool) {
		t.Helper()
		before := rest()
		_, err := conn.Exec(b.ctx, sql)
		b.must(err)
		eventually.True(b.t, what+" is noticed", func() bool { return seen(&before, new(s.ObserveIdle(b.ctx))) })
	}
	advanced := func(before, after *node.Observation) bool { return after.End.LSN > before.End.LSN && !after.Idle }
	sees("a commit", "create table public.t ()", advanced)
	sees("a segment switch", "select pg_switch_wal()", advanced)
	sees("a commit in the next segment", "drop table public.t", advanced)

	eventually.True(b.t, "the instance is idle", func() bool { return rest().Idle })
	sees("a reload", "select pg_reload_conf()", func(_, after *node.Observation) bool { return !after.Idle })

	rest()
	queried := s.observer.activity.queriedAt
	now.Add(int64(ha.HangTimeout))
	if s.ObserveIdle(b.ctx); s.observer.activity.queriedAt == queried {
		t.Error("an observation is reused without a limit")
	}

	rest()
	_, err = s.pg.Stop(b.ctx, time.Minute)
	b.must(err)
	if state := s.ObserveIdle(b.ctx).State; state != ha.Down {
		t.Errorf("state after a shutdown is %s", state)
	}
}

// With the clock stopped, no fallback poll can hide a sign that was missed.
func TestWaitingRecruitSeesChanges(t *testing.T) {
	b := newFixture(t)
	var now atomic.Int64
	b.deps.Clock = func() time.Duration { return time.Duration(now.Load()) }
	s := b.start(true)
	conn, err := s.pg.Connect(b.ctx, "postgres")
	b.must(err)
	defer conn.Close(b.ctx)
	rest := func() {
		eventually.True(t, "PostgreSQL is left alone", func() bool { return s.ObserveWaiting(b.ctx).Reused })
	}

	for range 2 {
		if s.ObserveWaiting(b.ctx).Reused {
			t.Fatal("one query has counted as two observations of the end of WAL")
		}
	}

	rest()
	if s.Observe(b.ctx).Reused {
		t.Error("Observe has reused an answer")
	}

	rest()
	now.Add(int64(ha.HeartbeatInterval))
	if s.ObserveWaiting(b.ctx).Reused {
		t.Error("there is no fallback poll")
	}

	rest()
	_, err = conn.Exec(b.ctx, "select pg_promote()")
	b.must(err)
	if !s.ObserveWaiting(b.ctx).Primary {
		t.Error("a promotion was missed")
	}
}

func TestOnlyRoutinePassesArePostponed(t *testing.T) {
	const now = time.Hour + routinePassInterval/2
	for name, change := range map[string]func(*specReconciler, *node.Task){
		"routine":         func(*specReconciler, *node.Task) {},
		"evidence":        func(_ *specReconciler, task *node.Task) { task.Unchanged = false },
		"overdue":         func(r *specReconciler, _ *node.Task) { r.succeededAt = now - routinePassInterval },
		"after a failure": func(r *specReconciler, _ *node.Task) { r.succeededAt = 0 },
		"changed store":   func(r *specReconciler, _ *node.Task) { r.storeIndex++ },
		"outdated spec":   func(r *specReconciler, _ *node.Task) { r.pass.outdated = true },
		"requested":       func(_ *specReconciler, task *node.Task) { task.Requested = true },
		"election":        func(_ *specReconciler, task *node.Task) { task.View.Leadership.Phase = model.Recruiting },
		"closed":          func(_ *specReconciler, task *node.Task) { task.View.Postgres.Open = false },
		"not streaming":   func(_ *specReconciler, task *node.Task) { task.View.Postgres.Receiver = "" },
	} {
		r := &specReconciler{
			pass:        &reconcilePass{},
			inputIndex:  func(string) uint64 { return 0 },
			succeededAt: now - time.Second,
		}
		task := &node.Task{Evidence: ha.Evidence{Unchanged: true}, View: ha.InstanceView{
			Leadership: model.Leadership{Phase: model.Steady},
			Postgres:   ha.PostgresStatus{Open: true, Receiver: "member"},
		}}

		change(r, task)
		if skipped := r.canSkip(task, now); skipped != (name == "routine") {
			t.Errorf("%s: skipped is %v", name, skipped)
		}
	}
}
