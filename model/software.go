package model

import (
	"fmt"
	"slices"
)

// OldestPgBouncer is the first version that pgctl can run.
const OldestPgBouncer = "1.18"

// IsPgBouncerTooOld reports whether a version such as "1.16.1" precedes OldestPgBouncer. An unknown one does not.
func IsPgBouncerTooOld(version string) bool {
	parse := func(text string) []int {
		var major, minor int
		if _, err := fmt.Sscanf(text, "%d.%d", &major, &minor); err != nil {
			return nil
		}
		return []int{major, minor}
	}
	return parse(version) != nil && slices.Compare(parse(version), parse(OldestPgBouncer)) < 0
}

// AmcheckHint is the remedy for PostgresVersion.LacksAmcheck.
const AmcheckHint = "install its contrib package, such as postgresql17-contrib"

// LacksAmcheck reports whether the installation is known to lack the extension with which drills check the data.
func (v PostgresVersion) LacksAmcheck() bool {
	return v.Extensions != nil && !slices.Contains(v.Extensions, "amcheck")
}
