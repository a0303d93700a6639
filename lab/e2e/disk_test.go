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
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/system/reserve"
)

// The group stays available while a server's Raft disk is full. Once space is freed, that server votes again by itself.
func TestRaftDiskFull(t *testing.T) {
	rareCase(t, "hosts")

	const host = "dev-3"
	dir, _ := mountTmpfs(t, host, "data/raft", 128)
	mustRun(t, "dev", "start", host)
	waitForHosts(t)
	mustRun(t, "system", "setting", "set", "custom.disk", "roomy")
	filler := filepath.Join(dir, "filler")
	fillDisk(t, filler)

	// The server has reserved 16 MB.
	large := strings.Repeat("x", 60<<10)
	for n := range 400 {
		setEventually(t, fmt.Sprint(n, large)) // an unchanged value would not be written
	}
	waitForLog(t, host, "the disk of the Raft log is full", "no space left on device")
	setEventually(t, "committed without "+host)

	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	killHost(t, "dev-1")
	setEventually(t, "committed by "+host)
}

// A lack of space for a new instance is reported once. Creation resumes automatically when space is
// available.
func TestDiskFullDuringCreation(t *testing.T) {
	rareCase(t, "hosts")

	dir, used := mountTmpfs(t, "dev-4", "data/instances", 12)
	mustRun(t, "dev", "start", "dev-4")
	waitForHosts(t)
	spec := manifest("roomy", 2, "pgctl: {placement: {dataCenters: [a]}}") // dev-1 and dev-4
	if out, err := runCLI(spec, "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatalf("apply: %v\n%s", err, out)
	}
	waitForEvent(t, "roomy", "was chosen to initialize the cluster")
	reason := "not enough disk space for a base backup"
	if getJSON[api.ClusterDetail](t, "show", "roomy").Instances[0].Host == "dev-4" {
		reason = "No space left on device"
	}
	waitForEvent(t, "roomy", "will keep retrying", reason, "free up space on the file system of "+filepath.Dir(dir))
	options := fmt.Sprintf("remount,size=%dm", used+600)
	if out, err := exec.Command("mount", "-o", options, dir).CombinedOutput(); err != nil {
		t.Fatalf("mount: %v %s", err, out)
	}
	waitForEvent(t, "roomy", "was able to", "failed attempts")
	waitHealthy(t, "roomy", 1)
	for _, i := range getJSON[api.ClusterDetail](t, "show", "roomy").Instances {
		if n := countOf(eventKinds(t, "roomy", i.Name), "step.failed"); n > 1 {
			t.Errorf("got %d step.failed events, want at most 1", n)
		}
	}
	mustRun(t, "delete", "roomy", "--confirm", "roomy", "--wait=false")
	waitStopped(t, "roomy")
}

// When the only instance's disk is full, status names the host. Without its reserve, the instance comes back from a
// crash as a standby, and writes resume automatically once space is freed.
func TestPrimaryDiskFull(t *testing.T) {
	rareCase(t, "hosts")

	dir, _ := mountTmpfs(t, "dev-3", "data/instances", 400)
	mustRun(t, "dev", "start", "dev-3")
	waitForHosts(t)
	apply(t, manifest("cramped", 1, "pgctl: {placement: {dataCenters: [c]}}")) // dev-3
	waitHealthy(t, "cramped", 0)
	w := startWriter(t, "cramped")
	waitForWrites(t, w)
	filler := filepath.Join(dir, "filler")
	spendReserve(t, dir)
	fillDisk(t, filler)
	// Leave less than one WAL segment free, as when PostgreSQL runs out of space.
	if size, err := os.Stat(filler); err != nil || os.Truncate(filler, size.Size()-8<<20) != nil {
		t.Fatal("cannot shrink the filler file:", err)
	}
	eventually(t, "status reports the full disk", func() (bool, string) {
		status := fmt.Sprint(readStatus(t, "cramped"))
		want := []string{"the disk of primary cramped-0 is full", "free disk space on host dev-3"}
		return containsAll(status, want), status
	})
	waitExhausted(t, "cramped")
	killPostmaster(t, "cramped", "cramped-0")
	reads := strings.ReplaceAll(dsn(t, "cramped"), "attrs=primary", "attrs=any")
	eventually(t, "the instance serves all acknowledged rows as a standby", func() (bool, string) {
		live := readDetail(t, "cramped").Instances[0].Live
		if live == nil || live.Role != api.RoleStandby {
			return false, fmt.Sprintf("%+v", live)
		}
		missing, err := w.MissingAt(t.Context(), reads)
		return err == nil && len(missing) == 0, fmt.Sprint(missing, err)
	})
	time.Sleep(4 * time.Second) // only outages of 2 s or more are timed
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	waitForWrites(t, w)
	waitHealthy(t, "cramped", 0)
	checkNoDataLoss(t, w)
	awaitIncident(t, "cramped", "refused writes", "waited about")
	mustRun(t, "delete", "cramped", "--confirm", "cramped", "--wait=false")
	waitStopped(t, "cramped")
}

