package config

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// BlockCommits is a synchronous_standby_names value that no standby satisfies, so every synchronous commit
// waits. All instances other than an open primary run with it.
const BlockCommits = `ANY 1 ("` + PlaceholderStandby + `")`

// PlaceholderStandby is the nonexistent standby named in BlockCommits.
const PlaceholderStandby = "pgctl-nobody"

// OpenSetting is a custom parameter that is "on" while pg_hba.conf admits clients and "off" while the
// instance is closed. A primary can still be closed after its sync rule is confirmed.
const OpenSetting = "pgctl.open"

// SyncNames returns the synchronous_standby_names value that requires acks acknowledgements from the named
// standbys. It returns "" (asynchronous replication) if acks is not positive.
func SyncNames(acks int, names []string) string {
	if acks <= 0 {
		return ""
	}
	quoted := make([]string, len(names))
	for i, n := range names {
		quoted[i] = `"` + strings.ReplaceAll(n, `"`, `""`) + `"`
	}
	return fmt.Sprintf("ANY %d (%s)", acks, strings.Join(quoted, ", "))
}

// RequiredAcks returns the number of acknowledgements required by a SyncNames value.
func RequiredAcks(names string) (acks int) {
	if _, err := fmt.Sscanf(names, "ANY %d (", &acks); err != nil {
		return 0
	}
	return acks
}

var memberNamePattern = regexp.MustCompile(`"(pgctl\.[^"]+)"`)

// SyncMembers returns the incarnations listed in a SyncNames value.
func SyncMembers(names string) (incarnations []model.Incarnation) {
	for _, m := range memberNamePattern.FindAllStringSubmatch(names, -1) {
		if incarnation, _, ok := model.ParseMemberName(m[1]); ok {
			incarnations = append(incarnations, incarnation)
		}
	}
	return incarnations
}

// memberSlots returns the comma-separated slot names of the members in a SyncNames value.
func memberSlots(names string) string {
	var slots []string
	for _, incarnation := range SyncMembers(names) {
		slots = append(slots, incarnation.Slot())
	}
	return strings.Join(slots, ", ")
}

// PermitsLogicalSlots reports whether an instance can have logical slots. From PostgreSQL 19 on, the first one turns on
// logical decoding whatever wal_level says.
func PermitsLogicalSlots(major int, parameters map[string]string) bool {
	return major >= 19 || LogicalDecodingEnabled(parameters)
}

// LogicalDecodingEnabled reports whether parameters sets wal_level to logical.
func LogicalDecodingEnabled(parameters map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(Value(parameters, "wal_level")), "logical")
}
