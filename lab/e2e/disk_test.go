package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/node/api"
)

// The disk of a server's log is full: the server stops and says so, the group goes on, and with room again it
// comes back as if nothing had been.
func TestRaftDiskFull(t *testing.T) {
	const host = "dev-3"
	dir, _ := mountTmpfs(t, host, "data/raft", 24)
	mustRun(t, "dev", "start", host)
	mustRun(t, "settings", "set", "disk", "roomy")
	filler := filepath.Join(dir, "filler")
	fillDisk(t, filler)
	large := strings.Repeat("x", 60<<10)
	eventually(t, "the server stops", func() (bool, string) {
		_, _ = runCLI("", "settings", "set", "disk", large) // which may be the one that was asked
		return processesOf(t, host).Daemon == 0, "it runs"
	})
	waitForLog(t, host, "cannot be written to disk", "no space left on device", "free space")
	mustRun(t, "settings", "set", "disk", "others go on")
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "dev", "start", host)
	eventually(t, host+" has everything again", func() (bool, string) {
		out, err := runCLI("", "settings", "get", "disk", "--address", addressOf(host)+":7432")
		return err == nil && strings.Contains(out, "others go on"), out
	})
}

// There is no room for the data of an instance: an event says so, once; when there is, it is made by itself.
func TestDiskFullDuringCreation(t *testing.T) {
	dir, used := mountTmpfs(t, "dev-4", "data/instances", 12)
	mustRun(t, "dev", "start", "dev-4")
	if out, err := runCLI(manifest("roomy", 2, "pgctl: {placement: {dataCenters: [a]}}"), "apply", "-f", "-", "--yes"); err != nil { // dev-1 and dev-4
		t.Fatalf("apply: %v\n%s", err, out)
	}
	waitForEvent(t, "roomy", "was chosen to initialize the cluster")
	reason := "not enough disk space for a base backup"
	if getJSON[api.ClusterDetail](t, "show", "roomy").Instances[0].Host == "dev-4" { // that depends on what other scenarios have left on the hosts
		reason = "No space left on device"
	}
	waitForEvent(t, "roomy", "will keep retrying", reason, "free up space on the file system of "+filepath.Dir(dir))
	if out, err := exec.Command("mount", "-o", fmt.Sprintf("remount,size=%dm", used+600), dir).CombinedOutput(); err != nil {
		t.Fatalf("mount: %v %s", err, out)
	}
	waitForEvent(t, "roomy", "was able to", "failed attempts")
	waitHealthy(t, "roomy", 1)
	for _, i := range getJSON[api.ClusterDetail](t, "show", "roomy").Instances {
		if n := countOf(eventKinds(t, "roomy", i.Name), "step.failed"); n > 1 {
			t.Errorf("%d events say that there is no room", n)
		}
	}
	mustRun(t, "delete", "roomy", "--yes", "roomy")
	waitStopped(t, "roomy")
}

// Nobody has room: the health says where to make some. When Postgres ends, as it does without room for its log, it comes back
// for reads; with room again writes go on by themselves.
func TestPrimaryDiskFull(t *testing.T) {
	dir, _ := mountTmpfs(t, "dev-3", "data/instances", 400)
	mustRun(t, "dev", "start", "dev-3")
	apply(t, manifest("cramped", 1, "pgctl: {placement: {dataCenters: [c]}}")) // dev-3
	waitHealthy(t, "cramped", 0)
	w := startWriter(t, "cramped")
	waitForWrites(t, w)
	filler := filepath.Join(dir, "filler")
	fillDisk(t, filler)
	if size, err := os.Stat(filler); err != nil || os.Truncate(filler, size.Size()-8<<20) != nil { // less than a segment is left by a server that ends
		t.Fatal("the disk cannot be filled in part", err)
	}
	eventually(t, "the health says whose disk is full", func() (bool, string) {
		status := fmt.Sprint(getJSON[api.Status](t, "status", "cramped"))
		return containsAll(status, []string{"the disk of primary cramped-0 is full", "free disk space on host dev-3"}), status
	})
	killPostmaster(t, "cramped", "cramped-0")
	reads := strings.ReplaceAll(dsn(t, "cramped"), "read-write", "any")
	eventually(t, "what was acknowledged can be read, at a standby", func() (bool, string) {
		live := getJSON[api.ClusterDetail](t, "show", "cramped").Instances[0].Live
		if live == nil || live.Role != api.RoleStandby {
			return false, fmt.Sprintf("%+v", live)
		}
		missing, err := w.MissingAt(t.Context(), reads)
		return err == nil && len(missing) == 0, fmt.Sprint(missing, err)
	})
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	waitForWrites(t, w)
	waitHealthy(t, "cramped", 0)
	checkNoDataLoss(t, w)
	mustRun(t, "delete", "cramped", "--yes", "cramped")
	waitStopped(t, "cramped")
}

