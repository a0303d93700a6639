package advice

import (
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/autovacuum"
	"github.com/pgctl/pgctl/node/features/disks"
)

// facts are what a host knows about one instance. The times are by that host's clock. The names of relations and
// columns are quoted for SQL.
type facts struct {
	Error string `json:"error,omitempty"` // why there are no instanceFacts
	instanceFacts
	Databases []database `json:"databases,omitempty"`
	Volumes   []volume   `json:"volumes,omitempty"`
}

// instanceFacts holds the facts that do not depend on the database.
type instanceFacts struct {
	Now        time.Time `json:"now"`
	InRecovery bool      `json:"inRecovery"`
	// CountingSince is the last start or crash. Statistics may be older, but not without a gap.
	CountingSince time.Time `json:"countingSince"`
	// PrimarySince is the last start, crash or promotion. Of earlier vacuums there may be no record.
	PrimarySince time.Time `json:"primarySince"`
	Standbys     []string  `json:"standbys"` // application names of those that stream from it
	Holders      []holder  `json:"holders"`  // the oldest few
	Workers      int       `json:"workers"`  // autovacuum_max_workers
	CostLimit    int       `json:"costLimit"`
	Vacuums      []vacuum  `json:"vacuums"` // by autovacuum

	Loss autovacuum.Loss `json:"loss,omitzero"` // of a primary's counters of dead rows
}

// Kinds of holders.
const (
	heldBySession  = "session"
	heldByPrepared = "prepared"
	heldBySlot     = "slot"
	heldByCatalog  = "catalog" // a slot that keeps only the rows of catalogs
	heldByStandby  = "standby" // one with hot_standby_feedback and without a slot
)

// A holder keeps vacuum from removing and freezing rows.
type holder struct {
	Kind     string    `json:"kind"`
	Name     string    `json:"name"` // the PID of a session
	User     string    `json:"user"`
	Database string    `json:"database"` // empty for all
	Age      int64     `json:"age"`      // of its oldest transaction ID
	Since    time.Time `json:"since"`    // zero for slots and standbys
	// Statement is when a session began its last statement. Its snapshot or transaction ID need not be older.
	Statement time.Time `json:"statement,omitzero"`
}

type vacuum struct {
	Database string    `json:"database"`
	Table    int64     `json:"table"` // OID
	Since    time.Time `json:"since"`
}

type database struct {
	Name         string    `json:"name"`
	XIDAge       int64     `json:"xidAge"`
	MultiXactAge int64     `json:"multiXactAge"`
	Examine      bool      `json:"examine"`  // it accepts connections and is no template
	Counting     bool      `json:"counting"` // track_counts is on for all its sessions
	Reset        time.Time `json:"reset"`    // of its statistics or of a single relation's; zero if never

	// Problems says, by part, why its list is missing or incomplete.
	Problems  map[string]string `json:"problems,omitempty"`
	Indexes   []index           `json:"indexes,omitempty"`   // only those that may deserve advice
	Tables    []table           `json:"tables,omitempty"`    // likewise
	Sequences []sequence        `json:"sequences,omitempty"` // likewise
	// Uncounted is the number of large tables without autovacuum that nobody has analyzed or vacuumed since the Loss.
	Uncounted int `json:"uncounted,omitempty"`
}

// The parts of a database's facts. A standby has only the first.
const (
	partIndexes   = "indexes"
	partTables    = "vacuum"
	partSequences = "sequences"
)

type index struct {
	OID   int64  `json:"oid"`
	Name  string `json:"name"`
	Table string `json:"table"`
	Bytes int64  `json:"bytes"` // as of the last vacuum or analyze
	Valid bool   `json:"valid"`
	// Abandoned means that it is invalid, and that no command is still building or dropping it.
	Abandoned bool `json:"abandoned,omitempty"`
	// Shape is the same for indexes that serve the same queries, and Unique for those that refuse the same rows. Unique
	// is empty if it refuses none.
	Shape  string `json:"shape"`
	Unique string `json:"unique,omitempty"`
	// Pinned means that a constraint, the replica identity, CLUSTER, a partitioned index or an extension needs it.
	Pinned bool `json:"pinned,omitempty"`
	// Idle means that this instance has counted no scan of it, and that it has no other purpose than scans.
	Idle    bool      `json:"idle,omitempty"`
	Path    string    `json:"path,omitempty"`   // of its file, if it is Idle
	Created time.Time `json:"created,omitzero"` // that file; zero if the file system does not tell
}

// A table has at least twice the dead rows at which autovacuum is due.
type table struct {
	OID       int64     `json:"oid"`
	Name      string    `json:"name"`
	Live      int64     `json:"live"`
	Dead      int64     `json:"dead"`
	Threshold int64     `json:"threshold"`
	Vacuumed  time.Time `json:"vacuumed"` // zero if never
	Counted   time.Time `json:"counted"`  // by the last VACUUM or ANALYZE; zero if never
	Off       bool      `json:"off"`      // by the table's autovacuum_enabled
	AllOff    bool      `json:"allOff"`   // by the parameter autovacuum
}

type sequence struct {
	OID       int64    `json:"oid"`
	Name      string   `json:"name"`
	Start     int64    `json:"start"`
	Last      int64    `json:"last"`
	Increment int64    `json:"increment"`
	End       int64    `json:"end"`     // MAXVALUE, or MINVALUE if it descends
	Columns   []column `json:"columns"` // those that store its values and are narrower than bigint
}

type column struct {
	Table string `json:"table"`
	Name  string `json:"name"`
	Max   int64  `json:"max"`
}

// A volume is the file system of an instance's data or WAL.
type volume struct {
	Kind     model.VolumeKind `json:"kind"`
	Enforced bool             `json:"enforced"` // it has the size in the manifest; otherwise others may share it
	Space    disks.History    `json:"space"`
}
