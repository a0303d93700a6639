package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

const (
	second = time.Second
	began  = 100 * time.Second // the observer's clock when a test begins
)

// remembered is a cluster of a leader and one standby that a memory looks at.
type remembered struct {
	m    *ha.Memory
	view ha.View
	now  time.Duration
}

func remember() *remembered {
	r := &remembered{m: ha.NewMemory(began), now: began}
	r.view.Leadership = model.Leadership{Epoch: 1, Phase: model.Steady, Primary: "aaaaaaaa"}
	r.view.Leadership.Rule = model.SyncRule{Primary: "aaaaaaaa", Standbys: []model.Incarnation{"bbbbbbbb"}, Acks: 1}
	for _, l := range []model.Incarnation{"aaaaaaaa", "bbbbbbbb"} {
		r.view.Members = append(r.view.Members, ha.Member{Incarnation: l, Report: ha.Report{Incarnation: l, State: ha.Running}})
	}
	return r
}

// look lets time pass, then looks once.
func (r *remembered) look(after time.Duration) *ha.Member {
	r.now += after
	r.view.Members[1].Streaming = 0
	r.m.Complete(&r.view, r.now, 0)
	return &r.view.Members[1]
}

func (r *remembered) leader() *ha.Report { return &r.view.Members[0].Report }

// streams lets the standby stream with its flush position, while the leader's log ends at end.
func (r *remembered) streams(flushed, end model.LSN) {
	r.leader().End.LSN = end
	r.leader().Senders = []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: r.view.Leadership.Epoch, Streaming: true, Flushed: flushed}}
}

func TestStreamingIsCountedPerEpoch(t *testing.T) {
	r := remember()
	r.streams(500, 500)
	r.look(0)
	if m := r.look(3 * second); m.Streaming != 3*second {
		t.Errorf("it has streamed for 3 s, not %s", m.Streaming)
	}
	r.leader().Senders = nil
	r.look(second)
	r.streams(500, 500)
	if m := r.look(second); m.Streaming != 0 {
		t.Errorf("streaming did not begin anew: %s", m.Streaming)
	}
	r.look(5 * second)
	r.view.Leadership.Epoch = 2
	if m := r.look(0); m.Streaming != 0 {
		t.Errorf("a sender of the last epoch's name streams: %s", m.Streaming)
	}
}

func TestStalledIsWhoDoesNotMoveAndIsOwed(t *testing.T) {
	r := remember()
	r.streams(500, 500)
	r.look(0)
	if m := r.look(time.Minute); m.Stalled != 0 {
		t.Errorf("nothing is owed to it, but it stalls for %s", m.Stalled)
	}
	r.streams(500, 600)
	if m := r.look(4 * second); m.Stalled != 4*second {
		t.Errorf("it stalls for 4 s, not %s", m.Stalled)
	}
	r.streams(501, 600)
	if m := r.look(second); m.Stalled != 0 {
		t.Errorf("slow but moving: %s", m.Stalled)
	}
	// It had to connect again while it was far behind, and catches up: it does not stream yet, but it moves.
	for _, flushed := range []model.LSN{400, 520, 540} {
		r.streams(flushed, 600)
		r.leader().Senders[0].Streaming = false
		r.look(6 * second)
	}
	if m := r.look(second); m.Stalled != second || m.Streaming != 0 {
		t.Errorf("catching up: it stalls for %s, not 1 s, and has streamed for %s", m.Stalled, m.Streaming)
	}
	r.streams(541, 600)
	r.look(0)
	// Its link to the leader alone is cut: its host is heard, and commits wait for it.
	r.leader().Senders = nil
	r.look(5 * second)
	if m := r.look(6 * second); m.Stalled != 11*second {
		t.Errorf("alive but not connected, it stalls for %s, not 11 s", m.Stalled)
	}
}

func TestARecruitmentIsNoStall(t *testing.T) {
	r := remember()
	r.streams(500, 600)
	r.look(0)
	r.view.Leadership.Phase, r.view.Leadership.Primary, r.view.Leadership.Epoch = model.Recruiting, "", 2
	r.leader().Senders = nil
	r.look(30 * second)
	r.view.Leadership.Phase, r.view.Leadership.Primary = model.Steady, "aaaaaaaa"
	if m := r.look(second); m.Stalled > second {
		t.Errorf("whoever pledged and has yet to reconnect stalls for %s", m.Stalled)
	}
}

