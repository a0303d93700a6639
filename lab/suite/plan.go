package suite

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Scope says which tests run, and how thoroughly. The results of each scope are kept apart, because a test can do less
// in a smaller one.
type Scope string

// The scopes, from small to large.
const (
	ScopeRace  Scope = "race"  // the part of ScopeCheck that ScopeMain lacks: the race detector and the simulator
	ScopeCheck Scope = "check" // what needs no server, partly with the race detector
	ScopeMain  Scope = "main"  // the unit tests, and the main path of every feature
	ScopeArea  Scope = "area"  // all tests of some areas, with only their dependencies installed
	ScopeAll   Scope = "all"
)

// TestsEnv passes the names of the tests to lab/e2e, with spaces between them.
const TestsEnv = "PGCTL_E2E_TESTS"

func (s Scope) includes(test Test) bool {
	switch s {
	case ScopeRace:
		return ScopeCheck.includes(test) && s.stageOf(test) != stageUnit
	case ScopeCheck:
		return test.Package != e2ePackage && test.Scenario == ""
	case ScopeMain:
		return test.MainPath || s.stageOf(test) == stageUnit
	}
	return true
}

// isShort reports whether the scope skips all that needs a server.
func (s Scope) isShort() bool { return s == ScopeRace || s == ScopeCheck }

// stage is a way to run tests. Stages run one after the other, so that none disturbs the timing of another.
type stage string

const (
	stageUnit      stage = "unit"
	stageRace      stage = "race"
	stageSimulator stage = "simulator"
	stagePackages  stage = "packages"
	stageEndToEnd  stage = "e2e"
	stageScenarios stage = "scenarios"
	stageLab       stage = "lab"
)

var stages = []stage{stageUnit, stageRace, stageSimulator, stagePackages, stageEndToEnd, stageScenarios, stageLab}

// slowWithRace matches packages that have little concurrency, and that the race detector makes several times slower.
// They get it in make soak.
var slowWithRace = regexp.MustCompile(`^(backup(/repository|/restore)?|cmd/pgctl|docs|lab/.*|manifest|model|` +
	`node/features(/upgrades|/gitsync/fetch)?|node/ha.*|provision/fleet)$`)

func (s Scope) stageOf(test Test) stage {
	switch {
	case strings.HasPrefix(test.Package, "node/ha/sim"):
		return stageSimulator
	case test.Package == e2ePackage:
		return stageEndToEnd
	case test.Scenario != "":
		return stageScenarios
	case s.isShort() && test.Concurrent && !slowWithRace.MatchString(test.Package):
		return stageRace
	case s.isShort() || (s == ScopeMain && !test.MainPath):
		return stageUnit
	case test.Package == labPackage:
		return stageLab
	}
	return stagePackages
}

// batch is one call of go test.
type batch struct {
	stage stage
	tests []Test
	whole bool // it has all tests of its packages
}

// heavyLabTests load the whole machine on purpose, and judge times under that load.
var heavyLabTests = []string{"TestHostileTeam", "TestOverload"}

// mayOverlap reports whether the batch is a test of the lab that mostly waits.
func (b batch) mayOverlap() bool {
	return b.stage == stageLab && !slices.Contains(heavyLabTests, b.tests[0].Name)
}

func (b batch) title() string {
	if b.stage == stageLab {
		return b.tests[0].Name
	}
	return string(b.stage)
}

// labNameFor gives each test a lab of its own. The name is the same in each run, so that a test removes the hosts
// that it has left behind.
func labNameFor(test string) string { return fmt.Sprintf("lab-%08x", crc32.ChecksumIEEE([]byte(test))) }

