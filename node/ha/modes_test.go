package ha_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// A change between two non-empty rules terminates and never passes through an empty rule.
func TestRuleChangeStaysSynchronous(t *testing.T) {
	all := []model.Incarnation{"bbbbbbbb", "cccccccc", "dddddddd", "eeeeeeee", "ffffffff"}
	proptest.Check(t, func(t *rapid.T) {
		some := func(what string) (incarnations []model.Incarnation) {
			for _, incarnation := range all {
				if rapid.Bool().Draw(t, what+string(incarnation)) {
					incarnations = append(incarnations, incarnation)
				}
			}
			if len(incarnations) == 0 {
				incarnations = all[:1]
			}
			return incarnations
		}
		from := model.SyncRule{Primary: "aaaaaaaa", Standbys: some("from ")}
		from.Acks = rapid.IntRange(1, len(from.Standbys)).Draw(t, "acks before")
		wanted := some("wanted ")
		acks := rapid.IntRange(1, len(wanted)).Draw(t, "acks wanted")
		for step := 0; ; step++ {
			next, change := ha.NextRuleStep(from, wanted, acks, false)
			if !change {
				break
			}
			if next.Acks == 0 {
				t.Fatalf("empty rule between %v and %d of %v", from, acks, wanted)
			}
			if from = next; step > 30 {
				t.Fatalf("does not terminate: %v towards %d of %v", from, acks, wanted)
			}
		}
		if !slices.Equal(from.Standbys, wanted) || from.Acks != acks {
			t.Fatalf("got %v, want %d of %v", from, acks, wanted)
		}
	})
}

// The mode never changes while commits may wait for standbys, nor to lease mode without a lease.
func TestModeChangeRequiresEmptyRule(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		mode := rapid.SampledFrom([]model.Mode{model.Quorum, model.Lease})
		l := model.Leadership{
			Cluster:     "shop",
			Mode:        mode.Draw(t, "mode"),
			Epoch:       3,
			SteadyEpoch: 3,
			Phase:       model.Steady,
			Primary:     "aaaaaaaa",
			Serving:     true,
			Rule:        model.SyncRule{Primary: "aaaaaaaa", Version: 5},
		}
		if l.Mode == model.Quorum && rapid.Bool().Draw(t, "rule") {
			l.Rule.Standbys, l.Rule.Acks = []model.Incarnation{"bbbbbbbb"}, 1
		}
		if l.Mode == model.Quorum && rapid.Bool().Draw(t, "requested") {
			l.NextMode = model.Lease
		}
		if l.Rule.Acks > 0 && rapid.Bool().Draw(t, "being emptied") {
			next := model.SyncRule{Primary: "aaaaaaaa", Version: 6}
			joint := ha.JointRule(l.Rule, next)
			l.NextRule, l.Joint = &next, &joint
		}
		v := ha.View{Leadership: l, Spec: ha.Spec{Instances: 2, Mode: mode.Draw(t, "spec")}}
		if v.Spec.Mode == model.Quorum {
			v.Spec.Acks = 1
		}
		primary := ha.Report{
			Incarnation: "aaaaaaaa",
			State:       ha.Running,
			Primary:     true,
			Open:        true,
			Epoch:       3,
			Leased:      rapid.Bool().Draw(t, "leased"),
			Guarded:     rapid.Bool().Draw(t, "guarded"),
			Armed:       rapid.Bool().Draw(t, "armed"),
			Senders:     []ha.WALSender{{Incarnation: "bbbbbbbb", Epoch: 3, Streaming: true}},
		}
		v.Members = []ha.Member{
			{Incarnation: "aaaaaaaa", Report: primary},
			{Incarnation: "bbbbbbbb", Report: ha.Report{Incarnation: "bbbbbbbb", State: ha.Running, Epoch: 3}},
		}
		d := ha.Decide(v)
		if err := ha.Check(v, d); err != nil {
			t.Fatal(err)
		}
		if d.Next == nil || d.Next.Mode == l.Mode {
			return
		}
		if l.Rule.Acks > 0 || d.Next.NextRule != nil ||
			d.Next.Mode == model.Lease && (!primary.Leased || primary.Guarded && !primary.Armed) {
			t.Fatalf("%s mode although %+v", d.Next.Mode, primary)
		}
	})
}

// Commits may wait for a leaving standby until it is out of the sync rule, so it must be able to reconnect.
func TestLeavingSyncStandbyKeepsSlot(t *testing.T) {
	rule := model.SyncRule{Primary: "aaaaaaaa", Standbys: []model.Incarnation{"bbbbbbbb"}, Acks: 1, Version: 3}
	v := ha.InstanceView{
		Self:       model.Instance{Incarnation: "aaaaaaaa"},
		Leadership: model.Leadership{Epoch: 1, Phase: model.Steady, Primary: "aaaaaaaa", Rule: rule},
		Members: []model.Instance{
			{Incarnation: "aaaaaaaa"},
			{Incarnation: "bbbbbbbb", Desired: model.DesiredRemoved},
			{Incarnation: "cccccccc", Desired: model.DesiredRemoved},
		},
		Postgres: ha.PostgresStatus{
			Directory: ha.ReadyDirectory,
			State:     ha.Running,
			Primary:   true,
			Open:      true,
			Confirmed: &ha.Confirmation{Epoch: 1, Version: 3},
		},
	}
	steps := ha.Act(v)
	if len(steps) != 1 || steps[0].Action != ha.ReconcileSlots ||
		!slices.Equal(steps[0].Slots, []string{"pgctl_bbbbbbbb"}) {
		t.Errorf("%+v", steps)
	}
}

// A primary whose required guard is down must be replaced and must not resume, since nothing would stop it
// when its lease expires.
func TestPrimaryFailsWithoutRequiredGuard(t *testing.T) {
	rule := model.SyncRule{Primary: "aaaaaaaa", Version: 1}
	guard := &ha.GuardState{Required: true, Failure: "it does not answer", FailingFor: ha.GuardTimeout + time.Second}
	for _, l := range []model.Leadership{
		{Mode: model.Lease, Phase: model.Steady, Epoch: 1, Primary: "aaaaaaaa", Rule: rule},
		{Mode: model.Lease, Phase: model.Recruiting, Epoch: 2, SteadyEpoch: 1, Rule: rule},
	} {
		pg := ha.PostgresStatus{
			Directory: ha.ReadyDirectory,
			State:     ha.Running,
			Primary:   true,
			Open:      true,
			Guard:     guard,
		}
		v := ha.InstanceView{Self: model.Instance{Incarnation: "aaaaaaaa"}, Leadership: l, Postgres: pg}
		r := ha.NewReport(v, ha.Observation{PostgresStatus: pg}, ha.Activity{})
		if !strings.Contains(r.Failure, "guard") {
			t.Errorf("%s: Failure = %q, want a guard failure", l.Phase, r.Failure)
		}
	}
}
