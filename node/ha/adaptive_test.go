package ha_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// A pause of the sending host is a gap. A daemon restart or a pause of the observer is not.
func TestHeartbeatGaps(t *testing.T) {
	h := ha.NewHeartbeatTracker()
	clock := time.Hour
	pass := func(d time.Duration) {
		for range d / ha.TickInterval {
			clock += ha.TickInterval
			h.Tick(clock)
		}
	}
	h.Tick(clock)
	h.Record("one", 10, []ha.Report{})
	pass(300 * time.Millisecond)
	h.Record("one", 11, []ha.Report{})
	if got := h.TakeGaps(); len(got) != 0 {
		t.Errorf("timely heartbeat: %v", got)
	}
	pass(2 * time.Second)
	h.Record("one", 12, []ha.Report{})
	if got := h.TakeGaps()["one"]; got != 2*time.Second {
		t.Errorf("paused host: %s", got)
	}
	pass(3 * time.Second)
	h.Record("one", 1, []ha.Report{})
	if got := h.TakeGaps(); len(got) != 0 {
		t.Errorf("a restarted daemon: %v", got)
	}
	pass(500 * time.Millisecond)
	clock += 5 * time.Second // the observer is paused
	h.Tick(clock)
	h.Record("one", 2, []ha.Report{})
	if got := h.TakeGaps(); len(got) != 0 {
		t.Errorf("the observer's own pause: %v", got)
	}
}

// A keepalive refreshes only the reports of the preceding heartbeat, and only if that was received.
func TestKeepaliveRefreshesReports(t *testing.T) {
	h := ha.NewHeartbeatTracker()
	h.Tick(time.Hour)
	age := func() time.Duration {
		_, age := h.Report("one", "shop-0", 0)
		return age
	}
	h.Record("one", 10, []ha.Report{{Instance: "shop-0"}})
	h.Tick(time.Hour + ha.TickInterval)
	h.Record("one", 11, nil)
	if age() != 0 {
		t.Errorf("after a keepalive: age = %s", age())
	}
	h.Tick(time.Hour + 2*ha.TickInterval)
	h.Record("one", 13, nil)
	if age() != ha.TickInterval {
		t.Errorf("after a lost heartbeat: age = %s", age())
	}
	h.Record("one", 14, []ha.Report{})
	h.Record("one", 15, nil)
	if age() != ha.TickInterval {
		t.Errorf("after a heartbeat without the instance: age = %s", age())
	}
}

// The timeout stays within its bounds and shrinks only by decay. A failover counts as false only if standbys
// kept replying to the old primary during the gap.
func TestDetectionTimeoutIsBounded(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		length := func(what string) time.Duration {
			return time.Duration(rapid.Int64Range(0, int64(time.Minute)).Draw(t, what))
		}
		silence := length("silence")
		m := ha.Member{Incarnation: "aaaaaaaa", DetectionTimeout: min(length("detect"), ha.MaxDetectionTimeout)}
		m.Report = ha.Report{
			Incarnation: m.Incarnation,
			State:       ha.Running,
			Primary:     rapid.Bool().Draw(t, "primary"),
			UnackedFor:  length("unacked"),
		}
		v := ha.View{Leadership: model.Leadership{
			Phase:   model.Steady,
			Primary: rapid.SampledFrom([]model.Incarnation{m.Incarnation, "bbbbbbbb"}).Draw(t, "primary"),
		}}
		before := max(m.DetectionTimeout, ha.MinDetectionTimeout)
		after, falseFailover := ha.AdaptDetectionTimeout(&v, &m, silence)
		if after < before || after > ha.MaxDetectionTimeout || after > max(before, silence*3/2) {
			t.Fatalf("got %s after a gap of %s with timeout %s", after, silence, before)
		}
		if moved := v.Leadership.Primary != m.Incarnation; moved && !falseFailover && after != before {
			t.Fatal("timeout changed after a necessary failover")
		} else if falseFailover && (!moved || m.Report.UnackedFor+before/2 >= silence) {
			t.Fatal("necessary failover classified as false")
		}
		if left := ha.DecayDetectionTimeout(after); left > after || left < ha.MinDetectionTimeout {
			t.Fatalf("decayed to %s from %s", left, after)
		}
	})
}
