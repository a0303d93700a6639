package model

import "time"

// Blockers are the transactions of applications that hold up an instance. Their ages are rounded down, so that reports
// seldom change.
type Blockers struct {
	// Queue is the longest of those that have lasted.
	Queue LockQueue `json:"queue,omitzero"`
	// Oldest is the oldest transaction of a session, if that has been open for hours.
	Oldest Blocker `json:"oldest,omitzero"`
}

// LockQueue is the sessions that wait for one Blocker, directly or behind each other.
type LockQueue struct {
	Blocker Blocker       `json:"blocker"`
	Waiting int           `json:"waiting"` // sessions
	Lasted  time.Duration `json:"lasted"`  // for how long any have waited
}

// Blocker is a process or a prepared transaction. Its names are not to be trusted.
type Blocker struct {
	Kind BlockerKind `json:"kind"`
	PID  int         `json:"pid,omitempty"`
	GID  string      `json:"gid,omitempty"` // of a prepared transaction

	Role     string `json:"role,omitempty"`
	Database string `json:"database,omitempty"`
	// State is that of a session, as in pg_stat_activity, or the type of another process.
	State string        `json:"state,omitempty"`
	Age   time.Duration `json:"age,omitempty"` // of its transaction, if it has one
}

// BlockerKind tells how a Blocker can be ended.
type BlockerKind string

// Values of BlockerKind.
const (
	BlockerSession  BlockerKind = "session"  // of an application
	BlockerPrepared BlockerKind = "prepared" // a transaction that awaits the second phase of its commit
	BlockerReplay   BlockerKind = "replay"   // a standby holds the locks of a transaction on the primary
	BlockerProcess  BlockerKind = "process"  // another one of PostgreSQL, or a session of pgctl
)
