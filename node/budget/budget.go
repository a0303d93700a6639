// Package budget bounds the CPU time that the daemon spends on the instances of its host, so that a slow host gets less
// work from pgctl and never more. It has three parts:
//
//   - Turns admit starts and reconciliations, one for each core, in the order of their urgency.
//   - Pollers share a rate of observations.
//   - The kernel's scheduling delay tells whether the host is overloaded.
//
// The package does no I/O and has no timers, so the failover simulator runs it unchanged.
package budget

import (
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/jobqueue"
)

// minCores leaves room for a second turn while the first waits for a disk.
const minCores = 2

// A Budget belongs to one host. It is safe for concurrent use.
type Budget struct {
	cores int
	clock func() time.Duration
	queue *jobqueue.Queue
	load  loadMeter

	mu      sync.Mutex
	turns   []*Turn // waiting or admitted, oldest first
	pollers [hurried + 1]int
}

// New returns the budget of a host with that many cores. clock must be monotonic. The caller must call Tick a few
// times a second.
func New(cores int, clock func() time.Duration) *Budget {
	cores = max(cores, minCores)
	return &Budget{cores: cores, clock: clock, queue: jobqueue.New(cores)}
}
