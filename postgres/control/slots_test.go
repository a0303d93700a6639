package control_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// A logical consumer with wal_sender_timeout=0 stops reading but stays connected. Its slot is reported as
// blocking VACUUM, and its WAL sender does not prevent a clean shutdown.
func TestStalledLogicalConsumer(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			a := c.node(1)
			a.conf.Parameters["wal_level"] = "logical"
			a.conf.Open = true
			c.startPrimary(a)
			a.must(a.sql(c.ctx, "create role cdc login replication password 'x'"))
			a.must(a.sql(c.ctx, "select pg_create_logical_replication_slot('cdc', 'test_decoding')"))
			a.must(a.sql(c.ctx, "create table public.t as select repeat('x', 1000) from generate_series(1, 20000)"))
			a.must(a.sql(c.ctx,
				"do $$ begin for i in 1..20 loop perform pg_current_xact_id(); commit; end loop; end $$"))
			for over, want := range map[int]string{10: "cdc", 1_000_000: ""} {
				if slot, err := a.SlotBlockingVacuum(c.ctx, over); err != nil || slot != want {
					t.Errorf("SlotBlockingVacuum = %q for age %d, %v", slot, over, err)
				}
			}
			startStalledConsumer(t, a)
			if left, err := a.TerminateClientSenders(c.ctx); err != nil || left > 0 {
				t.Errorf("%d WAL senders are left, %v", left, err)
			}
			if clean, err := a.Stop(c.ctx, 30*time.Second); err != nil || !clean {
				t.Errorf("Stop = %v, %v; want a clean shutdown", clean, err)
			}
		})
	}
}

// startStalledConsumer streams from slot cdc without reading, and waits until the WAL sender blocks.
func startStalledConsumer(t *testing.T, a *node) {
	t.Helper()
	conn, err := pgconn.Connect(a.c.ctx, fmt.Sprintf("host=127.0.0.1 port=%d user=cdc password=x dbname=postgres "+
		"sslmode=require replication=database options='-c wal_sender_timeout=0'", a.Port))
	a.must(err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	conn.Frontend().Send(&pgproto3.Query{String: "START_REPLICATION SLOT cdc LOGICAL 0/0"})
	a.must(conn.Frontend().Flush())
	a.until("wait for its reader", func(control.Observation) bool {
		return a.queryInt("select count(*) from pg_stat_activity where wait_event = 'WalSenderWriteData'") == 1
	})
}
