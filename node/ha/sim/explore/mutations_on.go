//go:build mutations

package explore

import (
	"slices"

	"github.com/pgctl/pgctl/internal/planted"
)

// mutationEnabled reports whether any mutation is enabled.
func mutationEnabled() bool { return slices.ContainsFunc(planted.All, planted.Bug.On) }
