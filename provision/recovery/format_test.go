package recovery

import (
	"testing"

	"github.com/pgctl/pgctl/internal/formattest"
)

// pgctl system recover reads this from the snapshots of any earlier release.
func TestStableFormat(t *testing.T) {
	formattest.Each(t, func(r formattest.Release) {
		r.Keeps("fields.txt", formattest.Fields("installation", Installation{}))
	})
}
