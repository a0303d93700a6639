package control_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// A job of the role postgres and the launcher of pg_cron run as the same role.
func TestTerminateSessionsEndsJobsAndSparesTheirLauncher(t *testing.T) {
	t.Parallel()
	v := pgtest.Oldest(t)
	if _, err := os.Stat(filepath.Join(v.Bin, "..", "lib", "pg_cron.so")); err != nil {
		t.Skip("requires pg_cron; see scripts/install-test-deps")
	}
	c := newCluster(t, v)
	n := c.node(1)
	n.conf.Parameters["shared_preload_libraries"] = "pg_cron"
	n.conf.Parameters["cron.use_background_workers"] = "on"
	c.startPrimary(n)
	n.must(n.sql(c.ctx, "create extension pg_cron"))
	n.must(n.sql(c.ctx, "set role postgres; select cron.schedule('@reboot', 'select pg_sleep(600)')"))
	n.must(n.KillAll(c.ctx))
	n.start()

	const job = "select count(*) from pg_stat_activity where usename = 'postgres' and wait_event = 'PgSleep'"
	const launcher = "select pid from pg_stat_activity where backend_type = 'pg_cron launcher' and usesysid = 10"
	n.until("run the job", func(control.Observation) bool { return n.queryInt(job) == 1 })
	before := n.queryInt(launcher)
	n.until("end the job", func(control.Observation) bool {
		left, err := n.TerminateSessions(c.ctx)
		return left == 0 && err == nil
	})
	if jobs, after := n.queryInt(job), n.queryInt(launcher); jobs != 0 || after != before {
		t.Errorf("%d jobs are left; the launcher was %d and is %d", jobs, before, after)
	}
}