// mountTmpfs ends a host's daemon and puts one of its folders on a file system of its own, with room for so many MB
// more than are used; afterwards the folder is put back, and the host started.
func mountTmpfs(t *testing.T, host, name string, freeMB int) (dir string, used int) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("a file system without room can be mounted by root only")
	}
	eventually(t, "the data of removed clusters is gone, which would make room later", func() (bool, string) {
		for _, cluster := range purgedClusters {
			if countFiles(t, filepath.Join(testbed.dir, host, "data/instances", cluster+"-*", "*")) > 0 {
				return false, cluster
			}
		}
		return true, ""
	})
	killDaemon(t, host)
	dir = filepath.Join(testbed.dir, host, name)
	aside := dir + ".aside"
	if out, err := exec.Command("du", "-sm", dir).Output(); err == nil {
		used, _ = strconv.Atoi(strings.Fields(string(out))[0])
	}
	size := fmt.Sprintf("%dm", used+freeMB)
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.Rename(dir, aside), os.Mkdir(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "mode=755,size="+size, "pgctl-test", dir).CombinedOutput(); err != nil {
		restoreDir(t, aside, dir)
		mustRun(t, "dev", "start", host)
		t.Skipf("a file system without room cannot be mounted here: %v %s", err, out)
	}
	t.Cleanup(func() {
		mustRun(t, "dev", "kill", host) // a server that still runs there would keep its port
		if out, err := exec.Command("cp", "-a", dir+"/.", aside).CombinedOutput(); err != nil {
			t.Errorf("cp: %v %s", err, out)
		}
		if out, err := exec.Command("umount", "-l", dir).CombinedOutput(); err != nil {
			t.Fatalf("umount: %v %s", err, out)
		}
		restoreDir(t, aside, dir)
		mustRun(t, "dev", "start", host)
	})
	if out, err := exec.Command("cp", "-a", aside+"/.", dir).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v %s", err, out)
	}
	return dir, used
}

func restoreDir(t *testing.T, aside, dir string) {
	t.Helper()
	if err := errors.Join(os.Remove(dir), os.Rename(aside, dir)); err != nil {
		t.Fatal(err)
	}
}

// fillDisk writes until there is no room.
func fillDisk(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for size := 1 << 20; size > 0; size /= 2 {
		for err = nil; err == nil; {
			_, err = f.Write(make([]byte, size))
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
	}
}

func alive(pid int) bool {
	state, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "stat"))
	return err == nil && !strings.Contains(string(state), ") Z ")
}

// A folder that the daemon may not write to keeps it from starting; one that PostgreSQL may not enter is an
// event. Both say what to do, and what was ordered is done as soon as it can be.
func TestInaccessibleDirectories(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(testbed.dir, "dev-4/pgctl.toml"))
	if err != nil {
		t.Fatal(err)
	}
	config := filepath.Join(t.TempDir(), "pgctl.toml")
	dataDirLine := regexp.MustCompile(`(?m)^data_dir = .*$`)
	if err := os.WriteFile(config, dataDirLine.ReplaceAll(text, []byte(`data_dir = "/proc/pgctl"`)), 0o600); err != nil { // where not even root makes folders
		t.Fatal(err)
	}
	if out := mustFail(t, "", "daemon", "--config", config); !containsAll(out, []string{"/proc/pgctl", "can create and write to"}) {
		t.Errorf("a folder that cannot be made: %s", out)
	}
	if os.Getuid() != 0 {
		t.Skip("needs root, with which PostgreSQL has a user of its own")
	}
	dir := filepath.Join(testbed.dir, "dev-4/data/instances")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Chmod(dir, 0o755) })
	if out, err := runCLI(manifest("locked", 2, "pgctl: {placement: {dataCenters: [a]}}"), "apply", "-f", "-", "--yes"); err != nil { // dev-1 and dev-4
		t.Fatalf("apply: %v\n%s", err, out)
	}
	waitForEvent(t, "locked", "will keep retrying", "must be accessible to user postgres")
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	waitHealthy(t, "locked", 1)
	purgeCluster(t, "locked")
}
