package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// Tally holds the coverage counters of one or more walks. Create it with NewTally.
type Tally struct {
	Walks, Events, Decisions, Acked, Elections, Violations int

	Steps         map[ha.Action]int
	Phases        map[string]int
	Faults        [numFaults]int
	InElection    [numFaults]int
	Unrecoverable map[string]int // walks that legitimately ended without writes, by reason
	Counts        map[string]int
	MaxRecovery   time.Duration // longest time from the end of faults to a healthy cluster
	TotalRecovery time.Duration // sum of those times
}

// NewTally returns an empty Tally.
func NewTally() Tally {
	return Tally{
		Steps: map[ha.Action]int{}, Phases: map[string]int{}, Unrecoverable: map[string]int{}, Counts: map[string]int{},
	}
}

func (t *Tally) recordRecovery(after time.Duration) {
	t.MaxRecovery = max(t.MaxRecovery, after)
	t.TotalRecovery += after
}

// Add merges o into t.
func (t *Tally) Add(o *Tally) {
	t.Walks += o.Walks
	t.Events += o.Events
	t.Decisions += o.Decisions
	t.Acked += o.Acked
	t.Elections += o.Elections
	t.Violations += o.Violations
	t.MaxRecovery = max(t.MaxRecovery, o.MaxRecovery)
	t.TotalRecovery += o.TotalRecovery
	for i := range t.Faults {
		t.Faults[i] += o.Faults[i]
		t.InElection[i] += o.InElection[i]
	}
	for k, n := range o.Steps {
		t.Steps[k] += n
	}
	for k, n := range o.Phases {
		t.Phases[k] += n
	}
	for k, n := range o.Unrecoverable {
		t.Unrecoverable[k] += n
	}
	for k, n := range o.Counts {
		t.Counts[k] += n
	}
}

// String formats the coverage as Markdown. The last line is a summary.
func (t *Tally) String() string {
	const columns = 3
	var b strings.Builder
	b.WriteString(strings.Repeat("| fault | times | in elections ", columns) + "|\n")
	b.WriteString(strings.Repeat("|---|--:|--:", columns) + "|\n")
	for row := range slices.Chunk(Faults(), columns) {
		for _, f := range row {
			fmt.Fprintf(&b, "| %s | %d | %d ", f, t.Faults[f], t.InElection[f])
		}
		b.WriteString("|\n")
	}
	b.WriteString("\n" + formatCounts("Steps", t.Steps) + formatCounts("Phases", t.Phases))
	b.WriteString(formatCounts("Rightly without writes in the end", t.Unrecoverable) + formatCounts("Also", t.Counts))
	fmt.Fprintf(&b, "\nafter healing: %s to write again on average, %s at most\n",
		(t.TotalRecovery / time.Duration(max(1, t.Walks))).Round(time.Millisecond),
		t.MaxRecovery.Round(time.Millisecond))
	fmt.Fprintf(&b, "%d seeds, %d steps, %d acknowledged commits, %d elections, %d violations",
		t.Walks, t.Events, t.Acked, t.Elections, t.Violations)
	return b.String()
}

// formatCounts formats counts as a wrapped Markdown list item, sorted by name.
func formatCounts[Name ~string](title string, counts map[Name]int) string {
	text, line := "", "- "+title+":"
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		one := fmt.Sprintf(" %s %d;", name, counts[name])
		if len(line)+len(one) > 125 {
			text, line = text+line+"\n", " "
		}
		line += one
	}
	if len(counts) == 0 {
		line += " none"
	}
	return text + strings.TrimSuffix(line, ";") + ".\n"
}
