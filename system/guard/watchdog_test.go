package guard

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// fakeDevice simulates a watchdog device with a regular file and a fake ioctl.
type fakeDevice struct {
	path     string
	calls    []uint
	shortest int32
	refuses  bool
}

func (d *fakeDevice) ioctl(_ int, request uint, argument *int32) error {
	d.calls = append(d.calls, request)
	if request == unix.WDIOC_SETTIMEOUT {
		*argument = max(*argument, d.shortest)
	}
	if d.refuses {
		return unix.EOPNOTSUPP
	}
	return nil
}

func newDevice(t *testing.T) (*fakeDevice, *Watchdog) {
	t.Helper()
	d := &fakeDevice{path: filepath.Join(t.TempDir(), "watchdog")}
	if err := os.WriteFile(d.path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	w := NewWatchdog(d.path)
	w.ioctl = d.ioctl
	return d, w
}

func (d *fakeDevice) wrote(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(d.path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestWatchdogIsFedWhileArmed(t *testing.T) {
	d, w := newDevice(t)
	w.feed(time.Second, false)
	if w.state() != WatchdogIdle || len(d.calls) != 0 {
		t.Fatalf("device used while no deadline is armed: %v", d.calls)
	}
	for tick := range 25 { // 2.5 s
		w.feed(time.Second+time.Duration(tick)*PollInterval, true)
	}
	want := []uint{unix.WDIOC_SETTIMEOUT, unix.WDIOC_KEEPALIVE, unix.WDIOC_KEEPALIVE, unix.WDIOC_KEEPALIVE}
	if w.state() != WatchdogArmed || d.wrote(t) != "" ||
		len(d.calls) != len(want) || d.calls[0] != want[0] || d.calls[3] != want[3] {
		t.Errorf("state %d, calls %v, written %q", w.state(), d.calls, d.wrote(t))
	}
	w.feed(time.Minute, false)
	if w.state() != WatchdogIdle || d.wrote(t) != "V" {
		t.Errorf("not released: state %d, written %q", w.state(), d.wrote(t))
	}
}

func TestUnusableWatchdog(t *testing.T) {
	d, w := newDevice(t)
	d.shortest = 60 // would reset the host long after a failover
	w.feed(time.Second, true)
	if w.state() != WatchdogMissing || d.wrote(t) != "V" {
		t.Errorf("state %d, written %q", w.state(), d.wrote(t))
	}
	d.shortest = 0
	d.refuses = true
	w.feed(time.Minute, true)
	if w.state() != WatchdogMissing {
		t.Errorf("device that rejects the timeout: state %d", w.state())
	}
	gone := NewWatchdog(filepath.Join(t.TempDir(), "none"))
	gone.feed(time.Second, true)
	if gone.state() != WatchdogMissing {
		t.Errorf("missing device: state %d", gone.state())
	}
	d.refuses = false
	w.feed(2*time.Minute, true)
	if w.state() != WatchdogArmed {
		t.Errorf("tried again: state %d", w.state())
	}
	if NewWatchdog("").state() != WatchdogOff {
		t.Error("unconfigured watchdog is not off")
	}
}

// The guard runs the watchdog while a deadline is armed, reports that to the daemon, and stops it on exit.
func TestGuardFeedsTheWatchdog(t *testing.T) {
	d, w := newDevice(t)
	f := newFixture(t)
	f.guard.options.Watchdog = w
	f.poll(t)
	if err := f.daemon.Arm(instance(t, "aaaaaaaa"), 3, in(time.Hour)); err != nil {
		t.Fatal(err)
	}
	f.poll(t)
	f.poll(t)
	if got := f.daemon.Watchdog(); got != WatchdogArmed {
		t.Errorf("daemon sees state %d", got)
	}
	f.stop()
	if d.wrote(t) != "V" {
		t.Errorf("no magic close on exit: %q", d.wrote(t))
	}
}
