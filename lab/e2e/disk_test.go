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
func TestDiskOfServerIsFull(t *testing.T) {
	const host = "dev-3"
	folder, _ := small(t, host, "data/raft", 24)
	do(t, "dev", "start", host)
	do(t, "settings", "set", "disk", "roomy")
	filler := filepath.Join(folder, "filler")
	fill(t, filler)
	large := strings.Repeat("x", 60<<10)
	eventually(t, "the server stops", func() (bool, string) {
		_, _ = try("", "settings", "set", "disk", large) // which may be the one that was asked
		return running(t, host).Daemon == 0, "it runs"
	})
	logged(t, host, "cannot be written to disk", "no space left on device", "free space")
	do(t, "settings", "set", "disk", "others go on")
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	do(t, "dev", "start", host)
	eventually(t, host+" has everything again", func() (bool, string) {
		out, err := try("", "settings", "get", "disk", "--address", addressOf(host)+":7432")
		return err == nil && strings.Contains(out, "others go on"), out
	})
}

// There is no room for the data of an instance: an event says so, once; when there is, it is made by itself.
func TestNoRoomForData(t *testing.T) {
	folder, used := small(t, "dev-4", "data/instances", 12)
	do(t, "dev", "start", "dev-4")
	if out, err := try(manifest("roomy", 2, "pgctl: {placement: {dataCenters: [a]}}"), "apply", "-f", "-", "--yes"); err != nil { // dev-1 and dev-4
		t.Fatalf("apply: %v\n%s", err, out)
	}
	said(t, "roomy", "was chosen to initialize the cluster")
	why := "not enough disk space for a base backup"
	if get[api.ClusterDetail](t, "show", "roomy").Instances[0].Host == "dev-4" { // that depends on what other scenarios have left on the hosts
		why = "No space left on device"
	}
	said(t, "roomy", "will keep retrying", why, "free up space on the file system of "+filepath.Dir(folder))
	if out, err := exec.Command("mount", "-o", fmt.Sprintf("remount,size=%dm", used+600), folder).CombinedOutput(); err != nil {
		t.Fatalf("mount: %v %s", err, out)
	}
	said(t, "roomy", "was able to", "failed attempts")
	well(t, "roomy", 1)
	for _, i := range get[api.ClusterDetail](t, "show", "roomy").Instances {
		if n := countOf(kinds(t, "roomy", i.Name), "step.failed"); n > 1 {
			t.Errorf("%d events say that there is no room", n)
		}
	}
	do(t, "delete", "roomy", "--yes", "roomy")
	stopped(t, "roomy")
}

// Nobody has room: the health says where to make some. When Postgres ends, as it does without room for its log, it comes back
// for reads; with room again writes go on by themselves.
func TestNobodyHasRoom(t *testing.T) {
	folder, _ := small(t, "dev-3", "data/instances", 400)
	do(t, "dev", "start", "dev-3")
	apply(t, manifest("cramped", 1, "pgctl: {placement: {dataCenters: [c]}}")) // dev-3
	well(t, "cramped", 0)
	w := write(t, "cramped")
	more(t, w)
	filler := filepath.Join(folder, "filler")
	fill(t, filler)
	if size, err := os.Stat(filler); err != nil || os.Truncate(filler, size.Size()-8<<20) != nil { // less than a segment is left by a server that ends
		t.Fatal("the disk cannot be filled in part", err)
	}
	eventually(t, "the health says whose disk is full", func() (bool, string) {
		status := fmt.Sprint(get[api.Status](t, "status", "cramped"))
		return containsAll(status, []string{"the disk of primary cramped-0 is full", "free disk space on host dev-3"}), status
	})
	killPostmaster(t, "cramped", "cramped-0")
	reads := strings.ReplaceAll(dsn(t, "cramped"), "read-write", "any")
	eventually(t, "what was acknowledged can be read, at a standby", func() (bool, string) {
		live := get[api.ClusterDetail](t, "show", "cramped").Instances[0].Live
		if live == nil || live.Role != api.RoleStandby {
			return false, fmt.Sprintf("%+v", live)
		}
		missing, err := w.MissingAt(t.Context(), reads)
		return err == nil && len(missing) == 0, fmt.Sprint(missing, err)
	})
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	more(t, w)
	well(t, "cramped", 0)
	nothingLost(t, w)
	do(t, "delete", "cramped", "--yes", "cramped")
	stopped(t, "cramped")
}

