package pgtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

// RegressionDatabase is the name of the database that PostgreSQL's regression tests leave.
const RegressionDatabase = "regression"

// RegressionMajors returns the major versions whose regression tests scripts/install-schemas runs, the oldest first.
func RegressionMajors() []int { return []int{15, 18} }

// ForRegression returns the PostgreSQL of one of RegressionMajors. It has the library that the functions in C of
// RegressionDatabase need, so a copy of that database needs it too. It skips the test if that is missing.
func ForRegression(t testing.TB, major int) model.PostgresVersion {
	t.Helper()
	bin := fmt.Sprintf("%s/usr/lib/postgresql/%d/bin", regressionDir(t, major), major)
	found := control.Discover(t.Context(), []string{bin})
	if len(found) == 0 {
		t.Fatalf("the PostgreSQL in %s does not run", bin)
	}
	return found[0]
}

// StartRegression starts ForRegression on a copy of the data directory that its regression tests have left, with
// RegressionDatabase and its roles. It ignores the Version, Superuser and InitDB of o.
func StartRegression(t testing.TB, major int, o Options) *Server {
	t.Helper()
	o.Version = ForRegression(t, major)
	o.Superuser = ""
	s := newServer(t, o)

	must(t, os.Mkdir(s.Data, 0o700))
	Output(t, exec.Command("tar", "-C", s.Data, "-xpf", filepath.Join(regressionDir(t, major), "data.tar")))
	s.Start()
	return s
}

func regressionDir(t testing.TB, major int) string {
	t.Helper()
	return Real(t, fmt.Sprint("regression-", major))
}
