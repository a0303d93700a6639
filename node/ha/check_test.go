package ha_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// fault makes a valid decision invalid by modifying it or its View.
type fault struct {
	name   string
	inject func(v *ha.View, next *model.Leadership)
}

// buildView returns the View produced by the given script commands.
func buildView(t *testing.T, commands ...string) ha.View {
	s := &script{t: t}
	s.reset()
	for _, c := range commands {
		words := strings.Fields(c)
		s.run(words[0], words[1:])
	}
	return s.view
}

// checkRejects asserts that Check accepts the decision and rejects it after each fault.
func checkRejects(t *testing.T, view func() ha.View, faults []fault) {
	t.Helper()
	v := view()
	d := ha.Decide(v)
	if err := ha.Check(v, d); err != nil || d.Next == nil {
		t.Fatalf("valid decision: %v, %v", describe(v, d), err)
	}
	for _, p := range faults {
		v := view()
		d := ha.Decide(v)
		p.inject(&v, d.Next)
		if ha.Check(v, d) == nil {
			t.Errorf("Check accepted fault %q", p.name)
		}
	}
}

func TestCheckCatchesWrongChoices(t *testing.T) {
	recruited := func() ha.View {
		return buildView(t,
			"spec acks=1 instances=3",
			"leadership epoch=2 phase=recruiting ruleprimary=a rule=1:bc next=1:b version=3 steady=1",
			"timeline 1 steady a epoch=1",
			"a: age=3s",
			"b: promise=2:1@500",
			"c: promise=2:1@480")
	}
	checkRejects(t, recruited, []fault{
		{"one recruit too few", func(v *ha.View, _ *model.Leadership) { v.Members[2].Report.Promise = nil }},
		{"unreachable recruit", func(v *ha.View, _ *model.Leadership) { v.Members[2].Age = ha.StandbyTimeout }},
		{"a recruit of an older epoch", func(v *ha.View, _ *model.Leadership) {
			v.Members[2].Report.Promise.Epoch = 1
		}},
		{"a foreign recruit", func(v *ha.View, _ *model.Leadership) { v.Members[2].Report.Promise.Foreign = true }},
		{"not the furthest", func(_ *ha.View, l *model.Leadership) { l.Primary = incarnation("c") }},
		{"chosen without a promise", func(_ *ha.View, l *model.Leadership) { l.Primary = incarnation("a") }},
		{"the pending change forgotten", func(_ *ha.View, l *model.Leadership) { l.NextRule, l.Joint = nil, nil }},
		{"half of the pending change forgotten", func(_ *ha.View, l *model.Leadership) { l.Joint = nil }},
		{"Acks raised, so that fewer are enough", func(_ *ha.View, l *model.Leadership) { l.Rule.Acks = 2 }},
		{"a standby forgotten", func(_ *ha.View, l *model.Leadership) { l.Rule.Standbys = incarnations("b") }},
		{"the joint without a standby", func(_ *ha.View, l *model.Leadership) { l.Joint.Standbys = incarnations("b") }},
		{"the joint waits for more", func(_ *ha.View, l *model.Leadership) { l.Joint.Acks = 2 }},
		{"the rule of another primary", func(_ *ha.View, l *model.Leadership) { l.Rule.Primary = incarnation("b") }},
		{"a timeline number given twice", func(_ *ha.View, l *model.Leadership) { l.History[1].Timeline = 1 }},
		{"no timeline number", func(_ *ha.View, l *model.Leadership) { l.History = nil }},
		{"timeline reassigned", func(_ *ha.View, l *model.Leadership) { l.History[0].Primary = incarnation("b") }},
		{"an older epoch", func(_ *ha.View, l *model.Leadership) { l.Epoch = 1 }},
		{"an epoch too far", func(_ *ha.View, l *model.Leadership) { l.Epoch = 4 }},
		{"an older version", func(_ *ha.View, l *model.Leadership) { l.NextRule.Version = 3 }},
		{"steady at once", func(_ *ha.View, l *model.Leadership) { l.Phase = model.Steady }},
		{"different system identifier", func(_ *ha.View, l *model.Leadership) { l.SystemID = "8" }},
		{"another mode", func(_ *ha.View, l *model.Leadership) { l.Mode = model.Lease }},
		{"a steady epoch invented", func(_ *ha.View, l *model.Leadership) { l.SteadyEpoch = 2 }},
	})
}

