package daemon

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
)

// gcPercent returns the GOGC value that allows about 24 MiB of garbage on a live heap of the given size in
// bytes, clamped to between 25 and 200. A daemon with little state then rarely collects, and one with 10,000
// clusters does not need twice its live heap.
func gcPercent(liveHeap uint64) int {
	const headroom = 24 << 20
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
