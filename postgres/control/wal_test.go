package control_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// EndOfWAL must agree with PostgreSQL's recovery after random workloads, crashes and clean shutdowns.
func TestEndOfWAL(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			n := c.node(1)
			c.startPrimary(n)
			n.must(n.sql(c.ctx, "create table public.t (x text)"))
			r := rand.New(rand.NewPCG(proptest.Seed(), 0))
			for round := range 6 {
				for range 1 + r.IntN(3) {
					n.must(n.sql(c.ctx, []string{
						fmt.Sprintf("insert into public.t select repeat('x', 50 + n * %d %% 3000) from generate_series(1, %d) n",
							r.IntN(3000), r.IntN(500)),
						// This record can be longer than a segment.
						fmt.Sprintf("select pg_logical_emit_message(false, 'x', repeat('x', %d))", r.IntN(6<<20)),
						"select pg_switch_wal()", "checkpoint", "truncate public.t",
					}[r.IntN(5)]))
				}
				if round%2 == 0 {
					n.must(n.KillAll(c.ctx))
				} else if _, err := n.Stop(c.ctx, time.Minute); err != nil {
					t.Fatal(err)
				}
				end, err := n.EndOfWAL(c.ctx)
				n.must(err)
				checkShutdownCheckpoint(t, n, end)
				n.must(n.StartDetached(c.ctx))
				o := n.until("replay everything", func(o control.Observation) bool { return o.AtEnd })
				if o.Timeline != end.Timeline || o.Replay != end.LSN {
					t.Fatalf("round %d: EndOfWAL = %s, recovery ended at %d@%s", round, end, o.Timeline, o.Replay)
				}
				n.must(n.Promote(c.ctx, o.Timeline+2))
			}
		})
	}
}

// If a transaction with more than 64 subtransactions was open at the last checkpoint, a detached standby
// never accepts connections. EndOfWAL and Promote must still work.
func TestStalledStartup(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			n := c.node(1)
			c.startPrimary(n)
			n.must(n.sql(c.ctx, "create table public.t (x int)"))
			batch, err := n.Connect(c.ctx, "postgres")
			n.must(err)
			defer batch.Close(context.Background())
			_, err = batch.Exec(c.ctx, `begin; do $$ begin for i in 1..100 loop
				begin insert into public.t values (i); exception when others then null; end; end loop; end $$`)
			n.must(err)
			n.must(n.Checkpoint(c.ctx))
			n.must(n.sql(c.ctx, "insert into public.t values (0)"))
			end := n.until("be ready", running).End
			n.must(n.KillAll(c.ctx))
			n.must(n.StartDetached(c.ctx))
			began := time.Now()
			startup := control.StartupMonitor{}
			n.until("stall", func(control.Observation) bool {
				return startup.StalledFor(n.Instance, time.Since(began)) > 0
			})
			found, err := n.EndOfWAL(c.ctx)
			n.must(err)
			if found.Timeline != end.Timeline || found.LSN < end.LSN {
				t.Errorf("EndOfWAL = %s, want at least %s", found, end)
			}
			n.must(n.Promote(c.ctx, 5))
			if rows := n.queryInt("select count(*) from public.t"); rows != 1 {
				t.Errorf("%d rows", rows)
			}
		})
	}
}

// checkShutdownCheckpoint compares ShutdownCheckpoint with the pg_control of a stopped primary whose WAL ends at end.
func checkShutdownCheckpoint(t *testing.T, n *node, end model.Position) {
	t.Helper()
	data, err := n.ControlData(t.Context())
	n.must(err)
	var want model.LSN
	if data.Clean() {
		want = data.Checkpoint
	}
	if got, err := n.ShutdownCheckpoint(end); got != want || err != nil {
		t.Errorf("%s: ShutdownCheckpoint(%s) = %s, %v; want %s", data.State, end, got, err, want)
	}
}
