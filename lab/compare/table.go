package main

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/lab/scenario"
	"github.com/pgctl/pgctl/model"
)

// result is the outcome of one run.
type result struct {
	System, Fault string
	At            time.Time
	Gap           time.Duration // longest time without an acknowledged row
	GapBegan      time.Time
	Durations     model.FailoverDurations // phases of the gap, from pgctl history
	Moved         bool                    // the primary moved to another host
	Blocked       bool                    // writes did not resume until the fault ended
	Recovery      time.Duration           // from the end of the fault until the cluster was healthy
	Rows, Lost    int                     // rows acknowledged, and those of them that are missing
	SplitBrain    []string                // describes instances that accepted writes concurrently
	Failure       string                  // why the run did not complete
}

func (r result) String() string {
	if r.Failure != "" {
		return "FAILED: " + r.Failure
	}

	text := fmt.Sprintf("gap %.2f s, %d rows, %d lost, healthy after another %.1f s",
		r.Gap.Seconds(), r.Rows, r.Lost, r.Recovery.Seconds())
	if r.Durations.Total() > 0 {
		for n, d := range r.phases() {
			text += fmt.Sprintf(", %s %d ms", phaseNames[n], d.Milliseconds())
		}
	}
	if r.Blocked {
		text += ", writes blocked until the fault ended"
	}
	return strings.Join(append([]string{text}, r.SplitBrain...), "; ")
}

// appendResult appends r to file, unless file is empty.
func appendResult(file string, r result) error {
	if file == "" {
		return nil
	}
	return scenario.Append(file, r)
}

// table returns a Markdown table with a row per fault and system. Runs in which writes were blocked for the
// whole fault count with their measured gap and are noted in the remarks.
func table(results []result) string {
	var text strings.Builder
	fmt.Fprintf(&text, "Measured until %s on %d CPUs, %s/%s.\n\n",
		time.Now().Format(time.DateOnly), runtime.NumCPU(), runtime.GOOS, runtime.GOARCH)
	text.WriteString("| fault | system | runs | write gap, median | worst | rows lost | split brain | remarks |\n")
	text.WriteString("|---|---|---|---|---|---|---|---|\n")

	for _, f := range faults {
		for _, name := range systemNames() {
			if of := runsOf(results, name, f); len(of) > 0 {
				fmt.Fprintf(&text, "| %s | %s | %s |\n", f.title, name, strings.Join(cells(of), " | "))
			}
		}
	}
	return text.String()
}

func runsOf(results []result, system string, f fault) []result {
	return slices.DeleteFunc(slices.Clone(results), func(r result) bool {
		return r.System != system || r.Fault != f.name
	})
}

// cells returns the table cells for the runs of one fault on one system.
func cells(all []result) []string {
	lost := 0
	splitBrains := 0
	for _, r := range all {
		lost += r.Lost
		if len(r.SplitBrain) > 0 {
			splitBrains++
		}
	}
	writers := "never"
	if splitBrains > 0 {
		writers = fmt.Sprintf("in %d runs", splitBrains)
	}

	measured := slices.DeleteFunc(slices.Clone(all), func(r result) bool { return r.Failure != "" })
	var remarks []string
	if n := len(all) - len(measured); n > 0 {
		remarks = append(remarks, fmt.Sprintf("%d more failed", n))
	}
	if len(measured) == 0 {
		return []string{"0", "", "", fmt.Sprint(lost), writers, strings.Join(remarks, "; ")}
	}

	var gaps []time.Duration
	blocked := 0
	for _, r := range measured {
		gaps = append(gaps, r.Gap)
		if r.Blocked {
			blocked++
		}
	}
	slices.Sort(gaps)
	if blocked > 0 {
		remarks = append(remarks, fmt.Sprintf("%d blocked until the fault ended", blocked))
	}

	seconds := func(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }
	return []string{
		fmt.Sprint(len(measured)), seconds(median(gaps)), seconds(gaps[len(gaps)-1]), fmt.Sprint(lost), writers,
		strings.Join(remarks, "; "),
	}
}

// median returns the median of a sorted, non-empty slice.
func median(values []time.Duration) time.Duration {
	n := len(values)
	return (values[(n-1)/2] + values[n/2]) / 2
}
