package repository

import (
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/pgctl/pgctl/system/process"
)

const (
	// hiddenLatency is the wait for a request that the usual number of readers covers with their work.
	hiddenLatency = 15 * time.Millisecond
	maxSpread     = 8
)

// latency is the shortest time in which a repository has begun to answer a read. Unlike a mean, it does not rise when
// more requests share a slow link. It is safe for concurrent use.
type latency struct {
	mu       sync.Mutex
	shortest time.Duration // 0 before the first answer
}

func (l *latency) observe(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.shortest == 0 || d < l.shortest {
		l.shortest = d
	}
}

func (l *latency) get() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.shortest
}

// Spread returns by which factor a restore multiplies its requests in flight, for the latency that the reads so far
// have had. It raises the memory limit of the process to match.
func (r *Repository) Spread() int {
	spread := spreadFor(r.latency.get(), jobMemory(), process.Memory(os.Getpid()).LeftBytes)
	if spread > 1 {
		debug.SetMemoryLimit(max(debug.SetMemoryLimit(-1), int64(spread)*jobMemory()))
	}
	return spread
}

// spreadFor leaves three quarters of the available memory to others. usualMemory is what a spread of 1 takes.
func spreadFor(latency time.Duration, usualMemory, memoryLeft int64) int {
	return max(1, min(1+int(latency/hiddenLatency), int(memoryLeft/4/usualMemory), maxSpread))
}
