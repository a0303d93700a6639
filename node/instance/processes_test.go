package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/systemd"
)

// processManagers returns the implementations that the conformance tests cover. The systemd cases are skipped
// on a machine without systemd; lab/scenario runs them on a host that has it.
func processManagers(instance string) map[string]control.Processes {
	resources := func() model.Resources { return model.Resources{CPULimit: 1500} }
	return map[string]control.Processes{
		"process": process.Local{},
		"systemd": unitProcesses{instance: instance, resources: resources},
	}
}

// fakePostmaster is a shell named postgres that runs in a data directory.
type fakePostmaster struct {
	*testing.T
	control.Processes
	binary, dir, log string
	as               *syscall.Credential
}

func newFakePostmaster(t *testing.T, p control.Processes) fakePostmaster {
	t.Helper()
	if _, unit := p.(unitProcesses); unit {
		if _, err := os.Stat("/run/systemd/private"); err != nil || os.Getuid() != 0 {
			t.Skip("needs root and systemd")
		}
	}
	bin := t.TempDir()
	dir := t.TempDir()
	f := fakePostmaster{
		T: t, Processes: p, binary: filepath.Join(bin, "postgres"), dir: dir, log: filepath.Join(dir, "log"),
	}
	if out, err := exec.Command("cp", "-L", "/bin/sh", f.binary).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if os.Getuid() == 0 {
		const nobody = 65534
		f.as = &syscall.Credential{Uid: nobody, Gid: nobody, Groups: []uint32{nobody}}
		if err := errors.Join(os.Chown(dir, nobody, nobody), os.Chmod(filepath.Dir(dir), 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { _ = p.KillAll(context.Background(), dir) })
	return f
}

var postmasterEnv = []string{"PATH=/usr/bin:/bin", "HOME=/nonexistent", "SAYS=a b$c%d"}

// run starts a script with the data directory in $0.
func (f fakePostmaster) run(script string) (pid int, started uint64) {
	f.Helper()
	args := []string{"-c", script, f.dir}
	pid, started, err := f.Start(f.Context(), f.binary, args, postmasterEnv, f.dir, f.log, f.as)
	if err != nil {
		f.Fatal(err)
	}
	return pid, started
}

const (
	writesPIDFile = `printf '%s\n%s\n0\n5432\n/tmp\n\n0\nready\n' $$ "$0" >"$0/postmaster.pid"; `
	staysUp       = writesPIDFile + `sleep 1000 & wait`
)

func TestProcesses(t *testing.T) {
	for name, p := range processManagers("conform-1") {
		t.Run(name, func(t *testing.T) {
			t.Run("start parameters", func(t *testing.T) { testStartParameters(newFakePostmaster(t, p)) })
			t.Run("identity", func(t *testing.T) { testIdentity(newFakePostmaster(t, p)) })
			t.Run("kill all", func(t *testing.T) { testKillAll(newFakePostmaster(t, p)) })
			t.Run("start failure", func(t *testing.T) { testStartFailure(newFakePostmaster(t, p)) })
			t.Run("outlives daemon", func(t *testing.T) { testOutlivesDaemon(newFakePostmaster(t, p), name) })
		})
	}
}

// The process gets the requested directory, user, arguments and environment, inherits no variables from the
// daemon, and appends to its log.
func testStartParameters(f fakePostmaster) {
	f.Setenv("SECRET", "of the daemon")
	for _, line := range []string{"one", "two"} {
		pid, started := f.run(`echo ` + line + ` "$SAYS" "$SECRET" $HOME $(pwd) $(id -u); echo to the other output >&2`)
		eventually.True(f.T, "exit", func() bool { return !f.Alive(pid, started) })
	}
	uid := os.Getuid()
	if f.as != nil {
		uid = int(f.as.Uid)
	}
	want := ""
	for _, line := range []string{"one", "two"} {
		want += fmt.Sprintf("%s a b$c%%d  /nonexistent %s %d\nto the other output\n", line, f.dir, uid)
	}
	if text, err := os.ReadFile(f.log); err != nil || string(text) != want {
		f.Errorf("log = %q (%v), want %q", text, err, want)
	}
}

func testIdentity(f fakePostmaster) {
	pid, started := f.run(staysUp)
	eventually.True(f.T, "Find to succeed", func() bool {
		found, at, status, running := f.Find(f.dir)
		return running && found == pid && at == started && status == "ready"
	})
	for _, v := range postmasterEnv {
		if !slices.Contains(f.Environment(pid), v) {
			f.Errorf("%q is not in its environment: %q", v, f.Environment(pid))
		}
	}
	if f.Alive(pid, started+1) || !errors.Is(f.Signal(pid, started+1, syscall.SIGKILL), os.ErrProcessDone) {
		f.Error("matched a process with the same PID but another start time")
	}
	if err := f.Signal(pid, started, syscall.SIGSTOP); err != nil {
		f.Fatal(err)
	}
	eventually.True(f.T, "SIGSTOP to take effect", func() bool { return f.Frozen(f.dir) })
	ended := make(chan bool, 1)
	go func() { ended <- f.AwaitExit(f.Context(), pid, started) }()
	if err := f.Signal(pid, started, syscall.SIGKILL); err != nil {
		f.Fatal(err)
	}
	if !<-ended || f.Alive(pid, started) {
		f.Error("exit was not detected")
	}
}

// KillAll leaves no process behind, and the next start can follow immediately.
func testKillAll(f fakePostmaster) {
	for range 5 {
		pid, started := f.run(writesPIDFile + `setsid sleep 1000 & (cd /; exec sleep 1000) & wait`)
		eventually.True(f.T, "child processes", func() bool { return len(childrenOf(pid)) == 2 })
		family := childrenOf(pid)
		if err := f.KillAll(f.Context(), f.dir); err != nil {
			f.Fatal(err)
		}
		for child, at := range family {
			eventually.True(f.T, "children to exit", func() bool { return !f.Alive(child, at) })
		}
		if _, _, _, running := f.Find(f.dir); running || f.Alive(pid, started) {
			f.Error("postmaster found after KillAll")
		}
	}
}

func childrenOf(pid int) map[int]uint64 {
	found := map[int]uint64{}
	out, _ := exec.Command("pgrep", "-P", fmt.Sprint(pid)).Output() // fails when there is none
	for field := range strings.FieldsSeq(string(out)) {
		var child int
		if _, err := fmt.Sscan(field, &child); err == nil {
			found[child] = process.StartTime(child)
		}
	}
	return found
}

func testStartFailure(f fakePostmaster) {
	if _, _, err := f.Start(f.Context(), "/no/such/postgres", nil, nil, f.dir, f.log, f.as); err == nil {
		f.Error("started a binary that does not exist")
	}
	if _, _, err := f.Start(f.Context(), f.binary, nil, nil, f.dir, "/no/such/log", f.as); err == nil {
		f.Error("started without a log")
	}
	for range 20 { // the exit may be reported before the start
		pid, started := f.run(`exit 1`) // like PostgreSQL with an invalid configuration
		eventually.True(f.T, "exit", func() bool { return !f.Alive(pid, started) })
	}
	f.run(staysUp)
}

// PostgreSQL survives when the daemon's whole process group is killed.
func testOutlivesDaemon(f fakePostmaster, name string) {
	daemon := exec.Command(os.Args[0], "-test.run=^TestHelperDaemon$")
	daemon.Env = append(os.Environ(), "PGCTL_TEST_STARTS="+strings.Join([]string{name, f.binary, f.dir, f.log}, "|"))
	daemon.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := daemon.Start(); err != nil {
		f.Fatal(err)
	}
	eventually.True(f.T, "Find to succeed", func() bool { _, _, _, running := f.Find(f.dir); return running })
	if err := syscall.Kill(-daemon.Process.Pid, syscall.SIGKILL); err != nil {
		f.Fatal(err)
	}
	_ = daemon.Wait() // it was killed
	if _, _, _, running := f.Find(f.dir); !running {
		f.Error("postmaster exited with the daemon")
	}
}

// TestHelperDaemon is the subprocess of testOutlivesDaemon.
func TestHelperDaemon(t *testing.T) {
	args := strings.Split(os.Getenv("PGCTL_TEST_STARTS"), "|")
	if len(args) != 4 {
		return // not running as a subprocess
	}
	processes := processManagers("conform-1")[args[0]]
	f := fakePostmaster{T: t, Processes: processes, binary: args[1], dir: args[2], log: args[3]}
	f.run(staysUp)
	<-t.Context().Done() // it is killed
}

// The unit exists only while PostgreSQL runs and cannot be started or stopped manually. Its limits can be
// changed at run time.
func TestUnit(t *testing.T) {
	f := newFakePostmaster(t, processManagers("conform-2")["systemd"])
	unit := systemd.UnitName("conform-2")
	systemctl := func(args ...string) string {
		out, _ := exec.Command("systemctl", args...).CombinedOutput() // callers check the output
		return strings.TrimSpace(string(out))
	}
	is := func(property, want string) {
		t.Helper()
		if got := systemctl("show", "--value", "-p", property, unit); got != want {
			t.Errorf("%s = %q, want %q", property, got, want)
		}
	}
	pid, started := f.run(staysUp)
	is("MainPID", fmt.Sprint(pid))
	is("CPUQuotaPerSecUSec", "1.500000s")
	is("MemoryMax", "infinity")
	resources := model.Resources{MemoryLimit: 1 << 30, CPURequest: 2000}
	if err := systemd.SetLimits(t.Context(), "conform-2", resources); err != nil {
		t.Fatal(err)
	}
	is("CPUQuotaPerSecUSec", "infinity")
	is("MemoryMax", fmt.Sprint(1<<30))
	is("CPUWeight", "200")
	for _, verb := range []string{"stop", "restart"} {
		if got := systemctl(verb, unit); !strings.Contains(got, "refused") || !f.Alive(pid, started) {
			t.Errorf("%s by hand: %s", verb, got)
		}
	}
	if err := f.KillAll(t.Context(), f.dir); err != nil {
		t.Fatal(err)
	}
	eventually.True(f.T, "unit removal", func() bool {
		return systemctl("show", "--value", "-p", "LoadState", unit) == "not-found"
	})
	if got := systemctl("start", unit); !strings.Contains(got, "not found") {
		t.Errorf("started by hand: %s", got)
	}
	for range 100 { // a call right after the D-Bus handshake must not be lost
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		err := systemd.SetLimits(ctx, "conform-2", model.Resources{})
		cancel()
		if model.CodeOf(err) != model.CodeNotFound {
			t.Fatalf("setting limits without a unit: %v", err)
		}
	}
}

// A start that the caller gives up on must not run later. The next one would wait for its unit, even in an election.
func TestStartIsCancelled(t *testing.T) {
	t.Run("queued while the daemon starts or stops", func(t *testing.T) {
		f := newFakePostmaster(t, processManagers("conform-3")["systemd"])
		if exec.Command("systemctl", "cat", "pgctl.service").Run() == nil {
			t.Skip("needs a machine without pgctl.service")
		}
		f.addUnitFile("pgctl.service", "[Service]\nType=oneshot\nExecStart=sleep 1000\n")
		f.systemctl("start", "--no-block", "pgctl.service")
		f.giveUpOnStart()
		f.systemctl("stop", "pgctl.service")
		f.requireNoStart("conform-3")
	})
	t.Run("begun by systemd", func(t *testing.T) {
		f := newFakePostmaster(t, processManagers("conform-4")["systemd"])
		// Stands for the time that a busy host takes to set up the sandbox.
		f.addUnitFile(systemd.UnitName("conform-4")+".d/slow.conf", "[Service]\nExecStartPre=sleep 5\n")
		f.giveUpOnStart()
		f.requireNoStart("conform-4")
	})
}

// A daemon that is killed cannot cancel its start. The next one must get to look at the instance again.
func TestStartOfRunningUnit(t *testing.T) {
	f := newFakePostmaster(t, processManagers("conform-5")["systemd"])
	pid, started := f.run(staysUp)
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	_, _, err := f.Start(ctx, f.binary, []string{"-c", staysUp, f.dir}, postmasterEnv, f.dir, f.log, f.as)
	if model.CodeOf(err) != model.CodeConflict || ctx.Err() != nil || !f.Alive(pid, started) {
		t.Errorf("Start() = %v with context error %v, want a conflict that spares the process", err, ctx.Err())
	}
}

// Each of the first processes of a cluster on a host finds the account missing, and creates it.
func TestUnitsOfNewUserStartTogether(t *testing.T) {
	newFakePostmaster(t, processManagers("conform-6")["systemd"])
	for u := model.FirstOSUser; u < model.FirstOSUser+10; u++ {
		p := systemd.Command{Path: "/bin/true", Dir: "/", Credential: &syscall.Credential{Uid: uint32(u), Gid: uint32(u)}}
		var starts errgroup.Group
		for n := range 4 {
			starts.Go(func() error { return systemd.StartJob(t.Context(), fmt.Sprintf("conform-%d-%d", u, n), p) })
		}
		if err := starts.Wait(); err != nil {
			t.Error(err)
		}
	}
}

func (f fakePostmaster) systemctl(args ...string) {
	f.Helper()
	if out, err := exec.Command("systemctl", args...).CombinedOutput(); err != nil {
		f.Fatalf("systemctl %s: %v: %s", strings.Join(args, " "), err, out)
	}
}

// addUnitFile gives systemd a file until the test ends.
func (f fakePostmaster) addUnitFile(name, text string) {
	f.Helper()
	path := filepath.Join("/run/systemd/system", name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		_ = os.Remove(path) // a reboot removes it too
		f.systemctl("daemon-reload")
	})
	f.systemctl("daemon-reload")
}

func (f fakePostmaster) giveUpOnStart() {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), 2*time.Second)
	defer cancel()
	_, _, err := f.Start(ctx, f.binary, []string{"-c", staysUp, f.dir}, postmasterEnv, f.dir, f.log, f.as)
	if !errors.Is(err, context.DeadlineExceeded) {
		f.Errorf("Start() = %v, want a timeout", err)
	}
}

// requireNoStart checks that the instance's unit goes away without having run, and that it can be started again.
func (f fakePostmaster) requireNoStart(instance string) {
	f.Helper()
	eventually.True(f.T, "unit removal", func() bool {
		out, _ := exec.Command("systemctl", "show", "--value", "-p", "LoadState", systemd.UnitName(instance)).Output()
		return string(out) == "not-found\n"
	})
	if _, err := os.Stat(filepath.Join(f.dir, "postmaster.pid")); err == nil {
		f.Error("cancelled start job ran")
	}
	f.run(staysUp)
}
