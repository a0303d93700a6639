package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Maintenance requests under write load lose no acknowledged rows.
func TestMaintenanceRequests(t *testing.T) {
	rareCase(t, "clusters")

	apply(t, manifest("ops", 3))
	waitHealthy(t, "ops", 2)
	w := startWriter(t, "ops")
	waitForWrites(t, w)
	checkInstanceRestart(t)
	waitForWrites(t, w)
	checkRollingRestart(t)
	waitForWrites(t, w)
	checkReinit(t)
	waitForWrites(t, w)
	checkPause(t)
	waitForWrites(t, w)
	checkScheduledSwitchover(t)
	waitForWrites(t, w)
	mustRun(t, "cluster", "reload", "ops")
	checkHistory(t)
	waitHealthy(t, "ops", 2)
	checkNoDataLoss(t, w)
	purgeCluster(t, "ops")
}

func restartCount(t *testing.T, instance string) uint64 {
	t.Helper()
	for _, i := range getJSON[api.ClusterDetail](t, "show", "ops").Instances {
		if i.Name == instance && i.Live != nil {
			return i.Live.Restarted
		}
	}
	return 0
}

func anyStandby(t *testing.T) string {
	t.Helper()
	if primary, _ := primaryOf(t, "ops"); primary == "ops-0" {
		return "ops-1"
	}
	return "ops-0"
}

func checkInstanceRestart(t *testing.T) {
	t.Helper()
	standby := anyStandby(t)
	before := restartCount(t, standby)
	mustRun(t, "restart", standby, "--yes")
	if restartCount(t, standby) == before {
		t.Errorf("restart returned before %s restarted", standby)
	}
}

func checkRollingRestart(t *testing.T) {
	t.Helper()
	old, _ := primaryOf(t, "ops")
	mustRun(t, "restart", "ops", "--rolling", "--yes")
	if current, _ := primaryOf(t, "ops"); current == old {
		t.Errorf("%s is still the primary", current)
	}
	for _, i := range getJSON[api.ClusterDetail](t, "show", "ops").Instances {
		if i.PendingRestart != "" || i.Live == nil || i.Live.Restarted != i.Restart {
			t.Errorf("%s still has a pending restart", i.Name)
		}
	}
	if out := mustRun(t, "restart", "ops", "--pending"); !strings.Contains(out, "has a pending restart") {
		t.Errorf("unexpected answer to restart --pending: %s", out)
	}
	waitHealthy(t, "ops", 2)
}

func checkReinit(t *testing.T) {
	t.Helper()
	primary, _ := primaryOf(t, "ops")
	if out := mustFail(t, "", "instance", "reinit", primary, "--yes"); !strings.Contains(out, "it is the primary") {
		t.Errorf("unexpected error for reinitializing the primary: %s", out)
	}
	standby := anyStandby(t)
	incarnation := incarnationOf(t, standby)
	mustRun(t, "instance", "reinit", standby, "--yes")
	if incarnationOf(t, standby) == incarnation {
		t.Errorf("%s still has its old incarnation", standby)
	}
	waitHealthy(t, "ops", 2)
}

func incarnationOf(t *testing.T, instance string) model.Incarnation {
	t.Helper()
	for _, i := range getJSON[api.ClusterDetail](t, "show", "ops").Instances {
		if i.Name == instance {
			return i.Incarnation
		}
	}
	return ""
}

// checkPause checks that a crashed primary is restarted in place while failover is paused.
func checkPause(t *testing.T) {
	t.Helper()
	primary, _ := primaryOf(t, "ops")
	mustRun(t, "cluster", "pause", "ops")
	if out := mustRun(t, "cluster", "pause", "ops"); !strings.Contains(out, "already") {
		t.Errorf("paused twice: %s", out)
	}
	status := getJSON[api.StatusResponse](t, "status", "ops")
	if !strings.Contains(status.Summary, "paused") {
		t.Errorf("summary = %q, want it to mention the pause", status.Summary)
	}
	target := dsn(t, "ops")
	started, err := queryText(t, target, "pg_postmaster_start_time()")
	if err != nil {
		t.Fatal(err)
	}
	killPostmaster(t, "ops", primary)
	waitForResult(t, target, "pg_postmaster_start_time() <> '"+started+"'", "true") // earlier reports are stale
	eventually(t, primary+" serves again", func() (bool, string) {
		for _, i := range readDetail(t, "ops").Instances {
			if i.Name == primary && i.Live != nil {
				return i.Live.Open && i.Live.Role == api.RolePrimary, string(i.Live.State)
			}
		}
		return false, "no report from the instance"
	})
	if current, _ := primaryOf(t, "ops"); current != primary {
		t.Errorf("%s was promoted although failover is paused", current)
	}
	mustRun(t, "cluster", "resume", "ops")
	waitHealthy(t, "ops", 2)
}

func checkScheduledSwitchover(t *testing.T) {
	t.Helper()
	to := anyStandby(t)
	mustRun(t, "switchover", "ops", "--to", to, "--at", "2999-01-01T00:00:00Z", "--yes", "--wait=false")
	mustRun(t, "switchover", "ops", "--cancel")
	waitForOperation(t, "ops", model.OpSwitchover, model.OpCanceled, "")
	soon := time.Now().Add(5 * time.Second).UTC().Format(time.RFC3339)
	mustRun(t, "switchover", "ops", "--to", to, "--at", soon, "--yes", "--wait=false")
	eventually(t, to+" is promoted at the scheduled time", func() (bool, string) {
		current, _ := primaryOf(t, "ops")
		return current == to, current
	})
	waitForOperation(t, "ops", model.OpSwitchover, model.OpSucceeded, to+" is primary")
	waitHealthy(t, "ops", 2)
}

func checkHistory(t *testing.T) {
	t.Helper()
	eventually(t, "the history records the switchover's durations", func() (bool, string) {
		history := getJSON[[]model.TimelineRecord](t, "history", "ops", "--timelines")
		if len(history) < 2 {
			return false, "too short"
		}
		last := history[len(history)-1]
		timed := last.Durations.Opening > 0 && last.Durations.Promotion > 0 && !last.At.IsZero()
		return last.State == model.TimelineSteady && timed, last.Durations.Total().String()
	})
}

// A running cluster switches to lease mode and back without losing rows.
func TestModeChanges(t *testing.T) {
	rareCase(t, "clusters")

	apply(t, manifest("modal", 2))
	waitHealthy(t, "modal", 1)
	w := startWriter(t, "modal")
	waitForWrites(t, w)
	mode := func(want model.Mode, standbys int) {
		t.Helper()
		eventually(t, "the cluster is in "+string(want)+" mode", func() (bool, string) {
			l := readDetail(t, "modal").Leadership
			return l.Mode == want && l.NextMode == "", string(l.Mode) + " " + string(l.NextMode)
		})
		waitHealthy(t, "modal", standbys)
		waitForWrites(t, w)
	}
	apply(t, manifest("modal", 2, "pgctl: {durability: {mode: lease}}"))
	mode(model.Lease, 0)
	apply(t, manifest("modal", 2))
	mode(model.Quorum, 1)
	checkNoDataLoss(t, w)
	purgeCluster(t, "modal")
}
