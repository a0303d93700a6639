package ha_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// The standby's slot was lost and the primary removed WAL that it needs. The agent keeps refreshing the
// Source while nothing streams, and then reports the incarnation as lost.
func TestStandbyNeedsRemovedWAL(t *testing.T) {
	obs := ha.Observed{Server: ha.Server{
		Directory: ha.ReadyDirectory,
		State:     ha.Running,
		Timeline:  1,
		Replayed:  0x300,
		AtEnd:     true,
		Upstream:  "pgctl.bbbbbbbb@2",
	}}
	view := ha.InstanceView{
		Self: model.Instance{Incarnation: "bbbbbbbb"}, Server: obs.Server,
		Leadership: model.Leadership{Epoch: 2, Phase: model.Steady, Primary: "aaaaaaaa"},
	}
	source := ha.Source{Incarnation: "aaaaaaaa", Epoch: 2, Timeline: 1, Checkpoint: 1, End: 0x900}
	var s ha.Sourcing
	s.Take(&view, &source)
	if ask, _ := s.Look(&view); !ask || view.Source == nil {
		t.Fatalf("no refresh although not streaming (source %v)", view.Source)
	}
	for _, c := range []struct {
		oldest, replayed model.LSN
		receiver         string
		lost             bool
	}{
		{0, 0x300, "", false},
		{0x300, 0x300, "", false},
		{0x400, 0x300, "", true},
		{0x400, 0x300, "b@2", false},
		{0x400, 0, "", false},
	} {
		source.Oldest, obs.Replayed, obs.Receiver = c.oldest, c.replayed, c.receiver
		reason := ha.IncarnationLost(view, obs, "")
		if (reason != "") != c.lost || c.lost && !strings.Contains(reason, "0/400") {
			t.Errorf("%+v: %q", c, reason)
		}
	}
	source.Oldest, obs.Replayed, obs.Receiver, obs.Restores = 0x400, 0x300, "", true
	if reason := ha.IncarnationLost(view, obs, ""); reason != "" {
		t.Errorf("lost although the archive may have the WAL: %s", reason)
	}
	view.Server.Receiver = "pgctl.bbbbbbbb@2"
	if ask, _ := s.Look(&view); ask {
		t.Error("refresh while streaming")
	}
}

// A rewound standby needs its source's WAL before it can accept connections.
func TestRewoundStandbyNeedsRemovedWAL(t *testing.T) {
	for ends, lost := range map[model.LSN]bool{0: false, 0x300: true, 0x400: false, 0x500: false} {
		obs := ha.Observed{
			Server: ha.Server{Directory: ha.ReadyDirectory, State: ha.Starting},
			Ends:   ends,
		}
		view := ha.InstanceView{
			Source:     &ha.Source{Incarnation: "aaaaaaaa", Oldest: 0x400},
			Leadership: model.Leadership{Primary: "aaaaaaaa"},
		}
		reason := ha.IncarnationLost(view, obs, "")
		if (reason != "") != lost || lost && !strings.Contains(reason, "0/300") {
			t.Errorf("WAL ends at %s: %q", ends, reason)
		}
	}
}

