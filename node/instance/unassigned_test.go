package instance

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// A restored store assigns an earlier incarnation. The running one may be in use by applications and must not
// be stopped.
func TestRunningIncarnationSurvivesStoreRestore(t *testing.T) {
	b := newFixture(t)
	s := b.start(true)
	b.do(s, ha.Step{Action: ha.RecordPromise, Epoch: 5})
	l := model.Leadership{Cluster: "shop", SystemID: s.state.snapshot().local.SystemID, Epoch: 5, Phase: model.Unknown}
	b.deps.Leadership = func(string) (model.Leadership, bool) { return l, true }
	b.self.Incarnation = "bbbbbbbb"
	steady := model.Leadership{Cluster: "shop", SystemID: l.SystemID, Epoch: 4, Phase: model.Steady}
	for _, older := range []model.Leadership{l, steady} {
		l = older
		if l.Phase == model.Steady { // once a primary is established, only a former primary is kept
			if err := s.state.updateLocal(func(own *ha.Local) { own.Rule = &ha.RuleVersion{Epoch: 5} }); err != nil {
				t.Fatal(err)
			}
		}
		_, err := Open(b.deps, b.self, b.task.Cluster)
		if model.CodeOf(err) != model.CodeRefused || !isRunning(s.pg.Dir()) {
			t.Fatalf("epoch %d, %s: %v; runs: %v", l.Epoch, l.Phase, err, isRunning(s.pg.Dir()))
		}
	}
	l.Epoch = 6 // an operator has chosen a primary, which supersedes this incarnation
	b.open()
	if isRunning(s.pg.Dir()) {
		t.Error("superseded incarnation is still running")
	}
}

// A drain can unassign a former primary while it starts as a standby.
func TestStopOfUnassignedStandbyIsNoWarning(t *testing.T) {
	for name, want := range map[string]model.Severity{"standby": model.SeverityInfo, "primary": model.SeverityWarning} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t)
			s := b.start(name == "standby")
			var got model.Event
			j := Janitor{Deps: b.deps}
			j.Deps.RecordEvent = func(e model.Event) { got = e }

			j.stopIncarnation(b.ctx, s.pg.Dir(), s.state.snapshot().local)
			if isRunning(s.pg.Dir()) || got.Kind != model.EventInstanceStopped || got.Severity != want {
				t.Errorf("running: %v; event: %+v", isRunning(s.pg.Dir()), got)
			}
		})
	}
}
