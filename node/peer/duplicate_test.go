package peer

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
)

func TestVerdicts(t *testing.T) {
	here := netip.MustParseAddr("10.0.0.11")
	original := machine{"b1", here}
	rebooted := machine{"b2", here}
	resumed := machine{"b1", netip.MustParseAddr("10.0.0.99")}
	const ms = time.Millisecond

	type datagram struct {
		at   time.Duration
		from machine
		want verdict // 0 for a heartbeat that is accepted
	}
	for name, datagrams := range map[string][]datagram{
		"restart of the daemon": {{100 * ms, original, verdictFree}},
		"reboot":                {{5000 * ms, rebooted, verdictFree}},
		"quick reboot": {
			{500 * ms, rebooted, verdictWait}, {1900 * ms, rebooted, verdictWait}, {2000 * ms, rebooted, verdictFree},
		},
		"late heartbeat from before a reboot": {
			{500 * ms, rebooted, verdictWait}, {900 * ms, original, 0}, {2500 * ms, rebooted, verdictWait},
		},
		"clone with the same address": {
			{100 * ms, rebooted, verdictWait}, {1100 * ms, original, 0}, {1200 * ms, rebooted, verdictDuplicate},
		},
		"clone with the same boot ID": {
			{100 * ms, resumed, verdictWait}, {1100 * ms, original, 0}, {1200 * ms, resumed, verdictDuplicate},
		},
		"return to a snapshot with memory": {
			{3000 * ms, rebooted, verdictFree},
			{3100 * ms, rebooted, 0},
			{3500 * ms, original, verdictWait},
			{5100 * ms, original, verdictFree},
			{5200 * ms, original, 0},
			{6500 * ms, original, 0},
			{6600 * ms, rebooted, verdictWait},
		},
	} {
		host := &tenure{rivals: map[machine]*rival{}}
		host.accept(original, 0)
		for _, d := range datagrams {
			if d.want == 0 {
				host.accept(d.from, d.at)
			} else if got := host.judge(d.from, d.at); got != d.want {
				t.Errorf("%s: the verdict at %s is %q, want %q", name, d.at, got, d.want)
			}
		}
	}
}

// manualClock is a Config.Clock that only advance moves.
type manualClock struct{ now atomic.Int64 }

func (c *manualClock) read() time.Duration     { return time.Duration(c.now.Load()) }
func (c *manualClock) advance(d time.Duration) { c.now.Add(int64(d)) }

func TestSecondMachineIsTurnedAway(t *testing.T) {
	t.Parallel()
	clock := &manualClock{}
	receiver, heartbeats, to := serverWith(t, clock.read)
	original, _ := socket(t, Config{Host: "db-1", Boot: "b1"}, nil)
	clone, _ := socket(t, Config{Host: "db-1", Boot: "b2", Clock: clock.read}, nil)
	send(t, original, to, "1")
	heartbeats.wait(t, "db-1 b1 1")

	send(t, clone, to, "early")
	eventually.True(t, "a verdict", func() bool { return clone.verdictsSince(0, to)[verdictWait] == 1 })
	if found := receiver.Duplicates(); len(found) > 0 {
		t.Errorf("what may be a reboot counts as a duplicate: %v", found)
	}

	clock.advance(overlapNeeded)
	send(t, original, to, "2")
	heartbeats.wait(t, "db-1 b1 2")
	send(t, clone, to, "late")
	eventually.True(t, "the clone to be superseded", func() bool { return len(clone.Superseded()) > 0 })

	clock.advance(time.Millisecond)
	if !clone.Claim(t.Context(), to) {
		t.Error("the claim of the clone has succeeded")
	}
	if got := heartbeats.all(); !slices.Equal(got, []string{"db-1 b1 1", "db-1 b1 2"}) || len(original.Superseded()) > 0 {
		t.Errorf("accepted %q", got)
	}
	if found := receiver.Duplicates(); found["db-1"] != clone.Addr().Addr() {
		t.Errorf("duplicates: %v", found)
	}

	clock.advance(rivalTimeout + time.Second)
	if found := receiver.Duplicates(); len(found) > 0 {
		t.Errorf("a silent clone is still listed: %v", found)
	}
	if clone.Claim(t.Context(), to) {
		t.Error("a machine is refused although no other is heard")
	}
}
