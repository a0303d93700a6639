//go:build mutations

package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/node/ha/sim"
	"github.com/pgctl/pgctl/node/ha/sim/explore"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

const (
	keptFile = "node/ha/sim/mutations/histories.txt"
	walked   = "world %d, timing %d" // the first line of a walk's history: the seeds of its options, and of all but its faults
	timings  = 20                    // that are tried: any change of the protocol or the model makes another one of a seed
)

// history is how a bug showed: the faults of a walk, or the steps of a searched world.
type history struct {
	lines     []string
	violation string
}

// histories are the shortest that were found. In the file each is a paragraph: the bug, the lines, "> " and the violation.
type histories map[mutation.Bug]history

func readHistories() (histories, error) {
	text, err := os.ReadFile(keptFile)
	all := histories{}
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		if lines := strings.Split(paragraph, "\n"); len(lines) > 2 {
			last := len(lines) - 1
			all[mutation.Bug(strings.TrimPrefix(lines[0], "# "))] = history{lines[1:last], strings.TrimPrefix(lines[last], "> ")}
		}
	}
	return all, err
}

func (all histories) write() error {
	text := "# The shortest history that is known of each planted bug: go run -tags mutations ./node/ha/sim/mutations -keep\n"
	for _, bug := range mutation.All {
		if h, kept := all[bug]; kept {
			text += fmt.Sprintf("\n# %s\n%s\n> %s\n", bug, strings.Join(h.lines, "\n"), h.violation)
		}
	}
	return os.WriteFile(keptFile, []byte(text), 0o644)
}

// replay looks for a bug where it showed before.
func (all histories) replay(bug mutation.Bug) (string, bool) {
	h, kept := all[bug]
	if !kept {
		return "", false
	}
	var world, timing uint64
	if _, err := fmt.Sscanf(h.lines[0], walked, &world, &timing); err != nil {
		found := explore.Replay(h.violation, h.lines)
		mutation.Enable(mutation.None)
		return fmt.Sprintf("%d steps", len(h.lines)), found && !explore.Replay(h.violation, h.lines)
	}
	o := sim.MutationOptions(bug, world)
	o.Seed, o.Script = timing, []sim.Injection{}
	for _, line := range h.lines[1:] {
		s, err := sim.ParseInjection(line)
		if err != nil {
			fmt.Printf("%s: %v\n", keptFile, err)
			return "", false
		}
		o.Script = append(o.Script, s)
	}
	_, w := fails(bug, o, timings)
	if w == nil {
		return "", false
	}
	return fmt.Sprintf("%d faults, %d steps (%.90s…)", len(w.Injected), w.Tally.Events, w.Violation()), true
}

// fails tries so many timings for one in which a script ends badly with the bug, and well without it. The world is nil if none does.
func fails(bug mutation.Bug, o sim.Options, tries int) (sim.Options, *sim.World) {
	for range tries {
		mutation.Enable(bug)
		w := sim.Walk(o)
		mutation.Enable(mutation.None)
		if w.Violation() != "" && sim.Walk(o).Violation() == "" {
			return o, w
		}
		o.Seed++
	}
	return o, nil
}

// shorten leaves out of a failing walk every fault that it can do without, many at a time first.
func shorten(bug mutation.Bug, seed uint64, w *sim.World) history {
	o := sim.MutationOptions(bug, seed)
	for _, n := range []int{16, 4, 1, 1} {
		for end := len(w.Injected); end > 0; end = min(end-n, len(w.Injected)) {
			o.Script = slices.Delete(slices.Clone(w.Injected), max(0, end-n), end)
			if shorter, ended := fails(bug, o, 4); ended != nil {
				o, w = shorter, ended
			}
		}
	}
	h := history{[]string{fmt.Sprintf(walked, seed, o.Seed)}, w.Violation()}
	for _, s := range w.Injected {
		h.lines = append(h.lines, s.String())
	}
	return h
}
