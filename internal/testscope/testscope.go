// Package testscope leaves tests out of the smaller runs. From small to large, the runs are go test -short, make test,
// and make test AREA=NAME or make soak.
package testscope

import (
	"os"
	"testing"
)

// NeedsServer skips the test under -short, which requires no server or browser to be installed.
func NeedsServer(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a server")
	}
}

// RareCase skips a slow test of a rare case, unless PGCTL_TEST_AREA is set. It is not for a test that guards
// acknowledged commits or fencing.
func RareCase(t testing.TB) {
	t.Helper()
	if os.Getenv("PGCTL_TEST_AREA") == "" {
		t.Skip("rare case; runs with make test AREA=NAME, or if PGCTL_TEST_AREA is set")
	}
}
