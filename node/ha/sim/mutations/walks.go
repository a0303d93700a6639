//go:build mutations

package main

import (
	"fmt"
	"runtime"
	"sync"

	"github.com/pgctl/pgctl/node/ha/sim"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// simulate is a detector that runs random walks on all CPUs until one violates an invariant. That walk must pass
// without the mutation; otherwise it has found a bug in the protocol itself.
func (r *runner) simulate(bug mutation.ID) (string, error) {
	mutation.Enable(bug)
	s := seedSearch{bug: bug, maxSeed: r.seeds}
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(s.work)
	}
	wg.Wait()
	if s.failed == nil {
		return "", errNotCaught
	}
	if w := walk(mutation.None, sim.MutationOptions(bug, s.failedSeed)); w.Violation() != "" {
		return "", fmt.Errorf("seed %d also fails without the mutation: %s", s.failedSeed, w.Violation())
	}
	if r.keep {
		r.histories[bug] = minimize(bug, s.failedSeed, s.failed)
	}
	return fmt.Sprintf("seed %d, %d steps: %.90s", s.failedSeed, s.failed.Tally.Events, s.failed.Violation()), nil
}

// walk runs one walk with bug enabled. It is not safe for concurrent use.
func walk(bug mutation.ID, o sim.Options) *sim.World {
	mutation.Enable(bug)
	return sim.Walk(o)
}

// seedSearch hands out the seeds 1 to maxSeed to concurrent workers until a walk fails.
type seedSearch struct {
	bug     mutation.ID
	maxSeed uint64

	mu         sync.Mutex
	lastSeed   uint64
	failed     *sim.World // the shortest failed walk, or nil
	failedSeed uint64
}

func (s *seedSearch) work() {
	for seed, ok := s.next(); ok; seed, ok = s.next() {
		w := sim.Walk(sim.MutationOptions(s.bug, seed))
		if w.Violation() == "" {
			continue
		}
		s.mu.Lock()
		if s.failed == nil || w.Tally.Events < s.failed.Tally.Events {
			s.failed, s.failedSeed = w, seed
		}
		s.mu.Unlock()
	}
}

func (s *seedSearch) next() (seed uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed != nil || s.lastSeed >= s.maxSeed {
		return 0, false
	}
	s.lastSeed++
	return s.lastSeed, true
}
