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

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
	"github.com/pgctl/pgctl/provision/process"
	"github.com/pgctl/pgctl/provision/systemd"
)

// The ways in which servers are started, for one conformance suite. Where systemd does not run this machine its half is
// skipped; lab/scenario runs this very test on a host that it does run.
func startersOf(instance string) map[string]control.Processes {
	return map[string]control.Processes{
		"process": process.Local{},
		"systemd": unitProcesses{instance: instance, resources: func() model.Resources { return model.Resources{CPULimit: 1500} }},
	}
}

// fakeServer is a shell under the name of a postmaster, with its folder as the data directory.
type fakeServer struct {
	*testing.T
	control.Processes
	program, dir, log string
	as                *syscall.Credential
}

func newFakeServer(t *testing.T, p control.Processes) fakeServer {
	t.Helper()
	if _, unit := p.(unitProcesses); unit {
		if _, err := os.Stat("/run/systemd/private"); err != nil || os.Getuid() != 0 {
			t.Skip("needs root, and systemd to run this machine")
		}
	}
	bin, dir := t.TempDir(), t.TempDir()
	f := fakeServer{T: t, Processes: p, program: filepath.Join(bin, "postgres"), dir: dir, log: filepath.Join(bin, "log")}
	if out, err := exec.Command("cp", "-L", "/bin/sh", f.program).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if os.Getuid() == 0 {
		const nobody = 65534
		f.as = &syscall.Credential{Uid: nobody, Gid: nobody, Groups: []uint32{nobody}}
		if err := errors.Join(os.Chown(dir, nobody, nobody), os.Chmod(filepath.Dir(dir), 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { _ = p.KillAll(context.Background(), dir) }) // nothing is left of a test that passed
	return f
}

var serverEnvironment = []string{"PATH=/usr/bin:/bin", "HOME=/nonexistent", "SAYS=a b$c%d"}

// run starts a script, which finds its folder in $0.
func (f fakeServer) run(script string) (pid int, started uint64) {
	f.Helper()
	pid, started, err := f.Start(f.Context(), f.program, []string{"-c", script, f.dir}, serverEnvironment, f.dir, f.log, f.as)
	if err != nil {
		f.Fatal(err)
	}
	return pid, started
}

func (f fakeServer) eventually(what string, done func() bool) {
	f.Helper()
	for deadline := time.Now().Add(20 * time.Second); !done(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			f.Fatalf("never: %s", what)
		}
	}
}

const (
	writesPIDFile = `printf '%s\n%s\n0\n5432\n/tmp\n\n0\nready\n' $$ "$0" >"$0/postmaster.pid"; `
	staysUp       = writesPIDFile + `sleep 1000 & wait`
)

func TestProcesses(t *testing.T) {
	for name, p := range startersOf("conform-1") {
		t.Run(name, func(t *testing.T) {
			t.Run("what it is given", func(t *testing.T) { testGiven(newFakeServer(t, p)) })
			t.Run("found, and named by its start", func(t *testing.T) { testNamed(newFakeServer(t, p)) })
			t.Run("killed with all that it started", func(t *testing.T) { testKilled(newFakeServer(t, p)) })
			t.Run("what does not start", func(t *testing.T) { testFails(newFakeServer(t, p)) })
			t.Run("outlives who started it", func(t *testing.T) { testOutlives(newFakeServer(t, p), name) })
		})
	}
}

// testGiven: folder, user, arguments and environment are those that were asked for, nothing of the daemon's own is among
// them, and the log goes on where it was.
func testGiven(f fakeServer) {
	f.Setenv("SECRET", "of the daemon")
	for _, line := range []string{"one", "two"} {
		pid, started := f.run(`echo ` + line + ` "$SAYS" "$SECRET" $HOME $(pwd) $(id -u); echo to the other output >&2`)
		f.eventually("its end", func() bool { return !f.Alive(pid, started) })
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
		f.Errorf("the log has %q (%v)\ninstead of %q", text, err, want)
	}
}

func testNamed(f fakeServer) {
	pid, started := f.run(staysUp)
	f.eventually("being found", func() bool {
		found, at, status, running := f.Find(f.dir)
		return running && found == pid && at == started && status == "ready"
	})
	for _, v := range serverEnvironment {
		if !slices.Contains(f.Environment(pid), v) {
			f.Errorf("%q is not in its environment: %q", v, f.Environment(pid))
		}
	}
	if f.Alive(pid, started+1) || !errors.Is(f.Signal(pid, started+1, syscall.SIGKILL), os.ErrProcessDone) {
		f.Error("a process with the same pid and another start is taken for it")
	}
	if err := f.Signal(pid, started, syscall.SIGSTOP); err != nil {
		f.Fatal(err)
	}
	f.eventually("standing still", func() bool { return f.Frozen(f.dir) })
	ended := make(chan bool, 1)
	go func() { ended <- f.AwaitEnd(f.Context(), pid, started) }()
	if err := f.Signal(pid, started, syscall.SIGKILL); err != nil {
		f.Fatal(err)
	}
	if !<-ended || f.Alive(pid, started) {
		f.Error("its end was not seen")
	}
}

// testKilled: nothing of a server is left, and the next one can be started at once.
func testKilled(f fakeServer) {
	for range 5 {
		pid, started := f.run(writesPIDFile + `setsid sleep 1000 & (cd /; exec sleep 1000) & wait`)
		f.eventually("all of its processes", func() bool { return len(childrenOf(pid)) == 2 })
		family := childrenOf(pid)
		if err := f.KillAll(f.Context(), f.dir); err != nil {
			f.Fatal(err)
		}
		for child, at := range family {
			f.eventually("the end of what it started", func() bool { return !f.Alive(child, at) })
		}
		if _, _, _, running := f.Find(f.dir); running || f.Alive(pid, started) {
			f.Error("it is found after its end")
		}
	}
}

func childrenOf(pid int) map[int]uint64 {
	found := map[int]uint64{}
	out, _ := exec.Command("pgrep", "-P", fmt.Sprint(pid)).Output() // fails when there is none
	for field := range strings.FieldsSeq(string(out)) {
		var child int
		if _, err := fmt.Sscan(field, &child); err == nil {
			found[child] = process.Started(child)
		}
	}
	return found
}

func testFails(f fakeServer) {
	if _, _, err := f.Start(f.Context(), "/no/such/postgres", nil, nil, f.dir, f.log, f.as); err == nil {
		f.Error("a program that is not there was started")
	}
	if _, _, err := f.Start(f.Context(), f.program, nil, nil, f.dir, "/no/such/log", f.as); err == nil {
		f.Error("started without a log")
	}
	for range 20 { // who starts it may hear of its end before its start
		pid, started := f.run(`exit 1`) // as a server does whose configuration is wrong
		f.eventually("its end", func() bool { return !f.Alive(pid, started) })
	}
	f.run(staysUp)
}

// testOutlives kills the daemon that started it, and everything of its session.
func testOutlives(f fakeServer, name string) {
	daemon := exec.Command(os.Args[0], "-test.run=^TestStarts$")
	daemon.Env = append(os.Environ(), "PGCTL_TEST_STARTS="+strings.Join([]string{name, f.program, f.dir, f.log}, "|"))
	daemon.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := daemon.Start(); err != nil {
		f.Fatal(err)
	}
	f.eventually("being found", func() bool { _, _, _, running := f.Find(f.dir); return running })
	if err := syscall.Kill(-daemon.Process.Pid, syscall.SIGKILL); err != nil {
		f.Fatal(err)
	}
	_ = daemon.Wait() // it was killed
	if _, _, _, running := f.Find(f.dir); !running {
		f.Error("it ended with who started it")
	}
}

// TestStarts is the daemon of testOutlives.
func TestStarts(t *testing.T) {
	asked := strings.Split(os.Getenv("PGCTL_TEST_STARTS"), "|")
	if len(asked) != 4 {
		return // it is no test of its own
	}
	f := fakeServer{T: t, Processes: startersOf("conform-1")[asked[0]], program: asked[1], dir: asked[2], log: asked[3]}
	f.run(staysUp)
	<-t.Context().Done() // it is killed
}

// TestUnit: a server's unit is there as long as the server, and nobody but pgctl starts or ends it: neither a boot nor a
// person. What it may use can be changed meanwhile.
func TestUnit(t *testing.T) {
	f := newFakeServer(t, startersOf("conform-2")["systemd"])
	unit := systemd.Name("conform-2")
	systemctl := func(args ...string) string {
		out, _ := exec.Command("systemctl", args...).CombinedOutput() // what it says is looked at
		return strings.TrimSpace(string(out))
	}
	is := func(property, want string) {
		t.Helper()
		if got := systemctl("show", "--value", "-p", property, unit); got != want {
			t.Errorf("%s is %q instead of %q", property, got, want)
		}
	}
	pid, started := f.run(staysUp)
	is("MainPID", fmt.Sprint(pid))
	is("CPUQuotaPerSecUSec", "1.500000s")
	is("MemoryMax", "infinity")
	if err := systemd.Limit(t.Context(), "conform-2", model.Resources{MemoryLimit: 1 << 30, CPURequest: 2000}); err != nil {
		t.Fatal(err)
	}
	is("CPUQuotaPerSecUSec", "infinity")
	is("MemoryMax", fmt.Sprint(1<<30))
	is("CPUWeight", "200")
	for _, verb := range []string{"stop", "restart"} {
		if said := systemctl(verb, unit); !strings.Contains(said, "refused") || !f.Alive(pid, started) {
			t.Errorf("%s by hand: %s", verb, said)
		}
	}
	if err := f.KillAll(t.Context(), f.dir); err != nil {
		t.Fatal(err)
	}
	f.eventually("the end of the unit", func() bool { return systemctl("show", "--value", "-p", "LoadState", unit) == "not-found" })
	if said := systemctl("start", unit); !strings.Contains(said, "not found") {
		t.Errorf("started by hand: %s", said)
	}
	for range 100 { // systemd answers everybody, however quick
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		err := systemd.Limit(ctx, "conform-2", model.Resources{})
		cancel()
		if model.CodeOf(err) != model.CodeNotFound {
			t.Fatalf("limits of what does not run: %v", err)
		}
	}
}

// TestStartIsTakenBack: while the daemon's own unit is being started or stopped, a server waits for that. When whoever
// asked for the server is gone by then, it does not start any more.
func TestStartIsTakenBack(t *testing.T) {
	f := newFakeServer(t, startersOf("conform-3")["systemd"])
	const daemon = "/run/systemd/system/pgctl.service"
	systemctl := func(args ...string) {
		t.Helper()
		if out, err := exec.Command("systemctl", args...).CombinedOutput(); err != nil {
			t.Fatalf("systemctl %s: %v: %s", strings.Join(args, " "), err, out)
		}
	}
	if exec.Command("systemctl", "cat", "pgctl.service").Run() == nil {
		t.Skip("needs a machine without pgctl.service")
	}
	if err := os.WriteFile(daemon, []byte("[Service]\nType=oneshot\nExecStart=sleep 1000\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	defer systemctl("daemon-reload")
	defer os.Remove(daemon)
	systemctl("daemon-reload")
	systemctl("start", "--no-block", "pgctl.service")
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, _, err := f.Start(ctx, f.program, []string{"-c", staysUp, f.dir}, serverEnvironment, f.dir, f.log, f.as); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("it did not wait: %v", err)
	}
	systemctl("stop", "pgctl.service")
	f.eventually("the end of the unit", func() bool {
		return exec.Command("systemctl", "cat", systemd.Name("conform-3")).Run() != nil
	})
	if _, err := os.Stat(filepath.Join(f.dir, "postmaster.pid")); err == nil {
		f.Error("it started although nobody waited for it")
	}
	f.run(staysUp)
}
