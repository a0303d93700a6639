package monitor

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/monitor/load"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// nextMinute takes samples until the current minute has been saved, and returns its rows by name.
func (l *testLoop) nextMinute(by pgview.Dimension) map[string]pgview.Usage {
	q := load.Query{From: l.now.UnixMilli(), To: l.now.UnixMilli() + 1, By: by, Primary: true}.Widen(false)
	rows := map[string]pgview.Usage{}
	eventually.NoError(l.tb, "the minute to be saved", func() error {
		for range 10 {
			l.step()
		}
		out := load.Merge(q, l.Load(testTarget, q))
		for _, r := range out.Rows { // as sums
			seconds := float64(out.Seconds)
			rows[r.Name] = pgview.Usage{Sessions: r.Sessions, Calls: r.Calls * seconds, Rows: r.Rows * seconds}
		}
		if out.Seconds == 0 {
			return os.ErrNotExist
		}
		return nil
	})
	return rows
}

func testLoad(t *testing.T, server *testServer, l *testLoop) {
	const short, sleep = "select generate_series(?) as n", "select pg_sleep(?), ? as secret"
	client := server.connect(t, "").exec("create extension if not exists pg_stat_statements")
	run := func(calls int) {
		for n := range calls {
			client.exec(fmt.Sprintf("select generate_series(%d, %d) as n", n, n+1))
		}
	}
	wantCalls := func(when string, calls float64) {
		t.Helper()
		if u := l.nextMinute(pgview.ByQuery)[short]; u.Calls < calls-0.1 || u.Calls > calls+0.1 || u.Rows < 2*calls-0.1 {
			t.Errorf("%s: %+v, want %g calls", when, u, calls)
		}
	}
	run(50)
	l.nextMinute(pgview.ByQuery) // has the first reading, whose totals are of unknown age
	run(20)
	wantCalls("after the first reading", 20)
	wantCalls("idle", 0)
	client.exec("select pg_stat_statements_reset()")
	run(7)
	wantCalls("after a reset", 7)

	sleeper := server.connect(t, "application_name=billing").start("select pg_sleep(600), 'hunter2' as secret")
	if p := l.untilProcess(sleeper.pid, "the query", waitsFor("PgSleep")); p.Application != "billing" {
		t.Errorf("the application is %q", p.Application)
	}
	l.nextMinute(pgview.ByQuery)
	for n, name := range []string{"Timeout:PgSleep", sleep, "app", "billing", "postgres"} {
		if rows := l.nextMinute(pgview.Dimensions[n]); rows[name].Sessions != 1 {
			t.Errorf("want one session of %q in %v", name, rows)
		}
	}
	if got := l.CurrentLoads()[testTarget.Name]; got.Sessions != 1 || got.Cores == 0 {
		t.Errorf("the current load is %+v", got)
	}
	q := load.Query{From: l.now.Add(-time.Hour).UnixMilli(), To: l.now.UnixMilli(), By: pgview.ByQuery, Primary: true}
	if text := toJSON(l.Load(testTarget, q.Widen(false))); strings.Contains(text, "hunter2") {
		t.Errorf("a constant was kept: %s", text)
	}
	if parts := l.Load(Target{Team: "other"}, q.Widen(false)); len(parts) > 0 {
		t.Error("another team's cluster of that name has the history")
	}
}

func TestMinuteIsBounded(t *testing.T) {
	m := &minute{activities: map[activity]int64{}, texts: map[int64]string{}}
	for n := range 1_000_000 {
		m.add(&row{queryID: int64(n + 1)})
	}
	waits := m.period().Table(pgview.ByWait)
	if len(m.activities) > maxActivities+1 || len(m.texts) > maxActivities || waits["CPU"].Samples != 1e6 {
		t.Errorf("%d activities, %d texts, %v", len(m.activities), len(m.texts), waits)
	}
}

// BenchmarkLoadCPU samples 50 busy backends for a minute, and then repeats what the load history has added to that:
// counting, reading pg_stat_statements and saving. Both include the sampler's backend.
func BenchmarkLoadCPU(b *testing.B) {
	const repeats = 200
	server := startServer(b, pgtest.Oldest(b), "shared_preload_libraries=pg_stat_statements")
	server.Run("pgbench", "--initialize", "--scale=10", "--quiet")
	observer := server.connect(b, "").exec("create extension pg_stat_statements")
	for n := range 1000 { // an application's worth of other statements
		observer.exec(fmt.Sprintf("create temp table t%d ()", n), fmt.Sprintf("select from t%d", n))
	}
	pgbench := server.Command("pgbench", "--time=3600", "--no-vacuum", "--client=50")
	background(b, pgbench)
	server.awaitBackends(50)
	l := newTestLoop(b, New(server.options(b.TempDir())), time.Now())
	var snapshots []*snapshot
	sample := func(seconds int) {
		for range seconds {
			time.Sleep(Interval)
			l.sample(b.Context(), time.Now())
			snapshots = append(snapshots, l.instances[testTarget.Name].latest)
		}
	}
	sample(10)
	pids := append(backendsOf(b, observer, "pgctl"), os.Getpid())
	total := -totalCPU(b, pids)
	sample(60)
	total += totalCPU(b, pids)

	i := l.instances[testTarget.Name]
	recorder := &loadRecorder{dir: b.TempDir()}
	i.query.finish(nil)
	added := -totalCPU(b, pids)
	now := time.Now().Add(time.Hour)
	for range repeats {
		i.growth = i.session.statements.sample(b.Context(), i.session.conn, now)
		for _, i.latest = range snapshots[10:] {
			if m := i.load.count(i, now, &l.latest.Load().host); m != nil {
				must(b, recorder.save([]*minute{m}, now))
			}
			now = now.Add(Interval)
		}
	}
	added = (added + totalCPU(b, pids)) / repeats
	if !slices.ContainsFunc(i.latest.rows, (*row).isActive) || len(i.session.statements.totals) < 1000 {
		b.Fatal("the sampler did not see the load")
	}
	b.ReportMetric(total.Seconds()*1000/60, "sampler-ms/s")
	b.ReportMetric(100*float64(added)/float64(total-added), "%-added")
}
