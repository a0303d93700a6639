package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// behindFirewall runs a story with many timings on a cluster of three, whose primary is on host 0. The story raises a
// lasting firewall on host h, which must not open as the primary afterwards. Another one must, with a standby.
func behindFirewall(t *testing.T, h int, story func(*testing.T, *World)) {
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			o := Options{Seed: seed, Instances: 3, Acks: 1, ReplayBatch: 100, SlowReloadOdds: 1000}
			o.WriteInterval = 40 * time.Millisecond
			o.FaultInterval = time.Hour
			o.Tags[h].Priority = 9
			w := New(o)
			w.Run(w.now + 20*time.Second)

			blocked := w.raft.latest().incarnation(h)
			w.OnDecision = func(v ha.View, d ha.Decision) {
				if v.Leadership.Phase != model.Steady && d.Next.Phase == model.Steady && d.Next.Primary == blocked {
					t.Errorf("opened behind the firewall: %v", d.Events)
				}
			}
			story(t, w)
			w.Run(w.now + 20*time.Second)

			l := w.raft.latest().leadership
			if l.Primary == blocked || l.Rule.Acks == 0 || w.now-w.oracle.lastAckAt > time.Second || w.Violation() != "" {
				t.Errorf("no recovery; violation: %q\n%s", w.Violation(), w.Dump())
			}
		})
	}
}

func (w *World) switchOverTo(h int) {
	c := &w.hosts[w.raft.leader].controller
	c.request = &ha.Request{To: w.raft.latest().incarnation(h)}
	c.requestedAt = w.now
}

func TestSwitchoverIntoKnownFirewallIsRefused(t *testing.T) {
	behindFirewall(t, 2, func(t *testing.T, w *World) {
		w.raiseFirewall(2, time.Hour, false)
		w.Run(w.now + 10*time.Second)
		w.switchOverTo(2)
		w.Run(w.now + 2*time.Second)
		if w.Tally.Counts["request refused"] != 1 {
			t.Error("the switchover was not refused")
		}
	})
}

func TestSwitchoverIntoNewFirewallIsAbandoned(t *testing.T) {
	behindFirewall(t, 2, func(_ *testing.T, w *World) {
		w.raiseFirewall(2, time.Hour, false)
		w.switchOverTo(2)
	})
}

func TestFailoverAvoidsKnownFirewall(t *testing.T) {
	behindFirewall(t, 2, func(_ *testing.T, w *World) {
		w.raiseFirewall(2, time.Hour, false)
		w.Run(w.now + 10*time.Second)
		w.cut[0][1] = true // host 2 gets more WAL
		w.Run(w.now + 200*time.Millisecond)
		w.powerOff(0)
	})
}

func TestFailoverIntoNewFirewallIsAbandoned(t *testing.T) {
	behindFirewall(t, 2, func(_ *testing.T, w *World) {
		w.raiseFirewall(2, time.Hour, false)
		w.exitPostgres(0, false, false)
	})
}

func TestPrimaryBehindFirewallStaysUntilSwitchover(t *testing.T) {
	behindFirewall(t, 0, func(t *testing.T, w *World) {
		w.raiseFirewall(0, time.Hour, false)
		w.Run(w.now + 20*time.Second)
		if w.raft.latest().leadership.Epoch != 1 {
			t.Error("a primary that could commit was replaced")
		}
		w.switchOverTo(1)
	})
}

func TestPrimaryCutOffByFirewallIsReplaced(t *testing.T) {
	behindFirewall(t, 0, func(_ *testing.T, w *World) { w.raiseFirewall(0, time.Hour, true) })
}
