package daemon

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
)

// gcPercent returns the GOGC value that allows as much garbage as there is live heap, given in bytes, but at least
// about 24 MiB and at most 96 MiB. It lies between 25 and 200. A daemon with little state then rarely collects, one
// with a hundred instances does not spend a sixth of its time on that, and one with 10,000 clusters does not need twice
// its live heap.
func gcPercent(liveHeap uint64) int {
	headroom := min(max(liveHeap, 24<<20), 96<<20)
	return int(min(200, max(25, headroom*100/max(1, liveHeap))))
}

// tuneGC adjusts the garbage collector as the state grows, until ctx is canceled. Its first adjustment also
// returns the memory used for loading the state to the OS. It does nothing if GOGC is set.
func tuneGC(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}

	liveHeap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	for percent := 0; ; {
		metrics.Read(liveHeap)
		if next := gcPercent(liveHeap[0].Value.Uint64()); next != percent {
			percent = next
			debug.SetGCPercent(percent)
			debug.FreeOSMemory()
		}
		if clock.Sleep(ctx, time.Minute) != nil {
			return
		}
	}
}
