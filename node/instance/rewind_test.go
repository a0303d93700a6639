package instance

import (
	"testing"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestARewindIsNotedWhenItBegins: a source that is gone before has ruined nothing, and no life is lost with it.
func TestARewindIsNotedWhenItBegins(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	task := b.task
	task.Step = ha.Step{Do: ha.Rewind, Epoch: 3, Timeline: 2}
	task.View.Source = &ha.Source{Incarnation: "bbbbbbbb", Epoch: 3, Timeline: 2, Address: "127.0.0.1", Port: freePort(t)}
	if err := s.Do(b.ctx, task); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("from nobody: %v", err)
	}
	if o := s.Observe(b.ctx); o.State != ha.Down || o.Local.Rewinding != 0 {
		t.Errorf("it is %s, and being rewound in epoch %d", o.State, o.Local.Rewinding)
	}
	b.do(s, ha.Step{Do: ha.Start})
}
