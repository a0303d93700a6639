package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// The standby beside a dead Raft disk keeps running. A daemon that crashes there comes back and names the disk.
func TestDeadRaftDiskSparesInstances(t *testing.T) {
	rareCase(t, "hosts")

	const host = "dev-3"
	image := newXFSImage(t, 512<<20)
	dir := mountOver(t, host, "data/raft", "-o", "loop", image)
	startAndCatchUp(t, host)
	apply(t, manifest("apart", 2, "pgctl: {placement: {dataCenters: [b, c]}}")) // dev-2 and dev-3
	waitHealthy(t, "apart", 1)
	if _, primaryHost := primaryOf(t, "apart"); primaryHost == host {
		mustRun(t, "switchover", "apart", "--yes")
		waitHealthy(t, "apart", 1)
	}
	const startTime = "select pg_postmaster_start_time()::text"
	standby := instanceDSN(t, "apart", host)
	started, err := queryText(t, standby, startTime)
	if err != nil {
		t.Fatal(err)
	}

	shutDownDisk(t, dir)
	awaitInstallation(t, api.LevelDegraded, "cannot write in "+dir)
	waitForEventKind(t, model.EventDiskFailed, "the Raft disk of host "+host)

	killDaemon(t, host) // as a read from bbolt's memory map can
	mustRun(t, "dev", "start", host)
	eventually(t, "the new daemon has reported the disk", func() (bool, string) {
		other := func(e model.Event) bool { return e.Kind != model.EventDiskFailed }
		reports := slices.DeleteFunc(events(t, ""), other)
		return len(reports) > 1, fmt.Sprint(reports)
	})

	eventually(t, "the disk is unmounted", func() (bool, string) {
		err := unix.Unmount(dir, 0) // a test write may have a file open
		return err == nil, fmt.Sprint(err)
	})
	awaitInstallation(t, api.LevelDegraded, "no disk is mounted at "+dir)
	if err := mountAfresh(image, dir, "nouuid"); err != nil {
		t.Fatal(err)
	}
	waitForHosts(t)
	waitHealthy(t, "apart", 1)
	waitForResult(t, standby, startTime, started)
}

// A server whose data_dir has stalled is elected if its log works, and the only other server left is behind.
func TestStalledDataDiskSparesRaft(t *testing.T) {
	rareCase(t, "hosts")

	const host = "dev-3"
	dir := mountOver(t, host, "data", "-o", "loop", newXFSImage(t, 512<<20))
	mustRun(t, "dev", "start", host)
	mountTmpfs(t, host, "data/raft", 64)
	startAndCatchUp(t, host)

	killHost(t, "dev-1")
	runTool(t, "fsfreeze", "--freeze", dir)
	t.Cleanup(func() { runTool(t, "fsfreeze", "--unfreeze", dir) })
	waitForLog(t, host, "the disk has stalled")
	setEventually(t, "missed by dev-1")

	killHost(t, "dev-2")
	mustRun(t, "dev", "start", "dev-1")
	setEventually(t, "committed without dev-2")
}

// startAndCatchUp starts a host's daemon and waits until it follows the Raft log. After a short absence, the status of
// the hosts would not tell.
func startAndCatchUp(t *testing.T, host string) {
	t.Helper()
	mustRun(t, "dev", "start", host)
	setEventually(t, "back-again")
	get := []string{"system", "setting", "get", "custom.disk", "--address", addressOf(host) + ":7432"}
	waitForOutput(t, get, "back-again")
	waitForHosts(t)
}

// setEventually waits until the Raft group commits a setting.
func setEventually(t *testing.T, value string) {
	t.Helper()
	eventually(t, "a setting is "+value, func() (bool, string) {
		out, err := runCLI("", "system", "setting", "set", "custom.disk", value)
		return err == nil, out
	})
}

func runTool(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v %s", name, err, out)
	}
}

// newXFSImage returns a sparse file of the given size with an empty file system.
func newXFSImage(t testing.TB, size int64) string {
	t.Helper()
	image := filepath.Join(t.TempDir(), "xfs")
	if err := os.WriteFile(image, nil, 0o600); err != nil || os.Truncate(image, size) != nil {
		t.Fatal("cannot create the image: ", err)
	}
	if out, err := exec.Command("mkfs.xfs", "-q", image).CombinedOutput(); err != nil {
		t.Skipf("requires mkfs.xfs: %v %s", err, out)
	}
	return image
}

// shutDownDisk makes all I/O fail on the file system that is mounted on dir, until it is mounted again.
func shutDownDisk(t *testing.T, dir string) {
	t.Helper()
	runTool(t, "sync", "-f", dir) // mountOver has not synced its copy
	if err := dropUnsynced(dir); err != nil {
		t.Fatal(err)
	}
}
