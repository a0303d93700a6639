package config

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

// Nobody is the value of synchronous_standby_names under which every commit waits and nobody can
// acknowledge it: what every instance runs with that is not an open leader.
const Nobody = `ANY 1 ("` + NobodysName + `")`

// NobodysName is the standby that Nobody waits for.
const NobodysName = "pgctl-nobody"

// OpenSetting says "on" to every session of a server that lets clients in, as its pg_hba.conf does, and "off"
// to those of a closed one: a leader whose rule is proven, say, and that was not opened yet.
const OpenSetting = "pgctl.open"

// SyncNames is the value of synchronous_standby_names under which a commit waits for acks of the
// named standbys; empty for no acks.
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

// Needed is how many acknowledgements a commit waits for under a value that SyncNames made.
func Needed(names string) (acks int) {
	if _, err := fmt.Sscanf(names, "ANY %d (", &acks); err != nil {
		return 0
	}
	return acks
}

var memberNamePattern = regexp.MustCompile(`"(pgctl\.[^"]+)"`)

// Named are the members in a value that SyncNames made.
func Named(names string) (incarnations []model.Incarnation) {
	for _, m := range memberNamePattern.FindAllStringSubmatch(names, -1) {
		if incarnation, _, ok := model.ParseMemberName(m[1]); ok {
			incarnations = append(incarnations, incarnation)
		}
	}
	return incarnations
}

// memberSlots lists their slots.
func memberSlots(names string) string {
	var slots []string
	for _, incarnation := range Named(names) {
		slots = append(slots, incarnation.Slot())
	}
	return strings.Join(slots, ", ")
}

// Decodes says whether a user's parameters allow logical slots.
func Decodes(parameters map[string]string) bool {
	for name, value := range parameters {
		if strings.EqualFold(name, "wal_level") {
			return strings.EqualFold(strings.TrimSpace(value), "logical")
		}
	}
	return false
}
