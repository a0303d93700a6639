package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// phaseNames lists the phases of a write gap. The last is the remainder that pgctl cannot measure: the client
// finds the new primary, logs in and commits a row.
var partNames = [...]string{"detection", "election", "promotion", "opening", "reconnection"}

func (r result) parts() [len(partNames)]time.Duration {
	t := r.Took
	return [...]time.Duration{t.Detection, t.Election, t.Promotion, t.Opening, max(0, r.Gap-t.Total())}
}

// verdicts returns a Markdown table that compares pgctl's runs with its targets and gives the median of each
// phase in milliseconds.
func verdicts(results []result) string {
	var text strings.Builder
	fmt.Fprintf(&text, "| pgctl, ms | runs | target, median / worst | measured | | %s |\n", strings.Join(partNames[:], " | "))
	text.WriteString(strings.Repeat("|---", 5+len(partNames)) + "|\n")
	for _, f := range faults {
		runs := runsOf(results, ours, f)
		if len(runs) == 0 {
			continue
		}
		gaps := sorted(runs, func(r result) time.Duration { return r.Gap })
		usual, worst, verdict := median(gaps), slices.Max(gaps), "met"
		if usual > f.aim.median || worst > f.aim.worst || slices.ContainsFunc(runs, f.aim.spoils) {
			verdict = "**missed**"
		}
		fmt.Fprintf(&text, "| %s | %d | %d / %d | %d / %d | %s |", f.title, len(runs), f.aim.median/ms, f.aim.worst/ms, usual/ms, worst/ms, verdict)
		for n := range partNames {
			if !f.aim.stays {
				fmt.Fprintf(&text, " %d", median(sorted(runs, func(r result) time.Duration { return r.parts()[n] }))/ms)
			}
			text.WriteString(" |")
		}
		text.WriteString("\n")
	}
	return text.String()
}

// violatedBy reports whether r misses the target regardless of its write gap.
func (a aim) spoils(r result) bool {
	return r.Failure != "" || r.Lost > 0 || len(r.TwoWriters) > 0 || a.stays && r.Moved
}

func sorted(runs []result, of func(result) time.Duration) (values []time.Duration) {
	for _, r := range runs {
		values = append(values, of(r))
	}
	slices.Sort(values)
	return values
}
