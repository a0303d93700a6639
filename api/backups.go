package api

import (
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Backups is the response of GET /v1/clusters/{name}/backups.
type Backups struct {
	Meta
	model.BackupState
	// Windows are the periods of the current series to which the cluster can be restored, oldest first.
	Windows []model.RecoveryWindow `json:"windows,omitempty"`
	// Unverified is why the repository cannot be checked at present. Windows are then those of the last check.
	Unverified string `json:"unverified,omitempty"`
	// Version and Repository are those of the current series, and omitted if the cluster is purged or has no repository.
	Version    int              `json:"version,omitempty"`
	Repository model.Repository `json:"repository,omitzero"`
	// SecondRepository is omitted unless the cluster has one.
	SecondRepository *RepositoryBackups `json:"secondRepository,omitempty"`
	// Earlier are the other series in the history of the cluster, beginning with the last to end.
	Earlier []BackupSeries `json:"earlier,omitempty"`

	Operations []model.Operation `json:"operations,omitempty"` // backups, drills, dumps and deletions that have not ended
}

// RepositoryBackups is the current series of a second repository. The fields are like those of Backups.
type RepositoryBackups struct {
	model.BackupState
	Windows    []model.RecoveryWindow `json:"windows,omitempty"`
	Unverified string                 `json:"unverified,omitempty"`
	Repository model.Repository       `json:"repository"`
}

// describeBackups summarizes the recovery windows and the last restore drill. It returns "" without a repository.
func describeBackups(c *model.Cluster, windows []model.RecoveryWindow, unverified string) string {
	state := c.BackupState()
	switch {
	case !c.Spec.Backup.Enabled():
		return ""
	case len(state.Backups) == 0:
		return "none yet"
	}

	text := DescribeWindows(windows)
	if unverified != "" {
		text += " (" + unverifiedMark + ")"
	}
	text += ", last backup " + state.Backups[len(state.Backups)-1].ID + ", "
	if n := len(state.Dumps); n > 0 {
		text += "last logical backup " + state.Dumps[n-1].ID + ", "
	}
	if v := state.Verified; v != nil {
		return text + fmt.Sprintf("last verified %s in %.0f s", v.Finished.Format(time.RFC3339), v.Seconds)
	}
	return text + "never verified"
}

// checkBackups reports a backup or restore drill that has failed, until one succeeds.
func (h *healthChecker) checkBackups() {
	defer h.refer(runbookBackup, len(h.problems))
	h.checkWindow()

	state := h.Cluster.BackupState()
	name := h.Cluster.Name
	if state.Second {
		name += " --second"
	}

	if t := state.Last[model.OpBackup]; t.Error != "" {
		h.add(Problem{
			Level:    LevelDegraded,
			Message:  "the last backup has failed",
			Reason:   t.Error,
			Instance: t.Instance,
			Hint:     "pgctl retries by itself; to retry now, run pgctl backup create " + name + " --wait",
		})
	}
	if t := state.Last[model.OpDump]; t.Error != "" && h.Cluster.Spec.LogicalBackup.Enabled {
		h.add(Problem{
			Level:    LevelDegraded,
			Message:  "the last logical backup has failed",
			Reason:   t.Error,
			Instance: t.Instance,
			Hint:     "pgctl retries by itself; to retry now, run pgctl backup create " + name + " --logical --wait",
		})
	}
	if t := state.Last[model.OpDrill]; t.Error != "" {
		h.add(Problem{
			Level:         LevelDegraded,
			Message:       "the last restore drill has failed",
			Reason:        t.Error,
			Instance:      t.Instance,
			Hint:          "pgctl backup create " + name + " --wait, then pgctl backup verify " + name + " --wait",
			NeedsOperator: true,
		})
	}
}

// checkRestore reports whether the last attempt to restore a clone has failed, which is then its only problem.
// One that is followed by an attempt that makes progress does not count.
func (h *healthChecker) checkRestore() bool {
	defer h.refer(runbookCreation, len(h.problems))
	live := h.live[h.Leadership.Primary]
	if h.Cluster.Origin == nil || h.Leadership.Phase != model.Bootstrapping || live.LastError == "" || live.Copied > 0 {
		return false
	}

	hint := "pgctl keeps retrying; fix the cause, or run "
	if strings.Contains(live.LastError, model.RestoreImpossible) {
		hint = "run "
	}
	h.add(Problem{
		Level:         LevelDown,
		Message:       "the restore has failed",
		Reason:        live.LastError,
		Instance:      live.Instance,
		Hint:          hint + AbandonRestoreCommand(h.Cluster),
		NeedsOperator: true,
	})
	return true
}
