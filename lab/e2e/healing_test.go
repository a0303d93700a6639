package e2e

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
)

// A standby whose replay is paused gets no readers, and status names the cause.
func TestPausedReplayIsUnhealthy(t *testing.T) {
	rareCase(t, "ha")

	const name = "ramp"
	apply(t, manifest(name, 2))
	waitHealthy(t, name, 1)
	onReplica := func(sql string) string {
		return mustRun(t, "psql", name, "-U", "postgres", "--replica", "--", "-Atc", sql)
	}
	onReplica("select pg_wal_replay_pause()")
	mustRun(t, "psql", name, "-U", "postgres", "--", "-c", "create table load as select generate_series(1, 50000)")
	eventually(t, name, func() (bool, string) {
		out, _ := runCLI("", "status", name)
		return containsAll(out, []string{"degraded", "WAL replay is paused on", "are not replayed"}), out
	})
	if out := onReplica("select pg_is_in_recovery()"); strings.TrimSpace(out) != "f" {
		t.Errorf("--replica still leads to the paused standby: %s", out)
	}
}

// The instance of a lost host is rebuilt under writes, and the host keeps the old data when it returns.
func TestLostInstanceIsReplaced(t *testing.T) {
	mainPath(t, "ha")

	const name = "healed"
	mustRun(t, "system", "setting", "set", "replace_instances_after", "10s")
	apply(t, manifest(name, 3))
	waitHealthy(t, name, 2)
	w := startWriter(t, name)
	old, host := primaryOf(t, name)
	if c := getJSON[api.WhatIf](t, "whatif", "--host", host).Losses[0].Clusters[0]; c.Outcome != api.LossFailsOver ||
		len(c.RoomOn) != 1 {
		t.Fatalf("prediction: %+v", c)
	}
	killHost(t, host)
	eventually(t, name, func() (bool, string) {
		out := mustRun(t, "events", name)
		return strings.Contains(out, old+" has been replaced"), out
	})
	waitHealthy(t, name, 2)
	mustRun(t, "dev", "start", host)
	waitForHosts(t)
	waitHealthy(t, name, 2)
	checkNoDataLoss(t, w)
	if out := mustRun(t, "events", name); strings.Contains(out, "data.removed") {
		t.Errorf("the old data was removed:\n%s", out)
	}
}
