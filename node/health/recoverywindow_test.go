package health_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

func TestRecoveryWindowInStatus(t *testing.T) {
	at := func(hour int) model.RecoveryPoint {
		return model.RecoveryPoint{Time: time.Date(2026, 12, 25, hour, 0, 0, 5e8, time.UTC), LSN: model.LSN(hour)}
	}
	backUp := func(v *health.View, hour int) {
		b := model.BaseBackup{ID: fmt.Sprint(hour), Start: at(hour).LSN, End: at(hour).LSN, Finished: at(hour).Time}
		state := v.Cluster.Repository(model.FirstRepository).State
		state.Backups = append(state.Backups, b)
		v.Cluster.SetBackupState(model.FirstRepository, state)
	}
	gap := func(v *health.View) {
		state := v.Cluster.Repository(model.FirstRepository).State
		state.Gaps = []model.ArchiveGap{{After: at(2), Until: 4, Reason: "3 is missing"}}
		v.Cluster.SetBackupState(model.FirstRepository, state)
	}
	for name, c := range map[string]struct {
		change func(*health.View)
		health api.Level
		want   string
	}{
		"stored end": {func(*health.View) {}, api.LevelHealthy, "from 2026-12-25T01:00:01Z to 2026-12-25T06:00:00Z,"},
		"later end":  {func(v *health.View) { v.Live[0].Repository.Archived = at(7) }, api.LevelHealthy, "T07:00:00Z,"},
		"former primary": {
			func(v *health.View) { v.Live[1].Repository.Archived = at(7) }, api.LevelHealthy, "T06:00:00Z,",
		},
		"gap": {gap, api.LevelDegraded, "gap in the WAL archive: 3 is missing"},
		"gap and backup": {
			func(v *health.View) { gap(v); backUp(v, 5) }, api.LevelHealthy, "T02:00:00Z and from 2026-12-25T05:00:01Z",
		},
		"unusable": {
			func(v *health.View) { v.Cluster.Status.Data.Backups[model.FirstRepository].Backups[0].Unusable = "x" }, api.LevelDegraded, "not restorable",
		},
		"overdue":    {func(v *health.View) { v.Live[0].Repository.Overdue = true }, api.LevelDegraded, "Loss (1m0s)"},
		"unreadable": {func(v *health.View) { v.Live[0].Repository.Error = "denied" }, api.LevelDegraded, "denied"},
	} {
		v := healthyView(2)
		v.Cluster.Spec.Backup.Repository.URL = "/backups"
		v.Cluster.Status.Data.Backups = model.BackupStates{
			model.FirstRepository: {Archived: at(6)},
		}
		backUp(&v, 1)
		c.change(&v)
		status := health.Status(v)
		if text := fmt.Sprint(status.Backups, status.Problems); status.Health != c.health || !strings.Contains(text, c.want) {
			t.Errorf("%s: %s, %s", name, status.Health, text)
		}
	}
}
