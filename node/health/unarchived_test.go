package health_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

func TestUnarchivedWAL(t *testing.T) {
	halt := func(v *health.View) {
		stop(v)
		v.Cluster.Spec.Instances = 0
		v.Instances[0].Desired = model.DesiredStopped
		v.Instances[0].Revision = 7
	}
	fail := func(v *health.View) {
		v.Cluster.Status.Data.Unarchived = []model.UnarchivedWAL{{Instance: "shop-1", Host: "db1", Files: 5, Dir: "/d", Error: "denied"}}
	}
	stoppedAt := func(revision uint64) func(*health.View) {
		return func(v *health.View) {
			v.Cluster.Status.Data.Backups = model.BackupStates{
				model.FirstRepository: {Stopped: revision, Backups: []model.BaseBackup{{Finished: v.Now}}},
			}
		}
	}
	failing := func(v *health.View) { v.Live[0].ArchiveError = "denied" }
	silent := func(v *health.View) { stopHeartbeats(v, 1) }
	noArchive := func(v *health.View) { v.Cluster.Spec.Backup.Repository.URL = "" }
	type edits = []func(*health.View)
	for name, test := range map[string]struct {
		edits           edits
		summary, atRisk string
		waits           bool // apply --wait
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
		"in an election":  {edits{halt, recruit}, "not known to be archived", "has no primary", false},
	} {
		v := healthyView(1)
		v.Cluster.Spec.Backup.Repository.URL = "/archive"
		stoppedAt(0)(&v)
		for _, edit := range test.edits {
			edit(&v)
		}
		status := health.Status(v)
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
