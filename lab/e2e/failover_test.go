package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
)

// The demo fails over under write load without losing a row, gets a dropped table back, and cleans up after itself.
func TestDemo(t *testing.T) {
	mainPath(t, "ha", ownPlayground)

	if !netnsAvailable() {
		t.Skip("requires a network namespace, because the demo uses the playground's addresses")
	}
	dir := filepath.Join(filepath.Dir(testbed.dir), ".demo") // hidden, like the default under ~/.local
	demo := netnsCommand(testbed.binary, "dev", "demo", "--dir", dir)
	demo.Env = testbed.env
	out, err := demo.CombinedOutput()
	want := []string{"rows were acknowledged, none was lost", "back as a standby", "orders has its 1000 rows again"}
	if err != nil || !containsAll(string(out), want) {
		t.Errorf("%v\n%s", err, out)
	}
	if _, err := os.Stat(dir); err == nil || countFiles(t, dir+"*") != 0 {
		t.Errorf("%s is still there", dir)
	}
}

// A postmaster crash causes a failover. A second crash within ten minutes causes a restart in place.
func TestPostmasterCrash(t *testing.T) {
	rareCase(t, "ha")

	apply(t, manifest("crash", 3))
	waitHealthy(t, "crash", 2)
	w := startWriter(t, "crash")
	first, _ := primaryOf(t, "crash")
	killPostmaster(t, "crash", first)
	waitForWrites(t, w)
	second, _ := primaryOf(t, "crash")
	if second == first {
		t.Errorf("%s was restarted, although a standby could take over at once", first)
	}
	waitHealthy(t, "crash", 2)
	killPostmaster(t, "crash", second)
	waitForWrites(t, w)
	if third, _ := primaryOf(t, "crash"); third != second {
		t.Errorf("the second crash moved the primary from %s to %s", second, third)
	}
	waitHealthy(t, "crash", 2)
	awaitIncident(t, "crash", "restarted "+second)
	checkNoDataLoss(t, w)
	purgeCluster(t, "crash")
}

func TestSwitchover(t *testing.T) {
	mainPath(t, "ha")

	apply(t, manifest("planned", 3))
	waitHealthy(t, "planned", 2)
	w := startWriter(t, "planned")
	waitForWrites(t, w)
	old, _ := primaryOf(t, "planned")
	for _, to := range []string{"planned-0", "planned-1", "planned-2", old} {
		if current, _ := primaryOf(t, "planned"); current == to {
			continue
		}
		mustRun(t, "switchover", "planned", "--to", to, "--yes")
		if current, _ := primaryOf(t, "planned"); current != to {
			t.Errorf("primary = %s, want %s", current, to)
		}
		waitForWrites(t, w)
		waitHealthy(t, "planned", 2)
	}
	checkNoDataLoss(t, w)
	if out := mustRun(t, "switchover", "planned", "--to", old); !strings.Contains(out, "is already the primary") {
		t.Errorf("unexpected answer to a switchover to the primary: %s", out)
	}
	if out := mustFail(t, "", "switchover", "planed", "--yes"); !strings.Contains(out, "planned") {
		t.Errorf("no suggestion for a misspelled cluster: %s", out)
	}
	purgeCluster(t, "planned")
}

// The only standby fails, and commits resume once it has left the sync rule. Then the primary fails. The
// returning standby lacks acknowledged commits and must not be promoted.
func TestStaleStandbyIsNotPromoted(t *testing.T) {
	mainPath(t, "ha")

	apply(t, manifest("pair", 2))
	waitHealthy(t, "pair", 1)
	w := startWriter(t, "pair")
	waitForWrites(t, w)
	primary, primaryHost := primaryOf(t, "pair")
	standby := "pair-0"
	if primary == standby {
		standby = "pair-1"
	}
	standbyHost := hostOf(t, "pair", standby)
	killHost(t, standbyHost)
	waitForWrites(t, w)
	killHost(t, primaryHost)
	mustRun(t, "dev", "start", standbyHost)
	eventually(t, "the cluster is down and status names the old primary", func() (bool, string) {
		status := readStatus(t, "pair")
		return status.Health == api.LevelDown && strings.Contains(fmt.Sprint(status.Problems), primary),
			fmt.Sprintf("%+v", status)
	})
	if current, _ := primaryOf(t, "pair"); current == standby {
		t.Fatal("promoted a standby that lacks acknowledged rows")
	}
	out := mustFail(t, "", "failover", "pair", "--to", standby, "--yes")
	if !strings.Contains(out, "allow-data-loss") && !strings.Contains(out, "known to have failed") {
		t.Errorf("failover that would lose data: %s", out)
	}
	eventually(t, "a lossy failover requires confirming that the old primary is dead", func() (bool, string) {
		out, err := runCLI("", "failover", "pair", "--to", standby, "--allow-data-loss", "--yes", "--wait=false")
		return err != nil && strings.Contains(out, "--old-primary-is-dead"), out
	})
	mustRun(t, "dev", "start", primaryHost)
	waitForWrites(t, w)
	waitHealthy(t, "pair", 1)
	checkNoDataLoss(t, w)
	purgeCluster(t, "pair")
}

// An asynchronous cluster fails over after the primary's lease expires.
func TestLeaseModeFailover(t *testing.T) {
	rareCase(t, "ha")

	apply(t, manifest("async", 2, "pgctl: {durability: {mode: lease}}"))
	waitHealthy(t, "async", 0)
	old, host := primaryOf(t, "async")
	killHost(t, host) // before the standby has received any WAL, which would tell it its lag
	w := startWriter(t, "async")
	waitForWrites(t, w)
	if current, _ := primaryOf(t, "async"); current == old {
		t.Errorf("%s is still the primary", old)
	}
	awaitIncident(t, "async", "failover from "+old, "unknown: replication was asynchronous")
	mustRun(t, "dev", "start", host)
	waitHealthy(t, "async", 0)
	w.Stop() // lease mode may lose unreplicated commits
	purgeCluster(t, "async")
}

// killPostmaster kills one postmaster, as the kernel's out-of-memory killer would.
func killPostmaster(t *testing.T, cluster, instance string) {
	t.Helper()
	pattern := testbed.dir + "/*/data/instances/" + instance + "/????????/pgdata/postmaster.pid"
	found, err := exec.Command("sh", "-c", "ls -d "+pattern).Output()
	if err != nil {
		t.Fatalf("no postmaster of %s in %s: %v", instance, cluster, err)
	}
	text, err := os.ReadFile(strings.TrimSpace(string(found)))
	if err != nil {
		t.Fatal(err)
	}
	pid, _, _ := strings.Cut(string(text), "\n")
	if out, err := exec.Command("kill", "-KILL", pid).CombinedOutput(); err != nil {
		t.Fatalf("kill: %v %s", err, out)
	}
}
