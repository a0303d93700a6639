package config

import (
	"slices"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/postgres/hba"
)

// Shortage is what a lack of disk space changes in the configuration. The zero value changes nothing.
type Shortage struct {
	NoRecycling  bool // remove old WAL segments instead of keeping them for reuse
	RefuseWrites bool // transactions are read-only, unless a session says otherwise
	// KeepUnarchived lifts the default of max_slot_wal_keep_size, since a standby retains unarchived WAL by a slot.
	KeepUnarchived bool
	BarredRoles    []string // cannot log in over the network; each must pass CanBar
}

// Equal reports whether s and o give the same configuration.
func (s Shortage) Equal(o Shortage) bool {
	return s.NoRecycling == o.NoRecycling && s.RefuseWrites == o.RefuseWrites && s.KeepUnarchived == o.KeepUnarchived &&
		slices.Equal(s.BarredRoles, o.BarredRoles)
}

var plainRole = lazyregexp.New(`^\w[-\w.@]*$`)

// CanBar reports whether pg_hba.conf is sure to take the name of a role literally.
func CanBar(role string) bool { return plainRole.MatchString(role) }

// settings returns those that override the user's.
func (s Shortage) settings() map[string]string {
	values := map[string]string{}
	if s.NoRecycling {
		values["wal_recycle"] = "off"
	}
	if s.RefuseWrites {
		values["default_transaction_read_only"] = "on"
		values["archive_timeout"] = "0" // each timeout would spend a segment on a few bytes
	}
	return values
}

func (s Shortage) hbaLines() (lines []string) {
	for _, role := range s.BarredRoles {
		lines = append(lines, "host all "+hba.Quote(role)+" all reject")
	}
	return lines
}
