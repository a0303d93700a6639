package incidents

import (
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// recovery returns an incident if the cluster was created from the backups of an earlier one of its name, as after the
// loss of the installation. The events of that loss went with it, so the account begins with the restore.
func (f *facts) recovery() (api.Incident, bool) {
	creation := f.events.of(model.EventClusterBootstrap, model.EventBackupRestored, model.EventClusterCreated,
		model.EventRestoreRequested)
	if len(creation) < 2 || creation[0].Kind != model.EventClusterBootstrap ||
		creation[1].Kind != model.EventBackupRestored {
		return api.Incident{}, false
	}

	restored := creation[1]
	isNamesake := restored.Details.BackupOf == f.status.Name
	return api.Incident{
		Kind:       api.IncidentRecovery,
		Title:      "recovery from backups",
		Began:      creation[0].At.Round(time.Millisecond),
		Cause:      "the former cluster " + f.status.Name + " was lost or purged, together with its events",
		Wait:       "wait not measured; the time of the loss is not recorded",
		Loss:       api.DataLossPossible,
		LossReason: "the data ends at " + restored.Details.Reached,
		Actions:    []string{restored.Message},
		Tasks:      []string{"if applications wrote after that point, repeat their work"},
		Events:     creation[:2],
	}, isNamesake
}
