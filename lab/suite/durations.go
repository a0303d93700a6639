package suite

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
)

// durationsFile has the seconds of each end-to-end test by name, and of each slow package by directory. It is
// committed, so that a new clone has them.
const durationsFile = "lab/suite/durations.json"

//go:embed durations.json
var durationsJSON []byte

// slowPackageSeconds is the sum of its tests' durations from which a package is recorded.
const slowPackageSeconds = 20

// SortLongestFirst orders end-to-end tests so that their lanes end together. A test without a recorded duration comes
// first. It fails if the recorded durations are malformed.
func SortLongestFirst(tests []Test) error {
	recorded, err := recordedDurations()
	if err != nil {
		return err
	}

	seconds := func(test Test) int { return cmp.Or(recorded[test.Name], math.MaxInt) }
	slices.SortStableFunc(tests, func(a, b Test) int { return cmp.Compare(seconds(b), seconds(a)) })
	return nil
}

// sortSlowPackagesFirst keeps a stage from ending with one package that waits on an idle machine. Packages that
// start servers keep their order: the slow ones are busy, and together they starve the jobs that pgctl runs with nice.
func (s Scope) sortSlowPackagesFirst(tests []Test) error {
	recorded, err := recordedDurations()
	if err != nil {
		return err
	}

	seconds := func(test Test) int {
		if s.stageOf(test) == stagePackages {
			return 0
		}
		return recorded[test.Package]
	}
	slices.SortStableFunc(tests, func(a, b Test) int { return cmp.Compare(seconds(b), seconds(a)) })
	return nil
}

func recordedDurations() (map[string]int, error) {
	var seconds map[string]int
	if err := json.Unmarshal(durationsJSON, &seconds); err != nil {
		return nil, fmt.Errorf("%s: %w", durationsFile, err)
	}
	return seconds, nil
}

// RecordDurations updates the durations of the packages and end-to-end tests that have passed, and drops those that no
// longer exist. It fails if the file is malformed or cannot be written.
func (s *Suite) RecordDurations() error {
	old, err := recordedDurations()
	if err != nil {
		return err
	}

	seconds := map[string]int{}
	record := func(name string, minSeconds int, tests ...Test) {
		if total := cmp.Or(s.passedSeconds(tests), old[name]); total >= minSeconds {
			seconds[name] = total
		}
	}
	for name, tests := range groupBy(s.catalog, packageOf) {
		switch name {
		case labPackage: // has stages of its own
		case e2ePackage:
			for _, test := range tests {
				record(test.Name, 1, test)
			}
		default:
			record(name, slowPackageSeconds, tests...)
		}
	}

	text, err := json.MarshalIndent(seconds, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(s.Root, durationsFile), append(text, '\n'), 0o644)
}

func (s *Suite) passedSeconds(tests []Test) int {
	var total float64
	for _, test := range tests {
		if outcome, result := s.history.verdict(test.ID); outcome == Passed {
			total += result.Seconds
		}
	}
	return int(math.Ceil(total))
}
