package features_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/feature/featuretest"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// serve adds what the hosts would know about applications to the API of a daemon.
func (l *leaders) serve(daemon http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cluster, resource := path.Base(path.Dir(r.URL.Path)), path.Base(r.URL.Path)
		switch resource {
		case "load":
			_ = json.NewEncoder(w).Encode(l.load(cluster, r))
		case "clients":
			_ = json.NewEncoder(w).Encode(api.Clients{})
		default:
			daemon.ServeHTTP(w, r)
		}
	})
}

func (l *leaders) load(cluster string, r *http.Request) pgview.Load {
	l.mu.Lock()
	applications := l.applications
	l.mu.Unlock()

	from, _ := time.Parse(time.RFC3339, r.URL.Query().Get("from"))
	to, _ := time.Parse(time.RFC3339, r.URL.Query().Get("to"))
	load := pgview.Load{StepMs: time.Minute.Milliseconds()}
	for at := from.Truncate(time.Minute); at.Before(to) && applications != nil; at = at.Add(time.Minute) {
		point := applications(cluster, at)
		point.Time = at
		load.Points = append(load.Points, point)
	}
	return load
}

// classFleet has members of the class gold, of which every tenth is labelled env=dev and so in the first declared wave.
type classFleet struct {
	*leaders
	admin *client.Client
}

// goldMember is like apitest.Cluster for the nth member.
func goldMember(tb testing.TB, n int, class model.ClassSpec) []fsm.Command {
	commands := apitest.Cluster(tb, clusterName(n))
	put := commands[0].(fsm.PutCluster)
	put.Cluster.Team = fmt.Sprint("team", n%10)
	put.Cluster.Spec.Class = "gold"
	put.Cluster.Inherit(class)
	put.Cluster.Labels = map[string]string{"env": "prod"}
	if n%10 == 9 {
		put.Cluster.Labels = map[string]string{"env": "dev"}
	}
	commands[0] = put
	return commands
}

func withClassFleet(t *testing.T, clusters int, story func(classFleet)) {
	synctest.Test(t, func(t *testing.T) {
		f := classFleet{leaders: startLeaders(t, nil, "waves", "class-catch-up")}
		f.AddHosts(featuretest.Servers()...)
		daemon := apitest.On(t, f.Store("db2")).LazyAPI()
		f.admin = client.NewInProcess(server.Transport{Handler: daemon})

		class := model.Class{Name: "gold", Spec: model.ClassSpec{Parameters: map[string]string{"lock_timeout": "1s"}}}
		f.Commit(fsm.PutClass{Class: class},
			fsm.PutSetting{Key: settings.RolloutWaves, Value: `[{"selector": "env=dev", "wait": "10m"}]`})
		for n := range clusters {
			f.Commit(goldMember(t, n, class.Spec)...)
		}

		f.mu.Lock()
		f.applications = f.suffersFromTimeouts
		f.mu.Unlock()
		story(f)
	})
}

// suffersFromTimeouts is an application that pauses within its transactions.
func (f classFleet) suffersFromTimeouts(cluster string, at time.Time) pgview.LoadPoint {
	c, _ := f.Store("db3").State().Cluster(cluster)
	if c.Spec.Parameters["idle_in_transaction_session_timeout"] == "30" && at.After(c.Status.Changed) {
		return pgview.LoadPoint{Transactions: new(10.0), Rollbacks: new(2.0), EndedSessions: new(2.0)}
	}
	return pgview.LoadPoint{Transactions: new(10.0), Rollbacks: new(0.0), EndedSessions: new(0.0)}
}

func (f classFleet) change(parameters string) {
	f.t.Helper()
	ctx := server.WithCaller(f.t.Context(), model.Caller{Name: "me", Role: model.Admin}, "")
	text := "{apiVersion: acid.zalan.do/v1, kind: PostgresClass, metadata: {name: gold}, " +
		"spec: {postgresql: {parameters: {" + parameters + "}}}}"
	if _, err := f.admin.ApplyClasses(ctx, []byte(text)); err != nil {
		f.t.Fatal(err)
	}
}

// steer takes an action on the latest rollout.
func (f classFleet) steer(action string) {
	f.t.Helper()
	ctx := server.WithCaller(f.t.Context(), model.Caller{Name: "me", Role: model.Admin}, "")
	if _, err := f.admin.SteerRollout(ctx, "gold", action); err != nil {
		f.t.Fatal(err)
	}
}

