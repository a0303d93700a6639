package guard

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/eventually"
)

// All processes of an instance are killed at its deadline and not before. Other instances are unaffected.
func TestKillsAtTheDeadline(t *testing.T) {
	w := newFixture(t)
	late := startPostmaster(t, "late-0", "aaaaaaaa")
	healthy := startPostmaster(t, "well-0", "bbbbbbbb")
	quorum := startPostmaster(t, "quorum-0", "cccccccc")
	w.arm(t, late, time.Hour)
	w.arm(t, healthy, time.Hour)
	w.poll(t)
	if err := w.daemon.Extend(late.Incarnation, 4, in(2*time.Hour)); err != nil {
		t.Fatal(err)
	}
	if late.alive() != 4 {
		t.Fatalf("%d of 4 processes alive before the deadline", late.alive())
	}
	w.arm(t, late, -time.Millisecond)
	w.awaitKilled(t, late)
	if healthy.alive() != 4 || quorum.alive() != 4 {
		t.Errorf("other instances were killed: %d and %d of 4 processes alive", healthy.alive(), quorum.alive())
	}
	w.poll(t)
	if slot := w.daemon.Lookup(late.Incarnation); slot.Killed < 4 || !slot.Armed {
		t.Errorf("kill was not recorded: %+v", slot)
	}
	if !strings.Contains(w.log.String(), "late-0 (incarnation aaaaaaaa)") {
		t.Errorf("log = %q", w.log.String())
	}
}

// Backends that outlive their postmaster are killed too.
func TestKillsOrphans(t *testing.T) {
	w := newFixture(t)
	s := startPostmaster(t, "late-0", "aaaaaaaa")
	w.arm(t, s, time.Hour)
	if err := unix.Kill(s.Postmaster, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "the postmaster is gone", func() bool { return s.alive() < 4 })
	other := exec.Command(s.command.Path, "-c", "sleep 1002") // a backend that the postmaster left behind
	other.Dir = s.Directory
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	w.arm(t, s, -time.Millisecond)
	ended := make(chan error, 1)
	go func() { ended <- other.Wait() }()
	eventually.True(t, "the backend is killed", func() bool {
		w.poll(t)
		select {
		case <-ended:
			return true
		default:
			return false
		}
	})
}

// Both the scan and the signal check the start time, so a reused PID is not killed.
func TestRecycledPID(t *testing.T) {
	w := newFixture(t)
	s := startPostmaster(t, "other-0", "bbbbbbbb")
	stale := Instance{
		Name: "shop-0", Incarnation: "aaaaaaaa", Directory: t.TempDir(),
		Postmaster: s.Postmaster, Started: s.Started - 1,
	}
	if err := w.daemon.Arm(stale, 3, in(-time.Second)); err != nil {
		t.Fatal(err)
	}
	w.poll(t)
	if w.guard.killer.kill(victim{int32(s.Postmaster), s.Started - 1}) || s.alive() != 4 {
		t.Error("killed a process with another start time")
	}
	if w.guard.killer.kill(victim{pid: 1 << 21}) {
		t.Error("kill succeeded for a PID that does not exist")
	}
}

func TestInvalidDeadlinesAreIgnored(t *testing.T) {
	for name, corrupt := range map[string]func(t *testing.T, w *fixture, s *fakePostmaster){
		"disarmed": func(t *testing.T, w *fixture, s *fakePostmaster) {
			if err := w.daemon.Disarm(s.Incarnation); err != nil {
				t.Fatal(err)
			}
		},
		"a record of another boot": func(t *testing.T, w *fixture, _ *fakePostmaster) {
			rewrite(t, w, func(r *record) { copy(r.Boot[:], "another-boot-") })
		},
		"a file of another boot": func(t *testing.T, w *fixture, _ *fakePostmaster) {
			edit(t, w.path, 24, "another-boot-")
		},
		"a damaged header": func(t *testing.T, w *fixture, _ *fakePostmaster) { edit(t, w.path, 13, "\xff") },
		"a newer version":  func(t *testing.T, w *fixture, _ *fakePostmaster) { edit(t, w.path, 8, "\x02") },
		"no header":        func(t *testing.T, w *fixture, _ *fakePostmaster) { edit(t, w.path, 0, "x") },
		"damaged records": func(t *testing.T, w *fixture, _ *fakePostmaster) {
			edit(t, w.path, headerSize+24, "\x01")
			edit(t, w.path, headerSize+recordSize+24, "\x01")
		},
		"records of a newer format": func(t *testing.T, w *fixture, _ *fakePostmaster) {
			for which := range 2 {
				edit(t, w.path, int64(headerSize+which*recordSize+4), "\x02")
			}
		},
		"a file that is too short": func(t *testing.T, w *fixture, _ *fakePostmaster) {
			if err := os.Truncate(w.path, headerSize+10); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			s := startPostmaster(t, "shop-0", "aaaaaaaa")
			w.stop() // the guard must not see the slot while it is valid
			w.arm(t, s, -time.Second)
			corrupt(t, w, s)
			w.start(t)
			for range 30 {
				w.poll(t)
			}
			if s.alive() != 4 {
				t.Errorf("instance was killed; log = %q", w.log.String())
			}
		})
	}
}