// plan divides the wanted tests of a catalog into batches. If the run has a time limit, the batches of packages are
// small, because a batch that has begun runs to its end.
func (s Scope) plan(catalog, wanted []Test, limited bool) []batch {
	maxPackages := len(catalog)
	if limited {
		maxPackages = 16
	}

	var batches []batch
	byStage := groupBy(wanted, s.stageOf)
	for _, stage := range stages {
		tests := byStage[stage]
		switch {
		case len(tests) == 0:
		case stage == stageEndToEnd || stage == stageScenarios: // these observe the limit themselves
			batches = append(batches, batch{stage: stage, tests: tests})
		case stage == stageLab: // each takes minutes
			for _, test := range tests {
				batches = append(batches, batch{stage: stage, tests: []Test{test}})
			}
		default:
			batches = append(batches, packageBatches(stage, catalog, tests, maxPackages)...)
		}
	}
	return batches
}

// packageBatches gives a package of which only a part is wanted a batch of its own, because -run applies to all
// packages of a call.
func packageBatches(stage stage, catalog, wanted []Test, maxPackages int) []batch {
	existing := groupBy(catalog, packageOf)
	selected := groupBy(wanted, packageOf)

	var batches []batch
	var whole [][]Test
	for _, name := range packagesOf(wanted) {
		if len(selected[name]) == len(existing[name]) {
			whole = append(whole, selected[name])
		} else {
			batches = append(batches, batch{stage: stage, tests: selected[name]})
		}
	}
	for packages := range slices.Chunk(whole, maxPackages) {
		batches = append(batches, batch{stage: stage, tests: slices.Concat(packages...), whole: true})
	}
	return batches
}

// command returns the arguments of the go command, and the additions to its environment.
func (b batch) command() (args, env []string) {
	var names, scenarios []string
	for _, test := range b.tests {
		names = append(names, test.Name)
		scenarios = append(scenarios, test.Scenario)
	}
	run := ""
	if !b.whole {
		run = exactly(names)
	}

	args = []string{"test", "-json", "-count=1", "-vet=off"} // make lint includes go vet
	switch b.stage {
	case stageUnit: // the parallel tests among these wait for timers
		args = append(args, "-short", "-p=4", "-parallel=6")
	case stageRace:
		args = append(args, "-short", "-p=4", "-race")
		env = []string{"CGO_ENABLED=1", "GORACE=atexit_sleep_ms=0"}
	case stagePackages: // these mostly wait
		args = append(args, "-p=4", "-parallel=6", "-timeout=30m")
		env = []string{"PGCTL_TEST_POSTGRES=" + oldestAndNewest(os.Getenv("PGCTL_TEST_POSTGRES"))}
	case stageEndToEnd: // each test has a timeout of its own
		args = append(args, "-timeout=0")
		env = []string{TestsEnv + "=" + strings.Join(names, " ")}
		run = ""
	case stageScenarios: // likewise
		args = append(args, "-timeout=0")
		env = []string{"PGCTL_LAB=" + exactly(scenarios)}
		run = exactly([]string{scenariosTest})
	case stageLab:
		args = append(args, "-timeout=1h")
		env = []string{"PGCTL_LAB=all", "PGCTL_LAB_NAME=" + labNameFor(names[0])}
	}

	args = append(args, "-run="+run)
	for _, name := range packagesOf(b.tests) {
		args = append(args, "./"+name)
	}
	return args, env
}

// oldestAndNewest shortens a list of PostgreSQL's bin directories. make soak has the versions between those.
func oldestAndNewest(list string) string {
	bins := filepath.SplitList(list)
	if len(bins) <= 2 {
		return list
	}
	return bins[0] + ":" + bins[len(bins)-1]
}

// exactly returns a regular expression that matches only the given names.
func exactly(names []string) string {
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, regexp.QuoteMeta(name))
	}
	return "^(" + strings.Join(quoted, "|") + ")$"
}

func packageOf(test Test) string { return test.Package }

// packagesOf returns the packages of tests, in their order. The tests of a package must be adjacent.
func packagesOf(tests []Test) []string {
	var names []string
	for _, test := range tests {
		names = append(names, test.Package)
	}
	return slices.Compact(names)
}

func groupBy[K comparable](tests []Test, key func(Test) K) map[K][]Test {
	groups := map[K][]Test{}
	for _, test := range tests {
		groups[key(test)] = append(groups[key(test)], test)
	}
	return groups
}
