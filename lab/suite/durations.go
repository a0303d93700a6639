package suite

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
)

// durationsFile has the seconds of each end-to-end test by name. It is committed, so that a new clone has them.
const durationsFile = "lab/e2e/testdata/durations.json"

// SortLongestFirst orders end-to-end tests so that their lanes end together. A test without a recorded duration comes
// first. It fails if the durations in the module at root cannot be read.
func SortLongestFirst(root string, tests []Test) error {
	recorded, err := readDurations(root)
	if err != nil {
		return err
	}

	seconds := func(test Test) int { return cmp.Or(recorded[test.Name], math.MaxInt) }
	slices.SortStableFunc(tests, func(a, b Test) int { return cmp.Compare(seconds(b), seconds(a)) })
	return nil
}

func readDurations(root string) (map[string]int, error) {
	text, err := os.ReadFile(filepath.Join(root, durationsFile))
	if err != nil {
		return nil, err
	}

	var seconds map[string]int
	if err := json.Unmarshal(text, &seconds); err != nil {
		return nil, fmt.Errorf("%s: %w", durationsFile, err)
	}
	return seconds, nil
}

// RecordDurations updates the durations of the end-to-end tests that have passed, and drops those of tests that no
// longer exist. It fails if the file cannot be read or written.
func (s *Suite) RecordDurations() error {
	old, err := readDurations(s.Root)
	if err != nil {
		return err
	}

	seconds := map[string]int{}
	for _, test := range groupBy(s.catalog, packageOf)[e2ePackage] {
		if outcome, result := s.history.verdict(test.ID); outcome == Passed {
			seconds[test.Name] = int(math.Ceil(result.Seconds))
		} else if old[test.Name] > 0 {
			seconds[test.Name] = old[test.Name]
		}
	}

	text, err := json.MarshalIndent(seconds, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(s.Root, durationsFile), append(text, '\n'), 0o644)
}
