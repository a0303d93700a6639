package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// TestStuckLoop: a loop that does not turn is found in less than two seconds, one that may take its time is not, and nobody is
// blamed for the time in which the whole host stood still.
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
		if stuck := seq(ha.Heartbeat); stuck != "" {
			t.Fatalf("%s hangs, it seems", stuck)
		}
	}
	shop.liveness.checkIn(idleLimit)
	for range 100 { // the host stands still again and again
		if stuck := seq(0) + seq(ha.Heartbeat) + seq(ha.Heartbeat); stuck != "" {
			t.Fatalf("%s is blamed", stuck)
		}
	}
	after := time.Duration(0)
	for seq(ha.Heartbeat) != "shop-0" {
		if after += ha.Heartbeat; after > 1500*time.Millisecond {
			t.Fatal("it is not found")
		}
	}
	n.mu.Lock() // for ever: nobody sends heartbeats any more
	n.heartbeatLiveness.checkIn(idleLimit)
	for after = 0; n.stuckLoop(ha.Heartbeat) != "heartbeats"; after += ha.Heartbeat {
		n.controllerLiveness.checkIn(idleLimit)
		if after > 1500*time.Millisecond {
			t.Fatal("a lock that is never released is not found")
		}
	}
}