func (f classFleet) latest() model.FleetRollout {
	all := f.State().FleetRollouts()
	return all[len(all)-1]
}

// wantAfter checks the phase of the latest rollout, and how many clusters have a parameter with a value.
func (f classFleet) wantAfter(d time.Duration, phase model.FleetPhase, parameter string, clusters int) {
	f.t.Helper()
	f.Sleep(d)
	name, value, _ := strings.Cut(parameter, "=")
	have := 0
	for c := range f.State().Clusters() {
		if c.Spec.Parameters[name] == value {
			have++
		}
	}
	if r := f.latest(); r.Phase != phase || have != clusters {
		f.t.Fatalf("%d clusters have %s, want %d; the rollout should be %s, and is %s: %s %v", have, parameter, clusters,
			phase, r.Phase, r.Progress(), r.Evidence)
	}
}

func TestHarmfulChangeHaltsInTheFirstWave(t *testing.T) {
	withClassFleet(t, 30, func(f classFleet) {
		const harmful = "idle_in_transaction_session_timeout=30"
		f.change("lock_timeout: 1s, idle_in_transaction_session_timeout: 30")
		f.wantAfter(4*time.Minute, model.FleetHalted, harmful, 1)
		if e := f.latest().Evidence[0]; e.Cluster != "c009" || !strings.Contains(e.Message, "ends 120 sessions a minute") {
			f.t.Errorf("the evidence is %+v", e)
		}

		f.wantAfter(day, model.FleetHalted, harmful, 1) // nothing goes on, and nothing is taken back
		f.steer("revert")
		f.wantAfter(10*time.Second, model.FleetDone, harmful, 0)
		f.wantAfter(0, model.FleetDone, "lock_timeout=1s", 30)
	})
}

func TestContinuedRolloutStillWatchesTheOthers(t *testing.T) {
	withClassFleet(t, 30, func(f classFleet) {
		const harmful = "idle_in_transaction_session_timeout=30"
		f.change("lock_timeout: 1s, idle_in_transaction_session_timeout: 30")
		f.wantAfter(4*time.Minute, model.FleetHalted, harmful, 1)
		f.steer("continue")
		f.wantAfter(time.Hour, model.FleetHalted, harmful, 3)

		f.change("lock_timeout: 1s, idle_in_transaction_session_timeout: 30s") // the correction replaces the rollout
		f.wantAfter(time.Hour, model.FleetDone, "idle_in_transaction_session_timeout=30s", 30)
		f.steer("revert") // to the last version that all have had
		f.wantAfter(time.Minute, model.FleetDone, "lock_timeout=1s", 30)
	})
}

func TestLaterChangeLiftsNoPause(t *testing.T) {
	withClassFleet(t, 3, func(f classFleet) {
		f.change("lock_timeout: 2s")
		f.wantAfter(time.Minute, model.FleetRunning, "lock_timeout=2s", 1)
		f.steer("pause")
		f.change("lock_timeout: 2s, jit: off")
		f.wantAfter(time.Hour, model.FleetPaused, "lock_timeout=2s", 1)
		f.steer("continue")
		f.wantAfter(time.Hour, model.FleetDone, "jit=off", 3)
	})
}

func TestUndeletedMemberCatchesUp(t *testing.T) {
	withClassFleet(t, 3, func(f classFleet) {
		f.Commit(fsm.DeleteCluster{Name: "c001", Keep: 7 * day})
		f.change("lock_timeout: 2s")
		f.wantAfter(time.Hour, model.FleetDone, "lock_timeout=2s", 2)
		f.Commit(fsm.UndeleteCluster{Name: "c001"})
		f.wantAfter(time.Minute, model.FleetDone, "lock_timeout=2s", 3)
	})
}

func TestRolloutOfRestartsWaitsForWindows(t *testing.T) {
	withClassFleet(t, 2, func(f classFleet) {
		f.editCluster("c000", func(c *model.Cluster) { c.Spec.MaintenanceWindows = []string{"Wed:02:00-03:00"} })
		ctx := server.WithCaller(f.t.Context(), model.Caller{Name: "me", Role: model.Admin}, "")
		if _, err := f.admin.StartRollout(ctx, api.RolloutRequest{Selector: "name=c000"}); err != nil {
			f.t.Fatal(err)
		}
		f.want(time.Minute, "the rollout says that it waits, and has requested nothing", func() bool {
			r := f.latest()
			return strings.HasSuffix(r.Progress(), "maintenance window of c000") &&
				f.State().LastOperation("c000", model.OpRestart).ID == 0
		})
	})
}

