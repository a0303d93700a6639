package guard

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
)

func instance(t *testing.T, incarnation model.Incarnation) Instance {
	return Instance{
		Name: "shop-0", Cluster: "shop", Incarnation: incarnation,
		Directory: t.TempDir(), Postmaster: 1 << 21, Started: 7,
	}
}

func deadlines(t *testing.T, path string) *Deadlines {
	t.Helper()
	d := NewDeadlines(path, boot, uptime)
	t.Cleanup(func() { _ = d.Close() })
	return d
}

func TestDeadlinesMoveForward(t *testing.T) {
	path := filepath.Join(t.TempDir(), "guard")
	d := deadlines(t, path)
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ok(d.Extend("aaaaaaaa", 3, in(time.Hour)))
	ok(d.Disarm("aaaaaaaa"))
	if exists(path) {
		t.Error("file was created before anything was armed")
	}
	first := in(time.Hour)
	ok(d.Arm(instance(t, "aaaaaaaa"), 3, first))
	ok(d.Extend("aaaaaaaa", 3, in(time.Minute)))
	if got := d.Lookup("aaaaaaaa"); !got.Armed || got.Deadline != first || got.Started != 7 {
		t.Errorf("an earlier deadline shortened it: %+v", got)
	}
	second := in(2 * time.Hour)
	ok(d.Extend("aaaaaaaa", 3, second))
	ok(d.Extend("aaaaaaaa", 3, model.Instant{Boot: "another", Up: second.Up + time.Hour}))
	if got := d.Lookup("aaaaaaaa"); got.Deadline != second {
		t.Errorf("%+v is not moved to %+v", got, second)
	}
	ok(d.Arm(instance(t, "bbbbbbbb"), 3, in(-time.Hour)))
	expired := d.Lookup("bbbbbbbb")
	if ok(d.Extend("bbbbbbbb", 3, in(-time.Minute))); d.Lookup("bbbbbbbb") != expired {
		t.Error("a renewal that came too late moved a deadline")
	}
	ok(d.Disarm("aaaaaaaa"))
	ok(d.Extend("aaaaaaaa", 3, in(3*time.Hour)))
	if d.Lookup("aaaaaaaa").Armed {
		t.Error("a renewal armed it again")
	}
	if d.Arm(instance(t, "aaaaaaaa"), 3, model.Instant{Boot: "another", Up: 1}) == nil ||
		d.Arm(Instance{Incarnation: "aaaaaaaa"}, 3, first) == nil ||
		d.Arm(Instance{Incarnation: "invalid", Directory: "/"}, 3, first) == nil {
		t.Error("Arm accepted invalid arguments")
	}
}

// A restarted daemon takes over the deadlines, but two daemons cannot use the file at once.
func TestDeadlinesSurviveDaemonRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "guard")
	first := NewDeadlines(path, boot, uptime)
	if err := first.Arm(instance(t, "aaaaaaaa"), 3, in(time.Hour)); err != nil {
		t.Fatal(err)
	}
	second := deadlines(t, path)
	if err := second.Disarm("aaaaaaaa"); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("two daemons at once: %v", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	until := in(2 * time.Hour)
	if err := second.Extend("aaaaaaaa", 3, until); err != nil || second.Lookup("aaaaaaaa").Deadline != until {
		t.Errorf("%v, %+v", err, second.Lookup("aaaaaaaa"))
	}
}

func TestSlotExhaustion(t *testing.T) {
	d := deadlines(t, filepath.Join(t.TempDir(), "guard"))
	incarnation := func(n int) model.Incarnation {
		return model.Incarnation("aaaaaa" + string(rune('a'+n/26)) + string(rune('a'+n%26)))
	}
	i := instance(t, "")
	for n := range slotCount {
		i.Incarnation = incarnation(n)
		if d.Arm(i, 3, in(time.Hour)) != nil {
			t.Fatal("cannot arm slot", n)
		}
	}
	i.Incarnation = incarnation(slotCount)
	if model.CodeOf(d.Arm(i, 3, in(time.Hour))) != model.CodeUnavailable {
		t.Error("armed more instances than there are slots")
	}
	if err := d.Disarm(incarnation(7)); err != nil {
		t.Fatal(err)
	}
	err := d.Arm(i, 3, in(time.Hour))
	if err != nil || !d.Lookup(i.Incarnation).Armed || d.Lookup(incarnation(7)).Armed || !d.Lookup(incarnation(8)).Armed {
		t.Errorf("disarmed slot was not reused: %v", err)
	}
}

