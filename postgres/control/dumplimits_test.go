package control_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestDumpStartsOnlyIfItsLocksFit(t *testing.T) {
	c := newCluster(t, pgtest.Versions(t)[0])
	n := c.node(1)
	n.conf.Parameters["max_locks_per_transaction"] = "10"
	c.startPrimary(n)
	n.must(n.CheckDumpLocks(c.ctx))

	n.must(n.sql(c.ctx, `do $$ begin for n in 1..1500 loop
		execute format('create table public.t%s ()', n);
		commit;
	end loop; end $$`))

	err := n.CheckDumpLocks(c.ctx)
	if !errors.Is(err, model.ErrPermanent) || !strings.Contains(err.Error(), "1500 relations of database postgres") {
		t.Errorf("CheckDumpLocks() = %v", err)
	}
}
