package api

import (
	"strings"

	"github.com/pgctl/pgctl/model"
)

// SlotStatus describes a logical replication slot on all instances of a cluster.
type SlotStatus struct {
	model.LogicalSlot
	// State is that on the primary, and is omitted while that is unknown.
	State    model.SlotState `json:"state,omitempty"`
	Lag      int64           `json:"lagBytes"`      // WAL that the consumer has yet to confirm
	Retained int64           `json:"retainedBytes"` // WAL that the slot keeps on the primary
	// ProtectedOn names the standbys from which the consumer could continue. Unprotected tells of each other one why not.
	ProtectedOn []string `json:"protectedOn,omitempty"`
	Unprotected []string `json:"unprotected,omitempty"`
}

// Describe returns text such as "feed: 12 MiB behind; protected on shop-1; shop-2 has no copy".
func (s SlotStatus) Describe() string {
	parts := []string{model.FormatBytes(s.Lag) + " behind, retains " + model.FormatBytes(s.Retained)}
	switch s.State {
	case "":
		parts[0] = "state unknown"
	case model.SlotMissing:
		parts[0] = "lost"
	case model.SlotInvalidated:
		parts[0] = "invalidated"
	default:
	}

	if len(s.ProtectedOn) > 0 {
		parts = append(parts, "protected on "+strings.Join(s.ProtectedOn, ", "))
	}
	return s.Name + ": " + strings.Join(append(parts, s.Unprotected...), "; ")
}
