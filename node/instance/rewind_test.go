package instance

import (
	"testing"

	"github.com/pgctl/pgctl/internal/testport"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// A rewind whose source is unreachable has changed nothing, so the data directory must remain usable.
func TestUnreachableRewindSourceLeavesDataUsable(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	task := b.task
	task.Step = ha.Step{Action: ha.Rewind, Epoch: 3, Timeline: 2}
	task.View.Source = &ha.Source{
		Incarnation: "bbbbbbbb", Epoch: 3, Timeline: 2, Address: "127.0.0.1", Port: testport.Reserve(t),
	}
	if err := s.Do(b.ctx, task); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("rewind from an unreachable source: %v", err)
	}
	if o := s.Observe(b.ctx); o.State != ha.Down || o.Local.RewindEpoch != 0 {
		t.Errorf("state = %s, rewind epoch = %d", o.State, o.Local.RewindEpoch)
	}
	b.do(s, ha.Step{Action: ha.Start})
}
