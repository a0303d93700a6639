package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// windowIn returns a daily maintenance window of four hours that begins after the given time.
func windowIn(after time.Duration) string {
	opens := time.Now().UTC().Add(after)
	return opens.Format("15:04") + "-" + opens.Add(4*time.Hour).Format("15:04")
}

func windowManifest(t *testing.T, window, parameters string) string {
	return withPostgres(t, manifest("dusk", 2, "maintenanceWindows: ['"+window+"']"), "parameters: {"+parameters+"}")
}

func mustApply(t *testing.T, text string, flags ...string) string {
	t.Helper()
	out, err := runCLI(text, append([]string{"apply", "-f", "-", "--yes"}, flags...)...)
	if err != nil {
		t.Fatalf("apply: %v\n%s", err, out)
	}
	return out
}

// applyOutsideWindow applies a change that cannot take effect before the window opens.
func applyOutsideWindow(t *testing.T, text string) string {
	t.Helper()
	out, err := runCLI(text, "apply", "-f", "-", "--yes")
	if !isPending(err) || !strings.Contains(out, "not fully in effect: pending work waits for the maintenance window") {
		t.Fatalf("apply outside the window: %v\n%s", err, out)
	}
	return out
}

// A restart waits for its window, while failovers and repairs do not.
func TestRestartWaitsForWindow(t *testing.T) {
	rareCase(t, "clusters")

	closed := windowIn(6 * time.Hour)
	open := windowIn(-2 * time.Hour)
	apply(t, windowManifest(t, closed, "shared_buffers: 16MB"))
	waitHealthy(t, "dusk", 1)
	w := startWriter(t, "dusk")
	waitForWrites(t, w)

	const both = "shared_buffers: 20MB, max_files_per_process: 900"
	mustApply(t, windowManifest(t, closed, "shared_buffers: 20MB"), "--wait=false")
	out := applyOutsideWindow(t, windowManifest(t, closed, both))
	if !strings.Contains(out, "note: planned work waits for the maintenance window") {
		t.Errorf("the plan omits the window:\n%s", out)
	}
	waitForOperation(t, "dusk", model.OpRestart, model.OpPending, "waits for the maintenance window")
	awaitPending := func() {
		t.Helper()
		eventually(t, "both changes wait in a healthy cluster", func() (bool, string) {
			out, err := runCLI("", "status", "dusk")
			return err == nil && containsAll(out, []string{closed[:5] + " UTC", "max_files_per_process, shared_buffers"}), out
		})
	}
	awaitPending()
	token := createToken(t, "dusk-metrics", "--role", "viewer")
	eventually(t, "the Raft leader's metrics show the wait", func() (bool, string) {
		for _, s := range getJSON[api.Servers](t, "system", "raft", "list").Servers {
			if s.Role == "leader" {
				out := requestWithToken(t, s.Name, token, "GET", "/metrics")
				return strings.Contains(out, `pgctl_cluster_maintenance{cluster="dusk",state="window",team="acme"} 1`), out
			}
		}
		return false, "no Raft leader"
	})
	if out := mustFail(t, "", "switchover", "dusk", "--yes"); !strings.Contains(out, "outside its maintenance window") {
		t.Errorf("switchover: %s", out)
	}

	old, _ := primaryOf(t, "dusk")
	killPostmaster(t, "dusk", old)
	eventually(t, "the cluster fails over outside its window", func() (bool, string) {
		current, _ := primaryOf(t, "dusk")
		return current != old && current != "", current
	})
	waitHealthy(t, "dusk", 1)
	awaitPending()
	waitForResult(t, dsn(t, "dusk"), "SELECT current_setting('shared_buffers')", "16MB")
	if n := restartsOf(t, "dusk"); n != 0 || countEvents(t, "dusk", model.EventRolloutStarted) != 0 {
		t.Fatalf("%d restarts outside the window", n)
	}

	apply(t, windowManifest(t, open, both))
	waitForSetting(t, "dusk", "shared_buffers", "20MB")
	waitForSetting(t, "dusk", "max_files_per_process", "900")
	waitForEvent(t, "dusk", "rolling restart has finished")
	waitForOperation(t, "dusk", model.OpRestart, model.OpSucceeded, "")
	if n := countEvents(t, "dusk", model.EventRolloutStarted); n != 1 {
		t.Errorf("%d rolling restarts, want one for both changes", n)
	}
	waitForWrites(t, w)

	// Lowering this limit restarts the primary, and the standby only after it has replayed the change.
	mustApply(t, windowManifest(t, closed, both+", max_connections: 40"), "--now")
	waitForSetting(t, "dusk", "max_connections", "40")
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	checkStandbyFollowsRaisedLimit(t, windowManifest(t, closed, both+", max_connections: 50"))
	purgeCluster(t, "dusk")
}

// checkStandbyFollowsRaisedLimit lets a crash apply a higher limit to the primary. PostgreSQL then pauses replay on the
// standby until it has restarted too, which must not wait for the window.
func checkStandbyFollowsRaisedLimit(t *testing.T, raised string) {
	eventually(t, "the previous restart has ended", func() (bool, string) {
		m := readStatus(t, "dusk").Maintenance
		return !m.Running, m.Summary
	})
	applyOutsideWindow(t, raised)
	mustRun(t, "cluster", "pause", "dusk")
	primary, _ := primaryOf(t, "dusk")
	killPostmaster(t, "dusk", primary)
	waitForResult(t, dsn(t, "dusk"), "SELECT current_setting('max_connections')", "50")
	mustRun(t, "cluster", "resume", "dusk")
	waitForSetting(t, "dusk", "max_connections", "50")
	waitHealthy(t, "dusk", 1)
}

