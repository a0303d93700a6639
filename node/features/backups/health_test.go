package backups

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/health/healthtest"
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
			func(v *health.View) { v.Cluster.Status.Data.Backups[model.FirstRepository].Backups[0].Unusable = "x" },
			api.LevelDegraded, "not restorable",
		},
		"overdue":    {func(v *health.View) { v.Live[0].Repository.Overdue = true }, api.LevelDegraded, "Loss (1m0s)"},
		"unreadable": {func(v *health.View) { v.Live[0].Repository.Error = "denied" }, api.LevelDegraded, "denied"},
	} {
		v := healthtest.Healthy(2, healthRules())
		v.Cluster.Spec.Backup.Repository.URL = "/backups"
		v.Cluster.Status.Data.Backups = model.BackupStates{
			model.FirstRepository: {Archived: at(6)},
		}
		backUp(&v, 1)
		c.change(&v)
		status := healthtest.Status(t, v)
		if text := fmt.Sprint(status.Backups, status.Problems); status.Health != c.health || !strings.Contains(text, c.want) {
			t.Errorf("%s: %s, %s", name, status.Health, text)
		}
	}
}

func TestUnarchivedWAL(t *testing.T) {
	halt := func(v *health.View) {
		healthtest.Stop(v)
		v.Cluster.Spec.Instances = 0
		v.Instances[0].Desired = model.DesiredStopped
		v.Instances[0].Revision = 7
	}
	fail := func(v *health.View) {
		v.Cluster.Status.Data.Unarchived = []model.UnarchivedWAL{
			{Instance: "shop-1", Host: "db1", Files: 5, Dir: "/d", Error: "denied"},
		}
	}
	stoppedAt := func(revision uint64) func(*health.View) {
		return func(v *health.View) {
			v.Cluster.Status.Data.Backups = model.BackupStates{
				model.FirstRepository: {Stopped: revision, Backups: []model.BaseBackup{{Finished: v.Now}}},
			}
		}
	}
	failing := func(v *health.View) { v.Live[0].ArchiveError = "denied" }
	silent := func(v *health.View) { healthtest.StopHeartbeats(v, 1) }
	noArchive := func(v *health.View) { v.Cluster.Spec.Backup.Repository.URL = "" }
	type edits = []func(*health.View)
	for name, test := range map[string]struct {
		edits           edits
		summary, atRisk string
		waits           bool // whether pgctl apply waits for it
	}{
		"running":         {},
		"failing":         {edits{failing}, "is not being archived", "the latest WAL of shop-1 (denied)", false},
		"former primary":  {edits{fail}, "lacks 5 WAL files of shop-1 on db1", "on db1 (denied)", false},
		"just stopped":    {edits{halt}, "is being archived", "", true},
		"an earlier stop": {edits{halt, stoppedAt(6)}, "is being archived", "", true},
		"archived":        {edits{halt, stoppedAt(7)}, "the data is kept", "", false},
		"no archive":      {edits{halt, noArchive}, "the data is kept", "", false},
		"failed":          {edits{halt, fail}, "lacks 5 WAL files", "on db1 (denied)", false},
		"lost host":       {edits{halt, silent}, "not known to be archived", "db1 is unreachable", false},
		"in an election":  {edits{halt, healthtest.Recruit}, "not known to be archived", "has no primary", false},
	} {
		v := healthtest.Healthy(1, healthRules())
		v.Cluster.Spec.Backup.Repository.URL = "/archive"
		stoppedAt(0)(&v)
		for _, edit := range test.edits {
			edit(&v)
		}
		status := healthtest.Status(t, v)
		atRisk := api.WALAtRisk(v.Cluster, v.Leadership, []model.Instance{*v.Instances[0]}, v.Live)
		outstanding, err := status.Outstanding(false)
		if !strings.Contains(status.Summary, test.summary) || (outstanding != "") != test.waits || err != nil {
			t.Errorf("%s: summary %q, outstanding %q, %v", name, status.Summary, outstanding, err)
		}
		if !strings.Contains(atRisk, test.atRisk) || (atRisk == "") != (test.atRisk == "") {
			t.Errorf("%s: at risk: %q, want %q", name, atRisk, test.atRisk)
		}
	}
}

func TestFailingArchiveInStatus(t *testing.T) {
	v := healthtest.Healthy(3, healthRules())
	v.Cluster.Spec.Backup.Repository.URL = "/archive"
	v.Live[0].ArchiveError = "permission denied"

	status := healthtest.Status(t, v)
	if status.Health != api.LevelDegraded || status.Summary != "WAL of shop is not being archived" {
		t.Fatalf("%s: %s", status.Health, status.Summary)
	}
	p := status.Problems[0]
	if p.Reason != "permission denied" || !strings.Contains(p.Hint, "/archive exists on host db1") {
		t.Errorf("the problem is %+v", p)
	}
}
