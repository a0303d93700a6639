package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// partNames are the parts of a write gap. The last is what pgctl cannot see: until the client has found the new leader,
// has logged in and has a row acknowledged.
var partNames = [...]string{"noticed", "recruited", "promoted", "opened", "reconnected"}

func (r result) parts() [len(partNames)]time.Duration {
	t := r.Took
	return [...]time.Duration{t.Detection, t.Election, t.Promotion, t.Opening, max(0, r.Gap-t.Total())}
}

// verdicts is a table in Markdown that holds pgctl's runs against its aims, and says where the time went: medians, in ms.
func verdicts(results []result) string {
	var text strings.Builder
	fmt.Fprintf(&text, "| pgctl, ms | runs | aim, median / worst | measured | | %s |\n", strings.Join(partNames[:], " | "))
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

// spoils says whether a run misses an aim however short its gap was.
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
