package scenario_test

import (
	"cmp"
	"os"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/scenario"
)

// TestInstallationGrowsOld runs scenario.Env.GrowOld for the duration in PGCTL_LAB_AGE, with the seed in
// PGCTL_LAB_SEED. One of its clusters comes from Patroni.
func TestInstallationGrowsOld(t *testing.T) {
	if os.Getenv("PGCTL_LAB_AGE") == "" {
		t.Skip("takes 90 minutes; run make soak NAME=aging")
	}
	duration, err := time.ParseDuration(os.Getenv("PGCTL_LAB_AGE"))
	if err != nil {
		t.Fatalf("PGCTL_LAB_AGE: %v", err)
	}
	requireLab(t)

	p := startPatroniHosts(t, "pgctl-aging", 3)
	p.members = p.lab.Hosts() // one of them also runs etcd
	p.must(scenario.SaveBareHosts(t.Context(), p.lab))

	p.startCluster(upstreamLayout)
	p.installPgctl()
	p.mustRun(p.adoptCommand("--yes")...)
	p.on(p.spare, "systemctl", "disable", "--now", "etcd")

	env, err := scenario.New(p.lab, t.Logf)
	p.must(err)
	defer env.Close()
	p.must(env.GrowOld(t.Context(), scenario.Aging{
		Seed:     labSeed(),
		Duration: duration,
		Adopted:  "shop",
		Dir:      cmp.Or(os.Getenv("PGCTL_LAB_OUTPUT"), diagnosticsDir(t)),
	}))
}
