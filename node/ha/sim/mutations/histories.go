//go:build mutations

package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/node/ha/sim"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

const (
	historyFile = "node/ha/sim/mutations/histories.txt"
	fileHeader  = "# Shortest known history of each mutation. To update: make mutations MUTATIONFLAGS=-keep\n"

	// walkHeader is the first line of a walk's history. The timing seed drives all randomness but the faults.
	walkHeader = "options seed %d, timing seed %d"

	// A history is tried with several timing seeds, because any change to the protocol, the simulator or the
	// faults changes the timing that a seed produces.
	replayTimings   = 20
	minimizeTimings = 4
	renewTimings    = 2000 // for a rare race, known faults succeed far sooner than random ones
)

// history is a sequence of events that exposes a mutation.
type history struct {
	lines     []string // walkHeader and the faults of a walk, or a trace of the model checker
	violation string
}

// readHistories parses historyFile. Each history is a paragraph of "# MUTATION", its lines and "> VIOLATION".
func readHistories() (map[mutation.ID]history, error) {
	data, err := os.ReadFile(historyFile)
	if err != nil {
		return nil, err
	}
	histories := map[mutation.ID]history{}
	for _, paragraph := range strings.Split(strings.TrimSpace(string(data)), "\n\n")[1:] { // skip fileHeader
		lines := strings.Split(paragraph, "\n")
		bug, last := mutation.ID(strings.TrimPrefix(lines[0], "# ")), len(lines)-1
		if last < 2 || !slices.Contains(mutation.All, bug) {
			return nil, fmt.Errorf("%s: unknown mutation or incomplete history: %q", historyFile, bug)
		}
		histories[bug] = history{lines[1:last], strings.TrimPrefix(lines[last], "> ")}
	}
	return histories, nil
}

func writeHistories(histories map[mutation.ID]history) error {
	data := []byte(fileHeader)
	for _, bug := range mutation.All {
		if h, ok := histories[bug]; ok {
			data = fmt.Appendf(data, "\n# %s\n%s\n> %s\n",
				bug, strings.Join(h.lines, "\n"), strings.TrimSpace(h.violation))
		}
	}
	return os.WriteFile(historyFile, data, 0o644)
}

// replay is a detector that replays the saved history of bug.
func (r *runner) replay(bug mutation.ID) (string, error) {
	h, ok := r.histories[bug]
	if !ok {
		return "", errNotCaught
	}
	var optionsSeed, timingSeed uint64
	if _, err := fmt.Sscanf(h.lines[0], walkHeader, &optionsSeed, &timingSeed); err != nil { // not a walk
		if !h.isCounterexample(bug) {
			return "", errNotCaught
		}
		return fmt.Sprintf("%d steps: %.90s", len(h.lines), h.violation), nil
	}
	o := sim.MutationOptions(bug, optionsSeed)
	o.Seed, o.Script = timingSeed, []sim.Injection{} // a nil script would mean random faults
	for _, line := range h.lines[1:] {
		injection, err := sim.ParseInjection(line)
		if err != nil {
			return "", fmt.Errorf("%s: %w", historyFile, err)
		}
		o.Script = append(o.Script, injection)
	}

	timings := replayTimings
	if r.keep {
		timings = renewTimings
	}
	o, w := findTiming(bug, o, timings)
	if w == nil {
		return "", errNotCaught
	}
	if r.keep {
		h.lines[0] = fmt.Sprintf(walkHeader, optionsSeed, o.Seed)
		r.histories[bug] = history{h.lines, w.Violation()}
	}
	return fmt.Sprintf("%d faults, %d steps: %.90s", len(w.Injected), w.Tally.Events, w.Violation()), nil
}

// findTiming tries n consecutive timing seeds for one with which o fails with bug and passes without it. It returns
// the options with that seed and the failed walk, which is nil if there is no such seed.
func findTiming(bug mutation.ID, o sim.Options, n int) (sim.Options, *sim.World) {
	for range n {
		if w := walk(bug, o); w.Violation() != "" && walk(mutation.None, o).Violation() == "" {
			return o, w
		}
		o.Seed++
	}
	return o, nil
}

// minimize returns the history of the failed walk w without the faults that it does not need. It removes them in
// chunks of decreasing size.
func minimize(bug mutation.ID, seed uint64, w *sim.World) history {
	o := sim.MutationOptions(bug, seed)
	for _, chunk := range []int{16, 4, 1, 1} {
		for end := len(w.Injected); end > 0; end = min(end-chunk, len(w.Injected)) {
			o.Script = slices.Delete(slices.Clone(w.Injected), max(0, end-chunk), end)
			if shorter, failed := findTiming(bug, o, minimizeTimings); failed != nil {
				o, w = shorter, failed
			}
		}
	}
	h := history{[]string{fmt.Sprintf(walkHeader, seed, o.Seed)}, w.Violation()}
	for _, injection := range w.Injected {
		h.lines = append(h.lines, injection.String())
	}
	return h
}
