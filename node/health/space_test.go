package health_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func TestFullPrimaryGetsTheRemedyThatWorks(t *testing.T) {
	const mib = 1 << 20
	fillStandby := func(v *health.View) { v.Live[1].DiskLevel = disk.Short }
	for name, test := range map[string]struct {
		change        func(*health.View)
		hint, command string
	}{
		"a standby has room": {func(*health.View) {}, "A standby has room", "pgctl switchover shop"},
		"none has":           {fillStandby, "free disk space on host db1", ""},
		"unarchived WAL":     {func(v *health.View) { v.Live[0].ArchiveError = "not mounted" }, "repository work", ""},
		"no daemon":          {func(v *health.View) { healthtest.StopHeartbeats(v, 1) }, "start pgctl on host db1", ""},
		"a forgotten slot": {func(v *health.View) {
			fillStandby(v)
			v.Disks = map[string][]model.DiskUsage{"db1": {{
				SizeBytes: 8000 * mib, FreeBytes: 70 * mib, Low: true,
				Uses: []model.DiskUse{
					{Kind: model.UseData, Instance: "shop-1", Bytes: 7400 * mib},
					{Kind: model.UseSlotWAL, Instance: "rival-0", Name: "secret", Bytes: 250 * mib},
					{Kind: model.UseSlotWAL, Instance: "shop-1", Name: "forgotten", Bytes: 240 * mib},
				},
			}}}
		}, "drop replication slot forgotten", ""},
	} {
		v := healthtest.Healthy(2)
		v.Live[0].DiskLevel = disk.Full
		test.change(&v)

		got := healthtest.Status(t, v).Problems[0]
		if got.Code != "primary-disk-full" || !strings.Contains(got.Hint, test.hint) || got.Command != test.command {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
