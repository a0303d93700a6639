package peer

import (
	"slices"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
)

// snapshotOf returns a function that takes h back to the sequence number that it has now.
func snapshotOf(h *Heartbeats) (revert func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	sequence := h.sequence
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.sequence = sequence
	}
}

func TestResumedMachineIsTold(t *testing.T) {
	t.Parallel()
	for name, restarts := range map[string]int{"same daemon": 0, "daemon restarted since": 2} {
		t.Run(name, func(t *testing.T) {
			_, heartbeats, to := server(t)
			h, recorded := socket(t, Config{Host: "db-1", Boot: "b"}, nil)
			send(t, h, to, "before")
			heartbeats.wait(t, "db-1 b before")

			revert := snapshotOf(h)
			for _, payload := range []string{"1", "2", "3"} {
				send(t, h, to, payload)
				heartbeats.wait(t, "db-1 b "+payload)
			}
			for n := range restarts {
				restarted, _ := socket(t, Config{Host: "db-1", Boot: "b"}, nil)
				payload := string(rune('a' + n))
				send(t, restarted, to, payload)
				heartbeats.wait(t, "db-1 b "+payload)
			}

			recorded.replay(t, to[0])
			h.Claim(t.Context(), to) // its verdict follows the answers to the replays
			if len(h.Resumed()) > 0 {
				t.Fatal("replays were taken for a revert")
			}

			revert()
			send(t, h, to, "resumed")
			eventually.True(t, "the sender to notice", func() bool { return len(h.Resumed()) > 0 })
			if slices.Contains(heartbeats.all(), "db-1 b resumed") {
				t.Error("the heartbeat of the resumed machine was accepted")
			}
		})
	}
}
