package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

const (
	second    = time.Second
	startTime = 100 * time.Second // observer time
)

// trackerFixture is a tracked cluster with a primary and one standby.
type trackerFixture struct {
	tracker *ha.ClusterTracker
	view    ha.View
	now     time.Duration
}

func newTrackerFixture() *trackerFixture {
	r := &trackerFixture{tracker: ha.NewClusterTracker(startTime), now: startTime}
	r.view.Spec.Instances = 2
	r.view.Leadership = model.Leadership{Epoch: 1, Phase: model.Steady, Primary: "aaaaaaaa"}
	r.view.Leadership.Rule = model.SyncRule{Primary: "aaaaaaaa", Standbys: []model.Incarnation{"bbbbbbbb"}, Acks: 1}
	for _, l := range []model.Incarnation{"aaaaaaaa", "bbbbbbbb"} {
		r.view.Members = append(r.view.Members, ha.Member{
			Incarnation: l,
			Report:      ha.Report{Incarnation: l, State: ha.Running},
		})
	}
	return r
}

// observe advances time, calls Observe and returns the standby.
func (r *trackerFixture) observe(after time.Duration) *ha.Member {
	r.now += after
	r.view.Members[1].StreamingFor = 0
	r.tracker.Observe(&r.view, r.now)
	return &r.view.Members[1]
}

func (r *trackerFixture) primary() *ha.Report { return &r.view.Members[0].Report }

// streams sets the standby's flush LSN and the primary's end of WAL.
func (r *trackerFixture) streams(flushed, end model.LSN) {
	r.primary().End.LSN = end
	r.primary().Senders = []ha.WALSender{{
		Incarnation: "bbbbbbbb",
		Epoch:       r.view.Leadership.Epoch,
		Streaming:   true,
		Flushed:     flushed,
	}}
}

func TestStreamingIsCountedPerEpoch(t *testing.T) {
	r := newTrackerFixture()
	r.streams(500, 500)
	r.observe(0)
	if m := r.observe(3 * second); m.StreamingFor != 3*second {
		t.Errorf("StreamingFor = %s, want 3s", m.StreamingFor)
	}
	r.primary().Senders = nil
	r.observe(second)
	r.streams(500, 500)
	if m := r.observe(second); m.StreamingFor != 0 {
		t.Errorf("after reconnecting: StreamingFor = %s, want 0", m.StreamingFor)
	}
	r.observe(5 * second)
	r.view.Leadership.Epoch = 2
	if m := r.observe(0); m.StreamingFor != 0 {
		t.Errorf("in a new epoch: StreamingFor = %s, want 0", m.StreamingFor)
	}
}

func TestStalledFor(t *testing.T) {
	r := newTrackerFixture()
	r.streams(500, 500)
	r.observe(0)
	if m := r.observe(time.Minute); m.StalledFor != 0 {
		t.Errorf("up to date: StalledFor = %s, want 0", m.StalledFor)
	}
	r.streams(500, 600)
	if m := r.observe(4 * second); m.StalledFor != 4*second {
		t.Errorf("StalledFor = %s, want 4s", m.StalledFor)
	}
	r.streams(501, 600)
	if m := r.observe(second); m.StalledFor != 0 {
		t.Errorf("slow but moving: %s", m.StalledFor)
	}
	// After reconnecting, the standby makes progress before it reaches the streaming state.
	for _, flushed := range []model.LSN{400, 520, 540} {
		r.streams(flushed, 600)
		r.primary().Senders[0].Streaming = false
		r.observe(6 * second)
	}
	if m := r.observe(second); m.StalledFor != second || m.StreamingFor != 0 {
		t.Errorf("catching up: StalledFor = %s, want 1s; StreamingFor = %s, want 0", m.StalledFor, m.StreamingFor)
	}
	r.streams(541, 600)
	r.observe(0)
	// Only the link to the primary is cut; heartbeats still arrive.
	r.primary().Senders = nil
	r.observe(5 * second)
	if m := r.observe(6 * second); m.StalledFor != 11*second {
		t.Errorf("disconnected: StalledFor = %s, want 11s", m.StalledFor)
	}
}

// A daemon that resumes after a hang may first repeat its old report, in which the standbys happened to be behind.
func TestSilentPrimaryIsNotStall(t *testing.T) {
	r := newTrackerFixture()
	r.streams(500, 600)
	r.observe(0)
	r.observe(second)
	r.view.Members[0].Age = 15 * second
	r.observe(15 * second)
	r.view.Members[0].Age = 0
	if m := r.observe(second); m.StalledFor != 2*second {
		t.Errorf("StalledFor = %s, want the 2s in which the primary reported", m.StalledFor)
	}
}

