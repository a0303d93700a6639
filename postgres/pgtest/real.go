package pgtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

// Real returns the path of a directory that scripts/install-schemas has filled, such as "applications". It skips the
// test if that is missing.
func Real(t testing.TB, name string) string {
	t.Helper()
	testscope.NeedsServer(t)

	userCache, _ := os.UserCacheDir() // empty without a home directory
	for _, cache := range []string{"/var/cache/pgctl-test", filepath.Join(userCache, "pgctl")} {
		dir := filepath.Join(cache, "schemas", name)
		if _, err := os.Stat(filepath.Join(dir, ".whole")); err == nil {
			return dir
		}
	}
	t.Skip("requires real extensions and applications; run scripts/install-schemas")
	return ""
}

// WithExtensions returns Debian's PostgreSQL 15 or 17 from scripts/install-schemas. It skips the test if that is
// missing, and fails it if the installation lacks one of the extensions.
func WithExtensions(t testing.TB, major int, extensions ...string) model.PostgresVersion {
	t.Helper()
	bin := fmt.Sprintf("%s/usr/lib/postgresql/%d/bin", Real(t, strconv.Itoa(major)), major)
	found := control.Discover(t.Context(), []string{bin})
	if len(found) == 0 {
		t.Fatalf("the PostgreSQL in %s does not run", bin)
	}

	for _, name := range extensions {
		if !slices.Contains(found[0].Extensions, name) {
			t.Fatalf("the PostgreSQL in %s lacks the extension %s", bin, name)
		}
	}
	return found[0]
}