func TestUnhealthyClusterHaltsARollout(t *testing.T) {
	withClassFleet(t, 10, func(f classFleet) {
		f.change("lock_timeout: 2s")
		f.wantAfter(time.Minute, model.FleetRunning, "lock_timeout=2s", 1)
		f.report(func(s *api.LiveStatus) {
			if s.Instance == "c009-2" {
				s.AgeMs = time.Hour.Milliseconds()
			}
		})
		f.wantAfter(time.Minute, model.FleetHalted, "lock_timeout=2s", 1)
	})
}

func TestWavesInVirtualTime(t *testing.T) {
	t.Run("30 clusters", func(t *testing.T) { runWaves(t, 30) })
	t.Run("300 clusters", func(t *testing.T) {
		testscope.RareCase(t)
		runWaves(t, 300)
	})
}

func runWaves(t *testing.T, clusters int) {
	withClassFleet(t, clusters, func(f classFleet) {
		const changed = "lock_timeout=2s"
		f.change("lock_timeout: 2s")
		f.wantAfter(9*time.Minute, model.FleetRunning, changed, 1)
		f.Elect("db3")
		f.Commit(promote(f.State(), "c009"))
		f.steer("pause")
		f.wantAfter(time.Hour, model.FleetPaused, changed, 1)

		// An urgent change of a member neither waits for the rollout, nor gets ahead of it.
		ctx := server.WithCaller(f.t.Context(), model.Caller{Name: "me", Role: model.Admin}, "")
		urgent := strings.NewReplacer("8MB", "9MB", "acme", "team0").Replace(apitest.Manifest("c000", 3))
		if _, err := f.admin.Apply(ctx, "c000", []byte(urgent), false); err != nil {
			f.t.Fatal(err)
		}
		f.wantAfter(0, model.FleetPaused, "work_mem=9MB", 1)
		f.wantAfter(0, model.FleetPaused, "lock_timeout=1s", clusters-1)

		f.steer("continue")
		f.wantAfter(9*time.Minute, model.FleetRunning, changed, clusters/10)
		f.Restart()
		f.wantAfter(10*time.Minute, model.FleetDone, changed, clusters)
		f.wantAfter(0, model.FleetDone, "work_mem=9MB", 1)
		if slices.ContainsFunc(f.latest().Waves, func(w model.Wave) bool { return w.Outcome != model.WavePassed }) {
			f.t.Errorf("not all waves have passed: %+v", f.latest().Waves)
		}
	})
}

func TestIdleWaveIsUntested(t *testing.T) {
	withClassFleet(t, 2, func(f classFleet) {
		f.mu.Lock()
		f.applications = nil
		f.mu.Unlock()
		f.change("lock_timeout: 2s")
		f.wantAfter(4*time.Minute, model.FleetRunning, "lock_timeout=2s", 1)
		f.wantAfter(7*time.Minute, model.FleetDone, "lock_timeout=2s", 2)
		if outcome := f.latest().Waves[0].Outcome; outcome != model.WaveUntested {
			f.t.Errorf("the wave is %s", outcome)
		}
	})
}

// BenchmarkClassPlan measures the plan of a change of a class, without PostgreSQL's check of the parameters.
func BenchmarkClassPlan(b *testing.B) {
	const text = "{apiVersion: acid.zalan.do/v1, kind: PostgresClass, metadata: {name: gold}, " +
		"spec: {postgresql: {parameters: {lock_timeout: 2s}}}}"
	for _, clusters := range []int{30, 300} {
		b.Run(fmt.Sprint(clusters), func(b *testing.B) {
			backend := apitest.New(b)
			backend.Commit(fsm.PutClass{Class: model.Class{Name: "gold"}})
			for n := range clusters {
				backend.Commit(goldMember(b, n, model.ClassSpec{})...)
			}

			admin := client.NewInProcess(server.Transport{Handler: backend.LazyAPI()})
			ctx := client.DryRun(server.WithCaller(b.Context(), model.Caller{Name: "me", Role: model.Admin}, ""))
			for b.Loop() {
				if out, err := admin.ApplyClasses(ctx, []byte(text)); err != nil || len(out.Classes[0].Members) != clusters {
					b.Fatal(out, err)
				}
			}
		})
	}
}
