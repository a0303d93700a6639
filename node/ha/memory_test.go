package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

const (
	second    = time.Second
	startTime = 100 * time.Second // the observer's clock when a test begins
)

// trackerFixture is a cluster of a leader and one standby that a memory looks at.
type trackerFixture struct {
	tracker *ha.Memory
	view    ha.View
	now     time.Duration
}

func newTrackerFixture() *trackerFixture {
	r := &trackerFixture{tracker: ha.NewMemory(startTime), now: startTime}
	r.view.Leadership = model.Leadership{Epoch: 1, Phase: model.Steady, Primary: "aaaaaaaa"}
	r.view.Leadership.Rule = model.SyncRule{Primary: "aaaaaaaa", Standbys: []model.Incarnation{"bbbbbbbb"}, Acks: 1}
	for _, l := range []model.Incarnation{"aaaaaaaa", "bbbbbbbb"} {
		r.view.Members = append(r.view.Members, ha.Member{Incarnation: l, Report: ha.Report{Incarnation: l, State: ha.Running}})
	}
	return r
}

// observe lets time pass, then looks once.
func (r *trackerFixture) observe(after time.Duration) *ha.Member {
	r.now += after
	r.view.Members[1].StreamingFor = 0
	r.tracker.Complete(&r.view, r.now, 0)
	return &r.view.Members[1]
}

func (r *trackerFixture) primary() *ha.Report { return &r.view.Members[0].Report }

// streams lets the standby stream with its flush position, while the leader's log ends at end.
func (r *trackerFixture) streams(flushed, end model.LSN) {
	r.primary().End.LSN = end
	r.primary().Senders = []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: r.view.Leadership.Epoch, Streaming: true, Flushed: flushed}}
}

func TestStreamingIsCountedPerEpoch(t *testing.T) {
	r := newTrackerFixture()
	r.streams(500, 500)
	r.observe(0)
	if m := r.observe(3 * second); m.StreamingFor != 3*second {
		t.Errorf("it has streamed for 3 s, not %s", m.StreamingFor)
	}
	r.primary().Senders = nil
	r.observe(second)
	r.streams(500, 500)
	if m := r.observe(second); m.StreamingFor != 0 {
		t.Errorf("streaming did not begin anew: %s", m.StreamingFor)
	}
	r.observe(5 * second)
	r.view.Leadership.Epoch = 2
	if m := r.observe(0); m.StreamingFor != 0 {
		t.Errorf("a sender of the last epoch's name streams: %s", m.StreamingFor)
	}
}

func TestStalledFor(t *testing.T) {
	r := newTrackerFixture()
	r.streams(500, 500)
	r.observe(0)
	if m := r.observe(time.Minute); m.StalledFor != 0 {
		t.Errorf("nothing is owed to it, but it stalls for %s", m.StalledFor)
	}
	r.streams(500, 600)
	if m := r.observe(4 * second); m.StalledFor != 4*second {
		t.Errorf("it stalls for 4 s, not %s", m.StalledFor)
	}
	r.streams(501, 600)
	if m := r.observe(second); m.StalledFor != 0 {
		t.Errorf("slow but moving: %s", m.StalledFor)
	}
	// It had to connect again while it was far behind, and catches up: it does not stream yet, but it moves.
	for _, flushed := range []model.LSN{400, 520, 540} {
		r.streams(flushed, 600)
		r.primary().Senders[0].Streaming = false
		r.observe(6 * second)
	}
	if m := r.observe(second); m.StalledFor != second || m.StreamingFor != 0 {
		t.Errorf("catching up: it stalls for %s, not 1 s, and has streamed for %s", m.StalledFor, m.StreamingFor)
	}
	r.streams(541, 600)
	r.observe(0)
	// Its link to the leader alone is cut: its host is heard, and commits wait for it.
	r.primary().Senders = nil
	r.observe(5 * second)
	if m := r.observe(6 * second); m.StalledFor != 11*second {
		t.Errorf("alive but not connected, it stalls for %s, not 11 s", m.StalledFor)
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
		t.Errorf("whoever pledged and has yet to reconnect stalls for %s", m.StalledFor)
	}
}

