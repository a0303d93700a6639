package budget

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// host is a budget for two cores with a clock that the test moves.
type host struct {
	*Budget
	now time.Duration
}

func newHost() *host {
	h := &host{now: time.Hour}
	h.Budget = New(2, func() time.Duration { return h.now })
	return h
}

func (h *host) pass(d time.Duration) {
	h.now += d
	h.Tick()
}

func (h *host) overload() { h.RecordWaits(time.Second, 3*time.Second, 1000) }

func (h *host) ask(work Work) *Turn { return h.Ask(work, "", func() {}) }

func TestTurnsFollowUrgencyAndThenTheName(t *testing.T) {
	h := newHost()
	h.ask(Outage)
	blocker := h.ask(Outage)

	var order []string
	turns := map[string]*Turn{}
	for _, ask := range []struct {
		work Work
		name string
	}{{Routine, "audit"}, {Rejoin, "a"}, {Outage, "z"}, {Change, "spec"}, {Outage, "m"}} {
		turns[ask.name] = h.Ask(ask.work, ask.name, func() { order = append(order, ask.name) })
	}
	blocker.Done()
	for n := 0; n < len(order); n++ {
		turns[order[n]].Done()
	}

	if want := []string{"m", "z", "spec", "a", "audit"}; !slices.Equal(order, want) {
		t.Errorf("the order is %v, want %v", order, want)
	}
}

func TestFailoversWaitForNothingAndHoldBackAllButOutages(t *testing.T) {
	h := newHost()
	for range 5 {
		if !h.ask(Failover).Admitted() {
			t.Fatal("a failover waits")
		}
	}

	held := []*Turn{h.ask(Change), h.ask(Rejoin)}
	if outage := h.ask(Outage); !outage.Admitted() || slices.ContainsFunc(held, (*Turn).Admitted) {
		t.Fatal("failovers hold back the wrong work")
	}
	h.pass(startTime)
	if !held[0].Admitted() || !held[1].Admitted() {
		t.Error("work waits for failovers that are over or stuck")
	}
}

func TestLessUrgentWorkDelaysNoStart(t *testing.T) {
	h := newHost()
	h.ask(Routine)
	h.ask(Routine)
	if !h.ask(Rejoin).Admitted() {
		t.Error("a start waits for routine work")
	}
}

// A crash recovery of an hour must not keep the other clusters down.
func TestTurnRunsOutLaterOnAnOverloadedHost(t *testing.T) {
	h := newHost()
	h.ask(Outage)
	h.ask(Outage)
	next := h.ask(Outage)

	h.overload()
	if h.pass(startTime); next.Admitted() {
		t.Fatal("a slow host gets more starts")
	}
	if h.pass(overloadLasts); !next.Admitted() {
		t.Error("a long start holds back the next")
	}
}

func TestSharedTurnLastsUntilAllWorkHasEnded(t *testing.T) {
	h := newHost()
	h.ask(Change)
	shared := h.ask(Change)
	next := h.ask(Change)

	shared.Share()
	if shared.Done(); next.Admitted() {
		t.Fatal("the turn has ended before its background work")
	}
	if shared.Done(); !next.Admitted() {
		t.Error("the turn has not ended")
	}
}

func TestRoutineWorkRestsOnAnOverloadedHost(t *testing.T) {
	h := newHost()
	h.overload()
	h.ask(Routine).Done()
	h.ask(Routine).Done()

	next := h.ask(Routine)
	if next.Admitted() {
		t.Fatal("routine work follows without a pause")
	}
	if h.Tick(); !next.Admitted() {
		t.Error("routine work does not go on")
	}
}

func TestCanceledWaitLeavesNoTurnBehind(t *testing.T) {
	h := newHost()
	h.ask(Change)
	last := h.ask(Change)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := h.Await(ctx, Routine); err == nil {
		t.Fatal("routine work has not waited")
	}
	last.Done()
	if turn, err := h.Await(t.Context(), Routine); err != nil || !turn.Admitted() {
		t.Errorf("Await() = %v", err)
	}
}

func TestOnlyColdInstancesWaitToStart(t *testing.T) {
	v := ha.InstanceView{Self: model.Instance{Incarnation: "aaaaaaaa"}}
	for _, c := range []struct {
		cold bool
		l    model.Leadership
		want Work
	}{
		{false, model.Leadership{Phase: model.Steady, Primary: "aaaaaaaa"}, Failover},
		{true, model.Leadership{Phase: model.Steady, Primary: "aaaaaaaa"}, Outage},
		{true, model.Leadership{Phase: model.Recruiting}, Outage},
		{true, model.Leadership{Phase: model.Steady, Primary: "bbbbbbbb"}, Rejoin},
	} {
		v.Local.Cold = c.cold
		v.Leadership = c.l
		if got := ToStart(&v); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestHostIsOverloadedWhileTheDaemonMostlyWaits(t *testing.T) {
	h := newHost()
	h.RecordWaits(time.Second, 300*time.Millisecond, 2000)
	h.RecordWaits(time.Second, 300*time.Millisecond, 5)
	h.RecordWaits(time.Second, -time.Second, -10) // a thread has exited
	if h.Overloaded() || h.Stretch(time.Second) != time.Second {
		t.Fatal("the host is overloaded")
	}

	h.overload()
	if h.Delay() != 3*time.Millisecond || h.Stretch(time.Second) != patience*time.Second {
		t.Fatalf("the delay is %s", h.Delay())
	}
	if h.pass(overloadLasts); h.Overloaded() {
		t.Error("the overload does not end")
	}
}

// rate returns the observations per second of n suspicious pollers that each want the given interval.
func (h *host) rate(pollers []Poller, wanted time.Duration) (rate float64) {
	for range 2 { // first all join their class
		rate = 0
		for n := range pollers {
			rate += 1 / h.Space(&pollers[n], ha.Suspicious, wanted).Seconds()
		}
	}
	return rate
}

func TestSuspicionDoesNotRaiseTheRateOfAFullHost(t *testing.T) {
	for _, n := range []int{10, 100, 1000} {
		calm := float64(n) / ha.CalmInterval.Seconds()
		h := newHost()
		pollers := make([]Poller, n)
		if rate := h.rate(pollers, ha.TickInterval); rate > max(calm, 20)*1.01 {
			t.Errorf("%d instances are observed %.0f times a second", n, rate)
		}

		h.overload()
		if rate := h.rate(pollers, ha.TickInterval); rate > max(calm, 4.5)*1.01 {
			t.Errorf("%d instances of an overloaded host are observed %.0f times a second", n, rate)
		}
	}
}

func TestHurriedPollerGoesBeforeTheSuspicious(t *testing.T) {
	const fast = 5 * time.Millisecond
	h := newHost()
	h.rate(make([]Poller, 100), ha.TickInterval)

	var first, second Poller
	first.NoteNews(h.now)
	second.NoteNews(h.now)
	if got := h.Space(&first, ha.Suspicious, fast); got != fast {
		t.Errorf("a lone failover is polled every %s", got)
	}
	if got := h.Space(&second, ha.Suspicious, fast); got != hurriedSpacing/2 {
		t.Errorf("a second failover is polled every %s", got)
	}

	h.pass(hurryTime)
	if got := h.Space(&first, ha.Suspicious, fast); got != ha.CalmInterval {
		t.Errorf("a stuck failover is polled every %s", got)
	}
}
