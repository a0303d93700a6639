package health_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

// useLeaseMode switches to asynchronous replication.
func useLeaseMode(v *health.View) {
	v.Leadership.Mode, v.Cluster.Spec.Durability.Mode = model.Lease, model.Lease
	v.Leadership.Rule.Acks = 0
	v.Leadership.Rule.Standbys = nil
	v.Live[1].FailsafePrimary = healthtest.Incarnation(1)
}

func TestHealth(t *testing.T) {
	for _, c := range []struct {
		name       string
		n          int
		change     func(*health.View)
		health     api.Level
		has        []string // in the text of summary and problems
		waitingFor string   // instances that the first problem is waiting for
	}{
		{
			"healthy", 3, func(*health.View) {}, api.LevelHealthy,
			[]string{"shop-1 is primary; commits wait for 1 of 2 standbys"},
			"",
		},
		{"one instance", 1, func(*health.View) {}, api.LevelHealthy, []string{"shop-1 is primary"}, ""},
		{"asynchronous", 2, func(v *health.View) {
			useLeaseMode(v)
		}, api.LevelHealthy, []string{"replication is asynchronous"}, ""},
		{"asynchronous, without a guard", 2, func(v *health.View) {
			useLeaseMode(v)
			v.Live[0].GuardError = "the guard has been silent for 7s"
		}, api.LevelDegraded, []string{
			"no guard is watching primary shop-1", "silent for 7s", "restart pgctl-guard on host db1",
		}, "shop-1 on host db1"},
		{"asynchronous, the primary is lost", 2, func(v *health.View) {
			useLeaseMode(v)
			healthtest.Recruit(v)
			healthtest.StopHeartbeats(v, 1)
		}, api.LevelDown, []string{"an election is in progress"}, ""},
		{"asynchronous, lost before the first failsafe check", 2, func(v *health.View) {
			useLeaseMode(v)
			healthtest.Recruit(v)
			healthtest.StopHeartbeats(v, 1)
			v.Live[1].FailsafePrimary = ""
		}, api.LevelDown, []string{
			"cannot elect one", "shop-1 may still accept writes", "start db1",
		}, "shop-1 on host db1"},
		{"deleted", 3, func(v *health.View) {
			v.Cluster.Deleted = &model.Deletion{
				At: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), Keep: 24 * time.Hour,
			}
			healthtest.Stop(v)
		}, api.LevelStopped, []string{"kept for", "pgctl cluster undelete shop"}, ""},
		{"being deleted", 3, func(v *health.View) {
			v.Cluster.Deleted = &model.Deletion{}
			healthtest.StopHeartbeats(v, 1)
			v.Live[2].State = api.StateStopped
		}, api.LevelDegraded, []string{
			"shop-2 is being stopped", "shop-1 is not known to have stopped",
		}, "shop-2 on host db2"},
		{
			"stopped", 3, func(v *health.View) { v.Cluster.Spec.Instances = 0; healthtest.Stop(v) }, api.LevelStopped,
			[]string{"numberOfInstances is 0"},
			"",
		},
		{
			"nothing placed", 3, func(v *health.View) {
				v.Leadership = nil
				v.Instances = nil
			}, api.LevelCreating,
			[]string{"no instance has been placed on a host yet", "pgctl events shop"},
			"",
		},
		{
			"no first primary yet", 3, func(v *health.View) { v.Leadership = nil }, api.LevelCreating,
			[]string{"the cluster is being created", "chosen to run initdb"},
			"",
		},
		{
			"some not placed", 3, func(v *health.View) { v.Cluster.Spec.Instances = 4 }, api.LevelDegraded,
			[]string{"3 of 4 instances are placed"},
			"",
		},
		{"bootstrapping", 3, func(v *health.View) {
			v.Leadership.Phase = model.Bootstrapping
			v.Live[0].State, v.Live[0].Activity = api.StateCreating, "initdb"
		}, api.LevelCreating, []string{"the cluster is being created", "initdb"}, "shop-1 on host db1"},
		{"bootstrapping on a dead host", 3, func(v *health.View) {
			v.Leadership.Phase = model.Bootstrapping
			healthtest.StopHeartbeats(v, 1)
		}, api.LevelDown, []string{"host db1 has sent no heartbeat for 9s"}, "shop-1 on host db1"},
		{
			"gathers members", 3, func(v *health.View) {
				v.Leadership.Serving = false
				v.Live[0].Open = false
			},
			api.LevelCreating,
			[]string{"waiting for its standbys", "once 1 standby has caught up"},
			"shop-2 on host db2; shop-3 on host db3",
		},
		{
			"closed", 3, func(v *health.View) { v.Live[0].Open = false }, api.LevelDown,
			[]string{"primary shop-1 is not accepting connections"},
			"shop-2 on host db2; shop-3 on host db3",
		},
		{
			"cannot open", 3, func(v *health.View) {
				v.Live[0].Open = false
				v.Live[0].Activity = "invalid page in block 0"
			},
			api.LevelDown,
			[]string{"primary shop-1 is not accepting connections", "invalid page in block 0"},
			"shop-1 on host db1",
		},
		{
			"commits are blocked", 3,
			func(v *health.View) { v.Live[1].Streaming, v.Live[2].Streaming = false, false }, api.LevelDown,
			[]string{"commits are blocked", "0 of shop-2, shop-3 are streaming, although", "check host db1"},
			"shop-1 on host db1",
		},
		{
			"commits are blocked by dead standbys", 3,
			func(v *health.View) { healthtest.StopHeartbeats(v, 2, 3) }, api.LevelDown,
			[]string{"commits are blocked", "1 standby must acknowledge, and 0 of shop-2, shop-3 are streaming"},
			"shop-2 on host db2; shop-3 on host db3",
		},
		{
			"commits are blocked by hung standbys", 3, func(v *health.View) {
				for _, n := range []int{1, 2} {
					v.Live[n].State = api.StateStarting
					v.Live[n].Streaming = false
					v.Live[n].Access.Unanswered = true
				}
			}, api.LevelDown,
			[]string{"commits are blocked", "shop-2 is not responding", "hung processes of PostgreSQL on host db3"},
			"shop-2 on host db2; shop-3 on host db3",
		},
		{
			"daemon of the primary dead", 3, func(v *health.View) { healthtest.StopHeartbeats(v, 1) }, api.LevelDegraded,
			[]string{"but PostgreSQL is still running", "start pgctl on host db1"},
			"shop-1 on host db1",
		},
		{
			"all processes of the primary frozen", 3, func(v *health.View) {
				healthtest.StopHeartbeats(v, 1)
				v.Live[1].ProbeUnanswered = true
				v.Live[2].ProbeUnanswered = true
			}, api.LevelDown,
			[]string{"shop-1 is not responding", "PostgreSQL does not answer its standbys"},
			"shop-1 on host db1",
		},
		{
			"primary dead", 3, func(v *health.View) {
				healthtest.StopHeartbeats(v, 1)
				v.Live[1].Streaming, v.Live[2].Streaming = false, false
			}, api.LevelDown,
			[]string{"primary shop-1 is unavailable", "wait for automatic failover"},
			"shop-1 on host db1; shop-2 on host db2; shop-3 on host db3",
		},
		{
			"primary failed, paused", 3, func(v *health.View) {
				v.Live[0].State = api.StateFailed
				v.Leadership.Paused = true
			}, api.LevelDown,
			[]string{"PostgreSQL state: failed", "pgctl failover shop --to shop-2", "automatic failover is paused"},
			"shop-1 on host db1",
		},
		{
			"primary and a standby dead", 3,
			func(v *health.View) {
				healthtest.StopHeartbeats(v, 1, 2)
				v.Live[2].Streaming = false
			}, api.LevelDown,
			[]string{"no standby can be promoted: acknowledged commits may be on unreachable instances: " +
				"the election needs shop-1, or 1 " +
				"more of shop-2", "start db1 or db2", "--to shop-3 --allow-data-loss"},
			"shop-1 on host db1; shop-2 on host db2",
		},
		{
			"primary's disk", 3, func(v *health.View) { v.Live[0].Problem = "no space left on /var/lib/pgctl" },
			api.LevelDown,
			[]string{"no space left on /var/lib/pgctl"},
			"shop-1 on host db1; shop-2 on host db2; shop-3 on host db3",
		},
		{"all disks", 2, func(v *health.View) {
			v.Live[0].DiskFull, v.Live[1].DiskFull = true, true
		}, api.LevelDown, []string{
			"the disk of primary shop-1 is full", "free disk space on host db1", "the disk of shop-2 is full",
			"free disk space on host db2",
		}, "shop-1 on host db1"},
		{
			"primary assigned nowhere", 3, func(v *health.View) { v.Leadership.Primary = "nowhere1" }, api.LevelDown,
			[]string{"the primary has no instance"},
			"",
		},
		{
			"standby silent", 3, func(v *health.View) { healthtest.StopHeartbeats(v, 3) }, api.LevelDegraded,
			[]string{"shop-3 is unavailable", "host db3 has sent no heartbeat for 9s", "start host db3"},
			"shop-3 on host db3",
		},
		{
			"standby never reported", 3, func(v *health.View) { v.Live = v.Live[:2] }, api.LevelDegraded,
			[]string{"no status received yet from host db3"},
			"shop-3 on host db3",
		},
		{"standby cloning", 3, func(v *health.View) {
			v.Live[2].State = api.StateCreating
			v.Live[2].Activity = "base backup 43 %"
			v.Live[2].Streaming = false
		}, api.LevelDegraded, []string{"shop-3 is not ready yet", "base backup 43 %"}, "shop-3 on host db3"},
		{
			"standby does not follow", 3, func(v *health.View) { v.Live[2].Streaming = false }, api.LevelDegraded,
			[]string{"shop-3 is not streaming from the primary"},
			"shop-3 on host db3",
		},
		{"alone", 2, func(v *health.View) {
			v.Leadership.Rule.Acks = 0
			v.Leadership.Rule.Standbys = nil
			healthtest.StopHeartbeats(v, 2)
		}, api.LevelDegraded, []string{
			"there is no synchronous standby", "only shop-1 is sure to have all commits",
		}, "shop-2 on host db2"},
		{
			"fewer than wanted", 5, func(v *health.View) {
				v.Leadership.Rule.Acks = 1
				v.Leadership.Rule.Standbys = []model.Incarnation{healthtest.Incarnation(2)}
			}, api.LevelDegraded,
			[]string{"commits wait for 1 standby instead of 2"},
			"shop-3 on host db3; shop-4 on host db4; shop-5 on host db5",
		},
		{
			"recruiting", 3, func(v *health.View) {
				healthtest.Recruit(v)
				healthtest.StopHeartbeats(v, 1)
			}, api.LevelDown,
			[]string{"the cluster has no primary", "an election is in progress"},
			"",
		},
		{
			"recruiting, candidate catches up", 3, func(v *health.View) {
				healthtest.Recruit(v)
				healthtest.StopHeartbeats(v, 1)
				v.Leadership.CatchUp = &model.CatchUp{Incarnation: healthtest.Incarnation(3), From: healthtest.Incarnation(2)}
			}, api.LevelDown,
			[]string{"the cluster has no primary", "shop-3 is fetching WAL from shop-2 before promotion"},
			"shop-3 on host db3; shop-2 on host db2",
		},
		{
			"recruiting, too few", 3, func(v *health.View) {
				healthtest.Recruit(v)
				healthtest.StopHeartbeats(v, 1, 3)
			}, api.LevelDown,
			[]string{
				"cannot elect one", "the election needs shop-1, or 1 more of shop-3", "start db1 or db3",
				"pgctl failover shop --to shop-2 --allow-data-loss",
			},
			"shop-1 on host db1; shop-3 on host db3",
		},
		{
			"recruiting, the primary alone is enough", 3,
			func(v *health.View) {
				healthtest.Recruit(v)
				healthtest.StopHeartbeats(v, 2, 3)
			}, api.LevelDown,
			[]string{"an election is in progress"},
			"",
		},
		{
			"primary without sync standby died", 2, func(v *health.View) {
				v.Leadership.Rule.Acks = 0
				v.Leadership.Rule.Standbys = nil
				healthtest.Recruit(v)
				healthtest.StopHeartbeats(v, 1)
			}, api.LevelDown,
			[]string{"only shop-1 has every acknowledged commit", "start db1", "--to shop-2 --allow-data-loss"},
			"shop-1 on host db1",
		},
		{
			"a lost incarnation counts", 3, func(v *health.View) {
				healthtest.Recruit(v)
				healthtest.StopHeartbeats(v, 1)
				v.Leadership.Rule.Standbys = []model.Incarnation{healthtest.Incarnation(2)}
				v.Leadership.Rule.Lost = []model.Incarnation{healthtest.Incarnation(3)}
			}, api.LevelDown,
			[]string{"too many instances that may hold acknowledged commits are lost", "only shop-1"},
			"shop-1 on host db1",
		},
		{"the joint rule counts", 3, func(v *health.View) {
			healthtest.Recruit(v)
			healthtest.StopHeartbeats(v, 1, 3)
			joint := v.Leadership.Rule
			v.Leadership.Rule.Standbys = []model.Incarnation{healthtest.Incarnation(2)}
			v.Leadership.Joint = &joint
		}, api.LevelDown, []string{"cannot elect one"}, "shop-1 on host db1; shop-3 on host db3"},
		{"a cloning standby cannot vote", 3, func(v *health.View) {
			healthtest.Recruit(v)
			healthtest.StopHeartbeats(v, 1)
			v.Live[2].State = api.StateCreating
		}, api.LevelDown, []string{"cannot elect one"}, "shop-1 on host db1; shop-3 on host db3"},
		{"switchover", 3, func(v *health.View) {
			healthtest.Recruit(v)
			v.Leadership.Switchover = &model.Switchover{From: healthtest.Incarnation(1), To: healthtest.Incarnation(2)}
		}, api.LevelDown, []string{"a switchover to shop-2 is in progress"}, "shop-2 on host db2"},
		{
			"promoting", 3, func(v *health.View) {
				healthtest.Recruit(v)
				v.Leadership.Phase = model.Promoting
				v.Leadership.Primary = healthtest.Incarnation(2)
			}, api.LevelDown,
			[]string{"shop-2 is being promoted", "1 standby has caught up with it"},
			"shop-2 on host db2; shop-1 on host db1; shop-3 on host db3",
		},
		{
			"promoting, and it dies", 3, func(v *health.View) {
				healthtest.Recruit(v)
				v.Leadership.Phase = model.Promoting
				v.Leadership.Primary = healthtest.Incarnation(2)
				healthtest.StopHeartbeats(v, 2)
			}, api.LevelDown,
			[]string{"another instance is elected within seconds"},
			"shop-2 on host db2; shop-1 on host db1; shop-3 on host db3",
		},
		{
			"promoting, for the second time", 3, func(v *health.View) {
				healthtest.Recruit(v)
				v.Leadership.Phase = model.Promoting
				v.Leadership.Primary = healthtest.Incarnation(2)
				v.Leadership.History = []model.TimelineRecord{
					{Timeline: 3, Primary: healthtest.Incarnation(2), State: model.TimelineFailed},
					{Timeline: 4, Primary: healthtest.Incarnation(2), State: model.TimelineAllocated},
				}
			}, api.LevelDown,
			[]string{
				"shop-2 could not be promoted; retrying", "check the PostgreSQL log on host db2", "--allow-data-loss",
			},
			"shop-2 on host db2; shop-1 on host db1; shop-3 on host db3",
		},
		{
			"restored, primary still running", 3, func(v *health.View) { v.Leadership.Phase = model.Unknown },
			api.LevelDegraded,
			[]string{"shop-1 is running as primary, but its leadership is not confirmed"},
			"shop-1 on host db1; shop-2 on host db2; shop-3 on host db3",
		},
		{
			"restored, no primary", 3, func(v *health.View) {
				healthtest.Recruit(v)
				v.Leadership.Phase = model.Unknown
				v.Live[0].Role = api.RoleStandby
				v.Live[1].LSN = 5000
			}, api.LevelDown,
			[]string{"the primary is unknown", "pgctl failover shop --to shop-2"},
			"shop-1 on host db1; shop-2 on host db2; shop-3 on host db3",
		},
		{
			"paused", 3, func(v *health.View) { v.Leadership.Paused = true }, api.LevelDegraded,
			[]string{"failover is paused"},
			"",
		},
		{
			"no heartbeats", 3, func(v *health.View) {
				v.NoHeartbeats = true
				v.Live = nil
			}, api.LevelDegraded,
			[]string{"no heartbeat data"},
			"",
		},
		{
			"no heartbeats, recruiting", 3, func(v *health.View) {
				healthtest.Recruit(v)
				v.NoHeartbeats = true
				v.Live = nil
			},
			api.LevelDown,
			[]string{"the cluster has no primary"},
			"",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := healthtest.Healthy(c.n)
			c.change(&v)
			got := healthtest.Status(t, v)
			text := got.Summary + "\n" + describe(got.Problems)
			if got.Health != c.health {
				t.Errorf("%s, want %s\n%s", got.Health, c.health, text)
			}
			for _, part := range c.has {
				if !strings.Contains(text, part) {
					t.Errorf("missing: %s\n%s", part, text)
				}
			}
			if len(got.Problems) > 0 && formatRefs(got.Problems[0].WaitingFor) != c.waitingFor {
				t.Errorf("waiting for %q, want %q", formatRefs(got.Problems[0].WaitingFor), c.waitingFor)
			}
		})
	}
}

