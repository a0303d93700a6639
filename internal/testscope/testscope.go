// Package testscope leaves tests out of the smaller runs. From small to large, the runs are go test -short, make test,
// and make test AREA=NAME, make test-all or make soak.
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

// ThoroughEnv is the environment variable that the largest runs set.
const ThoroughEnv = "PGCTL_TEST_THOROUGH"

// Thorough reports whether ThoroughEnv is set.
func Thorough() bool { return os.Getenv(ThoroughEnv) != "" }

// RareCase skips a slow test of a rare case, unless the run is Thorough. It is not for a test that guards
// acknowledged commits or fencing.
func RareCase(t testing.TB) {
	t.Helper()
	if !Thorough() {
		t.Skip("rare case; runs with make test AREA=NAME, or if " + ThoroughEnv + " is set")
	}
}
