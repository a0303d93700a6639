// Package pgview defines the bodies of the monitoring routes under /v1/instances/{name}.
//
// Sizes are in bytes and rates are per second. A value that could not be measured is nil and absent from the JSON; it
// is never reported as zero. Names and queries come from database users and may contain markup or control characters.
package pgview

import "time"

// Status says how much of an instance the sampler could observe.
type Status string

// Values of Status.
const (
	StatusRunning      Status = "running"
	StatusUnresponsive Status = "unresponsive" // the processes exist, but SQL fails or hangs
	StatusStopped      Status = "stopped"      // there is no postmaster
)

// Sample is the state of an instance and its host at one moment. It is the response to
// GET /v1/instances/{name}/pgview.
type Sample struct {
	Instance string    `json:"instance"`
	Cluster  string    `json:"cluster"`
	Time     time.Time `json:"time"` // by the clock of the instance's host
	Status   Status    `json:"status"`
	// Problem explains a Status other than running. While an instance is unresponsive, the CPU, I/O and memory of its
	// processes are current, and the values that come from SQL are the last ones known.
	Problem string `json:"problem,omitempty"`
	// HistoryProblem says why samples are not being saved. It is set only in the latest sample.
	HistoryProblem string `json:"historyProblem,omitempty"`

	Host        HostUsage    `json:"host"`
	Partitions  []Partition  `json:"partitions"`
	Connections *Connections `json:"connections,omitempty"`
	Postgres    *Statistics  `json:"postgres,omitempty"`
	Processes   []Process    `json:"processes"` // by PID; all but the sampler's own session
}

// HostUsage is the resource usage of a whole host.
type HostUsage struct {
	Name     string    `json:"name"`
	Kernel   string    `json:"kernel,omitempty"` // release, such as "6.1.0-18-amd64"
	Cores    int       `json:"cores,omitempty"`
	BootTime int64     `json:"bootTime,omitempty"` // seconds since the Unix epoch
	CPU      *CPU      `json:"cpu,omitempty"`
	Load     []float64 `json:"load,omitempty"` // averages over 1, 5 and 15 minutes
	Memory   *Memory   `json:"memory,omitempty"`
	Pressure *Pressure `json:"pressure,omitempty"`
}

// CPU is the time spent in each mode, in percent of all cores.
type CPU struct {
	User   float64 `json:"user"`
	Nice   float64 `json:"nice"`
	System float64 `json:"system"` // includes interrupts
	Idle   float64 `json:"idle"`
	IOWait float64 `json:"iowait"`
	Steal  float64 `json:"steal"`
}

// Memory holds values of /proc/meminfo.
type Memory struct {
	Total       *int64 `json:"total,omitempty"`
	Free        *int64 `json:"free,omitempty"`
	Available   *int64 `json:"available,omitempty"`
	Buffers     *int64 `json:"buffers,omitempty"`
	Cached      *int64 `json:"cached,omitempty"`
	Dirty       *int64 `json:"dirty,omitempty"`
	CommitLimit *int64 `json:"commitLimit,omitempty"`
	Committed   *int64 `json:"committed,omitempty"`
}

// Pressure is the percentage of the last ten seconds in which some task stalled on a resource; see /proc/pressure.
type Pressure struct {
	CPU    *float64 `json:"cpu,omitempty"`
	Memory *float64 `json:"memory,omitempty"`
	IO     *float64 `json:"io,omitempty"`
}

// Partition describes a directory of an instance and the file system that holds it.
type Partition struct {
	Type string `json:"type"` // "data" or "wal"
	Path string `json:"path"`
	Size *int64 `json:"size,omitempty"` // of the directory, measured every few minutes; data excludes WAL
	FileSystem
}