func describe(problems []api.Problem) string {
	var b strings.Builder
	for _, p := range problems {
		fmt.Fprintf(&b, "%s: %s; reason: %s; waiting for: %s; hint: %s\n", p.Level, p.Message, p.Reason,
			formatRefs(p.WaitingFor), p.Hint)
	}
	return b.String()
}

func formatRefs(list []api.InstanceRef) string {
	var out []string
	for _, p := range list {
		out = append(out, p.String())
	}
	return strings.Join(out, "; ")
}

func TestHealthInvariants(t *testing.T) {
	phases := []model.Phase{model.Bootstrapping, model.Steady, model.Recruiting, model.Promoting, model.Unknown}
	states := []api.RunState{api.StateRunning, api.StateStarting, api.StateStopped, api.StateCreating, api.StateFailed}
	proptest.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 5).Draw(t, "instances")
		v := healthtest.Healthy(n)
		l := v.Leadership
		l.Phase = rapid.SampledFrom(phases).Draw(t, "phase")
		l.Primary = healthtest.Incarnation(rapid.IntRange(0, n).Draw(t, "primary"))
		l.Serving = rapid.Bool().Draw(t, "s")
		l.Paused = rapid.Bool().Draw(t, "p")
		v.NoHeartbeats = rapid.Bool().Draw(t, "b")
		l.Rule.Acks = rapid.IntRange(0, n-1).Draw(t, "acks")
		for i := range v.Live {
			v.Live[i].AgeMs = rapid.Int64Range(0, 5000).Draw(t, "age")
			v.Live[i].State = rapid.SampledFrom(states).Draw(t, "state")
			v.Live[i].Streaming, v.Live[i].Open = rapid.Bool().Draw(t, "streams"), rapid.Bool().Draw(t, "open")
		}
		v.Live = v.Live[:rapid.IntRange(0, n).Draw(t, "heard")]
		got := healthtest.Status(t, v)
		again := healthtest.Status(t, v)
		if describe(got.Problems) != describe(again.Problems) {
			t.Fatalf("Health is not deterministic")
		}
		if (got.Health == api.LevelHealthy) != (len(got.Problems) == 0) || got.Summary == "" {
			t.Fatalf("%s with %d problems: %q", got.Health, len(got.Problems), got.Summary)
		}
		if l.Phase != model.Steady && l.Phase != model.Unknown && !got.Health.Worse(api.LevelDegraded) {
			t.Fatalf("%s while %s", got.Health, l.Phase)
		}
		for i, p := range got.Problems {
			if p.Message == "" || (i > 0 && p.Level.Worse(got.Problems[i-1].Level)) {
				t.Fatalf("problem %d: %+v", i, p)
			}
		}
	})
}
