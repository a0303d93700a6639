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

	Operation model.OperationID `json:"operation,omitempty"` // that carries it out; 0 in a dry run
}

// AbandonRestoreCommand returns the command that gives up the restore of a cluster that has no data yet.
func AbandonRestoreCommand(c *model.Cluster) string {
	if len(c.Replaced) > 0 {
		return "pgctl restore " + c.Name + " --undo"
	}
	return "pgctl delete " + c.Name + " --keep 0"
}

// checkPendingRestore reports whether the cluster is being stopped for a restore in place, which is then its only
// problem.
func (h *healthChecker) checkPendingRestore() bool {
	defer h.refer(runbookCreation, len(h.problems))
	pending := h.Cluster.Restore
	if pending == nil {
		return false
	}

	p := Problem{
		Level:   LevelDown,
		Message: "the instances are stopping for a restore",
		Hint:    "pgctl restore " + h.Cluster.Name + " --undo cancels it",
	}
	if !pending.Stopping {
		p.Level = LevelDegraded
		p.Message = "a restore is waiting for the latest WAL to be archived"
		if pending.Origin == nil {
			p.Message = "a restore is about to be undone"
		}
	}

	for _, i := range h.Instances {
		if pending.Stopping && h.Leadership != nil && h.unreachable(i.Incarnation) &&
			pending.WaitsFor(h.Leadership, i.Incarnation) {
			p.Instance = i.Name
			p.Host = i.Host
			p.Message = "a restore is waiting for " + i.Name + " to stop, but host " + i.Host + " is unreachable"
			p.Hint = "if you are certain that it is powered off, repeat the command with --old-primary-is-dead"
		}
	}

	h.add(p)
	return pending.Stopping
}

// RecoveryTarget is where a restore ends. At most one of Time, LSN and Before may be set; without any, all archived WAL
// is replayed.
type RecoveryTarget struct {
	Time   time.Time `json:"time,omitzero"`
	LSN    model.LSN `json:"lsn,omitempty"`
	Before string    `json:"before,omitempty"` // the ID of a change, whose transaction is the first to be left out
	Backup string    `json:"backup,omitempty"` // ID of the base backup to begin with; by default, pgctl chooses
}