func TestElectionIsNotStall(t *testing.T) {
	r := newTrackerFixture()
	r.streams(500, 600)
	r.observe(0)
	r.view.Leadership.Phase, r.view.Leadership.Primary, r.view.Leadership.Epoch = model.Recruiting, "", 2
	r.primary().Senders = nil
	r.observe(30 * second)
	r.view.Leadership.Phase, r.view.Leadership.Primary = model.Steady, "aaaaaaaa"
	if m := r.observe(second); m.StalledFor > second {
		t.Errorf("after an election: StalledFor = %s, want at most 1s", m.StalledFor)
	}
}

func TestIdleFor(t *testing.T) {
	r := newTrackerFixture()
	r.observe(0)
	if m := r.observe(5 * second); m.IdleFor != 5*second {
		t.Errorf("IdleFor = %s, want 5s", m.IdleFor)
	}
	r.view.Members[1].Report.Progress = 7
	if m := r.observe(second); m.IdleFor != 0 {
		t.Errorf("after progress: IdleFor = %s, want 0", m.IdleFor)
	}
	r.view.Members[1].Report.State = ha.Down
	r.observe(second)
	if m := r.observe(second); m.IdleFor != second {
		t.Errorf("down: IdleFor = %s, want 1s", m.IdleFor)
	}
}

// Repeated restarts count as progress only if each gets further than the last.
func TestCrashLoopIsNotProgress(t *testing.T) {
	for _, further := range []uint64{0, 10} {
		r := newTrackerFixture()
		r.observe(20 * second)
		at := uint64(0)
		for range 30 {
			m := &r.view.Members[1].Report
			for _, state := range []ha.State{ha.Down, ha.Starting, ha.Running} {
				m.State, m.Progress = state, 0
				if state == ha.Running {
					at += further
					m.Progress = 1000 + at
				}
				r.observe(second / 4)
			}
		}
		if m := r.observe(0); (m.IdleFor >= ha.ProgressTimeout) != (further == 0) {
			t.Errorf("further by %d each time: idle for %s", further, m.IdleFor)
		}
		r.observe(ha.ProgressTimeout) // it finally stays up
		r.view.Members[1].Report.Progress++
		if m := r.observe(second); m.IdleFor != 0 {
			t.Errorf("up again: idle for %s", m.IdleFor)
		}
	}
}

func TestRemovalWindow(t *testing.T) {
	r := newTrackerFixture()
	r.observe(0)
	next := r.view.Leadership
	next.NextRule = &model.SyncRule{Primary: "aaaaaaaa"}
	r.tracker.RecordDecision(r.view, ha.Decision{Next: &next})
	if m := r.observe(second); m.Removals != 1 {
		t.Errorf("Removals = %d, want 1", m.Removals)
	}
	if m := r.observe(ha.RemovalWindow); m.Removals != 0 {
		t.Errorf("after the window: Removals = %d, want 0", m.Removals)
	}
}

func TestCrashWindow(t *testing.T) {
	r := newTrackerFixture()
	r.primary().Failure, r.primary().State = "PostgreSQL exited unexpectedly", ha.Down
	r.observe(0)
	r.observe(second)
	if r.view.Crashes != 1 {
		t.Errorf("Crashes = %d, want 1", r.view.Crashes)
	}
	r.view.Leadership.Epoch = 2
	if r.observe(second); r.view.Crashes != 2 {
		t.Errorf("in the next epoch: Crashes = %d, want 2", r.view.Crashes)
	}
	r.primary().Failure = ""
	if r.observe(ha.CrashWindow); r.view.Crashes != 1 {
		t.Errorf("after the window: Crashes = %d, want 1", r.view.Crashes)
	}
}

// A successful probe shows that commits complete only if it comes from a synchronous standby.
func TestCommitsBlockedFor(t *testing.T) {
	r := newTrackerFixture()
	probe := &ha.Probe{Primary: "aaaaaaaa", Epoch: 1, Progress: true, RequiredAcks: 1, Synchronous: true}
	r.view.Members[0].Age, r.view.Members[1].Report.Probe = time.Minute, probe
	r.observe(0)
	if r.observe(time.Minute); r.view.CommitsBlockedFor != 0 {
		t.Errorf("synchronous prober: CommitsBlockedFor = %s, want 0", r.view.CommitsBlockedFor)
	}
	probe.Synchronous = false
	if r.observe(4 * second); r.view.CommitsBlockedFor != 4*second {
		t.Errorf("CommitsBlockedFor = %s, want 4s", r.view.CommitsBlockedFor)
	}
	probe.RequiredAcks = 0
	if r.observe(second); r.view.CommitsBlockedFor != 0 {
		t.Errorf("empty rule: CommitsBlockedFor = %s, want 0", r.view.CommitsBlockedFor)
	}
}

