package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// A stuck loop is detected within two seconds. Loops without a limit and pauses of the whole host are not
// reported.
func TestStuckLoop(t *testing.T) {
	n := New(Config{Clock: func() time.Duration { return 0 }})
	shop, bank := &agent{}, &agent{}
	n.agents["shop-0"], n.agents["bank-0"] = shop, bank
	seq := func(elapsed time.Duration) string {
		n.heartbeatLiveness.checkIn(idleLimit)
		n.controllerLiveness.checkIn(idleLimit)
		bank.liveness.checkIn(idleLimit)
		return n.stuckLoop(elapsed)
	}
	shop.liveness.checkIn(0)
	for range 100 {
		if stuck := seq(ha.HeartbeatInterval); stuck != "" {
			t.Fatalf("%s reported as stuck without a limit", stuck)
		}
	}
	shop.liveness.checkIn(idleLimit)
	for range 100 { // repeated host pauses
		if stuck := seq(0) + seq(ha.HeartbeatInterval) + seq(ha.HeartbeatInterval); stuck != "" {
			t.Fatalf("%s reported as stuck after a host pause", stuck)
		}
	}
	after := time.Duration(0)
	for seq(ha.HeartbeatInterval) != "shop-0" {
		if after += ha.HeartbeatInterval; after > 1500*time.Millisecond {
			t.Fatal("stuck agent was not detected")
		}
	}
	n.mu.Lock() // a deadlock blocks the heartbeat loop
	n.heartbeatLiveness.checkIn(idleLimit)
	for after = 0; n.stuckLoop(ha.HeartbeatInterval) != "heartbeats"; after += ha.HeartbeatInterval {
		n.controllerLiveness.checkIn(idleLimit)
		if after > 1500*time.Millisecond {
			t.Fatal("deadlock was not detected")
		}
	}
}
