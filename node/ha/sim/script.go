package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Injection is one occurrence of a fault. Faults have their own random number generators, so replaying a
// walk's injections as a script reproduces the walk, and omitting some changes little else.
type Injection struct {
	At    time.Duration // since the walk began
	Fault Fault
	Host  int
	Seed  uint64 // determines the duration and any other hosts involved
}

// String formats s as a script line.
func (s Injection) String() string {
	return fmt.Sprintf("%s host %d seed %d: %s", s.At, s.Host, s.Seed, s.Fault)
}

// ParseInjection parses a script line such as "1.5s host 0 seed 42: power loss".
func ParseInjection(line string) (s Injection, err error) {
	numbers, name, _ := strings.Cut(line, ": ")
	at, fault := "", slices.Index(faultNames[:], name)
	if _, err := fmt.Sscanf(numbers, "%s host %d seed %d", &at, &s.Host, &s.Seed); err != nil || fault < 0 {
		return s, fmt.Errorf("invalid script line %q", line)
	}
	s.Fault = Fault(fault)
	s.At, err = time.ParseDuration(at)
	return s, err
}

// useRNG makes w draw from r until restore is called.
func (w *World) useRNG(r *rand.PCG) (restore func()) {
	w.rng, *r = *r, w.rng
	return func() { w.rng, *r = *r, w.rng }
}

// inject applies and records a fault if it is applicable.
func (w *World) inject(s Injection) {
	if len(w.Faults) == 0 || s.Host >= len(w.hosts) || w.Benign && !w.fullyRedundant() { // scripts can be outdated
		return
	}
	defer w.useRNG(rand.NewPCG(s.Seed, 12))()
	phase := w.raft.latest().leadership.Phase
	if !w.applyFault(s.Fault, s.Host) {
		return
	}
	w.Injected = append(w.Injected, s)
	w.Tally.Faults[s.Fault]++
	if phase == model.Recruiting || phase == model.Promoting {
		w.Tally.InElection[s.Fault]++
	}
}
