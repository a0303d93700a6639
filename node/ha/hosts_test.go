package ha_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// watch is server s, which watches host p. The hosts s, a, b and c are healthy, and c has a standby of p.
type watch struct {
	ha.HeartbeatTracker
	sequence uint64
	report   *ha.Report           // p sends it; nil if p is silent
	answers  map[string]ha.Answer // about p, by checker
	asked    map[string]int
}

func newWatch(hosts ...string) *watch {
	w := &watch{HeartbeatTracker: ha.NewHeartbeatTracker(), report: &ha.Report{}}
	w.Tick(time.Hour)
	w.SetHosts(hosts)
	w.run(time.Second, hosts...)
	w.report = nil
	return w
}

// run lets d pass with heartbeats from healthy, and returns the state of p.
func (w *watch) run(d time.Duration, healthy ...string) model.HostState {
	w.asked = map[string]int{}
	for end := w.LastTick() + d; w.LastTick() < end; {
		w.Tick(w.LastTick() + ha.TickInterval/2)
		w.sequence++
		for _, host := range healthy {
			w.Record(host, w.sequence, []ha.Report{})
		}
		if w.report != nil {
			w.Record("p", w.sequence, []ha.Report{*w.report})
		}
		due, _ := w.Inquiries("s", func(string) []string { return []string{"c"} })
		for _, q := range due {
			if q.Host == "p" {
				w.asked[q.Checker]++
				w.RecordAnswer(q, w.answers[q.Checker])
			}
		}
	}
	return w.Host("p").State
}

func TestHostState(t *testing.T) {
	const timeout = ha.HeartbeatInterval + ha.DefaultHostTimeout
	type answers = map[string]ha.Answer
	healthy, stale := []string{"a", "b", "c", "s"}, &ha.Report{StoreAge: time.Second}
	dead := answers{"s": ha.NoAnswer, "c": ha.NoAnswer}
	partly := answers{"s": ha.NoAnswer, "a": ha.NoAnswer, "c": ha.Accepted}
	for name, c := range map[string]struct {
		answers map[string]ha.Answer
		report  *ha.Report
		after   time.Duration
		want    model.HostState
		asked   []string
	}{
		"timely":           {nil, &ha.Report{}, time.Minute, model.HostUp, nil},
		"late":             {answers{"s": ha.Accepted}, nil, time.Minute, model.HostBusy, []string{"s"}},
		"no daemon":        {answers{"s": ha.Refused}, nil, time.Minute, model.HostStopped, []string{"s"}},
		"dead":             {dead, nil, timeout, model.HostUnreachable, []string{"a", "c", "s"}},
		"paused":           {dead, nil, timeout - ha.TickInterval, model.HostUnknown, nil},
		"one checker":      {answers{"s": ha.NoAnswer}, nil, ha.HangTimeout, model.HostUnknown, nil},
		"no checker":       {nil, nil, timeout + ha.HangTimeout, model.HostUnreachable, nil},
		"deaf":             {dead, stale, timeout, model.HostUnreachable, nil},
		"Raft election":    {answers{"s": ha.Accepted}, stale, time.Minute, model.HostBusy, nil},
		"reachable from c": {partly, nil, time.Minute, model.HostBusy, nil},
	} {
		w := newWatch(append(healthy, "p")...)
		w.answers, w.report = c.answers, c.report
		if got := w.run(c.after, healthy...); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
		if asked := slices.Sorted(maps.Keys(w.asked)); c.asked != nil && !slices.Equal(asked, c.asked) {
			t.Errorf("%s: asked %v, want %v", name, asked, c.asked)
		}
	}
}

func TestRemovedHostIsForgotten(t *testing.T) {
	w := newWatch("a", "p", "s")
	w.run(2*ha.HangTimeout, "a", "s")
	if w.SetHosts([]string{"a", "s"}); w.Hosts()["p"] != nil || w.Host("p").Alive() {
		t.Errorf("the removed host is %+v", w.Host("p"))
	}
}

func TestOneCheckerSufficesWithTwoHosts(t *testing.T) {
	w := newWatch("s", "p")
	w.answers = map[string]ha.Answer{"s": ha.NoAnswer}
	if got := w.run(2*time.Second, "s"); got != model.HostUnreachable {
		t.Errorf("the host is %s", got)
	}
}

// A server that was cut off itself has found everything unreachable.
func TestNewRaftLeaderAsksAgain(t *testing.T) {
	w := newWatch("s", "c", "p")
	w.answers = map[string]ha.Answer{"s": ha.NoAnswer}
	if got := w.run(time.Minute, "s"); got != model.HostUnreachable {
		t.Fatalf("the host is %s", got)
	}
	if w.BecomeLeader(); w.Host("p").State != model.HostUnknown {
		t.Errorf("after the Raft election, the host is %s", w.Host("p").State)
	}
	w.answers["c"] = ha.NoAnswer
	if got := w.run(ha.TickInterval, "s", "c"); got != model.HostUnreachable {
		t.Errorf("although the checkers agree, the host is %s", got)
	}
}

func TestPauseOfTheServerIsNoSilence(t *testing.T) {
	w := newWatch("s", "c", "p")
	if w.Tick(w.LastTick() + time.Minute); w.Host("p").State != model.HostUp {
		t.Errorf("the host is %s", w.Host("p").State)
	}
}

// PostgreSQL on a stalled disk answers no test transfer, whether the test ends before the stall is reported or after.
func TestStalledDiskIsNoFaultyLink(t *testing.T) {
	tracker := ha.NewHeartbeatTracker()
	failTest := func() { tracker.RecordLinkTest("a", []string{"b", "c"}) }
	for _, step := range []struct {
		name   string
		do     func()
		faulty bool
	}{
		{"a failed test", failTest, true},
		{"a stall", func() { tracker.RecordDiskFaults("a", model.DiskFaults{{State: model.DiskStalled}}) }, false},
		{"a test during the stall", failTest, false},
	} {
		step.do()
		if got := tracker.Host("a").LinkIsFaulty(); got != step.faulty {
			t.Errorf("after %s, the link is faulty: %t", step.name, got)
		}
	}
}
