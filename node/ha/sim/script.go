package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// Strike is one fault of a history. Faults are drawn apart from all else, so a walk goes the same way when its
// strikes are given to it as a script, and much the same way when some are left out.
type Strike struct {
	At    time.Duration // since the walk began
	Fault Fault
	Host  int
	Seed  uint64 // for how long it lasts, and whom else it concerns
}

// String is a line of a script.
func (s Strike) String() string {
	return fmt.Sprintf("%s host %d dice %d: %s", s.At, s.Host, s.Seed, s.Fault)
}

// ParseStrike reads one.
func ParseStrike(line string) (s Strike, err error) {
	numbers, name, _ := strings.Cut(line, ": ")
	at, fault := "", slices.Index(faultNames[:], name)
	if _, err := fmt.Sscanf(numbers, "%s host %d dice %d", &at, &s.Host, &s.Seed); err != nil || fault < 0 {
		return s, fmt.Errorf("%q is no fault at a time and a host", line)
	}
	s.Fault = Fault(fault)
	s.At, err = time.ParseDuration(at)
	return s, err
}

// useRNG has all numbers drawn from r until the function that it returns is called.
func (w *World) useRNG(r *rand.PCG) (restore func()) {
	w.rng, *r = *r, w.rng
	return func() { w.rng, *r = *r, w.rng }
}

// inject lets a fault happen, if it can, and notes it.
func (w *World) inject(s Strike) {
	if len(w.Faults) == 0 || s.Host >= len(w.hosts) || w.Benign && !w.fullyRedundant() { // a script may be older than the world
		return
	}
	defer w.useRNG(rand.NewPCG(s.Seed, 12))()
	phase := w.raft.latest().leadership.Phase
	if !w.applyFault(s.Fault, s.Host) {
		return
	}
	w.Struck = append(w.Struck, s)
	w.Tally.Faults[s.Fault]++
	if phase == model.Recruiting || phase == model.Promoting {
		w.Tally.InElection[s.Fault]++
	}
}
