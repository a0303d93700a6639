//go:build mutations

package main

import (
	"fmt"

	"github.com/pgctl/pgctl/node/ha/sim/explore"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// states are how many of each small world are searched: some seconds.
const states = 150_000

// search looks at all histories of small worlds, the shortest first.
func (all histories) search(bug mutation.Bug) (string, bool) {
	violation, seen, steps := explore.Find(states)
	if steps != nil {
		all[bug] = history{steps, violation}
	}
	return fmt.Sprintf("%d states, shortest history %d steps (%.90s…)", seen, len(steps), violation), steps != nil
}
