package health_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

// A cluster that does not match its spec yet is degraded.
func TestHealthPendingChanges(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*health.View)
		has    string
	}{
		"a standby outside the rule": {func(v *health.View) {
			v.Leadership.Rule.Standbys = v.Leadership.Rule.Standbys[:1]
		}, "shop-3 is not a synchronous standby yet; reason: it joins once it has streamed and kept up for a while; " +
			"waiting for: shop-3 on host db3"},
		"the same, no heartbeats": {func(v *health.View) {
			v.Leadership.Rule.Standbys = v.Leadership.Rule.Standbys[:1]
			v.NoHeartbeats = true
			v.Live = nil
		}, "shop-3 is not a synchronous standby yet"},
		"more acknowledgements than wanted": {func(v *health.View) {
			v.Leadership.Rule.Acks = 2
		}, "commits wait for 2 standbys instead of 1; reason: the sync rule is changing"},
		"a rule under way": {func(v *health.View) {
			v.Leadership.NextRule = &model.SyncRule{
				Primary: healthtest.Incarnation(1), Standbys: v.Leadership.Rule.Standbys, Acks: 1, Version: 9,
			}
		}, "the sync rule is changing"},
		"another mode": {
			func(v *health.View) { v.Cluster.Spec.Durability.Mode = model.Lease },
			"quorum mode instead of lease mode",
		},
		"a standby by lease": {func(v *health.View) {
			useLeaseMode(v)
			v.Live[2].FailsafePrimary = healthtest.Incarnation(2)
		}, "shop-3 is not a failover candidate yet"},
		"one too many": {
			func(v *health.View) { v.Cluster.Spec.Instances = 2 }, "the cluster has 3 instances instead of 2",
		},
		"one leaves": {
			func(v *health.View) { v.Instances[2].Desired = model.DesiredRemoved }, "shop-3 is being removed",
		},
		"a standby has a pending restart": {func(v *health.View) {
			v.Live[1].PendingRestart = []string{"max_connections", "shared_buffers"}
		}, "shop-2 has a pending restart; reason: changed parameters: max_connections, shared_buffers"},
		"the primary, paused": {func(v *health.View) {
			v.Live[0].PendingRestart = []string{"shared_buffers"}
			v.Leadership.Paused = true
		}, "the instance restarts when automatic failover is resumed"},
		"reinit requested": {
			func(v *health.View) { v.Instances[1].Reinit = true },
			"shop-2 will be reinitialized; reason: requested by an operator",
		},
		"restart requested": {
			func(v *health.View) { v.Instances[1].PendingRestart = model.RestartRolling },
			"shop-2 will be restarted; reason: requested by an operator",
		},
		"its host is drained": {
			func(v *health.View) { v.Drained = []string{"db2"} }, "shop-2 will move off db2, which is drained",
		},
		"a restart under way":           {func(v *health.View) { v.Instances[1].Restart = 2 }, "shop-2 is restarting"},
		"a standby keeps higher limits": {func(v *health.View) { v.Live[1].LimitsRaised = true }, "higher limits"},
		"an error of an earlier spec": {func(v *health.View) {
			v.Cluster.Revision = 7
			v.Live[0].SpecError = "invalid"
			v.Live[0].SpecErrorRevision = 6
		}, "shop-1 has not applied the current spec yet"},
		"an unresponsive primary": {
			func(v *health.View) { v.Live[0].State = api.StateStarting }, "primary shop-1 is not responding",
		},
		"a standby fails again": {func(v *health.View) {
			v.Live[1].State, v.Live[1].LastError = api.StateCreating, "no such file"
		}, "the last attempt failed: no such file"},
		"behind the spec": {func(v *health.View) {
			v.Cluster.Revision = 7
			v.Live[0].AppliedRevision = 7
			v.Live[1].AppliedRevision = 8
			v.Live[2].AppliedRevision = 6
		}, "shop-3 has not applied the current spec yet"},
	} {
		t.Run(name, func(t *testing.T) {
			v := healthtest.Healthy(3)
			c.change(&v)
			got := healthtest.Status(t, v)
			if text := describe(got.Problems); got.Health != api.LevelDegraded || !strings.Contains(text, c.has) {
				t.Errorf("%s, wanted degraded with %s\n%s", got.Health, c.has, text)
			}
		})
	}
}

// A primary counts as open until its shutdown has ended.
func TestRestartingPrimaryIsDown(t *testing.T) {
	v := healthtest.Healthy(3)
	v.Instances[0].Restart = 1
	v.Live[0].State = api.StateStarting
	if got := healthtest.Status(t, v); got.Health != api.LevelDown {
		t.Errorf("%s: %s", got.Health, describe(got.Problems))
	}
}

func TestNoSyncStandbyIsHealthy(t *testing.T) {
	v := healthtest.Healthy(3)
	v.Leadership.Rule.Standbys = v.Leadership.Rule.Standbys[:1]
	v.Cluster.Spec.Tags = map[string]model.Tags{"shop-3": {NoSync: true}}
	if got := healthtest.Status(t, v); got.Health != api.LevelHealthy {
		t.Errorf("%s: %s", got.Health, describe(got.Problems))
	}
}
