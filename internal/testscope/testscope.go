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

// Thorough reports whether PGCTL_TEST_AREA is set, as it is in the largest runs.
func Thorough() bool { return os.Getenv("PGCTL_TEST_AREA") != "" }

// RareCase skips a slow test of a rare case, unless the run is Thorough. It is not for a test that guards
// acknowledged commits or fencing.
func RareCase(t testing.TB) {
	t.Helper()
	if !Thorough() {
		t.Skip("rare case; runs with make test AREA=NAME, or if PGCTL_TEST_AREA is set")
	}
}
