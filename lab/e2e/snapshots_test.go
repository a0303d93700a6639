package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// hostSnapshot has the files of some hosts at one instant, like snapshots of virtual machines without their memory.
type hostSnapshot struct {
	dir   string
	hosts []string
}

// notReverted are the files of a host that belong to the playground or to one boot. The log tells the whole story.
var notReverted = []string{"daemon.log", "daemon.pid", "guard.pid", "run"}

// snapshotHosts suspends all processes of the hosts, copies their files, and lets them continue. A host may be down.
// On a busy machine, the pause can be long enough for a failover.
func snapshotHosts(t *testing.T, hosts ...string) hostSnapshot {
	t.Helper()
	dir, err := os.MkdirTemp(testbed.dir, "snapshot-")
	if err != nil {
		t.Fatal(err)
	}

	resume := suspendHosts(t, hosts)
	defer resume()

	for _, host := range hosts {
		copyHostFiles(t, filepath.Join(testbed.dir, host), filepath.Join(dir, host))
	}
	return hostSnapshot{dir: dir, hosts: hosts}
}

// revert kills the given hosts at one instant, or else all those of the snapshot, and puts their files back. They stay
// down until startHosts. A snapshot can be used again. Backup repositories are not reverted.
func (s hostSnapshot) revert(t *testing.T, hosts ...string) {
	t.Helper()
	if len(hosts) == 0 {
		hosts = s.hosts
	}

	suspendHosts(t, hosts) // so that none reacts to the loss of another
	for _, pid := range processesIn(hosts) {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited since
	}

	for _, host := range hosts {
		killHost(t, host) // waits, and removes what a reboot would

		dir := filepath.Join(testbed.dir, host)
		for _, path := range hostFiles(t, dir) {
			if err := os.RemoveAll(path); err != nil {
				t.Fatal(err)
			}
		}
		copyHostFiles(t, filepath.Join(s.dir, host), dir)
	}
}

// startHosts starts hosts in the given order. It waits neither for a quorum nor for their instances.
func startHosts(t *testing.T, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		mustRun(t, "dev", "start", host)
	}
}

// hostFiles returns the paths of those entries of a host's directory that a snapshot covers.
func hostFiles(t *testing.T, dir string) (paths []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}

	for _, entry := range entries {
		if !slices.Contains(notReverted, entry.Name()) {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return paths
}

func copyHostFiles(t *testing.T, from, to string) {
	t.Helper()
	if err := os.MkdirAll(to, 0o755); err != nil {
		t.Fatal(err)
	}

	args := append([]string{"--archive", "--target-directory", to}, hostFiles(t, from)...)
	if out, err := exec.Command("cp", args...).CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v\n%s", from, err, out)
	}
}

// suspendHosts stops all processes of the hosts, including those that are forked meanwhile.
func suspendHosts(t *testing.T, hosts []string) (resume func()) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(time.Millisecond) {
		running := slices.DeleteFunc(processesIn(hosts), isSuspended)
		if len(running) == 0 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the processes %v of %v do not stop", running, hosts)
		}
		for _, pid := range running {
			_ = syscall.Kill(pid, syscall.SIGSTOP) // it may have exited since
		}
	}

	return func() {
		for _, pid := range processesIn(hosts) {
			_ = syscall.Kill(pid, syscall.SIGCONT) // likewise
		}
	}
}

// processesIn returns the processes whose working directory is in that of one of the hosts.
func processesIn(hosts []string) (pids []int) {
	all, _ := filepath.Glob("/proc/[1-9]*") // well formed
	for _, dir := range all {
		workDir, _ := os.Readlink(dir + "/cwd") // processes come and go
		below, inPlayground := strings.CutPrefix(workDir, testbed.dir+"/")
		host, _, _ := strings.Cut(below, "/")
		if inPlayground && slices.Contains(hosts, host) {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			pids = append(pids, pid)
		}
	}
	return pids
}

// isSuspended reports whether no thread of a process can run. A thread whose child was stopped between vfork and exec
// never stops itself, but waits in the kernel.
func isSuspended(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // well formed
	for _, thread := range threads {
		status, err := os.ReadFile(thread + "/status")
		if err != nil || bytes.Contains(status, []byte("State:\tT")) || bytes.Contains(status, []byte("State:\tZ")) {
			continue
		}

		call, _ := os.ReadFile(thread + "/syscall") // threads come and go
		if !bytes.HasPrefix(call, fmt.Appendf(nil, "%d ", syscall.SYS_CLONE)) {
			return false
		}
	}
	return true
}

// A standby that goes back in time has lost nothing that the primary lacks, and catches up.
func TestRevertedStandbyCatchesUp(t *testing.T) {
	rareCase(t, "ha")

	const cluster = "behind"
	apply(t, manifest(cluster, 3))
	waitHealthy(t, cluster, 2)
	w := startWriter(t, cluster)
	waitForWrites(t, w)

	host := standbysOf(t, cluster)[0].Host
	snapshot := snapshotHosts(t, host)
	later := filepath.Join(testbed.dir, host, "data", "later")
	if err := os.WriteFile(later, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	waitForWrites(t, w)

	snapshot.revert(t)
	if _, err := os.Stat(later); err == nil {
		t.Fatalf("%s has survived the revert", later)
	}
	waitForWrites(t, w)

	startHosts(t, host)
	waitHealthy(t, cluster, 2)
	checkNoDataLoss(t, w)
}