func TestIdleIsWithoutProgress(t *testing.T) {
	r := remember()
	r.look(0)
	if m := r.look(5 * second); m.Idle != 5*second {
		t.Errorf("idle for 5 s, not %s", m.Idle)
	}
	r.view.Members[1].Report.Progress = 7
	if m := r.look(second); m.Idle != 0 {
		t.Errorf("it made progress, but is idle for %s", m.Idle)
	}
	r.view.Members[1].Report.State = ha.Down
	r.look(second)
	if m := r.look(second); m.Idle != second {
		t.Errorf("down for a second, idle for %s", m.Idle)
	}
}

// TestACrashLoopIsNoProgress: a server that is started again and again, and ends each time, holds nobody up for long. One that
// replays a long log in several attempts gets further each time.
func TestACrashLoopIsNoProgress(t *testing.T) {
	for _, further := range []uint64{0, 10} {
		r := remember()
		r.look(20 * second)
		at := uint64(0)
		for range 30 {
			m := &r.view.Members[1].Report
			for _, state := range []ha.State{ha.Down, ha.Starting, ha.Running} {
				m.State, m.Progress = state, 0
				if state == ha.Running {
					at += further
					m.Progress = 1000 + at
				}
				r.look(second / 4)
			}
		}
		if m := r.look(0); (m.Idle >= ha.PromotionStall) != (further == 0) {
			t.Errorf("further by %d each time: idle for %s", further, m.Idle)
		}
		r.look(ha.PromotionStall) // it stays up at last
		r.view.Members[1].Report.Progress++
		if m := r.look(second); m.Idle != 0 {
			t.Errorf("up again: idle for %s", m.Idle)
		}
	}
}

func TestRemovalsAreRememberedForTenMinutes(t *testing.T) {
	r := remember()
	r.look(0)
	next := r.view.Leadership
	next.NextRule = &model.SyncRule{Primary: "aaaaaaaa"}
	r.m.Remember(r.view, ha.Decision{Next: &next})
	if m := r.look(second); m.Removals != 1 {
		t.Errorf("it was removed once, not %d times", m.Removals)
	}
	if m := r.look(ha.RemovalMemory); m.Removals != 0 {
		t.Errorf("forgotten after ten minutes, but %d", m.Removals)
	}
}

func TestCrashesAreCountedOncePerEpochForTenMinutes(t *testing.T) {
	r := remember()
	r.leader().Failed, r.leader().State = "its Postgres is gone", ha.Down
	r.look(0)
	r.look(second)
	if r.view.Crashes != 1 {
		t.Errorf("one crash, counted %d times", r.view.Crashes)
	}
	r.view.Leadership.Epoch = 2
	if r.look(second); r.view.Crashes != 2 {
		t.Errorf("the next leader crashed too: %d", r.view.Crashes)
	}
	r.leader().Failed = ""
	if r.look(ha.CrashMemory); r.view.Crashes != 1 {
		t.Errorf("the first was more than ten minutes ago: %d", r.view.Crashes)
	}
}

// TestNoPhaseIsOlderThanTheClocks: after a pause of the observer an old report looks young; a proof of
// health in it must not look younger than the phase.
func TestNoPhaseIsOlderThanTheClocks(t *testing.T) {
	r := remember()
	r.look(0)
	r.look(20 * second)
	if r.view.PhaseAge != 20*second {
		t.Fatalf("the phase is 20 s old, not %s", r.view.PhaseAge)
	}
	r.m.Complete(&r.view, r.now+second, r.now)
	if r.view.PhaseAge != second {
		t.Errorf("the clocks began anew a second ago, the phase is %s old", r.view.PhaseAge)
	}
}

// TestUnheededIsALeaderToWhichTooFewStream: its daemon is silent, and a member sees it work. Whether its commits can
// return is for those to say whom they wait for.
func TestUnheededIsALeaderToWhichTooFewStream(t *testing.T) {
	r := remember()
	probe := &ha.Probe{Primary: "aaaaaaaa", Epoch: 1, Progress: true, Needs: 1, Counts: true}
	r.view.Members[1].Report.Probe = probe
	r.look(0)
	if r.look(time.Minute); r.view.Unheeded != 0 {
		t.Errorf("the one that it waits for streams, and it is unheeded for %s", r.view.Unheeded)
	}
	probe.Counts = false
	if r.look(4 * second); r.view.Unheeded != 4*second {
		t.Errorf("it is unheeded for 4 s, not %s", r.view.Unheeded)
	}
	probe.Needs = 0
	if r.look(second); r.view.Unheeded != 0 {
		t.Errorf("it waits for nobody, and is unheeded for %s", r.view.Unheeded)
	}
}

