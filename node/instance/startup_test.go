package instance

import (
	"context"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/node/ha"
)

// A primary crashes during a transaction with many subtransactions. Restarted as a standby without an
// upstream, it accepts no connections, but it can still make a promise and be promoted.
func TestStartingStandbyCanBePromoted(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	batch, err := s.pg.Connect(b.ctx, "postgres")
	if err != nil {
		t.Fatal(err)
	}
	defer batch.Close(context.WithoutCancel(b.ctx))
	if _, err := batch.Exec(b.ctx, `create table public.t (x int); begin; do $$ begin for i in 1..100 loop
		begin insert into public.t values (i); exception when others then null; end; end loop; end $$`); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Action: ha.Checkpoint})
	if err := s.pg.KillAll(b.ctx); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Action: ha.Start, Standby: true})
	eventually.True(b.t, "the wait for WAL is detected", func() bool { return s.Observe(b.ctx).WALWait > 0 })
	b.do(s, ha.Step{Action: ha.ScanWAL})
	eventually.True(b.t, "the position is reported", func() bool {
		b.task.View.Postgres = s.Observe(b.ctx).PostgresStatus
		return b.task.View.Postgres.Position.Known()
	})
	if now := b.task.View.Postgres; now.State != ha.Running || !now.NeedsWAL || now.Primary || now.Upstream != "" {
		t.Fatalf("%+v", now)
	}
	b.do(s, ha.Step{Action: ha.RecordPromise, Epoch: 2})
	b.do(s, ha.Step{Action: ha.Promote, Epoch: 2, Timeline: 4})
	if now := s.Observe(b.ctx); !now.Primary || now.NeedsWAL || now.Timeline != 4 || now.Promoted == nil {
		t.Errorf("%+v", now)
	}
}
