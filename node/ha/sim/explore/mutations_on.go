//go:build mutations

package explore

import (
	"slices"

	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// mutationEnabled reports whether any mutation is enabled.
func mutationEnabled() bool { return slices.ContainsFunc(mutation.All, mutation.ID.On) }