// PostgreSQL may be down during a step, including one that finished after the observation.
func TestRestartIsNotFailure(t *testing.T) {
	obs := ha.Observed{Server: ha.Server{
		Directory: ha.ReadyDirectory,
		State:     ha.Down,
		Crashed:   true,
	}}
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

// An unfinished rewind loses the incarnation as soon as an election starts; otherwise a manual failover to it
// would wait forever. After pg_rewind has completed, the instance may still become consistent.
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

// After a store restore, a standby reports no position while it replays, and a half-rewound one has no usable
// data.
func TestReportAfterStoreRestore(t *testing.T) {
	view := ha.InstanceView{Leadership: model.Leadership{Epoch: 3, Phase: model.Unknown}}
	end := model.Position{Timeline: 2, LSN: 0x500}
	obs := ha.Observed{Server: ha.Server{Directory: ha.ReadyDirectory, State: ha.Running}, End: end}
	if r := ha.Describe(view, obs, ha.Doing{}); r.End.Known() {
		t.Errorf("End = %s, want unknown", r.End)
	}
	obs.Position = end
	if r := ha.Describe(view, obs, ha.Doing{}); r.End != end {
		t.Errorf("End = %s, want the observed position", r.End)
	}
	obs.State, obs.Local.Rewinding = ha.Down, 2
	if r := ha.Describe(view, obs, ha.Doing{}); r.State != ha.Making {
		t.Errorf("half-rewound: State = %s, want initializing", r.State)
	}
	obs.Local.Rewound = true
	if r := ha.Describe(view, obs, ha.Doing{}); r.State != ha.Down {
		t.Errorf("rewound: State = %s, want down", r.State)
	}
}

// Commits left behind by a failover with data loss or by a store restore are not destroyed by a rewind.
func TestNoRewindAfterAcceptedDataLoss(t *testing.T) {
	const reason = "shop-b has the most WAL"
	fence := model.TimelineRecord{Timeline: 102, Epoch: 3, Primary: "bbbbbbbb", State: model.TimelineForeign}
	for _, c := range []struct {
		name    string
		own     model.Timeline
		primary model.Timeline
		history model.TimelineHistory
		after   []model.TimelineRecord
		lost    bool
	}{
		{
			"an election",
			1,
			2,
			model.TimelineHistory{{Timeline: 1, End: 0x500}},
			[]model.TimelineRecord{steadyTimeline(2, 1, reason)},
			false,
		},
		{
			"manual failover",
			1,
			2,
			model.TimelineHistory{{Timeline: 1, End: 0x500}},
			[]model.TimelineRecord{steadyTimeline(2, 1, model.ReasonDataLossAccepted+": "+reason)},
			true,
		},
		{
			"after an external promotion", 1, 3,
			model.TimelineHistory{{Timeline: 1, End: 0x500}, {Timeline: 2, End: 0x600}},
			[]model.TimelineRecord{steadyTimeline(3, 2, model.ReasonDataLossAccepted+": "+reason)},
			true,
		},
		{"the store was restored", 2, 1, nil, []model.TimelineRecord{fence}, true},
	} {
		obs := ha.Observed{Server: ha.Server{
			Directory: ha.ReadyDirectory, State: ha.Running, Timeline: c.own, Replayed: 0x900, AtEnd: true,
		}}
		obs.Local.Mark = c.own
		view := ha.InstanceView{
			Self:   model.Instance{Incarnation: "aaaaaaaa", Desired: model.DesiredRunning},
			Server: obs.Server,
			Local:  obs.Local,
			Source: &ha.Source{
				Incarnation: "bbbbbbbb", Epoch: 3, Timeline: c.primary,
				Checkpoint: c.primary,
				End:        0xa00,
				History:    c.history,
			},
			Leadership: model.Leadership{
				Epoch: 3, Phase: model.Steady, Primary: "bbbbbbbb",
				History: append([]model.TimelineRecord{{
					Timeline: 1,
					Epoch:    1,
					Primary:  "aaaaaaaa",
					State:    model.TimelineSteady,
				}}, c.after...),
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

func steadyTimeline(number, parent model.Timeline, reason string) model.TimelineRecord {
	return model.TimelineRecord{
		Timeline: number,
		Epoch:    3,
		Primary:  "bbbbbbbb",
		Parent:   parent,
		Switch:   0x500,
		State:    model.TimelineSteady,
		Reason:   reason,
	}
}

// The previous daemon was killed after writing a promise but before fsyncing it.
func TestUnsyncedStateIsNotReported(t *testing.T) {
	for _, unsynced := range []bool{false, true} {
		pg := ha.Server{State: ha.Running, Confirmed: &ha.Confirmation{}, Promoted: &ha.Promotion{}}
		r := ha.Describe(ha.InstanceView{},
			ha.Observed{Server: pg, Local: ha.Local{Promise: 2}, Unsynced: unsynced}, ha.Doing{})
		if (r.Promise == nil) != unsynced || (r.Confirmed == nil) != unsynced ||
			(r.Promoted == nil) != unsynced || r.State != ha.Running {
			t.Errorf("unsynced: %v; %+v", unsynced, r)
		}
	}
}
