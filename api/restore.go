package api

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// RestoreRequest is the body of POST /v1/clusters/{name}/restore, which replaces the data of an existing cluster.
type RestoreRequest struct {
	RecoveryTarget
	// Database, optionally with Table, restores only that object into the running cluster, and replaces nothing.
	Database string `json:"database,omitempty"`
	Table    string `json:"table,omitempty"` // as in SQL; by default in the schema public
	// Undo cancels a pending restore, or else returns to the data that the last restore or undo has replaced.
	Undo bool `json:"undo,omitempty"`
	// Again lets Undo take back another undo. Without it, a repeated undo changes nothing.
	Again bool `json:"again,omitempty"`
	// UseStandby rewrites the data of a standby and makes no second copy, so the cluster opens without standbys.
	UseStandby bool `json:"useStandby,omitempty"`
	// OldPrimaryIsDead asserts that no instance on an unreachable host is running.
	OldPrimaryIsDead bool   `json:"oldPrimaryIsDead,omitempty"`
	DryRun           bool   `json:"dryRun,omitempty"`
	Revision         uint64 `json:"revision,omitempty"` // if set, the cluster must still have this one
}

// RestorePlan is the response to a RestoreRequest.
type RestorePlan struct {
	Meta
	Summary  string   `json:"summary"`
	Steps    []string `json:"steps,omitempty"`
	Revision uint64   `json:"revision"` // of the cluster
	// Repeated is set if the request changes nothing, because Operation has done the same or is doing it.
	Repeated bool `json:"repeated,omitempty"`
	// RestoreTime is omitted unless the whole cluster is restored from a backup.
	RestoreTime model.RestoreTime `json:"restoreTime,omitzero"`

	Operation model.OperationID `json:"operation,omitempty"` // that carries it out; 0 in a dry run
}

// RecoveryTarget is where a restore ends. At most one of Time, LSN and Before may be set; without any, all archived WAL
// is replayed.
type RecoveryTarget struct {
	Time   time.Time `json:"time,omitzero"`
	LSN    model.LSN `json:"lsn,omitempty"`
	Before string    `json:"before,omitempty"` // the ID of a change, whose transaction is the first to be left out
	Backup string    `json:"backup,omitempty"` // ID of the base backup to begin with; by default, pgctl chooses
	Series string    `json:"series,omitempty"` // UID of the series of backups, such as one that was set aside
	// Salvage leaves the pages empty whose blocks are lost, and accepts a backup of damaged data, if no intact backup
	// reaches the target.
	Salvage bool `json:"salvage,omitempty"`
}
