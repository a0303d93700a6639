package api

// Leftovers is the response to GET /v1/clusters/{name}/leftovers and GET /v1/leftovers.
type Leftovers struct {
	Meta
	Leftovers   []Leftover `json:"leftovers" output:"items"`
	SilentHosts []string   `json:"silentHosts,omitempty"` // they did not answer, and may have more
}

// Leftover is something that pgctl has set aside instead of deleting it. It is also the plan for dismissing it.
type Leftover struct {
	ID          string        `json:"id"`
	Kind        LeftoverKind  `json:"kind"`
	Description string        `json:"description"`
	Directories []LeftoverDir `json:"directories"`       // what a dismissal deletes
	Effect      string        `json:"effect"`            // what is given up with them
	Refusal     string        `json:"refusal,omitempty"` // why it cannot be dismissed now
}

// LeftoverDir is a directory of a Leftover. Tablespaces and WAL elsewhere go with a data directory.
type LeftoverDir struct {
	Host     string `json:"host"`
	Instance string `json:"instance,omitempty"`
	Path     string `json:"path,omitempty"`  // absent if the host did not answer
	Bytes    int64  `json:"bytes,omitempty"` // of the files below Path and its WAL; absent if not counted in time
}

// LeftoverKind tells why a Leftover was kept.
type LeftoverKind string

// Values of LeftoverKind.
const (
	LeftoverDivergedWAL   LeftoverKind = "diverged-wal"  // WAL that a rewind would have deleted
	LeftoverOrphanedWAL   LeftoverKind = "orphaned-wal"  // WAL whose data directory had disappeared
	LeftoverReinitialized LeftoverKind = "reinitialized" // the data of an instance that was copied again
	LeftoverRemoved       LeftoverKind = "removed"       // the data of an instance that has left its host
	LeftoverReplaced      LeftoverKind = "replaced"      // the data from before a restore in place or an upgrade
	LeftoverReleased      LeftoverKind = "released"      // the logs of an instance that pgctl has released
	LeftoverUnknown       LeftoverKind = "unknown"       // the data of a cluster that the store does not know
	LeftoverRaft          LeftoverKind = "raft"          // the Raft data of a former server
)
