package scenario

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"
)

// Record is the journal entry for one run of a scenario.
type Record struct {
	Fault      string
	Load       Load
	Ended      time.Time
	Gap        time.Duration // longest time without an acknowledged row
	Outage     time.Duration // longest time in which no new client could commit
	Reported   time.Duration // longest outage according to the events
	Moved      bool          // an instance was promoted
	Lost       int           // acknowledged rows that are missing
	SplitBrain int           // pairs of instances that accepted writes concurrently
	Failure    string        // empty if the run passed
}

// AppendResult adds r to the journal file, which collects results across test processes. It fails as Append does.
func AppendResult(journal string, load Load, r Result) error {
	run := Record{
		Fault:      r.Name,
		Load:       load,
		Ended:      time.Now(),
		Gap:        r.Gap,
		Outage:     r.Outage,
		Reported:   r.Reported,
		Moved:      r.Moved,
		Lost:       r.Lost,
		SplitBrain: len(r.SplitBrain),
	}
	if r.Failure != nil {
		run.Failure = r.Failure.Error()
	}
	return Append(journal, run)
}

// Append adds a record to a JSON Lines file, creating the file if needed. A failed write may leave part of a line,
// which Records rejects.
func Append(path string, record any) error {
	line, err := json.Marshal(record)
	if err != nil {
		return err
	}

	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = file.Write(append(line, '\n'))
	return errors.Join(err, file.Close())
}

// Records reads a JSON Lines file. A missing file has no records. If a line does not decode as a T, it fails and
// returns none.
func Records[T any](path string) ([]T, error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()

	var all []T
	lines := json.NewDecoder(file)
	for {
		var r T
		err := lines.Decode(&r)
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		all = append(all, r)
	}
}

// Table formats records as a Markdown table, for docs/benchmarks.md: for each scenario, the write gaps in
// seconds under each load, how often the primary moved, and the outage of new clients beside that in the events.
// Failures are listed below the table.
func Table(all []Record) string {
	var faults []string
	for _, s := range All() {
		faults = append(faults, s.Name)
	}
	for _, r := range all { // random sequences are not in All
		if !slices.Contains(faults, r.Fault) {
			faults = append(faults, r.Fault)
		}
	}

	var text, failures strings.Builder
	text.WriteString("| | idle | with pgbench | without writes | primary | new clients (reported) |\n" +
		"|---|---|---|---|---|---|\n")
	lost := 0
	splitBrain := 0
	for _, fault := range faults {
		gaps := map[Load][]string{}
		var outages []string
		runs := 0
		moved := 0
		for _, r := range all {
			if r.Fault != fault {
				continue
			}

			runs++
			lost += r.Lost
			splitBrain += r.SplitBrain
			if r.Moved {
				moved++
			}

			gap := r.gap()
			if r.Failure != "" {
				gap += " (!)"
				fmt.Fprintf(&failures, "- %s, %s: %s\n", fault, r.Load, strings.ReplaceAll(r.Failure, "\n", "; "))
			}
			gaps[r.Load] = append(gaps[r.Load], gap)
			outages = append(outages, fmt.Sprintf("%.1f (%.1f)", r.Outage.Seconds(), r.Reported.Seconds()))
		}

		if runs > 0 {
			fmt.Fprintf(&text, "| %s | %s | %s | %s | moved %d of %d | %s |\n", fault, strings.Join(gaps[Idle], "; "),
				strings.Join(gaps[Pgbench], "; "), strings.Join(gaps[NoWrites], "; "), moved, runs, strings.Join(outages, "; "))
		}
	}

	fmt.Fprintf(&text, "\n%d runs, %d acknowledged rows lost, %d split brains.\n%s",
		len(all), lost, splitBrain, &failures)
	return text.String()
}

// gap formats the write gap in seconds, or returns "ok" for a run without writes.
func (r Record) gap() string {
	switch {
	case r.Load == NoWrites:
		return "ok"
	case r.Gap < time.Second:
		return fmt.Sprintf("%.2f", r.Gap.Seconds())
	}
	return fmt.Sprintf("%.1f", r.Gap.Seconds())
}