// An intermittent impairment causes one event until the quiet period has passed.
func TestImpairmentWarnsOnce(t *testing.T) {
	r := newTrackerFixture()
	r.view.Spec, r.view.Leadership.Serving = ha.Spec{Instances: 2}, true
	r.view.Members[1].Instance = "shop-b"
	for n, turn := range []struct{ paused, warned bool }{
		{true, true},
		{true, false},
		{true, false},
		{false, false},
		{true, false},
		{},
		{},
		{true, true},
	} {
		r.view.Members[1].Report.ReplayPaused = turn.paused
		r.observe(25 * second)
		d := ha.Decide(r.view)
		r.tracker.RecordDecision(r.view, d)
		if warned := len(d.Events) > 0; warned != turn.warned {
			t.Errorf("observation %d: %v", n, d.Events)
		}
	}
}

// The only standby's host is restored from a snapshot and the primary fails. The standby promises, unaware
// that it lacks commits that it acknowledged.
func TestRolledBackStandbyIsNotRecruited(t *testing.T) {
	for has, isPrimary := range map[model.LSN]bool{499: false, 500: true} {
		r := newTrackerFixture()
		l, b := &r.view.Leadership, &r.view.Members[1].Report
		r.view.Spec, l.Mode, l.SteadyEpoch = ha.Spec{Instances: 2, Acks: 1}, model.Quorum, 1
		l.History = []model.TimelineRecord{{Timeline: 1, Epoch: 1, Primary: l.Primary, State: model.TimelineSteady}}
		r.streams(520, 520)
		b.End, b.Replayed = model.Position{Timeline: 1, LSN: 520}, 500
		r.observe(second)
		l.Epoch, l.SteadyEpoch, l.Phase, l.Primary = 3, 2, model.Recruiting, "" // it had resumed once
		b.Promise, b.Replayed = &ha.Promise{Epoch: 3, Position: model.Position{Timeline: 1, LSN: has}}, has
		r.observe(second)
		if d := ha.Decide(r.view); d.Next != nil != isPrimary {
			t.Errorf("WAL up to %d: %+v", has, d)
		}
	}
}

// The failed primary's host is restored from a snapshot while the standby is unreachable. Its promise alone
// would be a quorum.
func TestRolledBackPrimaryIsNotRecruited(t *testing.T) {
	for has, isPrimary := range map[model.LSN]bool{499: false, 500: true} {
		r := newTrackerFixture()
		l, a, b := &r.view.Leadership, &r.view.Members[0].Report, &r.view.Members[1].Report
		r.view.Spec, l.Mode, l.SteadyEpoch = ha.Spec{Instances: 2, Acks: 1}, model.Quorum, 1
		l.History = []model.TimelineRecord{{Timeline: 1, Epoch: 1, Primary: l.Primary, State: model.TimelineSteady}}
		r.streams(520, 520)
		b.End, b.Replayed = model.Position{Timeline: 1, LSN: 520}, 500
		r.observe(second)
		l.Epoch, l.Phase, l.Primary, r.view.Members[1].Age = 2, model.Recruiting, "", 9*second
		a.Primary, a.Promise = false, &ha.Promise{Epoch: 2, Position: model.Position{Timeline: 1, LSN: has}}
		r.observe(second)
		if d := ha.Decide(r.view); d.Next != nil != isPrimary {
			t.Errorf("WAL up to %d: %+v", has, d)
		}
	}
}

func TestWaitingToStartIsProgressWhereTheClusterWaitsToo(t *testing.T) {
	for name, c := range map[string]struct {
		phase  model.Phase
		report ha.Report
		after  time.Duration
		idle   bool
	}{
		"queued in an election":      {model.Recruiting, ha.Report{State: ha.Down, Queued: true}, time.Hour, false},
		"down in an election":        {model.Recruiting, ha.Report{State: ha.Down}, 20 * second, true},
		"queued in a steady cluster": {model.Steady, ha.Report{State: ha.Down, Queued: true}, 20 * second, true},
		"slow start":                 {model.Recruiting, ha.Report{State: ha.Starting, Overloaded: true}, 20 * second, false},
		"endless start":              {model.Recruiting, ha.Report{State: ha.Starting, Overloaded: true}, time.Minute, true},
	} {
		r := newTrackerFixture()
		r.view.Leadership.Phase = c.phase
		c.report.Incarnation = "bbbbbbbb"
		r.view.Members[1].Report = c.report
		r.observe(0)
		if idleFor := r.observe(c.after).IdleFor; (idleFor > ha.ProgressTimeout) != c.idle {
			t.Errorf("%s: idle for %s", name, idleFor)
		}
	}
}

func TestOverloadedHostGetsNoVerdictOnItsLink(t *testing.T) {
	for _, overloaded := range []bool{false, true} {
		h := ha.NewHeartbeatTracker()
		h.Tick(startTime)
		h.Record("one", 1, []ha.Report{{Instance: "shop-0", Overloaded: overloaded}})
		h.RecordLinkTest("one", []string{"two", "three"})
		if s := h.Host("one"); s.Overloaded != overloaded || s.LinkIsFaulty() == overloaded {
			t.Errorf("overloaded %t: the status is %+v", overloaded, s)
		}
	}
}
