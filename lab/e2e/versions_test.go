package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
)

// installNewest makes the newest PostgreSQL in PGCTL_TEST_POSTGRES available on all hosts and returns its
// major version.
func installNewest(t *testing.T) (major string) {
	t.Helper()
	var from string
	for _, bin := range filepath.SplitList(os.Getenv("PGCTL_TEST_POSTGRES")) {
		output, _ := exec.Command(filepath.Join(bin, "postgres"), "--version").Output() // skipped if it fails
		if m := regexp.MustCompile(`\) (1[789])\.`).FindSubmatch(output); m != nil && string(m[1]) > major {
			major = string(m[1])
			from = bin
		}
	}
	if from == "" {
		t.Skip("requires PostgreSQL 17 or later in PGCTL_TEST_POSTGRES")
	}
	for _, host := range []string{"dev-1", "dev-2", "dev-3", "dev-4"} {
		reconfigure(t, host, map[string]string{
			"postgres_paths = .*": fmt.Sprintf(`postgres_paths = ["/usr/lib/postgresql/*/bin", %q]`, from),
		})
	}
	eventually(t, "all hosts have reported version "+major, func() (bool, string) {
		hosts := toJSON(getJSON[[]api.HostDetail](t, "host", "list"))
		return strings.Count(hosts, strconv.Quote(from)) == len(playgroundHosts), hosts
	})
	waitForHosts(t)
	return major
}
