//go:build mutations

package main

import (
	"fmt"

	"github.com/pgctl/pgctl/node/ha/sim/explore"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// maxStates limits the search of each configuration to a few seconds.
const maxStates = 150_000

// modelCheck is a detector that searches the model checker's configurations for a shortest counterexample.
func (r *runner) modelCheck(bug mutation.ID) (string, error) {
	mutation.Enable(bug)
	violation, states, trace := explore.Find(maxStates)
	if trace == nil {
		return "", errNotCaught
	}
	h := history{trace, violation}
	if !h.isCounterexample(bug) {
		return "", fmt.Errorf("counterexample does not depend on the mutation: %s", violation)
	}
	if r.keep {
		r.histories[bug] = h
	}
	return fmt.Sprintf("%d states, %d steps: %.90s", states, len(trace), violation), nil
}

// isCounterexample reports whether the model checker's trace h violates an invariant with bug but not without it.
func (h history) isCounterexample(bug mutation.ID) bool {
	mutation.Enable(bug)
	violated := explore.Replay(h.violation, h.lines)
	mutation.Enable(mutation.None)
	return violated && !explore.Replay(h.violation, h.lines)
}