// FileSystem is the space and I/O of a file system, which other instances and programs may share.
type FileSystem struct {
	Device      string   `json:"device,omitempty"`      // block device, such as "nvme0n1p2"
	Total       *int64   `json:"total,omitempty"`       // without the blocks that are reserved for root
	Free        *int64   `json:"free,omitempty"`        // available to PostgreSQL
	UntilFullMs *int64   `json:"untilFullMs,omitempty"` // at the recent rate; absent unless free space is shrinking
	Read        *int64   `json:"read,omitempty"`
	Write       *int64   `json:"write,omitempty"`
	AwaitMs     *float64 `json:"awaitMs,omitempty"` // mean duration of a request; absent if there was none
}

// Connections counts client backends, including pgctl's.
type Connections struct {
	Active            int `json:"active"` // not idle, so including IdleInTransaction and Blocked
	IdleInTransaction int `json:"idleInTransaction"`
	Blocked           int `json:"blocked"` // waiting for a lock
	Total             int `json:"total"`
	Max               int `json:"max,omitempty"` // max_connections
}

// Process types that callers commonly test for. The others are also values of pg_stat_activity.backend_type.
const (
	TypeClient     = "client backend"
	TypePostmaster = "postmaster"
)

// Process is the postmaster or one of its children.
type Process struct {
	PID int `json:"pid"`
	// Started distinguishes processes with the same PID. It is the start time in clock ticks since boot.
	Started   int64  `json:"started"`
	Type      string `json:"type,omitempty"`
	BlockedBy []int  `json:"blockedBy,omitempty"` // pg_blocking_pids; 0 is a prepared transaction
	Leader    int    `json:"leader,omitempty"`    // PID of the backend that a parallel worker works for

	OSState       string `json:"osState,omitempty"`       // as in ps: R, S, D or T
	UserCPU       *int64 `json:"utime,omitempty"`         // percent of one core
	SystemCPU     *int64 `json:"stime,omitempty"`         // percent of one core
	Read          *int64 `json:"read,omitempty"`          // from storage, not from the page cache
	Write         *int64 `json:"write,omitempty"`         // to storage, counted when a page becomes dirty
	PrivateMemory *int64 `json:"privateMemory,omitempty"` // RssAnon, which excludes shared buffers

	State            string `json:"state,omitempty"` // as in pg_stat_activity
	TransactionAgeMs *int64 `json:"transactionAgeMs,omitempty"`
	QueryAgeMs       *int64 `json:"queryAgeMs,omitempty"`
	WaitEventType    string `json:"waitEventType,omitempty"`
	WaitEvent        string `json:"waitEvent,omitempty"`
	Database         string `json:"database,omitempty"`
	User             string `json:"user,omitempty"`
	Application      string `json:"application,omitempty"`
	Client           string `json:"client,omitempty"` // IP address
	// Query is at most 2 KiB long and cut off before a password. It is empty for idle sessions and those of pgctl.
	Query string `json:"query,omitempty"`
}

// Statistics holds the values that are sampled less often: every five seconds, or every minute on an idle instance.
type Statistics struct {
	Time      time.Time `json:"time"`
	Version   string    `json:"version"`
	Role      string    `json:"role"` // "primary" or "standby"
	StartTime time.Time `json:"startTime"`

	Commits   *float64 `json:"commits,omitempty"`   // per second, including pgctl's own checks
	Rollbacks *float64 `json:"rollbacks,omitempty"` // per second
	WAL       *int64   `json:"wal,omitempty"`       // written per second, or replayed on a standby
	// EndedSessions is the number per second that the server has ended with a fatal error, or that were terminated.
	EndedSessions *float64 `json:"endedSessions,omitempty"`
	// ReplayLagBytes is the WAL that a standby has received but not replayed.
	ReplayLagBytes *int64 `json:"replayLagBytes,omitempty"`
	// XIDsLeft and MultiXactsLeft count the IDs until PostgreSQL refuses writes to prevent wraparound.
	XIDsLeft       int64 `json:"xidsLeft"`
	MultiXactsLeft int64 `json:"multiXactsLeft"`
	// MemoryLeft is what the instance can still get, within its memory limit and on its host.
	MemoryLeft *int64 `json:"memoryLeft,omitempty"`

	Replication []ReplicationLag  `json:"replication,omitempty"`
	Slots       []ReplicationSlot `json:"slots,omitempty"`
	Vacuums     []Vacuum          `json:"vacuums,omitempty"`
	// Statements took the most time in the last minute. They need pg_stat_statements in database postgres.
	Statements []Statement `json:"statements,omitempty"`
}

