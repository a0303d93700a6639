package api_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// A cluster that does not match its spec yet is degraded.
func TestHealthPendingChanges(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*api.HealthView)
		has    string
	}{
		"a standby outside the rule": {func(v *api.HealthView) {
			v.Leadership.Rule.Standbys = v.Leadership.Rule.Standbys[:1]
		}, "shop-3 is not a synchronous standby yet; reason: it has not been streaming long enough; " +
			"waiting for: shop-3 on host db3"},
		"the same, no heartbeats": {func(v *api.HealthView) {
			v.Leadership.Rule.Standbys = v.Leadership.Rule.Standbys[:1]
			v.NoHeartbeats = true
			v.Live = nil
		}, "shop-3 is not a synchronous standby yet"},
		"more acknowledgements than wanted": {func(v *api.HealthView) {
			v.Leadership.Rule.Acks = 2
		}, "commits wait for 2 standbys instead of 1; reason: the sync rule is changing"},
		"a rule under way": {func(v *api.HealthView) {
			v.Leadership.NextRule = &model.SyncRule{
				Primary: incarnation(1), Standbys: v.Leadership.Rule.Standbys, Acks: 1, Version: 9,
			}
		}, "the sync rule is changing"},
		"another mode": {
			func(v *api.HealthView) { v.Cluster.Spec.Durability.Mode = model.Lease },
			"quorum mode instead of lease mode",
		},
		"a standby by lease": {func(v *api.HealthView) {
			useLeaseMode(v)
			v.Live[2].FailsafePrimary = incarnation(2)
		}, "shop-3 is not a failover candidate yet"},
		"one too many": {
			func(v *api.HealthView) { v.Cluster.Spec.Instances = 2 }, "the cluster has 3 instances instead of 2",
		},
		"one leaves": {
			func(v *api.HealthView) { v.Instances[2].Desired = model.DesiredRemoved }, "shop-3 is being removed",
		},
		"a standby has a pending restart": {func(v *api.HealthView) {
			v.Live[1].PendingRestart = []string{"max_connections", "shared_buffers"}
		}, "shop-2 has a pending restart; reason: changed parameters: max_connections, shared_buffers"},
		"the primary, paused": {func(v *api.HealthView) {
			v.Live[0].PendingRestart = []string{"shared_buffers"}
			v.Leadership.Paused = true
		}, "the instance restarts when automatic failover is resumed"},
		"reinit requested": {
			func(v *api.HealthView) { v.Instances[1].Reinit = true },
			"shop-2 will be reinitialized; reason: requested by an operator",
		},
		"restart requested": {
			func(v *api.HealthView) { v.Instances[1].PendingRestart = model.RestartRolling },
			"shop-2 will be restarted; reason: requested by an operator",
		},
		"its host is drained": {
			func(v *api.HealthView) { v.Drained = []string{"db2"} }, "shop-2 will move off db2, which is drained",
		},
		"a restart under way":           {func(v *api.HealthView) { v.Instances[1].Restart = 2 }, "shop-2 is restarting"},
		"a standby keeps higher limits": {func(v *api.HealthView) { v.Live[1].LimitsRaised = true }, "higher limits"},
		"an error of an earlier spec": {func(v *api.HealthView) {
			v.Cluster.Revision = 7
			v.Live[0].SpecError = "invalid"
			v.Live[0].SpecErrorRevision = 6
		}, "shop-1 has not applied the current spec yet"},
		"an unresponsive primary": {
			func(v *api.HealthView) { v.Live[0].State = api.StateStarting }, "primary shop-1 is not responding",
		},
		"a standby fails again": {func(v *api.HealthView) {
			v.Live[1].State, v.Live[1].LastError = api.StateCreating, "no such file"
		}, "the last attempt failed: no such file"},
		"behind the spec": {func(v *api.HealthView) {
			v.Cluster.Revision = 7
			v.Live[0].AppliedRevision = 7
			v.Live[1].AppliedRevision = 8
			v.Live[2].AppliedRevision = 6
		}, "shop-3 has not applied the current spec yet"},
	} {
		t.Run(name, func(t *testing.T) {
			v := healthyView(3)
			c.change(&v)
			got := api.Health(v)
			if text := describe(got.Problems); got.Health != api.LevelDegraded || !strings.Contains(text, c.has) {
				t.Errorf("%s, wanted degraded with %s\n%s", got.Health, c.has, text)
			}
		})
	}
}

// A primary counts as open until its shutdown has ended.
func TestRestartingPrimaryIsDown(t *testing.T) {
	v := healthyView(3)
	v.Instances[0].Restart = 1
	v.Live[0].State = api.StateStarting
	if got := api.Health(v); got.Health != api.LevelDown {
		t.Errorf("%s: %s", got.Health, describe(got.Problems))
	}
}

func TestNoSyncStandbyIsHealthy(t *testing.T) {
	v := healthyView(3)
	v.Leadership.Rule.Standbys = v.Leadership.Rule.Standbys[:1]
	v.Cluster.Spec.Tags = map[string]model.Tags{"shop-3": {NoSync: true}}
	if got := api.Health(v); got.Health != api.LevelHealthy {
		t.Errorf("%s: %s", got.Health, describe(got.Problems))
	}
}

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"7d": 7 * 24 * time.Hour, "1w": 7 * 24 * time.Hour, "1d12h": 36 * time.Hour, "90s": 90 * time.Second, "0s": 0,
	} {
		got, err := api.ParseDuration(text, "keep")
		if err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
		if again, err := api.ParseDuration(api.FormatDuration(got), ""); err != nil || again != want {
			t.Errorf("%s back: %v, %v", api.FormatDuration(got), again, err)
		}
	}
	for _, text := range []string{"", "7", "-1d", "1d-12h", "-3h", "7days", "99999999d"} {
		if got, err := api.ParseDuration(text, "keep"); err == nil {
			t.Errorf("ParseDuration(%q) = %s, want an error", text, got)
		}
	}
}
