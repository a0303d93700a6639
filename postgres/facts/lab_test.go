package facts

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

// waitTimeout bounds the wait for an expected event. It is generous, to allow for loaded machines.
const waitTimeout = 60 * time.Second

// quietPeriod is how long a test watches for an event that must not occur. Too short a period can cause a
// false pass, but never a false failure.
const quietPeriod = 250 * time.Millisecond

func TestMain(m *testing.M) {
	status := m.Run()
	results.print(os.Stdout)
	os.Exit(status)
}

// lab is the environment of one test on one PostgreSQL version. Its instances stop when the test ends.
type lab struct {
	*testing.T
	major     int
	bin       string
	dir       string
	instances []*instance
	outcome   *row
	version   string
}

// testFact runs experiment on every installed version and records the outcomes in the results table.
func testFact(t *testing.T, fact string, experiment func(*lab)) {
	t.Helper()
	versions := pgtest.Versions(t)
	r := results.rowFor(fact, versions)
	t.Parallel()
	for _, v := range versions {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			l := &lab{T: t, major: v.Major, version: v.Version, bin: v.Bin, outcome: r, dir: tempDir(t)}
			t.Cleanup(func() {
				l.close()
				r.finish(v.Version, t)
			})
			experiment(l)
		})
	}
}

// tempDir returns a directory of PostgreSQL's user.
func tempDir(t *testing.T) string {
	t.Helper()
	dir := pgtest.TempDir(t)
	pgtest.Chown(t, dir)
	return dir
}

// run runs a binary as PostgreSQL's user and returns its output.
func (l *lab) run(binary string, args ...string) string {
	l.Helper()
	return pgtest.Output(l.T, pgtest.Command(l.T, binary, args...))
}

// tool returns the path of an optional PostgreSQL binary, or skips the test if it is missing.
func (l *lab) tool(name string) string {
	l.Helper()
	path := filepath.Join(l.bin, name)
	if _, err := os.Stat(path); err != nil {
		l.unsupported("no " + name)
	}
	return path
}

// unsupported skips the test on a version that lacks the feature.
func (l *lab) unsupported(reason string) {
	l.Helper()
	l.outcome.record(l.version, "-", reason)
	l.Skipf("not possible with PostgreSQL %s: %s", l.version, reason)
}

// differs records that this version deviates from the fact. The caller asserts the deviating behavior.
func (l *lab) differs(what string) { l.outcome.record(l.version, "differs", what) }

// measured adds an informational measurement to the results table.
func (l *lab) measured(format string, args ...any) {
	l.outcome.record(l.version, "", fmt.Sprintf(format, args...))
}

// glob returns the paths in dir that match pattern.
func glob(l *lab, dir, pattern string) []string {
	l.Helper()
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	l.must(err)
	return found
}

func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// consistently fails the test unless the condition holds throughout quietPeriod.
func (l *lab) consistently(what string, holds func() bool) {
	l.Helper()
	for begin := time.Now(); time.Since(begin) < quietPeriod; time.Sleep(10 * time.Millisecond) {
		if !holds() {
			l.Fatalf("condition no longer holds: %s", what)
		}
	}
}

func equal[V comparable](l *lab, what string, got, want V) {
	l.Helper()
	if got != want {
		l.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// close stops all instances and prints their logs if the test failed.
func (l *lab) close() {
	for _, s := range l.instances {
		s.discard()
		if l.Failed() {
			l.Logf("%s:\n%s", s.name, s.log())
		}
	}
}
