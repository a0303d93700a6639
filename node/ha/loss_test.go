package ha_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestStandbyNeedsRemovedWAL: its slot was lost, and the leader let go of log that it would
// need. It asks again as long as nothing comes, and says then why only a copy helps.
func TestStandbyNeedsRemovedWAL(t *testing.T) {
	obs := ha.Observed{Server: ha.Server{
		Directory: ha.ReadyDirectory, State: ha.Running, Timeline: 1, Replayed: 0x300, AtEnd: true, Upstream: "pgctl.bbbbbbbb@2",
	}}
	view := ha.InstanceView{
		Self: model.Instance{Incarnation: "bbbbbbbb"}, Server: obs.Server,
		Leadership: model.Leadership{Epoch: 2, Phase: model.Steady, Primary: "aaaaaaaa"},
	}
	source := ha.Source{Incarnation: "aaaaaaaa", Epoch: 2, Timeline: 1, Checkpoint: 1, End: 0x900}
	var s ha.Sourcing
	s.Take(&view, &source)
	if ask, _ := s.Look(&view); !ask || view.Source == nil {
		t.Fatalf("nothing comes, but it does not ask again (%v)", view.Source)
	}
	for _, c := range []struct {
		oldest, replayed model.LSN
		receiver         string
		lost             bool
	}{{0, 0x300, "", false}, {0x300, 0x300, "", false}, {0x400, 0x300, "", true}, {0x400, 0x300, "b@2", false}, {0x400, 0, "", false}} {
		source.Oldest, obs.Replayed, obs.Receiver = c.oldest, c.replayed, c.receiver
		if reason := ha.IncarnationLost(view, obs, ""); (reason != "") != c.lost || c.lost && !strings.Contains(reason, "0/400") {
			t.Errorf("%+v: %q", c, reason)
		}
	}
	source.Oldest, obs.Replayed, obs.Receiver, obs.Restores = 0x400, 0x300, "", true
	if reason := ha.IncarnationLost(view, obs, ""); reason != "" {
		t.Errorf("the archive was not asked for what the leader has let go of: %s", reason)
	}
	view.Server.Receiver = "pgctl.bbbbbbbb@2"
	if ask, _ := s.Look(&view); ask {
		t.Error("it streams, and asks all the same")
	}
}

// TestRewoundStandbyNeedsRemovedWAL: it needs its source's log to be consistent, and takes no sessions before.
func TestRewoundStandbyNeedsRemovedWAL(t *testing.T) {
	for ends, lost := range map[model.LSN]bool{0: false, 0x300: true, 0x400: false, 0x500: false} {
		obs := ha.Observed{Server: ha.Server{Directory: ha.ReadyDirectory, State: ha.Starting}, Ends: ends}
		view := ha.InstanceView{Source: &ha.Source{Incarnation: "aaaaaaaa", Oldest: 0x400}, Leadership: model.Leadership{Primary: "aaaaaaaa"}}
		if reason := ha.IncarnationLost(view, obs, ""); (reason != "") != lost || lost && !strings.Contains(reason, "0/300") {
			t.Errorf("its log ends at %s: %q", ends, reason)
		}
	}
}

// TestRestartIsNotFailure: a step has it down for a moment. One that ended after the last look
// leaves a look that is too old to say anything.
func TestRestartIsNotFailure(t *testing.T) {
	obs := ha.Observed{Server: ha.Server{Directory: ha.ReadyDirectory, State: ha.Down, Crashed: true}}
	for _, c := range []struct {
		step   *ha.Step
		busy   string
		failed bool
	}{
		{nil, "", true},
		{nil, "looking again", false},
		{&ha.Step{Do: ha.Promote}, "promote", true},
		{&ha.Step{Do: ha.Confirm}, "", true},
		{&ha.Step{Do: ha.Start, Standby: true}, "start", false},
		{&ha.Step{Do: ha.Detach}, "detach", false},
		{&ha.Step{Do: ha.Follow}, "follow", false},
	} {
		view := ha.InstanceView{Server: ha.Server{Busy: c.busy}}
		if r := ha.Describe(view, obs, ha.Doing{Step: c.step}); (r.Failed != "") != c.failed {
			t.Errorf("%+v: reported %q", c, r.Failed)
		}
	}
}

// TestUnfinishedRewind: once its source is deposed, and also while another is elected. An operator who
// wanted it to lead would wait for ever. One that is done may still become consistent.
func TestUnfinishedRewind(t *testing.T) {
	for _, c := range []struct {
		phase   model.Phase
		epoch   model.Epoch
		rewound bool
		lost    bool
	}{
		{model.Steady, 2, false, false},
		{model.Steady, 3, false, true},
		{model.Promoting, 3, true, true},
		{model.Recruiting, 3, false, true},
		{model.Recruiting, 3, true, false},
	} {
		l := model.Leadership{Epoch: c.epoch, Phase: c.phase}
		if reason := ha.UnfinishedRewind(l, ha.Local{Rewinding: 2, Rewound: c.rewound}); (reason != "") != c.lost {
			t.Errorf("%+v: %q", c, reason)
		}
	}
}

