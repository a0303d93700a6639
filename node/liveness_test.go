package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// A stuck loop is overdue within two seconds. Loops without a limit and pauses of the whole host are not
// reported.
func TestStuckLoop(t *testing.T) {
	n := New(Config{Clock: func() time.Duration { return 0 }})
	shop, bank := &agent{}, &agent{}
	n.agents["shop-0"], n.agents["bank-0"] = shop, bank
	seq := func(elapsed time.Duration) string {
		n.heartbeatLiveness.checkIn(idleLimit)
		n.controllerLiveness.checkIn(idleLimit)
		bank.liveness.checkIn(idleLimit)
		loop, _ := n.overdueLoop(elapsed)
		return loop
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
	for after = 0; ; after += ha.HeartbeatInterval {
		if loop, _ := n.overdueLoop(ha.HeartbeatInterval); loop == "heartbeats" {
			break
		}
		n.controllerLiveness.checkIn(idleLimit)
		if after > 1500*time.Millisecond {
			t.Fatal("deadlock was not detected")
		}
	}
}

// An overdue loop gets the daemon restarted quickly only if nothing kept it from running.
func TestStarvedLoopIsNotStuck(t *testing.T) {
	const tick = ha.HeartbeatInterval
	for _, c := range []struct {
		name     string
		wait     func(overdue time.Duration) time.Duration // for a CPU, per tick
		inIO     bool
		from, to time.Duration // when the restart is due
	}{
		{"idle host", func(time.Duration) time.Duration { return tick / 100 }, false, tick, time.Second},
		{"no CPU", func(time.Duration) time.Duration { return tick / 2 }, false, ha.StarvedTimeout, ha.StarvedTimeout + tick},
		{"slow disk", func(time.Duration) time.Duration { return 0 }, true, ha.StarvedTimeout, ha.StarvedTimeout + tick},
		{
			"no CPU on every other tick", func(d time.Duration) time.Duration { return d % (2 * tick) }, false,
			ha.StarvedTimeout, ha.StarvedTimeout + tick,
		},
		{
			"no CPU for 6 s", func(d time.Duration) time.Duration { return max(6*time.Second-d, 0) }, false,
			6 * time.Second, 7 * time.Second,
		},
	} {
		overdue, waited := tick, time.Hour
		check := hangCheck{contention: func() (time.Duration, bool) {
			waited += c.wait(overdue)
			return waited, c.inIO
		}}
		for overdue < time.Hour && !check.stuck(overdue, tick) {
			overdue += tick
		}
		if overdue <= c.from || overdue > c.to {
			t.Errorf("%s: restart when overdue by %s", c.name, overdue)
		}
	}
}
