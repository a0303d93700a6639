package monitor

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestProbeSchema(t *testing.T) {
	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		server := startServer(t, version, "shared_preload_libraries=pg_stat_statements")
		log := server.CreateProbes()
		server.SQL("create extension pg_stat_statements schema public")

		l := newTestLoop(t, New(server.options(t.TempDir())), time.Now())
		server.connect(t, "").exec("begin", "lock only public.parted")
		waiter := server.connect(t, "").start("begin; lock only public.parted")
		l.untilProcess(waiter.pid, "the wait for the lock", waitsFor("relation"))
		l.nextMinute(pgview.ByQuery)
		pgtest.CheckProbes(t, log())
	})
}