// ReplicationLag is a row of pg_stat_replication.
type ReplicationLag struct {
	Name      string `json:"name"` // application_name
	State     string `json:"state"`
	SyncState string `json:"syncState"`
	LagBytes  *int64 `json:"lagBytes,omitempty"` // WAL not yet replayed
	LagMs     *int64 `json:"lagMs,omitempty"`    // replay_lag
}

// ReplicationSlot is a row of pg_replication_slots.
type ReplicationSlot struct {
	Name          string `json:"name"`
	Type          string `json:"type"`
	Plugin        string `json:"plugin,omitempty"` // of a logical slot
	Active        bool   `json:"active"`
	WALStatus     string `json:"walStatus,omitempty"`
	RetainedBytes *int64 `json:"retainedBytes,omitempty"`
}

// Vacuum is a row of pg_stat_progress_vacuum.
type Vacuum struct {
	PID           int    `json:"pid"`
	Database      string `json:"database"`
	RelationID    int64  `json:"relationId"` // OID in that database
	Phase         string `json:"phase"`
	BlocksTotal   int64  `json:"blocksTotal"`
	BlocksScanned int64  `json:"blocksScanned"`
}

// Statement is the growth of a row of pg_stat_statements.
type Statement struct {
	Query    string  `json:"query"`
	Database string  `json:"database"`
	User     string  `json:"user"`
	Calls    float64 `json:"calls"`  // per second
	TimeMs   float64 `json:"timeMs"` // execution time per second
}

// Series is the response to GET /v1/instances/{name}/pgview/series.
type Series struct {
	Instance string     `json:"instance"`
	Oldest   *time.Time `json:"oldest,omitempty"` // earliest moment in the history
	From     time.Time  `json:"from"`
	To       time.Time  `json:"to"`
	StepMs   int64      `json:"stepMs"`
	Points   []Point    `json:"points"` // oldest first; steps without samples are left out
}

// Point summarizes the samples of one step. Counts are maxima, so that short spikes stay visible, and the other
// values are means.
type Point struct {
	Time   time.Time `json:"time"`   // of the first sample; valid as ?at=
	Status Status    `json:"status"` // the worst

	// The host. CPU is in percent of all cores.
	CPUUser    *float64 `json:"cpuUser,omitempty"` // includes nice
	CPUSystem  *float64 `json:"cpuSystem,omitempty"`
	CPUIOWait  *float64 `json:"cpuIowait,omitempty"`
	CPUSteal   *float64 `json:"cpuSteal,omitempty"`
	Load       *float64 `json:"load,omitempty"`
	MemoryUsed *float64 `json:"memoryUsed,omitempty"` // total less available

	// The instance.
	CPU          *float64 `json:"cpu,omitempty"` // all processes, in percent of one core
	Read         *float64 `json:"read,omitempty"`
	Write        *float64 `json:"write,omitempty"`
	Transactions *float64 `json:"transactions,omitempty"`
	WAL          *float64 `json:"wal,omitempty"`
	Connections  *float64 `json:"connections,omitempty"`
	Active       *float64 `json:"active,omitempty"`
	Blocked      *float64 `json:"blocked,omitempty"`
}

// SignalRequest is the optional body of POST /v1/instances/{name}/processes/{pid}/cancel and .../terminate.
type SignalRequest struct {
	// Started is Process.Started. If it is set and the PID now belongs to another process, the request fails.
	Started int64 `json:"started,omitempty"`
}

// SignalResult is the response to a [SignalRequest].
type SignalResult struct {
	Message string `json:"message"`
}