// small ends a host's daemon and puts one of its folders on a file system of its own, with room for so many MB
// more than are used; afterwards the folder is put back, and the host started.
func small(t *testing.T, host, name string, room int) (folder string, used int) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("a file system without room can be mounted by root only")
	}
	eventually(t, "the data of removed clusters is gone, which would make room later", func() (bool, string) {
		for _, cluster := range removed {
			if matches(t, filepath.Join(world.dir, host, "data/instances", cluster+"-*", "*")) > 0 {
				return false, cluster
			}
		}
		return true, ""
	})
	endDaemon(t, host)
	folder = filepath.Join(world.dir, host, name)
	aside := folder + ".aside"
	if out, err := exec.Command("du", "-sm", folder).Output(); err == nil {
		used, _ = strconv.Atoi(strings.Fields(string(out))[0])
	}
	size := fmt.Sprintf("%dm", used+room)
	if err := errors.Join(os.MkdirAll(folder, 0o755), os.Rename(folder, aside), os.Mkdir(folder, 0o755)); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "mode=755,size="+size, "pgctl-test", folder).CombinedOutput(); err != nil {
		put(t, aside, folder)
		do(t, "dev", "start", host)
		t.Skipf("a file system without room cannot be mounted here: %v %s", err, out)
	}
	t.Cleanup(func() {
		do(t, "dev", "kill", host) // a server that still runs there would keep its port
		if out, err := exec.Command("cp", "-a", folder+"/.", aside).CombinedOutput(); err != nil {
			t.Errorf("cp: %v %s", err, out)
		}
		if out, err := exec.Command("umount", "-l", folder).CombinedOutput(); err != nil {
			t.Fatalf("umount: %v %s", err, out)
		}
		put(t, aside, folder)
		do(t, "dev", "start", host)
	})
	if out, err := exec.Command("cp", "-a", aside+"/.", folder).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v %s", err, out)
	}
	return folder, used
}

func put(t *testing.T, aside, folder string) {
	t.Helper()
	if err := errors.Join(os.Remove(folder), os.Rename(aside, folder)); err != nil {
		t.Fatal(err)
	}
}

// fill writes until there is no room.
func fill(t *testing.T, path string) {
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
func TestFoldersThatMayNotBeWritten(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(world.dir, "dev-4/pgctl.toml"))
	if err != nil {
		t.Fatal(err)
	}
	config := filepath.Join(t.TempDir(), "pgctl.toml")
	own := regexp.MustCompile(`(?m)^data_dir = .*$`)
	if err := os.WriteFile(config, own.ReplaceAll(text, []byte(`data_dir = "/proc/pgctl"`)), 0o600); err != nil { // where not even root makes folders
		t.Fatal(err)
	}
	if out := refused(t, "", "daemon", "--config", config); !containsAll(out, []string{"/proc/pgctl", "can create and write to"}) {
		t.Errorf("a folder that cannot be made: %s", out)
	}
	if os.Getuid() != 0 {
		t.Skip("needs root, with which PostgreSQL has a user of its own")
	}
	folder := filepath.Join(world.dir, "dev-4/data/instances")
	if err := errors.Join(os.MkdirAll(folder, 0o755), os.Chmod(folder, 0o700)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Chmod(folder, 0o755) })
	if out, err := try(manifest("locked", 2, "pgctl: {placement: {dataCenters: [a]}}"), "apply", "-f", "-", "--yes"); err != nil { // dev-1 and dev-4
		t.Fatalf("apply: %v\n%s", err, out)
	}
	said(t, "locked", "will keep retrying", "must be accessible to user postgres")
	if err := os.Chmod(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	well(t, "locked", 1)
	remove(t, "locked")
}
