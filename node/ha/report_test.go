package ha_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// The standby's slot was lost and the primary removed WAL that it needs. The agent keeps refreshing the
// Source while nothing streams, and then reports the incarnation as lost.
func TestStandbyNeedsRemovedWAL(t *testing.T) {
	obs := ha.Observation{PostgresStatus: ha.PostgresStatus{
		Directory:  ha.ReadyDirectory,
		State:      ha.Running,
		Timeline:   1,
		Replayed:   0x300,
		ReplayDone: true,
		Upstream:   "pgctl.bbbbbbbb@2",
	}}
	view := ha.InstanceView{
		Self: model.Instance{Incarnation: "bbbbbbbb"}, Postgres: obs.PostgresStatus,
		Leadership: model.Leadership{Epoch: 2, Phase: model.Steady, Primary: "aaaaaaaa"},
	}
	source := ha.Source{Incarnation: "aaaaaaaa", Epoch: 2, Timeline: 1, CheckpointTimeline: 1, End: 0x900}
	var s ha.SourceCache
	s.Store(&view, &source)
	if ask, _ := s.Lookup(&view); !ask || view.Source == nil {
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
		source.OldestWAL, obs.Replayed, obs.Receiver = c.oldest, c.replayed, c.receiver
		reason := ha.IncarnationLost(view, obs, "")
		if (reason != "") != c.lost || c.lost && !strings.Contains(reason, "0/400") {
			t.Errorf("%+v: %q", c, reason)
		}
	}
	source.OldestWAL, obs.Replayed, obs.Receiver, obs.CanRestore = 0x400, 0x300, "", true
	if reason := ha.IncarnationLost(view, obs, ""); reason != "" {
		t.Errorf("lost although the archive may have the WAL: %s", reason)
	}
	view.Postgres.Receiver = "pgctl.bbbbbbbb@2"
	if ask, _ := s.Lookup(&view); ask {
		t.Error("refresh while streaming")
	}
}