func TestCheckCatchesWrongSwitchovers(t *testing.T) {
	stopped := func() ha.View {
		return buildView(t,
			"spec acks=1 instances=3",
			"leadership epoch=2 phase=recruiting ruleprimary=a rule=1:bc version=3 steady=1",
			"timeline 1 steady a epoch=1",
			"switchover from=a to=b within=10s prepared",
			"a: state=down stopped=2:1@560",
			"b: end=1@5d8 replayed=5d8",
			"c: end=1@5d8 replayed=5d8")
	}
	checkRejects(t, stopped, []fault{
		{"old primary still serving", func(v *ha.View, _ *model.Leadership) { v.Members[0].Report.StoppedAt = nil }},
		{"it stopped in another epoch", func(v *ha.View, _ *model.Leadership) {
			v.Members[0].Report.StoppedAt.Epoch = 1
		}},
		{"wrong instance stopped", func(v *ha.View, _ *model.Leadership) {
			v.Leadership.Rule.Primary = incarnation("c")
		}},
		{"the last record was not replayed", func(v *ha.View, _ *model.Leadership) {
			v.Members[1].Report.Replayed = 0x560
		}},
		{"another timeline", func(v *ha.View, _ *model.Leadership) { v.Members[1].Report.End.Timeline = 2 }},
		{"wrong target", func(_ *ha.View, l *model.Leadership) { l.Primary = incarnation("c") }},
		{"the old primary resumes", func(_ *ha.View, l *model.Leadership) {
			l.Phase, l.Primary = model.Steady, incarnation("a")
		}},
	})
}

func TestCheckCatchesWrongPromotions(t *testing.T) {
	promoted := func() ha.View {
		return buildView(t,
			"spec acks=1 instances=3 strict",
			"leadership epoch=2 phase=promoting primary=b ruleprimary=a rule=1:bc version=3 steady=1",
			"timeline 1 steady a epoch=1",
			"timeline 2 allocated b epoch=2 parent=1@0",
			"a: age=3s",
			"c:",
			"b: promoted=2:2@600 parent=1@500 senders=c@2:600")
	}
	checkRejects(t, promoted, []fault{
		{"no followers", func(v *ha.View, _ *model.Leadership) { v.Members[2].Report.Senders = nil }},
		{"follower in another epoch", func(v *ha.View, _ *model.Leadership) {
			v.Members[2].Report.Senders[0].Epoch = 1
		}},
		{"not flushed", func(v *ha.View, _ *model.Leadership) { v.Members[2].Report.Senders[0].Flushed-- }},
		{"promoted in another epoch", func(v *ha.View, _ *model.Leadership) { v.Members[2].Report.Promoted.Epoch = 1 }},
		{"Acks lowered although strict", func(_ *ha.View, l *model.Leadership) {
			l.Rule.Acks, l.Rule.Standbys = 0, nil
		}},
		{"unverified standby", func(_ *ha.View, l *model.Leadership) { l.Rule.Standbys = incarnations("ac") }},
		{"itself as a standby", func(_ *ha.View, l *model.Leadership) { l.Rule.Standbys = incarnations("bc") }},
		{"the rule of the old primary", func(_ *ha.View, l *model.Leadership) { l.Rule.Primary = incarnation("a") }},
		{"another primary than the one promoted", func(_ *ha.View, l *model.Leadership) {
			l.Primary = incarnation("c")
		}},
		{"more acknowledgements than standbys", func(_ *ha.View, l *model.Leadership) { l.Rule.Acks = 2 }},
		{"an older version", func(_ *ha.View, l *model.Leadership) { l.Rule.Version = 2 }},
		{"the next epoch at once", func(_ *ha.View, l *model.Leadership) { l.Epoch, l.SteadyEpoch = 3, 3 }},
	})
}

