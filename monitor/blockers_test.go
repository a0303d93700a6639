package monitor

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// untilQueue takes samples until so many sessions are reported to wait.
func (l *testLoop) untilQueue(waiting int) model.LockQueue {
	l.tb.Helper()
	l.until(fmt.Sprint("a queue of ", waiting), func(pgview.Sample) bool {
		l.stepFor(blockersInterval)
		return l.Blockers(testTarget.Name).Queue.Waiting == waiting
	})
	return l.Blockers(testTarget.Name).Queue
}

func (l *testLoop) stepFor(d time.Duration) {
	for range d / Interval {
		l.step()
	}
}

func TestBlockers(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		t.Run(fmt.Sprint(version.Major), func(t *testing.T) { testBlockers(t, version) })
	}
}

func testBlockers(t *testing.T, version model.PostgresVersion) {
	server := startServer(t, version, "max_prepared_transactions=2")
	l := newTestLoop(t, New(server.options(t.TempDir())), time.Now())
	const local = "set synchronous_commit = local"
	holder := server.connect(t, "").exec(local, "create table orders as select 1 id", "create table other ()")

	holder.exec("select pg_advisory_lock(1)")
	follower := server.connect(t, "").start("select pg_advisory_lock(1)")
	l.untilProcess(follower.pid, "the follower waits", waitsFor("advisory"))
	l.stepFor(2 * longQueue)
	if got := l.Blockers(testTarget.Name); got != (model.Blockers{}) {
		t.Errorf("the election of a leader is reported: %+v", got)
	}
	holder.exec("select pg_advisory_unlock(1)", "begin", "update orders set id = 1")

	migration := server.connect(t, "").exec(local).start("alter table orders add c int")
	l.untilProcess(migration.pid, "the migration waits", waitsFor("relation"))
	l.stepFor(longQueue / 2)
	if got := l.Blockers(testTarget.Name); got != (model.Blockers{}) {
		t.Errorf("a short wait is reported: %+v", got)
	}
	for range 3 {
		server.connect(t, "").start("select * from orders")
	}
	got := l.untilQueue(4).Blocker
	want := model.Blocker{
		Kind: model.BlockerSession, PID: holder.pid, Role: "app", Database: "postgres", State: "idle in transaction",
		Age: got.Age,
	}
	if got != want || got.Age < longQueue {
		t.Errorf("got %+v, want %+v", got, want)
	}

	l.now = l.now.Add(longTransaction)
	l.until("the transaction is old", func(pgview.Sample) bool {
		return l.Blockers(testTarget.Name).Oldest.Age >= longTransaction
	})

	server.connect(t, "").exec(local, "begin", "lock other", "prepare transaction 'innocent'")
	holder.exec("prepare transaction 'guilty'")
	l.until("the prepared transaction is named", func(pgview.Sample) bool {
		l.stepFor(blockersInterval)
		queue := l.Blockers(testTarget.Name).Queue
		return queue.Blocker.Kind == model.BlockerPrepared && queue.Blocker.GID == "guilty" && queue.Waiting == 4
	})

	holder.exec("rollback prepared 'guilty'")
	l.untilQueue(0)
}

func lockRow(pid int, processType, blockedBy string, transactionStart int64) *row {
	r := newRow(pid)
	r.texts[colType] = processType
	r.texts[colBlockedBy] = blockedBy
	if blockedBy != "" {
		r.texts[colWaitType] = "Lock"
	}
	r.numbers[colTransactionStart] = transactionStart
	return &r
}

func TestWhichQueuesCount(t *testing.T) {
	const client = pgview.TypeClient
	for name, c := range map[string]struct {
		rows func(now int64) []*row
		want model.BlockerKind
	}{
		"a row whose holder changes": {func(now int64) []*row {
			return []*row{lockRow(1, client, "", now), lockRow(2, client, "1", now)}
		}, ""},
		"only autovacuum waits": {func(int64) []*row {
			return []*row{lockRow(1, client, "", missing), lockRow(2, "autovacuum worker", "1", missing)}
		}, ""},
		"a deadlock": {func(int64) []*row {
			return []*row{lockRow(1, client, "2", missing), lockRow(2, client, "1", missing)}
		}, ""},
		"replay waits for a query": {func(int64) []*row {
			return []*row{lockRow(1, typeStartup, "2", missing), lockRow(2, client, "", missing)}
		}, model.BlockerSession},
		"a query waits for replay": {func(int64) []*row {
			return []*row{lockRow(1, typeStartup, "", missing), lockRow(2, client, "1", missing)}
		}, model.BlockerReplay},
	} {
		var f blockerFinder
		now := time.Now()
		for range 60 {
			now = now.Add(Interval)
			f.update(&snapshot{header: header{Status: pgview.StatusRunning}, rows: c.rows(now.UnixMilli() / startUnit)}, now)
		}
		if got := f.found.Queue.Blocker.Kind; got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
