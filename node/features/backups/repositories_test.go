package backups

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestWALIsKeptForTheOtherRepository(t *testing.T) {
	backups := []model.BaseBackup{{Start: 10, Finished: onDay(1)}}
	verified := model.RecoveryPoint{LSN: 20, Time: onDay(5)}
	for name, c := range map[string]struct {
		other model.BackupState
		day   int
		want  model.LSN
	}{
		"from what the other has":     {model.BackupState{Backups: backups, Archived: verified}, 5, 20},
		"from the other's backup":     {model.BackupState{Backups: backups}, 1, 10},
		"the other is long gone":      {model.BackupState{Backups: backups, Archived: verified}, 7, 0},
		"the other has no use for it": {model.BackupState{Archived: verified}, 5, 0},
	} {
		var cluster model.Cluster
		cluster.SetBackupState(model.FirstRepository, c.other)
		cluster.Spec.Backup.Repository.URL, cluster.Spec.Backup.Second.Repository.URL = "/near", "/far"
		if got := neededByOther(&cluster, model.SecondRepository, onDay(c.day)); got != c.want {
			t.Errorf("%s: the second keeps WAL from %d, want %d", name, got, c.want)
		}
		if got := neededByOther(&cluster, model.FirstRepository, onDay(c.day)); got != 0 {
			t.Errorf("%s: the first keeps WAL from %d for a second that has no backup", name, got)
		}
	}
}