// TestReportAfterStoreRestore: after the store was restored, a standby that still replays has more than its end so far, and one whose
// rewind was interrupted has nothing that could be led with.
func TestReportAfterStoreRestore(t *testing.T) {
	view := ha.InstanceView{Leadership: model.Leadership{Epoch: 3, Phase: model.Unknown}}
	end := model.Position{Timeline: 2, LSN: 0x500}
	obs := ha.Observed{Server: ha.Server{Directory: ha.ReadyDirectory, State: ha.Running}, End: end}
	if r := ha.Describe(view, obs, ha.Doing{}); r.End.Known() {
		t.Errorf("its log seems to end at %s", r.End)
	}
	obs.Position = end
	if r := ha.Describe(view, obs, ha.Doing{}); r.End != end {
		t.Errorf("its log ends at %s", r.End)
	}
	obs.State, obs.Local.Rewinding = ha.Down, 2
	if r := ha.Describe(view, obs, ha.Doing{}); r.State != ha.Making {
		t.Errorf("half rewound, it is %s", r.State)
	}
	obs.Local.Rewound = true
	if r := ha.Describe(view, obs, ha.Doing{}); r.State != ha.Down {
		t.Errorf("rewound, it may have acknowledged commits, and is %s", r.State)
	}
}

// TestNoRewindAfterAcceptedDataLoss: a led alone and died, and an operator had b lead. What only a has is not rewound away. Nor is what b
// and c acknowledged before the store was restored, which then had a go on.
func TestNoRewindAfterAcceptedDataLoss(t *testing.T) {
	const reason = "shop-b is the furthest"
	led := func(number, parent model.Timeline, reason string) model.TimelineRecord {
		return model.TimelineRecord{Timeline: number, Epoch: 3, Primary: "bbbbbbbb", Parent: parent, Switch: 0x500, State: model.TimelineSteady, Reason: reason}
	}
	fence := model.TimelineRecord{Timeline: 102, Epoch: 3, Primary: "bbbbbbbb", State: model.TimelineForeign}
	for _, c := range []struct {
		name    string
		own     model.Timeline
		primary model.Timeline
		history model.TimelineHistory
		after   []model.TimelineRecord
		lost    bool
	}{
		{"an election", 1, 2, model.TimelineHistory{{Timeline: 1, End: 0x500}}, []model.TimelineRecord{led(2, 1, reason)}, false},
		{"by hand", 1, 2, model.TimelineHistory{{Timeline: 1, End: 0x500}}, []model.TimelineRecord{led(2, 1, model.ReasonDataLossAccepted+": "+reason)}, true},
		{
			"somebody had promoted it before", 1, 3,
			model.TimelineHistory{{Timeline: 1, End: 0x500}, {Timeline: 2, End: 0x600}},
			[]model.TimelineRecord{led(3, 2, model.ReasonDataLossAccepted+": "+reason)},
			true,
		},
		{"the store was restored", 2, 1, nil, []model.TimelineRecord{fence}, true},
	} {
		obs := ha.Observed{Server: ha.Server{Directory: ha.ReadyDirectory, State: ha.Running, Timeline: c.own, Replayed: 0x900, AtEnd: true}}
		obs.Local.Mark = c.own
		view := ha.InstanceView{
			Self: model.Instance{Incarnation: "aaaaaaaa", Desired: model.DesiredRunning}, Server: obs.Server, Local: obs.Local,
			Source: &ha.Source{Incarnation: "bbbbbbbb", Epoch: 3, Timeline: c.primary, Checkpoint: c.primary, End: 0xa00, History: c.history},
			Leadership: model.Leadership{
				Epoch: 3, Phase: model.Steady, Primary: "bbbbbbbb",
				History: append([]model.TimelineRecord{{Timeline: 1, Epoch: 1, Primary: "aaaaaaaa", State: model.TimelineSteady}}, c.after...),
			},
		}
		got, rewound := ha.IncarnationLost(view, obs, ""), false
		for _, s := range ha.Act(view) {
			rewound = rewound || s.Do == ha.Rewind
		}
		if (got != "") != c.lost || rewound == c.lost {
			t.Errorf("%s: %q, rewound: %v", c.name, got, rewound)
		}
	}
}

// TestUnsyncedStateIsNotReported: a daemon was killed before its note of a pledge was synced, and the next one finds it.
func TestUnsyncedStateIsNotReported(t *testing.T) {
	for _, unsynced := range []bool{false, true} {
		pg := ha.Server{State: ha.Running, Confirmed: &ha.Confirmation{}, Promoted: &ha.Promotion{}}
		r := ha.Describe(ha.InstanceView{}, ha.Observed{Server: pg, Local: ha.Local{Promise: 2}, Unsynced: unsynced}, ha.Doing{})
		if (r.Promise == nil) != unsynced || (r.Confirmed == nil) != unsynced || (r.Promoted == nil) != unsynced || r.State != ha.Running {
			t.Errorf("unsynced: %v; %+v", unsynced, r)
		}
	}
}
