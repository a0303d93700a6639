package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// describeBackups summarizes the recovery windows and the last restore drill. It returns "" without a repository.
func describeBackups(r model.ClusterRepository, windows []model.RecoveryWindow, unverified string) string {
	state := r.State
	switch {
	case !r.Spec.Enabled():
		return ""
	case len(state.Backups) == 0:
		return "none yet"
	}

	text := api.DescribeWindows(windows)
	if unverified != "" {
		text += " (" + api.UnverifiedMark + ")"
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
func (h *checker) checkBackups(r model.ClusterRepository) {
	defer h.refer(runbookBackup, len(h.problems))
	h.checkWindow(r)

	state := r.State
	name := h.Cluster.Name
	if r.Name == model.SecondRepository {
		name += " --second"
	}

	if t := state.Last[model.OpBackup]; t.Error != "" {
		h.add(api.Problem{
			Level:    api.LevelDegraded,
			Message:  "the last backup has failed",
			Reason:   t.Error,
			Instance: t.Instance,
			Hint:     "pgctl retries by itself; to retry now, run pgctl backup create " + name + " --wait",
		})
	}
	if t := state.Last[model.OpDump]; t.Error != "" && h.Cluster.Spec.LogicalBackup.Enabled {
		h.add(api.Problem{
			Level:    api.LevelDegraded,
			Message:  "the last logical backup has failed",
			Reason:   t.Error,
			Instance: t.Instance,
			Hint:     "pgctl retries by itself; to retry now, run pgctl backup create " + name + " --logical --wait",
		})
	}
	if t := state.Last[model.OpDrill]; t.Error != "" {
		h.add(api.Problem{
			Level:         api.LevelDegraded,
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
func (h *checker) checkRestore() bool {
	defer h.refer(runbookCreation, len(h.problems))
	live := h.live[h.Leadership.Primary]
	if h.Cluster.Status.Data.Origin == nil || h.Leadership.Phase != model.Bootstrapping || live.LastError == "" || live.Copied > 0 {
		return false
	}

	hint := "pgctl keeps retrying; fix the cause, or run "
	if strings.Contains(live.LastError, model.RestoreImpossible) {
		hint = "run "
	}
	h.add(api.Problem{
		Level:         api.LevelDown,
		Message:       "the restore has failed",
		Reason:        live.LastError,
		Instance:      live.Instance,
		Hint:          hint + api.AbandonRestoreCommand(h.Cluster),
		NeedsOperator: true,
	})
	return true
}