// A rewound standby needs its source's WAL before it can accept connections.
func TestRewoundStandbyNeedsRemovedWAL(t *testing.T) {
	for ends, lost := range map[model.LSN]bool{0: false, 0x300: true, 0x400: false, 0x500: false} {
		obs := ha.Observation{
			PostgresStatus: ha.PostgresStatus{Directory: ha.ReadyDirectory, State: ha.Starting},
			RewoundEnd:     ends,
		}
		view := ha.InstanceView{
			Source:     &ha.Source{Incarnation: "aaaaaaaa", OldestWAL: 0x400},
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
	obs := ha.Observation{PostgresStatus: ha.PostgresStatus{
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
		{&ha.Step{Action: ha.Promote}, "promote", true},
		{&ha.Step{Action: ha.Confirm}, "", true},
		{&ha.Step{Action: ha.Start, Standby: true}, "start", false},
		{&ha.Step{Action: ha.Detach}, "detach", false},
		{&ha.Step{Action: ha.Follow}, "follow", false},
	} {
		view := ha.InstanceView{Postgres: ha.PostgresStatus{Busy: c.busy}}
		if r := ha.NewReport(view, obs, ha.Activity{Step: c.step}); (r.Failure != "") != c.failed {
			t.Errorf("%+v: reported %q", c, r.Failure)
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
		if reason := ha.UnfinishedRewind(l, ha.Local{RewindEpoch: 2, Rewound: c.rewound}); (reason != "") != c.lost {
			t.Errorf("%+v: %q", c, reason)
		}
	}
}

// After a store restore, a standby reports no position while it replays, and a half-rewound one has no usable
// data.
func TestReportAfterStoreRestore(t *testing.T) {
	view := ha.InstanceView{Leadership: model.Leadership{Epoch: 3, Phase: model.Unknown}}
	end := model.Position{Timeline: 2, LSN: 0x500}
	obs := ha.Observation{PostgresStatus: ha.PostgresStatus{Directory: ha.ReadyDirectory, State: ha.Running}, End: end}
	if r := ha.NewReport(view, obs, ha.Activity{}); r.End.Known() {
		t.Errorf("End = %s, want unknown", r.End)
	}
	obs.Position = end
	if r := ha.NewReport(view, obs, ha.Activity{}); r.End != end {
		t.Errorf("End = %s, want the observed position", r.End)
	}
	obs.State, obs.Local.RewindEpoch = ha.Down, 2
	if r := ha.NewReport(view, obs, ha.Activity{}); r.State != ha.Initializing {
		t.Errorf("half-rewound: State = %s, want initializing", r.State)
	}
	obs.Local.Rewound = true
	if r := ha.NewReport(view, obs, ha.Activity{}); r.State != ha.Down {
		t.Errorf("rewound: State = %s, want down", r.State)
	}
}

// Commits left behind by a failover with data loss or by a store restore are not destroyed by a rewind.
func TestNoRewindAfterAcceptedDataLoss(t *testing.T) {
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
			[]model.TimelineRecord{steadyTimeline(2, 1, false)},
			false,
		},
		{
			"manual failover",
			1,
			2,
			model.TimelineHistory{{Timeline: 1, End: 0x500}},
			[]model.TimelineRecord{steadyTimeline(2, 1, true)},
			true,
		},
		{
			"after an external promotion", 1, 3,
			model.TimelineHistory{{Timeline: 1, End: 0x500}, {Timeline: 2, End: 0x600}},
			[]model.TimelineRecord{steadyTimeline(3, 2, true)},
			true,
		},
		{"the store was restored", 2, 1, nil, []model.TimelineRecord{fence}, true},
	} {
		obs := ha.Observation{PostgresStatus: ha.PostgresStatus{
			Directory: ha.ReadyDirectory, State: ha.Running, Timeline: c.own, Replayed: 0x900, ReplayDone: true,
		}}
		obs.Local.MaxTimeline = c.own
		view := ha.InstanceView{
			Self:     model.Instance{Incarnation: "aaaaaaaa", Desired: model.DesiredRunning},
			Postgres: obs.PostgresStatus,
			Local:    obs.Local,
			Source: &ha.Source{
				Incarnation: "bbbbbbbb", Epoch: 3, Timeline: c.primary,
				CheckpointTimeline: c.primary,
				End:                0xa00,
				History:            c.history,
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
			rewound = rewound || s.Action == ha.Rewind
		}
		if (got != "") != c.lost || rewound == c.lost {
			t.Errorf("%s: %q, rewound: %v", c.name, got, rewound)
		}
	}
}

func steadyTimeline(number, parent model.Timeline, lossAccepted bool) model.TimelineRecord {
	return model.TimelineRecord{
		Timeline:         number,
		Epoch:            3,
		Primary:          "bbbbbbbb",
		Parent:           parent,
		Switch:           0x500,
		State:            model.TimelineSteady,
		DataLossAccepted: lossAccepted,
	}
}

// The previous daemon was killed after writing a promise but before fsyncing it.
func TestUnsyncedStateIsNotReported(t *testing.T) {
	for _, unsynced := range []bool{false, true} {
		pg := ha.PostgresStatus{State: ha.Running, Confirmed: &ha.Confirmation{}, Promoted: &ha.Promotion{}}
		r := ha.NewReport(ha.InstanceView{},
			ha.Observation{PostgresStatus: pg, Local: ha.Local{Promise: 2}, Unsynced: unsynced}, ha.Activity{})
		if (r.Promise == nil) != unsynced || (r.Confirmed == nil) != unsynced ||
			(r.Promoted == nil) != unsynced || r.State != ha.Running {
			t.Errorf("unsynced: %v; %+v", unsynced, r)
		}
	}
}

// An instance that the agent cannot log in to is given up only if nothing depends on it and no repair can reach it.
func TestLockedOutInstance(t *testing.T) {
	const self, other = model.Incarnation("aaaaaaaa"), model.Incarnation("bbbbbbbb")
	for name, c := range map[string]struct {
		phase    model.Phase
		primary  model.Incarnation
		upstream string
		lost     bool
	}{
		"detached":   {model.Steady, other, "", true},
		"following":  {model.Steady, other, self.MemberName(2), false},
		"primary":    {model.Steady, self, "", false},
		"recruiting": {model.Recruiting, "", "", false},
		"promoting":  {model.Promoting, other, "", false},
	} {
		v := ha.InstanceView{
			Self:       model.Instance{Incarnation: self},
			Leadership: model.Leadership{Epoch: 2, Phase: c.phase, Primary: c.primary},
		}
		obs := ha.Observation{LockedOut: true}
		obs.Directory, obs.State, obs.Upstream = ha.ReadyDirectory, ha.Starting, c.upstream
		if reason := ha.IncarnationLost(v, obs, ""); (reason != "") != c.lost {
			t.Errorf("%s: %q", name, reason)
		}
	}
}

func TestReportNamesRunningJob(t *testing.T) {
	step := &ha.Step{Action: ha.Clone, Reason: "instance has no data directory"}
	r := ha.NewReport(ha.InstanceView{}, ha.Observation{}, ha.Activity{Step: step})
	if want := "base backup is running (instance has no data directory)"; r.Detail != want {
		t.Errorf("Detail = %q, want %q", r.Detail, want)
	}
}

// The step forgets the position that has passed the comparison before it records that the instance is no longer cold.
func TestStartingPrimaryAsksForNoFurtherComparison(t *testing.T) {
	v := ha.InstanceView{
		Self:       model.Instance{Incarnation: "aaaaaaaa"},
		Leadership: model.Leadership{Phase: model.Steady, Primary: "aaaaaaaa"},
		Local:      ha.Local{Cold: true},
		Postgres:   ha.PostgresStatus{State: ha.Down},
	}
	if !ha.NewReport(v, ha.Observation{}, ha.Activity{}).AwaitsComparison {
		t.Fatal("a cold primary asks for no comparison")
	}

	v.Postgres.Busy = string(ha.Start)
	if ha.NewReport(v, ha.Observation{}, ha.Activity{Step: &ha.Step{Action: ha.Start}}).AwaitsComparison {
		t.Error("it asks for another during its start")
	}
}

// The status would call it unfit for an election, and advise a failover that loses data.
func TestInstanceThatWaitsToStartHasNotFailed(t *testing.T) {
	v := ha.InstanceView{Leadership: model.Leadership{Phase: model.Recruiting}}
	obs := ha.Observation{PostgresStatus: ha.PostgresStatus{State: ha.Down, Crashed: true}}
	if r := ha.NewReport(v, obs, ha.Activity{}); r.Failure == "" {
		t.Fatal("a crash is no failure")
	}
	if r := ha.NewReport(v, obs, ha.Activity{Queued: "waiting for its turn"}); r.Failure != "" {
		t.Errorf("it has failed: %s", r.Failure)
	}
}
