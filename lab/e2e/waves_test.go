package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/gittest"
	"github.com/pgctl/pgctl/model"
)

func goldClass(parameters string) string {
	return "{apiVersion: acid.zalan.do/v1, kind: PostgresClass, metadata: {name: gold}, " +
		"spec: {postgresql: {parameters: {" + parameters + "}}, pgctl: {hba: [host all intruder all reject]}}}\n"
}

func changeGold(t *testing.T, parameters string) {
	t.Helper()
	if out, err := runCLI(goldClass(parameters), "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func waitForRollout(t *testing.T, name string, timeout time.Duration, holds func(model.FleetRollout) bool) {
	t.Helper()
	eventuallyWithin(t, timeout, "the state of rollout "+name, func() (bool, string) {
		r, err := tryJSON[model.FleetRollout]("rollout", "show", name)
		return err == nil && holds(r), fmt.Sprint(toJSON(r), err)
	})
}

func inPhase(phase model.FleetPhase) func(model.FleetRollout) bool {
	return func(r model.FleetRollout) bool { return r.Phase == phase }
}

// startPausingApplication runs transactions that do something else for 100 ms, until the test ends.
func startPausingApplication(t *testing.T, dsn string) {
	transact := func(ctx context.Context) error {
		conn, err := pgx.Connect(ctx, dsn)
		if err != nil {
			return err
		}
		defer conn.Close(ctx)
		return pgx.BeginFunc(ctx, conn, func(pgx.Tx) error {
			time.Sleep(100 * time.Millisecond)
			return nil
		})
	}

	done := make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for t.Context().Err() == nil {
			_ = transact(t.Context()) // it fails during a failover, and with the harmful change
			time.Sleep(200 * time.Millisecond)
		}
	}()
}

// A harmless change that needs restarts gets past a failover and the loss of the Raft leader. A harmful one halts at
// the first cluster. That needs PostgreSQL's counters of sessions, which the history keeps by the minute.
func TestWavesOnRealServers(t *testing.T) {
	rareCase(t, "clusters")

	const member = "pgctl: {class: gold}"
	apply(t, goldClass("lock_timeout: 9s")+"---\n"+manifest("first", 3, member)+"---\n"+manifest("second", 1, member))
	waitHealthy(t, "first", 2)
	waitForResult(t, dsn(t, "first"), settingSQL("lock_timeout"), "9s")
	const rules = "select count(*) from pg_hba_file_rules where user_name = '{intruder}'"
	wantOutput(t, mustRun(t, "psql", "first", "-U", "postgres", "--", "-Atc", rules), "1")
	w := startPatientWriter(t, dsn(t, "first"))
	startPausingApplication(t, dsn(t, "first"))

	mustRun(t, "system", "setting", "set", "rollout.wait", "45s")
	changeGold(t, "lock_timeout: 9s, track_activity_query_size: 2048")
	waitForRollout(t, "gold", waitTimeout, func(r model.FleetRollout) bool { return len(r.Waves[0].Changed) == 1 })
	waitForResult(t, dsn(t, "first"), settingSQL("track_activity_query_size"), "2kB")
	waitForResult(t, dsn(t, "second"), settingSQL("track_activity_query_size"), "1kB")

	primary, host := primaryOf(t, "first")
	killHost(t, host)
	eventually(t, "a new primary", func() (bool, string) {
		now, _ := primaryOf(t, "first")
		return now != "" && now != primary, now
	})
	mustRun(t, "dev", "up")
	waitHealthy(t, "first", 2)
	killHost(t, raftLeader(t))
	mustRun(t, "dev", "up")
	waitForRollout(t, "gold", 5*time.Minute, inPhase(model.FleetDone))
	waitForResult(t, dsn(t, "second"), settingSQL("track_activity_query_size"), "2kB")

	mustRun(t, "system", "setting", "set", "rollout.wait", "5m")
	changeGold(t, "lock_timeout: 9s, track_activity_query_size: 2048, idle_in_transaction_session_timeout: 30")
	waitForRollout(t, "gold", 6*time.Minute, inPhase(model.FleetHalted))
	wantOutput(t, mustRun(t, "rollout", "show", "gold"), "first: the server ends")
	waitForResult(t, dsn(t, "second"), settingSQL("idle_in_transaction_session_timeout"), "0")

	mustRun(t, "rollout", "revert", "gold")
	waitForResult(t, dsn(t, "first"), settingSQL("idle_in_transaction_session_timeout"), "0")

	mustRun(t, "system", "setting", "set", "rollout.wait", "1s")
	mustRun(t, "restart", "-l", "class=gold", "--yes")
	for _, name := range []string{"first", "second"} {
		waitForResult(t, dsn(t, name), "select (now() - pg_postmaster_start_time() < '1 min')::text", "true")
	}
	checkNoDataLoss(t, w)
}

// The git source follows the rollout of its own commit, which needs the controllers of both in a real daemon.
func TestCommitRollsOutInWaves(t *testing.T) {
	rareCase(t, "clusters")

	repository := gittest.New(t)
	push := func(workMem string, names ...string) {
		files := map[string]string{}
		for _, name := range names {
			text := manifest(name, 0, "pgctl: {class: gold}")
			files[name+".yaml"] = strings.Replace(text, `"15"}`, `"15", parameters: {work_mem: `+workMem+`}}`, 1)
		}
		repository.Push(files)
	}
	want := func(values string) {
		t.Helper()
		eventually(t, "work_mem is "+values, func() (bool, string) {
			var all []string
			for _, name := range []string{"dev", "one", "two"} {
				all = append(all, storedCluster(t, name).Spec.Parameters["work_mem"])
			}
			return strings.Join(all, " ") == values, fmt.Sprint(all)
		})
	}

	repository.Push(map[string]string{"z-gold.yaml": goldClass("lock_timeout: 9s")})
	push("5MB", "dev", "one", "two")
	add := []string{"manifest", "git", "add", "infra", repository.Bare, "--role", "admin", "--interval=5s"}
	wantOutput(t, mustRun(t, append(add, "--dry-run")...), "class gold does not exist", "cluster dev does not exist")
	mustRun(t, add...)
	mustRun(t, "system", "setting", "set", "rollout.waves", `[{"selector": "name=dev", "wait": "1h"}]`)
	mustRun(t, "system", "setting", "set", "rollout.wait", "1s")

	push("6MB", "dev", "one", "two")
	want("6MB 5MB 5MB")
	wantOutput(t, mustFail(t, "", "manifest", "git", "run", "infra"), "waiting", "rolls out in waves")
	push("7MB", "two") // urgent
	want("6MB 5MB 7MB")

	push("5MB", "dev", "one", "two") // back to the start, for which two has to wait
	want("5MB 5MB 7MB")
	mustRun(t, "rollout", "pause", "infra")
	mustRun(t, "system", "setting", "set", "rollout.waves", `[{"selector": "name=dev", "wait": "1s"}]`)

	push("8MB", "dev", "one", "two") // must not lift the pause
	waitForRollout(t, "infra", waitTimeout, func(r model.FleetRollout) bool {
		return r.Phase == model.FleetPaused && len(r.Clusters()) == 3
	})
	want("5MB 5MB 7MB")
	mustRun(t, "rollout", "continue", "infra")
	want("8MB 8MB 8MB")
	wantOutput(t, mustRun(t, "manifest", "git", "run", "infra"), "synced")
}

func settingSQL(name string) string { return "select current_setting('" + name + "')" }