// edit changes bytes of the file.
func edit(t *testing.T, path string, at int64, bytes string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt([]byte(bytes), at)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// rewrite changes the first slot's newest record, keeping its checksum valid.
func rewrite(t *testing.T, w *fixture, change func(*record)) {
	t.Helper()
	r, state := w.daemon.file.newest(0, &w.daemon.scratch)
	if state != slotValid {
		t.Fatal("slot has no valid record")
	}
	next := *r
	change(&next)
	w.daemon.write(0, next)
}

// A restarted guard resumes from the file, but two guards cannot use it at once.
func TestRestart(t *testing.T) {
	w := newFixture(t)
	s := startPostmaster(t, "shop-0", "aaaaaaaa")
	w.arm(t, s, time.Hour)
	w.poll(t)
	second, err := New(w.guard.options)
	if err != nil {
		t.Fatal(err)
	}
	if err := second.Run(t.Context()); !errors.Is(err, errLocked) {
		t.Errorf("a second guard of the host: %v", err)
	}
	w.stop()
	if s.alive() != 4 {
		t.Fatal("stopping the guard touched the instance")
	}
	w.arm(t, s, -time.Millisecond) // while no guard runs
	w.start(t)
	w.awaitKilled(t, s)
}

// If the file is lost, a deadline stays in effect until a new file mentions its incarnation.
func TestDeadlinesSurviveFileLoss(t *testing.T) {
	for name, corrupt := range map[string]func(path string) error{
		"removed":   os.Remove,
		"cut short": func(path string) error { return os.Truncate(path, 100) },
		"renamed":   func(path string) error { return os.Rename(path, path+".old") },
		"replaced":  func(path string) error { return create(path, boot, os.Rename) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			late := startPostmaster(t, "late-0", "aaaaaaaa")
			healthy := startPostmaster(t, "well-0", "bbbbbbbb")
			w.arm(t, late, 300*time.Millisecond)
			w.arm(t, healthy, 300*time.Millisecond)
			w.poll(t)
			if err := corrupt(w.path); err != nil {
				t.Fatal(err)
			}
			w.poll(t)
			w.guard.reopenAt = 0
			w.arm(t, healthy, time.Hour) // recreates the file
			w.poll(t)
			w.awaitKilled(t, late)
			if healthy.alive() != 4 {
				t.Error("rearmed instance was killed")
			}
		})
	}
}

// The guard survives the SIGBUS from reading a mapped file that was truncated.
func TestFault(t *testing.T) {
	w := newFixture(t)
	w.poll(t)
	if err := os.Truncate(w.path, 0); err != nil {
		t.Fatal(err)
	}
	if err := create(w.path, boot, os.Rename); err != nil {
		t.Fatal(err)
	}
	good, err := openFile(w.path, boot, daemonLock)
	if err != nil {
		t.Fatal(err)
	}
	w.guard.file.device, w.guard.file.ino = good.device, good.ino // as if truncated just after the check
	w.poll(t)
	if w.guard.file != nil {
		t.Error("truncated file is still mapped")
	}
	w.guard.reopenAt = 0
	w.poll(t)
	good.close()
	if err := w.daemon.CheckAlive(); err != nil {
		t.Errorf("after a new file was made: %v", err)
	}
}

// The loop does not allocate, whether deadlines are pending, expired or being enforced.
func TestNoAllocation(t *testing.T) {
	w := newFixture(t)
	w.guard.options.Log = func([]byte) {}
	s := startPostmaster(t, "shop-0", "aaaaaaaa")
	gone := s.Instance
	gone.Incarnation = "bbbbbbbb"
	gone.Directory = t.TempDir()
	gone.Postmaster = 0
	w.arm(t, s, time.Hour)
	if err := w.daemon.Arm(gone, 3, in(-time.Second)); err != nil {
		t.Fatal(err)
	}
	w.poll(t)
	if n := testing.AllocsPerRun(50, func() {
		w.poll(t)
		for i := range w.guard.slots {
			w.guard.slots[i].nextScan = 0 // force a scan
		}
	}); n != 0 {
		t.Errorf("%v allocations per poll", n)
	}
	w.guard.killer.signal = 0 // keep the processes alive for repeated runs
	state := &slotWatch{record: w.guard.slots[0].record, known: true}
	if n := testing.AllocsPerRun(20, func() {
		state.Deadline = 0
		state.done = false
		state.killed = 0
		w.guard.enforce(state, 0, uptime())
	}); n != 0 || state.killed != 4 {
		t.Errorf("%v allocations while it kills %d processes", n, state.killed)
	}
}

func TestRunStopsOnCancel(t *testing.T) {
	w := newFixture(t)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- w.guard.Run(ctx) }()
	eventually.True(t, "a heartbeat arrives", func() bool { return w.daemon.CheckAlive() == nil })
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	w.guard = nil
	eventually.True(t, "the heartbeat times out", func() bool { return w.daemon.CheckAlive() != nil })
}

func TestArmingWakesAnIdleGuard(t *testing.T) {
	w := newFixture(t)
	postmaster := startPostmaster(t, "shop-0", "aaaaaaaa")
	if w.poll(t); !w.guard.idle() {
		t.Fatal("the guard is not idle without deadlines")
	}
	woken := make(chan bool, 1)
	go func() { woken <- w.guard.file.awaitArming(w.guard.armCount, time.Hour) }()
	time.Sleep(PollInterval) // either order must work; this makes the harder one likely
	if err := w.daemon.Arm(postmaster.Instance, 1, in(time.Hour)); err != nil {
		t.Fatal(err)
	}
	select {
	case ok := <-woken:
		if w.poll(t); !ok || w.guard.idle() {
			t.Errorf("awaitArming = %t, idle = %t with an armed deadline", ok, w.guard.idle())
		}
	case <-time.After(time.Minute):
		t.Fatal("arming did not wake the guard")
	}
}