func countEvents(t *testing.T, cluster string, kind model.EventKind) int {
	return len(slices.DeleteFunc(events(t, cluster), func(e model.Event) bool { return e.Kind != kind }))
}

// A change of several clusters runs in one at a time, and stops at the first failure until an operator continues.
func TestRolloutStopsAtFirstFailure(t *testing.T) {
	mainPath(t, "clusters")

	names := []string{"wave-a", "wave-b", "wave-c"}
	all := func(parameters string) string {
		var documents []string
		for _, name := range names {
			documents = append(documents, withPostgres(t, manifest(name, 1), "parameters: {"+parameters+"}"))
		}
		return strings.Join(documents, "\n---\n")
	}
	mustRun(t, "system", "setting", "set", "workers", "1")
	t.Cleanup(func() { mustRun(t, "system", "setting", "set", "workers", "8") })
	apply(t, all("shared_buffers: 16MB, max_connections: 30"))

	// PostgreSQL refuses this combination only when it starts, which each host tries before it stops its primary.
	out := mustFail(t, all("shared_buffers: 16MB, max_connections: 30, superuser_reserved_connections: 35"),
		"apply", "-f", "-", "--yes")
	if !strings.Contains(out, "is held because the same change failed in cluster wave-") {
		t.Errorf("apply does not report the held clusters:\n%s", out)
	}
	awaitFailure := func(except string) (failed string) {
		t.Helper()
		eventually(t, "one cluster has failed and holds back the others", func() (bool, string) {
			var failures, waiting []string
			for _, c := range getJSON[[]api.ClusterStatus](t, "operation", "list", "--planned") {
				switch m := c.Maintenance; {
				case !slices.Contains(names, c.Name):
				case m.Failure != "" && !m.Running:
					failures = append(failures, c.Name)
					failed = c.Name
				case m.WaitsFor(model.WaitFailure) && restartsOf(t, c.Name) == 0:
					waiting = append(waiting, c.Name)
				}
			}
			return len(failures) == 1 && failed != except && len(waiting) == 2, fmt.Sprint(failures, waiting)
		})
		return failed
	}
	first := awaitFailure("")
	mustChange(t, "operation", "continue", first)
	second := awaitFailure(first)
	waitForOutput(t, []string{"events", "--audit"}, `{"action":"continue"}`)

	// The held clusters come first, so that they are corrected before the failure is.
	names = append(slices.DeleteFunc(names, func(name string) bool { return name == second }), second)
	since := getJSON[api.StatusResponse](t, "status", names[0]).Index
	apply(t, all("shared_buffers: 20MB, max_connections: 30"))
	var order string
	eventually(t, "all rollouts have finished", func() (bool, string) {
		order = ""
		for _, e := range events(t, "") {
			if step, ok := strings.CutPrefix(e.Kind.String(), "rollout."); ok && e.Index > since &&
				slices.Contains(names, e.Cluster) {
				order += step + " "
			}
		}
		return strings.Count(order, "finished") == 3, order
	})
	if order != strings.Repeat("started finished ", 3) {
		t.Errorf("the restarts overlapped: %s", order)
	}
	for _, name := range names {
		waitForSetting(t, name, "shared_buffers", "20MB")
		purgeCluster(t, name)
	}
}

// Turning backups on or off needs a restart. While that waits, no backup is attempted and no WAL piles up.
func TestArchivingChangesOutsideWindow(t *testing.T) {
	rareCase(t, "clusters")

	const name = "twilight"
	window := "maintenanceWindows: ['" + windowIn(6*time.Hour) + "']"
	backup := "pgctl: {backup: {repository: " + archiveDir(t) + ", schedule: " + distantSchedule + "}}"
	awaitPending := func() {
		t.Helper()
		eventually(t, "the change of archive_mode waits", func() (bool, string) {
			out, err := runCLI("", "status", name)
			return err == nil && strings.Contains(out, "changed parameters: archive_mode"), out
		})
	}
	apply(t, manifest(name, 1, window))
	applyOutsideWindow(t, manifest(name, 1, window, backup))
	awaitPending()
	if task := getJSON[api.Backups](t, "backup", "list", name).Operations; task != nil {
		t.Errorf("a backup has begun without archiving: %+v", task)
	}
	mustRun(t, "operation", "start", name, "--yes", "--wait=false")
	eventually(t, "the first backup follows the restart", func() (bool, string) {
		state := readBackups(t, name)
		m := readStatus(t, name).Maintenance
		return len(state.Backups) > 0 && state.Operations == nil && !m.Running, fmt.Sprintf("%+v; %s", state, m.Summary)
	})

	applyOutsideWindow(t, manifest(name, 1, window))
	awaitPending()
	execOnPrimary(t, name, "create table t ()")
	segment := switchSegment(t, name, name+"-0")
	waitForResult(t, dsn(t, name), "SELECT last_archived_wal >= '"+segment+"' FROM pg_stat_archiver", "true")
	purgeCluster(t, name)
}