func TestIdleFor(t *testing.T) {
	r := newTrackerFixture()
	r.observe(0)
	if m := r.observe(5 * second); m.Idle != 5*second {
		t.Errorf("idle for 5 s, not %s", m.Idle)
	}
	r.view.Members[1].Report.Progress = 7
	if m := r.observe(second); m.Idle != 0 {
		t.Errorf("it made progress, but is idle for %s", m.Idle)
	}
	r.view.Members[1].Report.State = ha.Down
	r.observe(second)
	if m := r.observe(second); m.Idle != second {
		t.Errorf("down for a second, idle for %s", m.Idle)
	}
}

// TestCrashLoopIsNotProgress: a server that is started again and again, and ends each time, holds nobody up for long. One that
// replays a long log in several attempts gets further each time.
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
		if m := r.observe(0); (m.Idle >= ha.PromotionStall) != (further == 0) {
			t.Errorf("further by %d each time: idle for %s", further, m.Idle)
		}
		r.observe(ha.PromotionStall) // it stays up at last
		r.view.Members[1].Report.Progress++
		if m := r.observe(second); m.Idle != 0 {
			t.Errorf("up again: idle for %s", m.Idle)
		}
	}
}

func TestRemovalWindow(t *testing.T) {
	r := newTrackerFixture()
	r.observe(0)
	next := r.view.Leadership
	next.NextRule = &model.SyncRule{Primary: "aaaaaaaa"}
	r.tracker.Remember(r.view, ha.Decision{Next: &next})
	if m := r.observe(second); m.Removals != 1 {
		t.Errorf("it was removed once, not %d times", m.Removals)
	}
	if m := r.observe(ha.RemovalWindow); m.Removals != 0 {
		t.Errorf("forgotten after ten minutes, but %d", m.Removals)
	}
}

func TestCrashWindow(t *testing.T) {
	r := newTrackerFixture()
	r.primary().Failed, r.primary().State = "its Postgres is gone", ha.Down
	r.observe(0)
	r.observe(second)
	if r.view.Crashes != 1 {
		t.Errorf("one crash, counted %d times", r.view.Crashes)
	}
	r.view.Leadership.Epoch = 2
	if r.observe(second); r.view.Crashes != 2 {
		t.Errorf("the next leader crashed too: %d", r.view.Crashes)
	}
	r.primary().Failed = ""
	if r.observe(ha.CrashWindow); r.view.Crashes != 1 {
		t.Errorf("the first was more than ten minutes ago: %d", r.view.Crashes)
	}
}

// TestPhaseAgeAfterClockReset: after a pause of the observer an old report looks young; a proof of
// health in it must not look younger than the phase.
func TestPhaseAgeAfterClockReset(t *testing.T) {
	r := newTrackerFixture()
	r.observe(0)
	r.observe(20 * second)
	if r.view.PhaseAge != 20*second {
		t.Fatalf("the phase is 20 s old, not %s", r.view.PhaseAge)
	}
	r.tracker.Complete(&r.view, r.now+second, r.now)
	if r.view.PhaseAge != second {
		t.Errorf("the clocks began anew a second ago, the phase is %s old", r.view.PhaseAge)
	}
}

// TestCommitsBlockedFor: its daemon is silent, and a member sees it work. Whether its commits can
// return is for those to say whom they wait for.
func TestCommitsBlockedFor(t *testing.T) {
	r := newTrackerFixture()
	probe := &ha.Probe{Primary: "aaaaaaaa", Epoch: 1, Progress: true, Needs: 1, Counts: true}
	r.view.Members[1].Report.Probe = probe
	r.observe(0)
	if r.observe(time.Minute); r.view.CommitsBlockedFor != 0 {
		t.Errorf("the one that it waits for streams, and it is unheeded for %s", r.view.CommitsBlockedFor)
	}
	probe.Counts = false
	if r.observe(4 * second); r.view.CommitsBlockedFor != 4*second {
		t.Errorf("it is unheeded for 4 s, not %s", r.view.CommitsBlockedFor)
	}
	probe.Needs = 0
	if r.observe(second); r.view.CommitsBlockedFor != 0 {
		t.Errorf("it waits for nobody, and is unheeded for %s", r.view.CommitsBlockedFor)
	}
}

