package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// phaseNames lists the phases of a write gap. The last is the remainder that pgctl cannot measure: the client
// finds the new primary, logs in and commits a row.
var phaseNames = [...]string{"detection", "election", "promotion", "opening", "reconnection"}

func (r result) phases() [len(phaseNames)]time.Duration {
	t := r.Durations
	return [...]time.Duration{t.Detection, t.Election, t.Promotion, t.Opening, max(0, r.Gap-t.Total())}
}

// verdicts returns a Markdown table that compares pgctl's runs with its targets and gives the median of each
// phase in milliseconds.
func verdicts(results []result) string {
	var text strings.Builder
	fmt.Fprintf(&text, "| pgctl, ms | runs | target, median / worst | measured | | %s |\n",
		strings.Join(phaseNames[:], " | "))
	text.WriteString(strings.Repeat("|---", 5+len(phaseNames)) + "|\n")

	for _, f := range faults {
		runs := runsOf(results, pgctlName, f)
		if len(runs) == 0 {
			continue
		}

		gaps := sorted(runs, func(r result) time.Duration { return r.Gap })
		medianGap := median(gaps)
		worst := slices.Max(gaps)
		verdict := "met"
		if medianGap > f.target.median || worst > f.target.worst || slices.ContainsFunc(runs, f.target.violatedBy) {
			verdict = "**missed**"
		}

		fmt.Fprintf(&text, "| %s | %d | %d / %d | %d / %d | %s |",
			f.title, len(runs), f.target.median/ms, f.target.worst/ms, medianGap/ms, worst/ms, verdict)
		for n := range phaseNames {
			if !f.target.noFailover {
				durations := sorted(runs, func(r result) time.Duration { return r.phases()[n] })
				fmt.Fprintf(&text, " %d", median(durations)/ms)
			}
			text.WriteString(" |")
		}
		text.WriteString("\n")
	}
	return text.String()
}

// violatedBy reports whether r misses the target regardless of its write gap.
func (a target) violatedBy(r result) bool {
	return r.Failure != "" || r.Lost > 0 || len(r.SplitBrain) > 0 || (a.noFailover && r.Moved)
}

func sorted(runs []result, of func(result) time.Duration) (values []time.Duration) {
	for _, r := range runs {
		values = append(values, of(r))
	}
	slices.Sort(values)
	return values
}
