package e2e

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/testscope"
)

const (
	// areaEnv selects all tests of some areas, separated by commas, or of "all". If empty, the main paths run.
	areaEnv = "PGCTL_TEST_AREA"
	// areasFile has a section for each area.
	areasFile = "../../scripts/areas"
)

// mainPath declares a test that make test runs: the shortest story that shows a feature at work. Every test begins with
// mainPath, rareCase or soakOnly, which start testbed. The arguments are an area from areasFile and the usual duration
// in seconds. Both must be literals, because selectTests reads them from the source.
func mainPath(t *testing.T, _ string, _ int, options ...testOption) { setUp(t, options) }

// rareCase declares a test that runs with its area, as in make test AREA=backup.
func rareCase(t *testing.T, _ string, _ int, options ...testOption) { setUp(t, options) }

// soakOnly declares an open-ended test, which runs only if -run selects it, as make soak does.
func soakOnly(t *testing.T, _ string, _ int) { setUp(t, nil) }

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

// declaration is the first line of a test.
type declaration struct {
	name    string
	subtest string // if not empty, the only one to run
	kind    string // the function that the line calls
	area    string
	seconds int
}

// isSelectedBy reports whether the test runs for a value of areaEnv.
func (d declaration) isSelectedBy(areas string) bool {
	if areas == "" {
		return d.kind == "mainPath"
	}
	return d.kind != "soakOnly" && (areas == "all" || slices.Contains(strings.Split(areas, ","), d.area))
}

// selectTests returns the tests that -run selects, or else areaEnv. The longest are first, so that the lanes end
// together. It fails if any test lacks a valid declaration.
func selectTests() ([]declaration, error) {
	tests, err := readDeclarations()
	if err != nil {
		return nil, err
	}
	pattern, subpattern, _ := strings.Cut(testFlag[string]("run"), "/")
	run, err := regexp.Compile(pattern)
	subtests, subErr := regexp.Compile(subpattern)
	if err := cmp.Or(err, subErr); err != nil {
		return nil, fmt.Errorf("-run: %w", err)
	}

	tests = slices.DeleteFunc(tests, func(d declaration) bool {
		if pattern != "" {
			return !run.MatchString(d.name) || d.subtest != "" && !subtests.MatchString(d.subtest)
		}
		return !d.isSelectedBy(os.Getenv(areaEnv))
	})
	slices.SortStableFunc(tests, func(a, b declaration) int { return cmp.Compare(b.seconds, a.seconds) })
	return tests, nil
}

// testHead matches the beginning of a test and, if it is there, its declaration.
var testHead = regexp.MustCompile(`(?m)^func (Test\w+)\(\w* ?\*testing\.T\)` +
	`(?: \{\n\t(mainPath|rareCase|soakOnly)\(t, "(\w+)", (\d+))?`)

func readDeclarations() ([]declaration, error) {
	areas, err := os.ReadFile(areasFile)
	if err != nil {
		return nil, err
	}

	var tests []declaration
	files, _ := filepath.Glob("*_test.go") // well formed
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		for _, match := range testHead.FindAllStringSubmatch(string(source), -1) {
			test := declaration{name: match[1], kind: match[2], area: match[3]}
			test.seconds, err = strconv.Atoi(match[4])
			if err != nil {
				return nil, fmt.Errorf(`%s: %s must begin with a line like rareCase(t, "backup", 30)`, file, test.name)
			}
			if !strings.Contains(string(areas), "\n["+test.area+"]") {
				return nil, fmt.Errorf("%s: the area %q of %s is not in %s", file, test.area, test.name, areasFile)
			}
			tests = append(tests, withPages(test)...)
		}
	}
	return tests, nil
}
