package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

func TestStuckLoop(t *testing.T) {
	n := New(Config{Clock: func() time.Duration { return 0 }})
	shop := &agent{}
	n.agents["shop-0"] = shop
	expect := func(want string, limit time.Duration, running ...*liveness) {
		t.Helper()
		got := ""
		after := time.Duration(0)
		for ; got == "" && after < time.Hour; after += ha.HeartbeatInterval {
			for _, l := range running {
				l.checkIn()
			}
			got = n.stuckLoop()
		}
		if got != want || after < limit || after > limit+ha.HeartbeatInterval {
			t.Errorf("got %q after %s, want %q after %s", got, after, want, limit)
		}
	}
	shop.liveness.suspend()
	expect("", time.Hour, &n.heartbeatLiveness) // an agent has no controller
	n.Quorum = struct{ Quorum }{}
	expect("controllers", ha.HangTimeout, &n.heartbeatLiveness)
	expect("", time.Hour, &n.heartbeatLiveness, &n.controllerLiveness)
	shop.liveness.checkIn()
	expect("shop-0", ha.StarvedTimeout, &n.heartbeatLiveness, &n.controllerLiveness)
	n.mu.Lock() // a deadlock blocks the heartbeat loop
	n.heartbeatLiveness.checkIn()
	expect("heartbeats", ha.HangTimeout, &n.controllerLiveness)
}
