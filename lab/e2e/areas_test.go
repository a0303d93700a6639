package e2e

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/lab/suite"
)

// mainPath declares a test that make test runs: the shortest story that shows a feature at work. Every test begins with
// mainPath, rareCase or longRun, which start testbed. The argument is an area of scripts/areas. It must be a literal,
// because suite.Catalog reads it from the source.
func mainPath(t *testing.T, _ string, options ...testOption) { setUp(t, options) }

// rareCase declares a test that runs with its area, as in make test AREA=backup.
func rareCase(t *testing.T, _ string, options ...testOption) { setUp(t, options) }

// longRun declares a test of many minutes, which only make test-all and make soak run.
func longRun(t *testing.T, options ...testOption) { setUp(t, options) }

type testOption int

// ownPlayground leaves it to the test to start a playground.
const ownPlayground testOption = iota

func setUp(t *testing.T, options []testOption) {
	testscope.NeedsServer(t)
	if !slices.Contains(options, ownPlayground) {
		mustStartPlayground(t)
	}
}

func mustStartPlayground(t *testing.T) {
	t.Helper()
	if err := startPlayground(); err != nil {
		t.Fatal(err)
	}
}

// selectTests returns the tests that -run selects, or else those of suite.TestsEnv, or else the main paths. The longest
// are first. It fails if any test lacks a valid declaration.
func selectTests() ([]suite.Test, error) {
	const root = "../.."
	tests, err := suite.Catalog(root, "./lab/e2e")
	if err != nil {
		return nil, err
	}
	pattern, subpattern, _ := strings.Cut(testFlag[string]("run"), "/")
	run, err := regexp.Compile(pattern)
	subtests, subErr := regexp.Compile(subpattern)
	if err := cmp.Or(err, subErr); err != nil {
		return nil, fmt.Errorf("-run: %w", err)
	}

	listed := strings.Fields(os.Getenv(suite.TestsEnv))
	isSelected := func(test suite.Test) bool {
		name, subtest, _ := strings.Cut(test.Name, "/")
		switch {
		case pattern != "":
			return run.MatchString(name) && (subtest == "" || subtests.MatchString(subtest))
		case len(listed) > 0:
			return slices.Contains(listed, test.Name)
		}
		return test.MainPath
	}

	tests = slices.DeleteFunc(tests, func(test suite.Test) bool { return !isSelected(test) })
	return tests, suite.SortLongestFirst(tests)
}
