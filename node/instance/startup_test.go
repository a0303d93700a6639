package instance

import (
	"context"
	"testing"

	"github.com/pgctl/pgctl/node/ha"
)

// TestAServerThatTakesNoSessionsTakesPart: a leader crashes while a transaction with many subtransactions is open. As a
// standby without upstream it lets nobody in, not even its agent, and yet it pledges, and can be promoted.
func TestAServerThatTakesNoSessionsTakesPart(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	batch, err := s.pg.Connect(b.ctx, "postgres")
	if err != nil {
		t.Fatal(err)
	}
	defer batch.Close(context.WithoutCancel(b.ctx))
	if _, err := batch.Exec(b.ctx, `create table public.t (x int); begin; do $$ begin for i in 1..100 loop
		begin insert into public.t values (i); exception when others then null; end; end loop; end $$`); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Do: ha.Checkpoint})
	if err := s.pg.KillAll(b.ctx); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Do: ha.Start, Standby: true})
	b.eventually("it is not seen to starve", func() bool { return s.Observe(b.ctx).Starved > 0 })
	b.do(s, ha.Step{Do: ha.ReadLog})
	b.eventually("where its log ends is not known", func() bool {
		b.task.View.Server = s.Observe(b.ctx).Server
		return b.task.View.Server.Position.Known()
	})
	if now := b.task.View.Server; now.State != ha.Running || !now.Unasked || now.Primary || now.Upstream != "" {
		t.Fatalf("%+v", now)
	}
	b.do(s, ha.Step{Do: ha.PromiseTo, Epoch: 2})
	b.do(s, ha.Step{Do: ha.Promote, Epoch: 2, Timeline: 4})
	if now := s.Observe(b.ctx); !now.Primary || now.Unasked || now.Timeline != 4 || now.Promoted == nil {
		t.Errorf("%+v", now)
	}
}
