package backups

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestDecide(t *testing.T) {
	backedUp := time.Date(2026, 12, 25, 1, 5, 0, 0, time.UTC)
	fail := func(v *view, failures int) {
		v.cluster.Backups.Ended[0].Error, v.cluster.Backups.Ended[0].Failures = "x", failures
	}
	running := func(v *view) {
		v.cluster.Backups.Task = &model.BackupTask{Action: model.BackupCreate, Instance: "shop-1"}
	}
	tomorrow := func(v *view) { v.now = backedUp.Add(24 * time.Hour) }
	enabled := func(v *view, applied uint64) {
		v.cluster.Backups, v.cluster.Revision, v.live[0].AppliedRevision = nil, 2, applied
	}
	dumped := func(v *view, schedule, failure string) {
		last := model.BackupTask{Action: model.BackupDump, Finished: backedUp, Error: failure}
		v.dumpSchedule, v.cluster.Backups.Ended = schedule, append(v.cluster.Backups.Ended, last)
	}
	for name, c := range map[string]struct {
		change func(*view)
		want   string
	}{
		"nothing is due":         {func(*view) {}, ""},
		"first backup":           {func(v *view) { v.cluster.Backups = nil }, "create on shop-0"},
		"spec not applied yet":   {func(v *view) { enabled(v, 1) }, ""},
		"spec fails":             {func(v *view) { enabled(v, 0) }, "create on shop-0"},
		"archive_mode is off":    {func(v *view) { tomorrow(v); v.live[0].PendingRestart = []string{"archive_mode"} }, ""},
		"daily backup":           {tomorrow, "create on shop-1"},
		"own schedule":           {func(v *view) { v.cluster.Spec.Backup.Schedule = "*/10 * * * *" }, "create on shop-1"},
		"drill":                  {func(v *view) { v.cluster.Spec.Backup.VerifySchedule = "10 1 * * *" }, "verify on shop-1"},
		"first dump":             {func(v *view) { v.dumpSchedule = "30 0 * * *" }, "dump on shop-1"},
		"no dump is due":         {func(v *view) { dumped(v, "30 0 * * *", "") }, ""},
		"scheduled dump":         {func(v *view) { dumped(v, "10 1 * * *", "") }, "dump on shop-1"},
		"failed dump":            {func(v *view) { dumped(v, "30 0 * * *", "x") }, "dump on shop-0"},
		"dumps were turned off":  {func(v *view) { dumped(v, "", "x") }, ""},
		"backup before dump":     {func(v *view) { tomorrow(v); v.dumpSchedule = "30 0 * * *" }, "create on shop-1"},
		"lagging standby":        {func(v *view) { tomorrow(v); *v.live[1].LagBytes = maxLag }, "create on shop-0"},
		"no primary":             {func(v *view) { tomorrow(v); v.live[0].AgeMs = 5000 }, ""},
		"retry":                  {func(v *view) { fail(v, 1) }, "create on shop-0"},
		"backoff":                {func(v *view) { fail(v, 20) }, ""},
		"running":                {running, ""},
		"host lost":              {func(v *view) { running(v); v.live = v.live[:1] }, "shop-1 is unreachable"},
		"new Raft leader":        {func(v *view) { running(v); v.live, v.observing = nil, 0 }, ""},
		"stopped during a task":  {func(v *view) { running(v); v.cluster.Spec.Instances = 0 }, "the cluster was stopped"},
		"stopped without a task": {func(v *view) { tomorrow(v); v.cluster.Spec.Instances = 0 }, ""},
	} {
		v := view{
			cluster: &model.Cluster{Spec: model.ClusterSpec{Instances: 2}, Backups: &model.BackupState{
				Backups: []model.BaseBackup{{Finished: backedUp}},
				Ended:   []model.BackupTask{{Action: model.BackupCreate, Finished: backedUp}},
			}},
			live: []api.LiveStatus{
				{Instance: "shop-0", Role: api.RolePrimary, Open: true},
				{Instance: "shop-1", Role: api.RoleStandby, Open: true, Streaming: true, LagBytes: new(int64)},
			},
			now: backedUp.Add(10 * time.Minute), observing: time.Hour,
		}
		c.change(&v)
		got := ""
		if next, changed := v.decide(); changed && next.Task != nil {
			got = fmt.Sprint(next.Task.Action, " on ", next.Task.Instance)
		} else if changed {
			got = next.Last(model.BackupCreate).Error
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
