package guard

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
)

const boot = "3f0d6c1e-boot"

func uptime() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		panic(err)
	}
	return time.Duration(now.Nano())
}

func in(d time.Duration) model.Instant { return model.Instant{Boot: boot, Up: uptime() + d} }

// fixture is a deadline file with a daemon and a guard.
type fixture struct {
	path   string
	daemon *Deadlines
	guard  *Guard
	log    strings.Builder
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	w := &fixture{path: filepath.Join(t.TempDir(), "guard")}
	w.daemon = NewDeadlines(w.path, boot, uptime)
	t.Cleanup(func() { _ = w.daemon.Close() })
	w.start(t)
	return w
}

func (w *fixture) start(t *testing.T) {
	t.Helper()
	g, err := New(Options{Path: w.path, Boot: boot, Log: func(line []byte) { w.log.Write(append(line, '\n')) }})
	if err != nil {
		t.Fatal(err)
	}
	w.guard = g
	t.Cleanup(func() {
		if w.guard == g {
			g.close()
		}
	})
}

func (w *fixture) stop() {
	w.guard.close()
	w.guard = nil
}

func (w *fixture) poll(t *testing.T) {
	t.Helper()
	if err := w.guard.poll(); err != nil {
		t.Fatal(err)
	}
}

// fakePostmaster is a shell named postgres that runs in a data directory and has three descendants.
type fakePostmaster struct {
	Instance
	command *exec.Cmd
	family  []int
}

func startPostmaster(t *testing.T, name string, incarnation model.Incarnation) *fakePostmaster {
	t.Helper()
	bin := t.TempDir()
	dir := t.TempDir()
	shell, err := filepath.EvalSymlinks("/bin/sh")
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(bin, "postgres")
	if out, err := exec.Command("cp", shell, binary).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	// Start a session leader with a child outside the data directory, and an orphaned process.
	script := "(cd / && exec setsid sh -c 'sleep 1000 & echo $! >>" + bin + "/pids; wait') & " +
		"echo $! >>" + bin + "/pids;" +
		binary + " -c 'sleep 1001 & echo $! >>" + bin + "/pids' ; wait"
	s := &fakePostmaster{command: exec.Command(binary, "-c", script)}
	s.command.Dir = dir
	s.command.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	if err := s.command.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { _ = s.command.Wait(); close(ended) }()
	t.Cleanup(func() {
		for _, pid := range s.family {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		<-ended
	})
	pid := s.command.Process.Pid
	s.family = []int{pid}
	eventually.True(t, "the children have started", func() bool {
		text, _ := os.ReadFile(bin + "/pids")
		return len(strings.Fields(string(text))) == 3
	})
	text, err := os.ReadFile(bin + "/pids")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range strings.Fields(string(text)) {
		child, err := strconv.Atoi(f)
		if err != nil {
			t.Fatal(err)
		}
		s.family = append(s.family, child)
	}
	s.Instance = Instance{
		Name: name, Cluster: "shop", Incarnation: incarnation,
		Directory: dir, Postmaster: pid, Started: startTime(t, pid),
	}
	return s
}

func startTime(t *testing.T, pid int) uint64 {
	t.Helper()
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	p, ok := parseStat(text)
	if err != nil || !ok {
		t.Fatal(err, string(text))
	}
	return p.started
}

// alive returns the number of running processes, excluding zombies.
func (s *fakePostmaster) alive() (n int) {
	for _, pid := range s.family {
		text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
		if p, ok := parseStat(text); err == nil && ok && !p.dead {
			n++
		}
	}
	return n
}

// awaitKilled polls the guard until all processes of s have exited.
func (w *fixture) awaitKilled(t *testing.T, s *fakePostmaster) {
	t.Helper()
	eventually.True(t, s.Name+" is killed", func() bool {
		w.poll(t)
		return s.alive() == 0
	})
}

func (w *fixture) arm(t *testing.T, s *fakePostmaster, left time.Duration) {
	t.Helper()
	if err := w.daemon.Arm(s.Instance, 3, in(left)); err != nil {
		t.Fatal(err)
	}
}
