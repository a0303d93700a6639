package systemd

import (
	"context"
	"os/exec"
	"slices"
	"strings"
)

// stopRelations are the properties of a unit that list the units which systemd stops with it; see systemd.unit(5) of
// version 252.
const stopRelations = "RequiredBy,RequisiteOf,BoundBy,ConsistsOf,PropagatesStopTo"

// StoppedWith returns the other active units that systemd stops if the given ones are stopped, directly or through
// each other. The result is sorted, and empty without systemd.
func StoppedWith(ctx context.Context, units ...string) (active []string) {
	seen := slices.DeleteFunc(slices.Clone(units), func(unit string) bool { return unit == "" })
	for n := 0; n < len(seen); n++ {
		if !slices.Contains(units, seen[n]) && slices.Contains(show(ctx, seen[n], "ActiveState"), "active") {
			active = append(active, seen[n])
		}
		for _, dependent := range show(ctx, seen[n], stopRelations) {
			if !slices.Contains(seen, dependent) {
				seen = append(seen, dependent)
			}
		}
	}
	slices.Sort(active)
	return active
}

// show returns the words in the values of a unit's properties.
func show(ctx context.Context, unit, properties string) []string {
	values, _ := exec.CommandContext(ctx, "systemctl", "show", "--value", "--property="+properties, "--", unit).Output()
	return strings.Fields(string(values))
}