// TestCutOffIsALeaderThatHearsNobody: that others are heard, who could lead, is part of it. A memory that begins only
// then, as after an election of the servers, leaves time to ask the members.
func TestCutOffIsALeaderThatHearsNobody(t *testing.T) {
	r := remember()
	leader := r.leader()
	leader.CutOff = true
	if r.look(0); r.view.CutOff != 0 {
		t.Errorf("seen for the first time, and cut off for %s", r.view.CutOff)
	}
	if r.look(second); r.view.CutOff != second {
		t.Errorf("cut off for 1 s, not %s", r.view.CutOff)
	}
	for name, change := range map[string]func(){
		"it is reached":        func() { leader.CutOff = false },
		"nobody else is heard": func() { r.view.Members[1].Age = second },
	} {
		before, age := *leader, r.view.Members[1].Age
		change()
		if r.look(second); r.view.CutOff != 0 {
			t.Errorf("%s, and it is cut off for %s", name, r.view.CutOff)
		}
		*leader, r.view.Members[1].Age = before, age
	}
}

// A backlog that comes and goes is one event, until the standby has kept up for a while.
func TestAHandicapIsToldOnce(t *testing.T) {
	r := remember()
	r.view.Declared, r.view.Leadership.Serving = ha.Declared{Instances: 2}, true
	r.view.Members[1].Instance = "shop-b"
	for n, turn := range []struct{ paused, told bool }{{true, true}, {true, false}, {true, false}, {false, false}, {true, false}, {}, {}, {true, true}} {
		r.view.Members[1].Report.Paused = turn.paused
		r.look(25 * second)
		d := ha.Decide(r.view)
		r.m.Remember(r.view, d)
		if told := len(d.Events) > 0; told != turn.told {
			t.Errorf("look %d: %v", n, d.Events)
		}
	}
}

// The host of the only standby is put back to a snapshot, its notes too, and the leader is lost. The standby pledges in good
// faith, without commits that it has acknowledged.
func TestAHostThatWasPutBackIsNoRecruit(t *testing.T) {
	for has, leads := range map[model.LSN]bool{499: false, 500: true} {
		r := remember()
		l, b := &r.view.Leadership, &r.view.Members[1].Report
		r.view.Declared, l.Mode, l.SteadyEpoch = ha.Declared{Instances: 2, Acks: 1}, model.Quorum, 1
		l.History = []model.TimelineRecord{{Timeline: 1, Epoch: 1, Primary: l.Primary, State: model.TimelineSteady}}
		r.streams(520, 520)
		b.End, b.Replayed = model.Position{Timeline: 1, LSN: 520}, 500
		r.look(second)
		l.Epoch, l.SteadyEpoch, l.Phase, l.Primary = 3, 2, model.Recruiting, "" // it had resumed once
		b.Promise, b.Replayed = &ha.Promise{Epoch: 3, Position: model.Position{Timeline: 1, LSN: has}}, has
		r.look(second)
		if d := ha.Decide(r.view); d.Next != nil != leads {
			t.Errorf("with its log up to %d: %+v", has, d)
		}
	}
}

// The lost leader's host is brought back from a snapshot while its standby is silent. Its pledge alone would be enough.
func TestALeaderThatWasPutBackIsNoRecruit(t *testing.T) {
	for has, leads := range map[model.LSN]bool{499: false, 500: true} {
		r := remember()
		l, a, b := &r.view.Leadership, &r.view.Members[0].Report, &r.view.Members[1].Report
		r.view.Declared, l.Mode, l.SteadyEpoch = ha.Declared{Instances: 2, Acks: 1}, model.Quorum, 1
		l.History = []model.TimelineRecord{{Timeline: 1, Epoch: 1, Primary: l.Primary, State: model.TimelineSteady}}
		r.streams(520, 520)
		b.End, b.Replayed = model.Position{Timeline: 1, LSN: 520}, 500
		r.look(second)
		l.Epoch, l.Phase, l.Primary, r.view.Members[1].Age = 2, model.Recruiting, "", 9*second
		a.Primary, a.Promise = false, &ha.Promise{Epoch: 2, Position: model.Position{Timeline: 1, LSN: has}}
		r.look(second)
		if d := ha.Decide(r.view); d.Next != nil != leads {
			t.Errorf("with its log up to %d: %+v", has, d)
		}
	}
}