// waitExhausted waits until the only instance of a cluster reports that it has no room for WAL.
func waitExhausted(t *testing.T, cluster string) {
	t.Helper()
	eventually(t, "the instance has no room to be a primary", func() (bool, string) {
		live := readDetail(t, cluster).Instances[0].Live
		return live != nil && live.DiskFull, fmt.Sprintf("%+v", live)
	})
}

// spendReserve takes the reserve in dir away for good, by putting a file in its place.
func spendReserve(t *testing.T, dir string) {
	t.Helper()
	path := filepath.Join(dir, reserve.Name)
	if err := errors.Join(os.RemoveAll(path), os.WriteFile(path, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
}

// mountTmpfs kills a host's daemon and moves one of its directories to a tmpfs with freeMB of free space. It
// returns the directory and its usage in MB.
func mountTmpfs(t *testing.T, host, name string, freeMB int) (dir string, used int) {
	t.Helper()
	if out, err := exec.Command("du", "-sm", filepath.Join(testbed.dir, host, name)).Output(); err == nil {
		used, _ = strconv.Atoi(strings.Fields(string(out))[0])
	}
	return mountOver(t, host, name, "-t", "tmpfs", "-o", fmt.Sprintf("mode=755,size=%dm", used+freeMB), "pgctl-test"), used
}

// mountOver kills the daemon of a host, and moves one of its directories to what mount(8) mounts with the arguments.
func mountOver(t testing.TB, host, name string, args ...string) (dir string) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("mounting requires root")
	}
	killDaemon(t, host)
	dir = filepath.Join(testbed.dir, host, name)
	aside := dir + ".aside"
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.Rename(dir, aside), os.Mkdir(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mount", append(args, dir)...).CombinedOutput(); err != nil {
		t.Skipf("cannot mount: %v %s", err, out)
	}
	t.Cleanup(func() {
		mustRun(t, "dev", "kill", host) // nothing could find its instances afterwards
		if out, err := exec.Command("umount", "-l", dir).CombinedOutput(); err != nil {
			t.Errorf("umount: %v %s", err, out)
		}
	})
	if out, err := exec.Command("cp", "-a", aside+"/.", dir).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v %s", err, out)
	}
	return dir
}

// fillDisk writes to path until the file system is full.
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

// An unwritable data directory prevents the daemon from starting; one that PostgreSQL cannot access causes an
// event. Both come with a hint, and the instance is created once access is restored.
func TestInaccessibleDirectories(t *testing.T) {
	rareCase(t, "hosts")

	text, err := os.ReadFile(filepath.Join(testbed.dir, "dev-4/pgctl.toml"))
	if err != nil {
		t.Fatal(err)
	}
	config := filepath.Join(t.TempDir(), "pgctl.toml")
	dataDirLine := regexp.MustCompile(`(?m)^data_dir = .*$`)
	// Not even root can create directories in /proc.
	edited := dataDirLine.ReplaceAll(text, []byte(`data_dir = "/proc/pgctl"`))
	if err := os.WriteFile(config, edited, 0o600); err != nil {
		t.Fatal(err)
	}
	out := mustFail(t, "", "daemon", "--config", config)
	if !containsAll(out, []string{"/proc/pgctl", "can create and write to"}) {
		t.Errorf("unexpected error for an unwritable data_dir: %s", out)
	}
	if os.Getuid() != 0 {
		t.Skip("running PostgreSQL as a separate user requires root")
	}
	dir := filepath.Join(testbed.dir, "dev-4/data/instances")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	spec := manifest("locked", 2, "pgctl: {placement: {dataCenters: [a]}}") // dev-1 and dev-4
	if out, err := runCLI(spec, "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatalf("apply: %v\n%s", err, out)
	}
	waitForEvent(t, "locked", "will keep retrying", "must be accessible to user postgres")
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	waitHealthy(t, "locked", 1)
	purgeCluster(t, "locked")
}
