package ha_test

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// For arbitrary reports, Decide is deterministic, does not modify its View, passes Check and preserves the
// invariants.
func TestDecisions(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		v := drawView(t)
		before, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		d := ha.Decide(v)
		if after, _ := json.Marshal(v); string(after) != string(before) {
			t.Fatalf("Decide changed its View:\n%s\n%s", before, after)
		}
		var again ha.View
		if err := json.Unmarshal(before, &again); err != nil {
			t.Fatal(err)
		}
		if e := ha.Decide(again); !reflect.DeepEqual(d, e) {
			t.Fatalf("two decisions on one View: %v and %v", describe(v, d), describe(v, e))
		}
		if err := ha.Check(v, d); err != nil {
			t.Fatalf("%v: %v", err, describe(v, d))
		}
		if d.Next != nil {
			checkDecision(t, v, d)
		}
	})
}

func checkDecision(t *rapid.T, v ha.View, d ha.Decision) {
	old, next := v.Leadership, *d.Next
	if len(d.Events) == 0 {
		t.Fatalf("change without an event: %v", describe(v, d))
	}
	if next.Epoch < old.Epoch || next.EffectiveRule().Version < old.EffectiveRule().Version {
		t.Fatalf("epoch or rule version decreased: %v", describe(v, d))
	}
	if reflect.DeepEqual(old, next) {
		t.Fatalf("a commit that changes nothing: %v", describe(v, d))
	}
	if v.Spec.Strict && old.Mode == model.Quorum &&
		next.EffectiveRule().Acks < min(old.Rule.Acks, old.EffectiveRule().Acks, v.Spec.Acks) {
		t.Fatalf("a strict cluster lowers Acks: %v", describe(v, d))
	}
	lossy := old.Switchover != nil && old.Switchover.Lossy
	if old.Phase == model.Recruiting && next.Phase == model.Promoting && old.Mode == model.Quorum && !lossy {
		promised := ha.IncarnationSet{}
		for _, m := range v.Members {
			if p := m.Report.Promise; m.Age <= ha.ContactTimeout && p != nil && p.Epoch == old.Epoch && !p.Foreign {
				promised[m.Incarnation] = true
			}
		}
		if binding := ha.ElectionRule(&old); !safe(binding, promised) {
			t.Fatalf("%s can acknowledge commits without any recruit: %v", ruleText(&binding), describe(v, d))
		}
	}
	if old.Paused && old.Phase == model.Steady && next.Phase == model.Recruiting && v.Request == nil {
		t.Fatalf("a paused cluster changes its primary: %v", describe(v, d))
	}
}

// With unchanging reports, decisions reach a fixed point.
func TestDecisionsConverge(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		v := drawView(t)
		var past []string
		for range 24 {
			d := ha.Decide(v)
			if d.Rejection != nil || d.Accepted {
				v.Request = nil
			} else if d.Next == nil {
				return
			}
			if d.Next != nil {
				past = append(past, describe(v, d)...)
				if d.Next.Epoch != v.Leadership.Epoch || d.Next.Phase != v.Leadership.Phase {
					v.PhaseAge = 0
				}
				v.Leadership = *d.Next
			}
		}
		t.Fatalf("no fixed point: %v", past)
	})
}

func TestInvalidInputDoesNotPanic(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		v := drawView(t)
		garble(t, &v)
		d := ha.Decide(v)
		_ = ha.Check(v, d)
		next := drawView(t).Leadership
		garbled := ha.View{Leadership: next}
		garble(t, &garbled)
		_ = ha.Check(v, ha.Decision{Next: &garbled.Leadership})
		_ = ha.Act(drawInstanceView(t, v))
	})
}

func garble(t *rapid.T, v *ha.View) {
	l := &v.Leadership
	corrupt := func(what string) bool { return rapid.IntRange(0, 2).Draw(t, "corrupt "+what) == 0 }
	if corrupt("phase") {
		l.Phase = rapid.SampledFrom([]model.Phase{"", "x", model.Bootstrapping, model.Promoting, model.Recruiting}).
			Draw(t, "phase")
	}
	if corrupt("primary") {
		l.Primary = rapid.SampledFrom([]model.Incarnation{"", "x", incarnation("z")}).Draw(t, "primary")
	}
	if corrupt("history") {
		l.History = nil
	}
	if corrupt("rule") {
		l.Rule = model.SyncRule{
			Acks:     rapid.IntRange(-2, 9).Draw(t, "acks"),
			Standbys: incarnations("aab"),
			Lost:     incarnations("bq"),
		}
	}
	if corrupt("next") {
		l.NextRule = &model.SyncRule{Acks: -1}
	}
	if corrupt("joint") {
		l.Joint = nil
	}
	if corrupt("members") && len(v.Members) > 0 {
		v.Members = append(v.Members, v.Members[0])
		v.Members[0].Incarnation = ""
		v.Members[0].Age = -time.Second
		v.Members[0].Removals = 1000
	}
	if corrupt("switchover") {
		l.Switchover = &model.Switchover{}
	}
}

func drawInstanceView(t *rapid.T, v ha.View) ha.InstanceView {
	states := []ha.State{ha.Running, ha.Absent, ha.Down, ha.Starting, ""}
	view := ha.InstanceView{
		Self: model.Instance{
			Incarnation: rapid.SampledFrom(allIncarnations).Draw(t, "self"),
			Desired:     model.DesiredRunning,
		},
		Leadership: v.Leadership,
		Postgres: ha.PostgresStatus{
			Directory:  ha.ReadyDirectory,
			State:      rapid.SampledFrom(states).Draw(t, "own state"),
			Primary:    rapid.Bool().Draw(t, "own primary"),
			Open:       rapid.Bool().Draw(t, "own open"),
			Position:   drawPosition(t, "own"),
			ReplayDone: rapid.Bool().Draw(t, "at end"),
		},
		Local: ha.Local{Promise: model.Epoch(rapid.IntRange(0, 6).Draw(t, "own promise"))},
	}
	if rapid.Bool().Draw(t, "has source") {
		view.Source = &ha.Source{Incarnation: v.Leadership.Primary, Epoch: v.Leadership.Epoch, Timeline: 3, End: 0x600}
	}
	return view
}