func TestCheckCatchesWrongRules(t *testing.T) {
	changing := func() ha.View {
		return buildView(t,
			"spec acks=1 instances=3",
			"leadership epoch=1 phase=steady primary=a rule=1:bc next=1:b version=3",
			"a: primary open confirmed=1:4 senders=b@1:500",
			"b:",
			"c: age=3s")
	}
	checkRejects(t, changing, []fault{
		{"not confirmed", func(v *ha.View, _ *model.Leadership) { v.Members[0].Report.Confirmed = nil }},
		{"an older version confirmed", func(v *ha.View, _ *model.Leadership) {
			v.Members[0].Report.Confirmed.Version = 3
		}},
		{"confirmed in another epoch", func(v *ha.View, _ *model.Leadership) {
			v.Members[0].Report.Confirmed.Epoch = 2
		}},
		{"another rule than the confirmed one", func(_ *ha.View, l *model.Leadership) {
			l.Rule.Standbys = incarnations("c")
		}},
		{"an older rule", func(_ *ha.View, l *model.Leadership) { l.Rule.Version = 3 }},
		{"another primary", func(_ *ha.View, l *model.Leadership) { l.Primary = incarnation("b") }},
		{"the next epoch while steady", func(_ *ha.View, l *model.Leadership) { l.Epoch = 2 }},
	})
	strict := func() ha.View {
		return buildView(t,
			"spec acks=1 instances=4 strict",
			"leadership epoch=1 phase=steady primary=a rule=1:bc version=3",
			"a: primary open senders=b@1:500",
			"b:",
			"c: age=3s")
	}
	checkRejects(t, strict, []fault{
		{"Acks lowered although strict", func(_ *ha.View, l *model.Leadership) {
			l.NextRule.Acks, l.NextRule.Standbys, l.Joint.Acks = 0, nil, 0
		}},
		{"rule changed without confirmation", func(_ *ha.View, l *model.Leadership) {
			l.Rule, l.NextRule, l.Joint = *l.NextRule, nil, nil
		}},
		{"a joint that waits for more than the old rule", func(_ *ha.View, l *model.Leadership) { l.Joint.Acks = 2 }},
		{"joint rule omits the leaving standby", func(_ *ha.View, l *model.Leadership) {
			l.Joint.Standbys = incarnations("b")
		}},
	})
}

func TestCheckCatchesWrongResumes(t *testing.T) {
	resuming := func() ha.View {
		return buildView(t,
			"spec acks=1 instances=3",
			"leadership epoch=2 phase=recruiting ruleprimary=a rule=1:bc next=1:b version=3 steady=1",
			"timeline 1 steady a epoch=1",
			"a: primary open",
			"b:",
			"c:")
	}
	checkRejects(t, resuming, []fault{
		{"resuming clears the joint", func(_ *ha.View, l *model.Leadership) { l.NextRule, l.Joint = nil, nil }},
		{"resumed after a successor was elected", func(v *ha.View, l *model.Leadership) {
			chosen := model.TimelineRecord{
				Timeline: 2,
				Epoch:    2,
				Primary:  incarnation("b"),
				State:    model.TimelineFailed,
			}
			v.Leadership.History = append(v.Leadership.History, chosen)
			l.History = append(l.History, chosen)
		}},
		{"another resumes", func(_ *ha.View, l *model.Leadership) { l.Primary = incarnation("b") }},
		{"a lost incarnation forgotten", func(v *ha.View, _ *model.Leadership) {
			v.Leadership.Joint.Lost = incarnations("d")
		}},
	})
}
