//go:build mutations

package explore

import (
	"hash/maphash"
	"slices"
	"strings"
)

// Replay reports whether a counterexample returned by Find still leads to a violation.
func Replay(violation string, trace []string) bool {
	at := slices.IndexFunc(mutationConfigs(), func(c Config) bool { return strings.HasPrefix(violation, c.Name+": ") })
	if at < 0 {
		return false
	}
	e := newEngine(mutationConfigs()[at], maphash.MakeSeed())
	states := []state{e.initialState()} // one line can match several transitions
	for _, line := range trace {
		var next []state
		for i := range states {
			for _, s := range e.successors(&states[i]) {
				if s.step.text() == line {
					next = append(next, s.state)
				}
			}
		}
		states = next
	}
	return slices.ContainsFunc(states, func(s state) bool { return e.checkInvariants(&s) != noViolation })
}
