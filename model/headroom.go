package model

import (
	"fmt"
	"strings"
)

// Shortages describes what an instance is running out of, other than disk space. Each field is zero while there is
// enough.
type Shortages struct {
	Connections ConnectionUse `json:"connections,omitzero"`
	IDs         IDUse         `json:"ids,omitzero"` // only on a primary
	Memory      MemoryUse     `json:"memory,omitzero"`
	// OOMKill describes the process that the kernel has just killed for lack of memory.
	OOMKill string `json:"oomKill,omitempty"`
}

// ConnectionScope tells to what a limit on connections applies.
type ConnectionScope string

// Values of ConnectionScope.
const (
	ScopeInstance ConnectionScope = "instance" // max_connections, less the reserved ones
	ScopeDatabase ConnectionScope = "database" // its CONNECTION LIMIT
	ScopeRole     ConnectionScope = "role"     // its CONNECTION LIMIT
	ScopePooler   ConnectionScope = "pooler"   // the clients of PgBouncer
	ScopePool     ConnectionScope = "pool"     // PgBouncer's connections to one database
)

// ConnectionUse is the use of one limit on connections.
type ConnectionUse struct {
	Scope  ConnectionScope  `json:"scope"`
	Name   string           `json:"name,omitempty"` // of the database or role; for a pooler, the busiest database
	Used   int              `json:"used"`
	Limit  int              `json:"limit"`
	Holder ConnectionHolder `json:"holder,omitzero"`
}

// ConnectionHolder is the role that has the most connections.
type ConnectionHolder struct {
	Role        string `json:"role"`
	Count       int    `json:"count"`
	Idle        int    `json:"idle,omitempty"`        // of Count, outside a transaction
	Application string `json:"application,omitempty"` // its most common application_name
	Client      string `json:"client,omitempty"`      // its most common IP address
}

// Low reports whether at most a tenth of the connections is left.
func (u ConnectionUse) Low() bool { return u.Scope != "" && 10*u.Used >= 9*u.Limit }

// Exhausted reports whether a new client gets no connection.
func (u ConnectionUse) Exhausted() bool { return u.Scope != "" && u.Used >= u.Limit }

// String says which limit it is and who uses it.
func (u ConnectionUse) String() string {
	limit := "max_connections allows for ordinary roles"
	switch u.Scope {
	case ScopeDatabase, ScopeRole:
		limit = fmt.Sprintf("the CONNECTION LIMIT of %s %s allows", u.Scope, u.Name)
	case ScopePooler:
		limit = "the pooler accepts"
	case ScopePool:
		limit = "the pooler may open to database " + u.Name
	}

	text := fmt.Sprintf("%d connections are in use, of %d that %s", u.Used, u.Limit, limit)
	if u.Holder.Count == 0 {
		return text
	}
	return text + "; " + u.Holder.String()
}

// String returns a text such as "role app holds 94, 90 of them idle, mostly from 10.0.0.7".
func (h ConnectionHolder) String() string {
	text := fmt.Sprintf("role %s holds %d", h.Role, h.Count)
	if h.Idle > 0 {
		text += fmt.Sprintf(", %d of them idle", h.Idle)
	}

	var origin []string
	if h.Application != "" {
		origin = append(origin, fmt.Sprintf("application %q", h.Application))
	}
	if h.Client != "" {
		origin = append(origin, h.Client)
	}
	if len(origin) > 0 {
		text += ", mostly from " + strings.Join(origin, " at ")
	}
	return text
}

// IDsLeft returns how many transaction or multixact IDs PostgreSQL will still assign if the oldest unfrozen one has the
// given age. It stops three million before they would wrap around.
func IDsLeft(age int64) int64 { return max(1<<31-1-3_000_000-age, 0) }

// IDUse is the use of transaction IDs, or of multixact IDs if fewer of those are left.
type IDUse struct {
	Database  string        `json:"database"` // that has the oldest unfrozen ID
	Multixact bool          `json:"multixact,omitempty"`
	Left      int64         `json:"leftMillions"` // until PostgreSQL refuses writes, rounded up
	Holder    HorizonHolder `json:"holder,omitzero"`
}

// Low reports whether fewer IDs are left than when PostgreSQL's own vacuum_failsafe_age applies by default.
func (u IDUse) Low() bool { return u.Database != "" && u.Left <= 500 }

// Exhausted reports whether PostgreSQL assigns no more of these IDs.
func (u IDUse) Exhausted() bool { return u.Database != "" && u.Left == 0 }

// String says how many IDs are left and why.
func (u IDUse) String() string {
	kind := "transaction"
	if u.Multixact {
		kind = "multixact"
	}
	left := "no"
	if u.Left > 0 {
		left = fmt.Sprintf("at most %d million", u.Left)
	}

	cause := "database " + u.Database + " needs a VACUUM"
	if u.Holder.Kind != "" {
		cause = u.Holder.String() + " keeps VACUUM from freezing rows"
	}
	return fmt.Sprintf("%s %s IDs are left before wraparound; %s", left, kind, cause)
}

// HolderKind is the kind of a HorizonHolder.
type HolderKind string

// Values of HolderKind.
const (
	HeldByPrepared HolderKind = "prepared" // Name is the identifier of a prepared transaction
	HeldBySlot     HolderKind = "slot"     // Name is a replication slot
	HeldBySession  HolderKind = "session"  // Name is its role
	HeldByStandby  HolderKind = "standby"  // Name is the application_name of a standby without a slot
)

// HorizonHolder is what keeps VACUUM from freezing old rows.
type HorizonHolder struct {
	Kind     HolderKind `json:"kind"`
	Name     string     `json:"name"`
	Database string     `json:"database,omitempty"` // of a prepared transaction
	PID      int        `json:"pid,omitempty"`      // of the session or WAL sender; 0 for an inactive slot
}

// String names the holder.
func (h HorizonHolder) String() string {
	switch h.Kind {
	case HeldByPrepared:
		return fmt.Sprintf("prepared transaction %q", h.Name)
	case HeldBySession:
		return fmt.Sprintf("an old transaction of role %s (PID %d)", h.Name, h.PID)
	case HeldByStandby:
		return "the feedback of standby " + h.Name
	}
	return "replication slot " + h.Name
}

// MemoryUse is the use of an instance's memory limit, or of its host's memory if less of that is left.
type MemoryUse struct {
	TotalBytes int64 `json:"totalBytes"`
	LeftBytes  int64 `json:"leftBytes"`         // including caches that the kernel can give up
	Limited    bool  `json:"limited,omitempty"` // TotalBytes is the limit of a cgroup
}

// Low reports whether less than a twentieth of the memory is left, and less than 256 MiB.
func (u MemoryUse) Low() bool { return u.LeftBytes < min(u.TotalBytes/20, 256<<20) }

// String says how much of which memory is left.
func (u MemoryUse) String() string {
	whose := "the host's memory"
	if u.Limited {
		whose = "its memory limit"
	}
	return fmt.Sprintf("%s is left of %s of %s", FormatBytes(u.LeftBytes), whose, FormatBytes(u.TotalBytes))
}

// SessionFilter selects the client sessions that match all of its fields that are set.
type SessionFilter struct {
	User     string `json:"user,omitempty"`
	Database string `json:"database,omitempty"`
	PID      int    `json:"pid,omitempty"`
	Idle     bool   `json:"idle,omitempty"`    // outside a transaction
	XminAge  int64  `json:"xminAge,omitempty"` // holds back VACUUM by at least this many transactions
}
