package main

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/lab/scenario"
	"github.com/pgctl/pgctl/node/model"
)

// result is one run.
type result struct {
	System, Fault string
	At            time.Time
	Gap           time.Duration // the longest without an acknowledged row
	GapBegan      time.Time
	Took          model.FailoverDurations // of that, as pgctl history has it
	Moved         bool                    // another host leads afterwards
	Ended         bool                    // the fault was ended before writes were back
	Whole         time.Duration           // from the fault's end until both standbys were back
	Rows, Lost    int                     // acknowledged; of these not there afterwards
	TwoWriters    []string                // servers that wrote side by side
	Failure       string                  // why nothing was measured, or not to the end
}

func (r result) String() string {
	if r.Failure != "" {
		return "FAILED: " + r.Failure
	}
	text := fmt.Sprintf("gap %.2f s, %d rows, %d lost, whole after another %.1f s", r.Gap.Seconds(), r.Rows, r.Lost, r.Whole.Seconds())
	if r.Took.Total() > 0 {
		for n, d := range r.parts() {
			text += fmt.Sprintf(", %s %d ms", partNames[n], d.Milliseconds())
		}
	}
	if r.Ended {
		text += ", writes were not back before the fault ended"
	}
	return strings.Join(append([]string{text}, r.TwoWriters...), "; ")
}

// note adds a run to a file, if one is given.
func note(file string, r result) error {
	if file == "" {
		return nil
	}
	return scenario.Append(file, r)
}

// table is in Markdown: a line for each fault and system. Gaps of runs whose fault had to be ended count as
// they were; how many these are is said.
func table(results []result) string {
	var text strings.Builder
	fmt.Fprintf(&text, "Measured until %s on %d CPUs, %s/%s.\n\n", time.Now().Format(time.DateOnly), runtime.NumCPU(), runtime.GOOS, runtime.GOARCH)
	text.WriteString("| fault | system | runs | write gap, median | worst | rows lost | two writers | remarks |\n|---|---|---|---|---|---|---|---|\n")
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
	return slices.DeleteFunc(slices.Clone(results), func(r result) bool { return r.System != system || r.Fault != f.name })
}

// cells are the columns of one line, for runs of one fault on one system: at least one.
func cells(all []result) []string {
	measured := slices.DeleteFunc(slices.Clone(all), func(r result) bool { return r.Failure != "" })
	var remarks []string
	lost, ended, two := 0, 0, 0
	for _, r := range all {
		lost += r.Lost
		if len(r.TwoWriters) > 0 {
			two++
		}
	}
	writers := "never"
	if two > 0 {
		writers = fmt.Sprintf("in %d runs", two)
	}
	if n := len(all) - len(measured); n > 0 {
		remarks = append(remarks, fmt.Sprintf("%d more failed: not whole again, or not at all", n))
	}
	if len(measured) == 0 {
		return []string{"0", "", "", fmt.Sprint(lost), writers, strings.Join(remarks, "; ")}
	}
	var gaps []time.Duration
	for _, r := range measured {
		gaps = append(gaps, r.Gap)
		if r.Ended {
			ended++
		}
	}
	slices.Sort(gaps)
	if ended > 0 {
		remarks = append(remarks, fmt.Sprintf("in %d, writes were back only after the fault was ended", ended))
	}
	seconds := func(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }
	return []string{
		fmt.Sprint(len(measured)), seconds(median(gaps)), seconds(gaps[len(gaps)-1]), fmt.Sprint(lost), writers,
		strings.Join(remarks, "; "),
	}
}

// median is of values in order: at least one.
func median(values []time.Duration) time.Duration {
	n := len(values)
	return (values[(n-1)/2] + values[n/2]) / 2
}
