package ha_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestHeartbeatGaps: what a host's stun teaches, and what its restart, its pause or an election do not.
func TestHeartbeatGaps(t *testing.T) {
	h := ha.NewHearing()
	clock := time.Hour
	pass := func(d time.Duration) {
		for range d / ha.Tick {
			clock += ha.Tick
			h.Tick(clock)
		}
	}
	h.Tick(clock)
	h.Hear("one", 10, []ha.Report{})
	pass(300 * time.Millisecond)
	h.Hear("one", 11, []ha.Report{})
	if got := h.Silences(); len(got) != 0 {
		t.Errorf("a beat in time: %v", got)
	}
	pass(2 * time.Second)
	h.Hear("one", 12, []ha.Report{})
	if got := h.Silences()["one"]; got != 2*time.Second {
		t.Errorf("a stun: %s", got)
	}
	pass(3 * time.Second)
	h.Hear("one", 1, []ha.Report{})
	if got := h.Silences(); len(got) != 0 {
		t.Errorf("a restarted daemon: %v", got)
	}
	pass(500 * time.Millisecond)
	clock += 5 * time.Second // the observer itself stood still
	h.Tick(clock)
	h.Hear("one", 2, []ha.Report{})
	if got := h.Silences(); len(got) != 0 {
		t.Errorf("the observer's own pause: %v", got)
	}
}

// TestKeepaliveRefreshesReports: a bare beat says that all is as in the one before it; when that was lost, only
// the host is known to live.
func TestKeepaliveRefreshesReports(t *testing.T) {
	h := ha.NewHearing()
	h.Tick(time.Hour)
	age := func() time.Duration {
		_, age := h.Report("one", "shop-0", 0)
		return age
	}
	h.Hear("one", 10, []ha.Report{{Instance: "shop-0"}})
	h.Tick(time.Hour + ha.Tick)
	h.Hear("one", 11, nil)
	if age() != 0 {
		t.Errorf("a reminder: heard %s ago", age())
	}
	h.Tick(time.Hour + 2*ha.Tick)
	h.Hear("one", 13, nil)
	if age() != ha.Tick {
		t.Errorf("of what was not heard: heard %s ago", age())
	}
	h.Hear("one", 14, []ha.Report{})
	h.Hear("one", 15, nil)
	if age() != ha.Tick {
		t.Errorf("of a beat that did not speak of it: heard %s ago", age())
	}
}

// TestDetectionTimeoutIsBounded: never below the least, never above the most, never less than before but by
// forgetting; and a failover was false only if the old leader's members answered it while it was not heard.
func TestDetectionTimeoutIsBounded(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		length := func(what string) time.Duration {
			return time.Duration(rapid.Int64Range(0, int64(time.Minute)).Draw(t, what))
		}
		silence := length("silence")
		m := ha.Member{Incarnation: "aaaaaaaa", Detect: min(length("detect"), ha.DetectMost)}
		m.Report = ha.Report{Incarnation: m.Incarnation, State: ha.Running, Primary: rapid.Bool().Draw(t, "primary"), Unacked: length("unacked")}
		v := ha.View{Leadership: model.Leadership{Phase: model.Steady, Primary: rapid.SampledFrom([]model.Incarnation{m.Incarnation, "bbbbbbbb"}).Draw(t, "leader")}}
		before := max(m.Detect, ha.DetectLeast)
		after, falseFailover := ha.Learn(&v, &m, silence)
		if after < before || after > ha.DetectMost || after > max(before, silence*3/2) {
			t.Fatalf("%s after %s of %s", after, silence, before)
		}
		if moved := v.Leadership.Primary != m.Incarnation; moved && !falseFailover && after != before {
			t.Fatal("it learned from a host that was replaced rightly")
		} else if falseFailover && (!moved || m.Report.Unacked+before/2 >= silence) {
			t.Fatal("it calls a failover false that had to be")
		}
		if left := ha.Forget(after); left > after || left < ha.DetectLeast {
			t.Fatalf("forgot %s of %s", left, after)
		}
	})
}