// TestCutOffFor: that others are heard, who could lead, is part of it. A memory that begins only
// then, as after an election of the servers, leaves time to ask the members.
func TestCutOffFor(t *testing.T) {
	r := newTrackerFixture()
	primary := r.primary()
	primary.CutOff = true
	if r.observe(0); r.view.CutOffFor != 0 {
		t.Errorf("seen for the first time, and cut off for %s", r.view.CutOffFor)
	}
	if r.observe(second); r.view.CutOffFor != second {
		t.Errorf("cut off for 1 s, not %s", r.view.CutOffFor)
	}
	for name, change := range map[string]func(){
		"it is reached":        func() { primary.CutOff = false },
		"nobody else is heard": func() { r.view.Members[1].Age = second },
	} {
		before, age := *primary, r.view.Members[1].Age
		change()
		if r.observe(second); r.view.CutOffFor != 0 {
			t.Errorf("%s, and it is cut off for %s", name, r.view.CutOffFor)
		}
		*primary, r.view.Members[1].Age = before, age
	}
}

// A backlog that comes and goes is one event, until the standby has kept up for a while.
func TestImpairmentWarnsOnce(t *testing.T) {
	r := newTrackerFixture()
	r.view.Declared, r.view.Leadership.Serving = ha.Declared{Instances: 2}, true
	r.view.Members[1].Instance = "shop-b"
	for n, turn := range []struct{ paused, warned bool }{{true, true}, {true, false}, {true, false}, {false, false}, {true, false}, {}, {}, {true, true}} {
		r.view.Members[1].Report.Paused = turn.paused
		r.observe(25 * second)
		d := ha.Decide(r.view)
		r.tracker.Remember(r.view, d)
		if warned := len(d.Events) > 0; warned != turn.warned {
			t.Errorf("look %d: %v", n, d.Events)
		}
	}
}

// The host of the only standby is put back to a snapshot, its notes too, and the leader is lost. The standby pledges in good
// faith, without commits that it has acknowledged.
func TestRolledBackStandbyIsNotRecruited(t *testing.T) {
	for has, isPrimary := range map[model.LSN]bool{499: false, 500: true} {
		r := newTrackerFixture()
		l, b := &r.view.Leadership, &r.view.Members[1].Report
		r.view.Declared, l.Mode, l.SteadyEpoch = ha.Declared{Instances: 2, Acks: 1}, model.Quorum, 1
		l.History = []model.TimelineRecord{{Timeline: 1, Epoch: 1, Primary: l.Primary, State: model.TimelineSteady}}
		r.streams(520, 520)
		b.End, b.Replayed = model.Position{Timeline: 1, LSN: 520}, 500
		r.observe(second)
		l.Epoch, l.SteadyEpoch, l.Phase, l.Primary = 3, 2, model.Recruiting, "" // it had resumed once
		b.Promise, b.Replayed = &ha.Promise{Epoch: 3, Position: model.Position{Timeline: 1, LSN: has}}, has
		r.observe(second)
		if d := ha.Decide(r.view); d.Next != nil != isPrimary {
			t.Errorf("with its log up to %d: %+v", has, d)
		}
	}
}

// The lost leader's host is brought back from a snapshot while its standby is silent. Its pledge alone would be enough.
func TestRolledBackPrimaryIsNotRecruited(t *testing.T) {
	for has, isPrimary := range map[model.LSN]bool{499: false, 500: true} {
		r := newTrackerFixture()
		l, a, b := &r.view.Leadership, &r.view.Members[0].Report, &r.view.Members[1].Report
		r.view.Declared, l.Mode, l.SteadyEpoch = ha.Declared{Instances: 2, Acks: 1}, model.Quorum, 1
		l.History = []model.TimelineRecord{{Timeline: 1, Epoch: 1, Primary: l.Primary, State: model.TimelineSteady}}
		r.streams(520, 520)
		b.End, b.Replayed = model.Position{Timeline: 1, LSN: 520}, 500
		r.observe(second)
		l.Epoch, l.Phase, l.Primary, r.view.Members[1].Age = 2, model.Recruiting, "", 9*second
		a.Primary, a.Promise = false, &ha.Promise{Epoch: 2, Position: model.Position{Timeline: 1, LSN: has}}
		r.observe(second)
		if d := ha.Decide(r.view); d.Next != nil != isPrimary {
			t.Errorf("with its log up to %d: %+v", has, d)
		}
	}
}
