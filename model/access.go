package model

import "time"

// Access tells what keeps new clients of a running primary from logging in and committing. The zero value means that
// nothing is known to.
type Access struct {
	Lock CatalogLock `json:"lock,omitzero"`
	// ReadOnly is the default of default_transaction_read_only, if it was turned on by hand for all clients.
	ReadOnly Restriction `json:"readOnly,omitzero"`
	// Closed is set if none of the declared databases allows connections.
	Closed Restriction `json:"closed,omitzero"`
	// ProbeError is the error with which PostgreSQL has refused the agent's last two logins.
	ProbeError string `json:"probeError,omitempty"`
	// Unanswered is true if the last two health checks got no response to a login, although PostgreSQL had a CPU.
	Unanswered bool `json:"unanswered,omitempty"`
	// Queued is true if the agent's last connection to the port has waited BlockedAfter for a backend.
	Queued bool `json:"queued,omitempty"`
}

// BlockedAfter is the time from which a login or commit that waits counts as blocked.
const BlockedAfter = 2 * time.Second

// CatalogLock is an exclusive lock on a system catalog that new sessions wait for.
type CatalogLock struct {
	Catalog string `json:"catalog"`
	PID     int    `json:"pid"` // of the holder; 0 for a prepared transaction
	// WaitedMs is the longest wait, in steps of 500 ms.
	WaitedMs int64 `json:"waitedMs"`
	// OnlyPostgres is true if the lock affects only the database postgres.
	OnlyPostgres bool `json:"onlyPostgres,omitempty"`
}

// Restriction is a setting that was made with SQL.
type Restriction struct {
	Origin string `json:"origin"` // such as "ALTER SYSTEM"
	Undo   string `json:"undo"`   // one SQL statement
}
