package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
)

var (
	local       Local
	environment = []string{"PATH=/usr/bin:/bin"}
)

func TestProcessLifecycle(t *testing.T) {
	dir := t.TempDir()
	log := filepath.Join(dir, "log")
	pid, started, err := local.Start(t.Context(), "/bin/sleep", []string{"1000"}, environment, dir, log, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = local.Signal(pid, started, syscall.SIGKILL) })
	if !local.Alive(pid, started) {
		t.Fatal("process is not running")
	}
	if local.Alive(pid, started+1) || !errors.Is(local.Signal(pid, started+1, syscall.SIGKILL), os.ErrProcessDone) {
		t.Fatal("matched a process with the same PID but another start time")
	}
	s, err := readStat(pid)
	if err != nil || s.session != pid {
		t.Fatalf("session = %d, want %d (%v)", s.session, pid, err)
	}
	if err := local.Signal(pid, started, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "exit", func() bool { return !local.Alive(pid, started) })
	eventually.True(t, "reaping", func() bool { _, err := readStat(pid); return err != nil })
}

func TestTimerSlackIsNotInherited(t *testing.T) {
	dir := t.TempDir()
	for slack, want := range map[time.Duration]string{0: "50000\n", time.Millisecond: "1000000\n"} {
		log := filepath.Join(dir, slack.String())
		args := []string{"/proc/self/timerslack_ns"}
		pid, started, err := Local{TimerSlack: slack}.Start(t.Context(), "/bin/cat", args, environment, dir, log, nil)
		if err != nil {
			t.Fatal(err)
		}
		eventually.True(t, "exit", func() bool { return !local.Alive(pid, started) })
		if text, err := os.ReadFile(log); err != nil || string(text) != want {
			t.Errorf("slack %s: timerslack_ns = %q, %v", slack, text, err)
		}
	}
}

func TestStartFails(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	if _, _, err := local.Start(t.Context(), "/no/such", nil, nil, "/", log, nil); err == nil {
		t.Error("started a binary that does not exist")
	}
	if _, _, err := local.Start(t.Context(), "/bin/true", nil, nil, "/", "/no/such/log", nil); err == nil {
		t.Error("started without a log")
	}
}

// A shell named postgres is found through postmaster.pid and killed together with its descendants.
func TestFindAndKillAll(t *testing.T) {
	bin := t.TempDir()
	dir := t.TempDir()
	shell, err := filepath.EvalSymlinks("/bin/sh")
	if err != nil {
		t.Fatal(err)
	}
	fake := filepath.Join(bin, "postgres")
	if out, err := exec.Command("cp", shell, fake).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	script := "setsid sleep 1000 & cd /; sleep 1000 & cd " + dir + "; wait"
	log := filepath.Join(bin, "log")
	pid, started, err := local.Start(t.Context(), fake, []string{"-c", script}, environment, dir, log, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, _, ok := local.Find(dir); ok {
		t.Fatal("found without a pid file")
	}
	pidfile := []byte(strconv.Itoa(pid) + "\n" + dir + "\n1\n5432\n/tmp\n*\n1 2\nready   \n")
	if err := os.WriteFile(filepath.Join(dir, "postmaster.pid"), pidfile, 0o600); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "Find to succeed", func() bool {
		found, at, status, ok := local.Find(dir)
		return ok && found == pid && at == started && status == "ready"
	})
	var victims []stat
	eventually.True(t, "all descendants", func() bool {
		victims, err = processTree(resolve(dir), map[int]bool{})
		return err == nil && len(victims) == 3
	})
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := local.KillAll(ctx, dir); err != nil {
		t.Fatal(err)
	}
	for _, v := range victims {
		if local.Alive(v.pid, v.started) {
			t.Errorf("process %d survived", v.pid)
		}
	}
	if _, _, _, ok := local.Find(dir); ok {
		t.Error("postmaster found after KillAll")
	}
}

// A child that keeps the postmaster's title is a backend with a silent client and is terminated. An auxiliary
// process has that title only briefly and must survive.
func TestTerminateConnecting(t *testing.T) {
	bin := t.TempDir()
	dir := t.TempDir()
	fake := filepath.Join(bin, "postgres")
	if out, err := exec.Command("cp", "-L", "/bin/sh", fake).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	script := "mkfifo silent; (read nothing <silent) & (exec sleep 1000) & wait"
	log := filepath.Join(bin, "log")
	pid, started, err := local.Start(t.Context(), fake, []string{"-c", script}, environment, dir, log, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = local.KillAll(context.Background(), dir)
		eventually.True(t, "exit", func() bool { return !local.Alive(pid, started) })
	})
	file := fmt.Sprintf("%d\n%s\n0\n5432\n/tmp\n\n0\nready\n", pid, dir)
	if err := os.WriteFile(filepath.Join(dir, "postmaster.pid"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "two children", func() bool { return len(children(pid)) == 2 })
	ended := local.TerminateConnecting(dir)
	eventually.True(t, "one child", func() bool { return len(children(pid)) == 1 })
	if left := children(pid)[0]; len(ended) != 1 || ended[left.pid] != 0 || title(left.pid) != "sleep\x001000" {
		t.Errorf("terminated %v, remaining %q", ended, title(left.pid))
	}
}

func TestStalePIDFile(t *testing.T) {
	dir := t.TempDir()
	for _, text := range []string{"", "x\n", "0\n", strconv.Itoa(os.Getpid()) + "\n" + dir + "\n"} {
		if err := os.WriteFile(filepath.Join(dir, "postmaster.pid"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, _, _, ok := local.Find(dir); ok {
			t.Errorf("%q: found a process that is not a postmaster", text)
		}
	}
}

func FuzzPIDFile(f *testing.F) {
	f.Add("123\n/data\n1700000000\n5432\n/tmp\nlocalhost\n 1 2\nready   \n")
	f.Add("-5\n")
	f.Fuzz(func(t *testing.T, text string) {
		if pid, _, err := parsePIDFile(text); err == nil && pid == 0 {
			t.Error("no process id")
		}
	})
}

func FuzzStat(f *testing.F) {
	f.Add("42 (a) b)) S 1 42 42 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 777 1 1")
	f.Fuzz(func(_ *testing.T, line string) { _, _ = parseStat(line) })
}

// Whoever has started a child waits for it, and would get ECHILD instead of its result.
func TestLookingAtAnExitedChildDoesNotReapIt(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "true")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	pid := cmd.Process.Pid
	started := StartTime(pid)
	eventually.True(t, "its exit", func() bool { return !Local{}.Alive(pid, started) })
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
