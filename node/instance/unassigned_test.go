package instance

import (
	"testing"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestARunningLifeOutranksAnOlderStore: a restored store names a former life of the instance. The one that
// runs may be what applications work with, and is not stopped for that.
func TestARunningLifeOutranksAnOlderStore(t *testing.T) {
	b := newBench(t)
	s := b.started(true)
	b.do(s, ha.Step{Do: ha.PromiseTo, Epoch: 5})
	l := model.Leadership{Cluster: "shop", SystemID: s.local.SystemID, Epoch: 5, Phase: model.Unknown}
	b.around.Leadership = func(string) (model.Leadership, bool) { return l, true }
	b.self.Incarnation = "bbbbbbbb"
	for _, older := range []model.Leadership{l, {Cluster: "shop", SystemID: l.SystemID, Epoch: 4, Phase: model.Steady}} {
		if l = older; l.Phase == model.Steady { // beside a proven leader a pledge is not enough: it has to have led
			if err := s.noteLocal(func(own *ha.Local) { own.Rule = &ha.RuleMark{Epoch: 5} }); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := Open(b.around, b.self, b.task.Cluster); model.CodeOf(err) != model.CodeRefused || !runsIn(s.pg.Dir()) {
			t.Fatalf("epoch %d, %s: %v; runs: %v", l.Epoch, l.Phase, err, runsIn(s.pg.Dir()))
		}
	}
	l.Epoch = 6 // an operator said who leads: what this life knows is part of the past
	b.employ()
	if runsIn(s.pg.Dir()) {
		t.Error("the former life runs on")
	}
}
