package suite

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
)

// Report prints the tests that have not run, the counts, and then the failures, since readers look at the end first. It
// returns whether every selected test has passed or was skipped, except that ScopeAll needs its scenarios.
// If brief, it names only the first missing tests of a stage.
func (s *Suite) Report(brief bool) bool {
	byOutcome := groupBy(s.selected, s.outcomeOf)
	if !s.Scope.isShort() { // make test runs what that skips
		s.printSkipped()
	}
	s.printMissing(byOutcome[Missing], brief)
	s.printCounts()
	s.printRevisions()
	for _, test := range slices.Concat(byOutcome[Flaky], byOutcome[Failed]) {
		s.printFailure(test)
	}

	if s.Scope == ScopeAll && len(byOutcome[Failed]) > 0 {
		fmt.Fprintln(s.Out, "To repeat what failed, also after a fix: make test-all ONLY=failed")
	}
	if s.Scope == ScopeAll && len(groupBy(byOutcome[Skipped], s.Scope.stageOf)[stageScenarios]) > 0 {
		fmt.Fprintln(s.Out, "The lab has not run. Provide what it lacks, and then: make test-all ONLY=skipped")
		return false
	}
	return len(byOutcome[Passed])+len(byOutcome[Skipped]) == len(s.selected)
}

func (s *Suite) printSkipped() {
	for _, test := range s.selected {
		if s.Scope.stageOf(test) == stageUnit { // these skip what is slow, by design
			continue
		}
		outcome, result := s.history.verdict(test.ID)
		if outcome == Skipped {
			fmt.Fprintf(s.Out, "skipped: %s: %s\n", test, strings.Join(s.lastMessages(result, 1), ""))
		}
		if parts := result.SkippedParts; len(parts) > 0 {
			fmt.Fprintf(s.Out, "skipped in part: %s %.200s\n", test.Package, strings.Join(parts, " "))
		}
	}
}

func (s *Suite) printMissing(tests []Test, brief bool) {
	const enough = 5
	byStage := groupBy(tests, s.Scope.stageOf)
	for _, stage := range stages {
		for i, test := range byStage[stage] {
			if brief && i == enough {
				fmt.Fprintf(s.Out, "missing: %d more in the stage %s\n", len(byStage[stage])-enough, stage)
				break
			}
			fmt.Fprintf(s.Out, "missing: %s\n", test)
		}
	}
}

func (s *Suite) printFailure(test Test) {
	outcome, result := s.history.verdict(test.ID)
	fmt.Fprintf(s.Out, "\n%s: %s (%.0f s, load %.1f)\n",
		strings.ToUpper(string(outcome)), test, result.Seconds, result.Load)
	for _, message := range s.lastMessages(result, 4) {
		fmt.Fprintf(s.Out, "    %.300s\n", message)
	}
	fmt.Fprintf(s.Out, "    log:    %s\n", filepath.Join(s.Results, result.Log))
	fmt.Fprintf(s.Out, "    repeat: %s RUN='%s'\n", s.Scope.target(test, outcome), exactPattern(test))
}

// target returns the call of make that runs a test again, but for its selection.
func (s Scope) target(test Test, outcome Outcome) string {
	switch s {
	case ScopeMain:
		return "make test"
	case ScopeArea:
		return "make test AREA=" + test.Area
	case ScopeAll:
		return "make test-all ONLY=" + string(outcome)
	}
	return "make check"
}

// exactPattern returns the value of RUN that selects only test. It has no apostrophe, which would end the quotes.
func exactPattern(test Test) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(test.String()), "'", ".") + "$"
}

// messageLine matches what testing.T, the compiler and a panic print, as opposed to the logs of servers.
var messageLine = regexp.MustCompile(`(?m)(\S+\.go(:\d+)+|^panic): .*`)

func (s *Suite) lastMessages(result Result, n int) []string {
	log, _ := os.ReadFile(filepath.Join(s.Results, result.Log)) // old logs may have been deleted
	messages := messageLine.FindAllString(string(log), -1)
	return messages[max(len(messages)-n, 0):]
}

func (s *Suite) printCounts() {
	table := tabwriter.NewWriter(s.Out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "\n\tpassed\tfailed\tflaky\tskipped\tmissing\t")

	byStage := groupBy(s.selected, s.Scope.stageOf)
	for _, stage := range stages {
		if tests := groupBy(byStage[stage], s.outcomeOf); len(tests) > 0 {
			fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\t%d\t\n", stage,
				len(tests[Passed]), len(tests[Failed]), len(tests[Flaky]), len(tests[Skipped]), len(tests[Missing]))
		}
	}
	_ = table.Flush()
}

func (s *Suite) printRevisions() {
	counts := map[string]int{}
	for _, test := range s.selected {
		if outcome, result := s.history.verdict(test.ID); outcome != Missing {
			counts[result.Revision]++
		}
	}

	fmt.Fprintf(s.Out, "\nResults on this revision, %s: %d of %d\n", s.revision, counts[s.revision], len(s.selected))
	delete(counts, s.revision)
	for _, revision := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(s.Out, "Results on the earlier revision %s: %d\n", revision, counts[revision])
	}
}
