package control_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

// The default must not leave a restart pending on a server that was started without it.
func TestStatementsAreLoadedOnlyWithAStart(t *testing.T) {
	c := newCluster(t, pgtest.Oldest(t))
	if !slices.Contains(c.version.Libraries, "pg_stat_statements") {
		t.Skip("pg_stat_statements is not installed")
	}
	n := c.node(1)
	if c.startPrimary(n); n.MayLoadStatements() {
		t.Error("a running server would get the library")
	}
	_, err := n.Stop(c.ctx, time.Minute)
	n.must(err)
	n.conf.Statements = n.MayLoadStatements()
	n.apply()
	n.start()
	loaded := n.queryInt("select count(*) from pg_settings where name = 'pg_stat_statements.max'") == 1
	if !loaded || !n.MayLoadStatements() {
		t.Error("the library is not loaded after a start, or would be removed again")
	}
}
