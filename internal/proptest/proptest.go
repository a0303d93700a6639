// Package proptest gives randomized tests a fixed seed, so that a run can be repeated. RAPID_SEED or -rapid.seed
// selects another one, as make soak does.
package proptest

import (
	"flag"
	"sync"
	"testing"

	"pgregory.net/rapid"
)

var seed = sync.OnceValue(func() uint64 {
	value := flag.Lookup("rapid.seed").Value.(flag.Getter)
	if value.Get() == uint64(0) { // rapid would choose at random
		_ = value.Set("1") // a valid number
	}
	return value.Get().(uint64)
})

// Seed returns the seed of this run, 1 by default.
func Seed() uint64 { return seed() }

// Check is rapid.Check with the seed of this run.
func Check(t *testing.T, property func(*rapid.T)) {
	t.Helper()
	seed()
	rapid.Check(t, property)
}
