package control

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// State is the run state of an instance.
type State string

// The states of an instance.
const (
	Absent   State = "absent"   // no data directory
	Down     State = "down"     // a data directory but no postmaster
	Starting State = "starting" // the postmaster does not accept connections yet, or did not respond in time
	Running  State = "running"  // accepting connections
	Stopping State = "stopping" // shutting down
)

// Observation is a snapshot of an instance's state. The fields from SystemID on are set only if State is
// Running.
type Observation struct {
	State             State
	PID               int    // postmaster PID; 0 if there is none
	Started           uint64 // postmaster start time, in clock ticks since boot
	StartedExternally bool   // the postmaster was not started by pgctl
	// Reason explains the states Starting and Stopping.
	Reason string

	SystemID   string
	InRecovery bool
	// Timeline is the timeline being written or replayed.
	Timeline model.Timeline
	// End is the end of durable WAL: the flush position on a primary, and the later of the receive and replay
	// positions on a standby. On a standby it is reliable only if Streamed is set, or AtEnd was set in two
	// consecutive observations. Until then, local WAL may not have been read to its end (fact P6).
	End      model.Position
	Replay   model.LSN // a standby's replay position
	Receive  model.LSN // a standby's flushed receive position since this start; 0 if unknown
	Streamed bool      // Receive is known: local WAL was read to its end and a receiver was started
	AtEnd    bool      // the startup process has replayed all available WAL
	Paused   bool      // replay is paused
	Detached bool      // started by StartDetached: no upstream until the next restart
	Receiver *Receiver
	// Upstream is the application_name in the active primary_conninfo, which may differ from the file.
	Upstream string

	Senders        []Sender
	Slots          []string      // names of the members' physical slots, except invalidated ones
	WaitingCommits []string      // "PID XID" of each commit waiting for synchronous standbys
	OldestWait     time.Duration // age of the oldest waiting statement, including its execution time
	Sessions       int           // number of client sessions, excluding pgctl and members
	SyncNames      string        // synchronous_standby_names as seen by the agent's session
	Open           bool          // the loaded configuration admits clients
	ConfigChecksum string        // config.Files.Checksum of the loaded configuration
	ConfigLoadTime string        // pg_conf_load_time(); it changes with every reload
	// CatalogWrites changes, up to ten seconds late, when a primary's roles, databases or their settings do. It stands
	// still on a standby, and without track_counts.
	CatalogWrites int64

	files       configStamp // before the query
	segmentSize uint64
	receiving   bool // a WAL receiver exists, even one that has yet to connect
}

// Receiver describes a WAL receiver, as in pg_stat_wal_receiver.
type Receiver struct {
	PID       int            `json:"pid"`
	Status    string         `json:"status"`
	Name      string         `json:"name"` // its application_name
	Host      string         `json:"host"` // of the upstream
	Port      int            `json:"port"`
	Timeline  model.Timeline `json:"timeline"`
	LatestEnd model.LSN      `json:"latest_end"` // last end of WAL reported by the upstream
}

// Sender describes a WAL sender, as in pg_stat_replication. PID and Started together identify the process.
type Sender struct {
	PID       int       `json:"pid"`
	Started   string    `json:"started"`
	Role      string    `json:"role"`
	Name      string    `json:"name"`  // application_name
	Address   string    `json:"addr"`  // of the standby
	State     string    `json:"state"` // startup, catchup, streaming, backup, stopping
	Priority  int       `json:"priority"`
	Write     model.LSN `json:"write"` // write_lsn; 0 before the first reply
	Flush     model.LSN `json:"flush"`
	Replay    model.LSN `json:"replay"`
	Slot      string    `json:"slot"`    // the replication slot it holds
	ReplyTime int64     `json:"replied"` // Unix microseconds by the standby's clock; 0 before the first reply
}

// Health is the result of HealthProbe or DiskHealth.
type Health struct {
	Unanswered bool     // a login has had no response yet, not even an error, and no catalog lock explains that
	Disk       bool     // the test write succeeded
	DiskErr    error    // why not; context.DeadlineExceeded while the write is in progress
	DiskFull   bool     // it failed because the disk or quota is full
	Frozen     bool     // the postmaster is suspended, as by SIGSTOP
	Starved    bool     // Unanswered, and a process of PostgreSQL is waiting for a CPU
	Errors     []string // one message per probe that returned an error
}
