package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// installNewest installs the newest version of PostgreSQL in PGCTL_TEST_POSTGRES on all hosts of the playground, and
// returns its number.
func installNewest(t *testing.T) (major string) {
	t.Helper()
	var from string
	for _, bin := range filepath.SplitList(os.Getenv("PGCTL_TEST_POSTGRES")) {
		output, _ := exec.Command(filepath.Join(bin, "postgres"), "--version").Output() // one that does not run is not taken
		if m := regexp.MustCompile(`\) (1[789])\.`).FindSubmatch(output); m != nil && string(m[1]) > major {
			major, from = string(m[1]), bin
		}
	}
	if from == "" {
		t.Skip("PGCTL_TEST_POSTGRES names no PostgreSQL from 17 on")
	}
	for _, host := range []string{"dev-1", "dev-2", "dev-3", "dev-4"} {
		reconfigure(t, host, map[string]string{"postgres_paths = .*": fmt.Sprintf(`postgres_paths = ["/usr/lib/postgresql/*/bin", %q]`, from)})
	}
	eventually(t, "a daemon is ready again", func() (bool, string) {
		out, err := runCLI("", "list")
		return err == nil, out
	})
	return major
}