// If the daemon is killed at any byte of a write, readers see either the old or the new record.
func TestTornWrite(t *testing.T) {
	d := deadlines(t, filepath.Join(t.TempDir(), "guard"))
	i := instance(t, "aaaaaaaa")
	if err := d.Arm(i, 3, in(time.Hour)); err != nil {
		t.Fatal(err)
	}
	for round := range 3 { // into an empty record, and over old ones
		before := bytes.Clone(d.file.mapped)
		previous := d.Lookup(i.Incarnation)
		if err := d.Extend(i.Incarnation, 3, in(time.Duration(round+2)*time.Hour)); err != nil {
			t.Fatal(err)
		}
		after := bytes.Clone(d.file.mapped)
		current := d.Lookup(i.Incarnation)
		for cut := 4; cut < recordSize; cut++ {
			which := 0
			if bytes.Equal(before[headerSize:headerSize+recordSize], after[headerSize:headerSize+recordSize]) {
				which = 1
			}
			at := headerSize + which*recordSize
			copy(d.file.mapped, before)
			clear(d.file.mapped[at : at+4]) // the checksum is cleared first and written last
			copy(d.file.mapped[at+4:at+cut], after[at+4:at+cut])
			if got := d.Lookup(i.Incarnation); got != previous {
				t.Fatalf("cut after %d bytes: %+v", cut, got)
			}
		}
		copy(d.file.mapped, after)
		if d.Lookup(i.Incarnation) != current || current == previous {
			t.Fatal("new record was not read")
		}
	}
}

// Write access to the file allows killing any process, so only a private regular file is accepted.
func TestUntrustedFileIsRefused(t *testing.T) {
	for name, corrupt := range map[string]func(path string) error{
		"readable by others": func(path string) error { return os.Chmod(path, 0o644) },
		"a link": func(path string) error {
			if err := os.Rename(path, path+".real"); err != nil {
				return err
			}
			return os.Symlink(path+".real", path)
		},
		"a directory": func(path string) error {
			if err := os.Remove(path); err != nil {
				return err
			}
			return os.Mkdir(path, 0o700)
		},
		"of another user": func(path string) error {
			if os.Getuid() != 0 {
				return os.Chmod(path, 0o666) // chown needs root
			}
			return os.Chown(path, 12345, 12345)
		},
	} {
		path := filepath.Join(t.TempDir(), "guard")
		if err := create(path, boot, os.Link); err != nil {
			t.Fatal(err)
		}
		if err := corrupt(path); err != nil {
			t.Fatal(err)
		}
		if err := deadlines(t, path).CheckAlive(); err == nil || strings.Contains(err.Error(), "no guard has run") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The instance's own cgroup is killed as a whole; a shared cgroup is never used.
func TestControlGroup(t *testing.T) {
	root := unifiedHierarchy()
	group := "/pgctl-guard-test-" + filepath.Base(t.TempDir()) + "/pgctl-postgres@shop-0.service"
	if err := os.MkdirAll(root+group, 0o755); root == "" || err != nil {
		t.Skipf("needs a writable cgroup v2 hierarchy: %v", err)
	}
	t.Cleanup(func() {
		eventually.True(t, "the group is removed", func() bool { return os.Remove(root+group) == nil })
		_ = os.Remove(filepath.Dir(root + group))
	})
	if _, err := os.Stat(root + group + "/cgroup.kill"); err != nil {
		t.Skip("needs cgroup.kill, Linux 5.14")
	}
	s := startPostmaster(t, "shop-0", "aaaaaaaa")
	if cgroupOf(s.Postmaster, "shop-0") != "" {
		t.Error("cgroupOf returned a shared cgroup")
	}
	if err := os.WriteFile(root+group+"/cgroup.procs", []byte(itoa(s.Postmaster)), 0o644); err != nil {
		t.Skipf("cannot move a process into the group: %v", err)
	}
	if got := cgroupOf(s.Postmaster, "shop-0"); got != group || cgroupOf(s.Postmaster, "shop-1") != "" {
		t.Errorf("group %q", got)
	}
	var r record
	copy(r.Cgroup[:], group)
	w := newFixture(t)
	w.guard.killer.killCgroup(&r)
	eventually.True(t, "the postmaster is killed", func() bool { return s.alive() == 3 })
}

func itoa(n int) string { return string(appendNumber(nil, uint64(n))) }

func FuzzRecord(f *testing.F) {
	var good [recordSize]byte
	(&record{Sequence: 1, State: stateArmed, PID: 5}).encode(good[:])
	f.Add(good[:])
	f.Fuzz(func(t *testing.T, b []byte) {
		var place, again, buffer [recordSize]byte
		copy(place[:], b)
		var r record
		if r.decode(place[:], &buffer); !r.valid {
			return
		}
		r.encode(again[:])
		if r.decode(again[:], &buffer); !r.valid {
			t.Error("record does not round-trip")
		}
	})
}

func FuzzStat(f *testing.F) {
	f.Add([]byte("42 (a) b)) S 1 42 42 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 777 1 1"))
	f.Fuzz(func(_ *testing.T, line []byte) { _, _ = parseStat(line) }) // it must not panic
}
