package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// After an older snapshot is restored, a primary that its standbys confirm keeps running, and one without
// standbys waits for an operator. The data of clusters missing from the snapshot is kept.
func TestSnapshotRestore(t *testing.T) {
	rareCase(t, "hosts")

	apply(t, manifest("kept", 2))
	apply(t, manifest("lone", 1))
	waitHealthy(t, "kept", 1)
	waitHealthy(t, "lone", 0)
	w := startWriter(t, "kept")
	loneWriter := startWriter(t, "lone")
	file := filepath.Join(t.TempDir(), "state")
	mustRun(t, "system", "raft", "save", file)

	apply(t, withPostgres(t, manifest("kept", 2), "parameters: {work_mem: 9MB}"))
	apply(t, manifest("late", 1, "pgctl: {placement: {dataCenters: [b]}}"))
	late := getJSON[api.ClusterDetail](t, "show", "late").Instances[0]
	mustRun(t, "system", "raft", "restore", file, "--yes")
	waitForWrites(t, w)
	waitHealthy(t, "kept", 1)
	waitForSetting(t, "kept", "work_mem", "4MB")
	if out := mustFail(t, "", "show", "late"); !strings.Contains(out, "there is no cluster") {
		t.Errorf("unexpected error for a cluster missing from the snapshot: %s", out)
	}
	dir := filepath.Join(testbed.dir, late.Host, "data/instances/late-0")
	if countFiles(t, dir+"/"+string(late.Incarnation)+"/pgdata/PG_VERSION") != 1 {
		t.Errorf("the data of a cluster missing from the snapshot was removed from %s", dir)
	}
	again := manifest("late", 1, "pgctl: {placement: {dataCenters: [b]}}")
	// This would create an empty cluster.
	if out, err := runCLI(again, "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	waitForEvent(t, "late", "is not in the store", "take a dump")
	stopPostgres(t, filepath.Join(dir, string(late.Incarnation)))
	apply(t, again)
	if countFiles(t, dir+"/"+string(late.Incarnation)+".*/pgdata/PG_VERSION") != 1 {
		t.Errorf("the previous cluster's data was not set aside in %s", dir)
	}

	promoteManually(t, "lone", "lone-0")
	waitForWrites(t, loneWriter)
	checkNoDataLoss(t, loneWriter)

	mustRun(t, "system", "raft", "save", file)
	mustRun(t, "switchover", "kept", "--yes")
	waitForWrites(t, w)
	current, _ := primaryOf(t, "kept")
	mustRun(t, "system", "raft", "restore", file, "--yes")
	waitForEvent(t, "kept", "standbys confirmed that "+current+" is the primary")
	promoteManually(t, "lone", "lone-0")
	promoteManually(t, "late", "late-0")
	waitHealthy(t, "kept", 1)
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	for _, name := range []string{"kept", "lone", "late"} {
		purgeCluster(t, name)
	}
}

// stopPostgres requests a fast shutdown of the instance in an incarnation directory, bypassing pgctl.
func stopPostgres(t *testing.T, dir string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "pgdata/postmaster.pid"))
	if err != nil {
		t.Fatal(err)
	}
	first, _, _ := strings.Cut(string(text), "\n")
	pid, err := strconv.Atoi(first)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
}

// promoteManually waits until a cluster's leadership is unknown, then fails over to instance.
func promoteManually(t *testing.T, cluster, instance string) {
	t.Helper()
	eventually(t, cluster+" has unknown leadership", func() (bool, string) {
		phase := readDetail(t, cluster).Leadership.Phase // the daemon may lag briefly
		return phase == model.Unknown, string(phase)
	})

	var out string
	var err error
	eventually(t, "the instances of "+cluster+" have found the end of their WAL", func() (bool, string) {
		out, err = runCLI("", "failover", cluster, "--to", instance, "--timeout", waitTimeout.String(), "--yes")
		return err == nil || !strings.Contains(out, "WAL position of"), out
	})
	if err != nil {
		detail, _ := runCLI("", "show", cluster, "-o", "json")
		t.Fatalf("failover to %s: %v\n%s\n%s", instance, err, out, detail)
	}
	if current, _ := primaryOf(t, cluster); current != instance {
		t.Errorf("primary = %s, want %s", current, instance)
	}
}

// A primary on an agent host survives the loss of a server: first one without an instance, which may be the
// Raft leader, then the one with its standby.
func TestAgentHost(t *testing.T) {
	rareCase(t, "hosts")

	apply(t, manifest("edge", 2, "pgctl: {placement: {dataCenters: [a]}}")) // dev-1 and dev-4
	waitHealthy(t, "edge", 1)
	w := startWriter(t, "edge")
	for _, i := range getJSON[api.ClusterDetail](t, "show", "edge").Instances {
		if current, _ := primaryOf(t, "edge"); i.Host == "dev-4" && i.Name != current {
			mustRun(t, "switchover", "edge", "--to", i.Name, "--yes")
		}
	}
	eventually(t, "the agent serves status", func() (bool, string) {
		out, err := runCLI("", "status", "edge", "--address", "127.0.0.4:7432")
		return err == nil, out
	})
	for _, lost := range []string{"dev-2", "dev-1"} {
		waitForWrites(t, w)
		killHost(t, lost)
		waitForWrites(t, w)
		if _, host := primaryOf(t, "edge"); host != "dev-4" {
			t.Errorf("the loss of %s moved the primary to %s", lost, host)
		}
		mustRun(t, "dev", "start", lost)
		waitHealthy(t, "edge", 1)
	}
	checkNoDataLoss(t, w)
	purgeCluster(t, "edge")
}
