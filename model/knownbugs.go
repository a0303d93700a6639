package model

import (
	"fmt"
	"slices"
	"strings"
)

// KnownBug is a bug in some releases of one PostgreSQL major version that loses data or gives wrong results.
type KnownBug struct {
	Major int
	First int // the first minor release that has it
	Fixed int // the first one that no longer has it; 0 while none is known, so that all later ones count as affected

	Effect string // what goes wrong, as a clause
	Remedy string // what the user can do, as a clause
	Source string // where it is reported or shown
}

// StaleVisibilityMaps is the bug that CREATE DATABASE avoids with STRATEGY FILE_COPY. The default strategy leaves
// standbys with empty visibility maps, and a former primary then keeps bits that its successor never has to clear.
var StaleVisibilityMaps = KnownBug{
	Major:  19,
	Effect: "after a switchover, queries can return deleted rows in a database that was created with the default strategy",
	Remedy: "create databases with STRATEGY FILE_COPY, as pgctl does for declared ones",
	Source: "pgctl explain guides/maintenance",
}

// knownBugs is the table that plans and the status consult.
var knownBugs = []KnownBug{StaleVisibilityMaps}

// Affects reports whether a release has the bug. version starts like "19.0"; a prerelease such as "19rc1" counts as
// that.
func (b KnownBug) Affects(version string) bool {
	var major, minor int
	_, _ = fmt.Sscanf(version, "%d.%d", &major, &minor) // what is missing stays 0
	return major == b.Major && minor >= b.First && (b.Fixed == 0 || minor < b.Fixed)
}

// BugWarnings returns one line for each known bug in the releases of a major version that the hosts have installed.
func BugWarnings(hosts []*Host, major int) (warnings []string) {
	for _, b := range knownBugs {
		var releases []string
		for _, h := range hosts {
			if v, _ := h.Installation(major); b.Affects(v.Version) {
				releases = append(releases, v.Version)
			}
		}

		if len(releases) > 0 {
			slices.Sort(releases)
			warnings = append(warnings, fmt.Sprintf("known bug of PostgreSQL %s: %s; %s (%s)",
				strings.Join(slices.Compact(releases), ", "), b.Effect, b.Remedy, b.Source))
		}
	}
	return warnings
}
