package control

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// The probe must allocate new blocks, since overwriting succeeds on a full disk.
func TestProbeDetectsFullDisk(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root, to mount a small file system")
	}
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=128k"); err != nil {
		t.Skipf("needs the right to mount: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	probe := filepath.Join(dir, "probe")
	filler := filepath.Join(dir, "filler")
	for range 2 {
		if err := writeProbeFile(probe); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filler, make([]byte, 256<<10), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	for range 2 {
		if err := writeProbeFile(probe); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("on a full disk: %v", err)
		}
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	if err := writeProbeFile(probe); err != nil {
		t.Errorf("after freeing space: %v", err)
	}
}

// A disk counts as full once a WAL segment no longer fits, and until well more than that is free.
func TestCheckFreeSpace(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root, to mount a small file system")
	}
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=100m"); err != nil {
		t.Skipf("needs the right to mount: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	filler := filepath.Join(dir, "filler")
	for _, c := range []struct {
		left          int64 // MB
		wasFull, full bool
	}{{100, false, false}, {30, false, false}, {10, false, true}, {30, true, true}, {70, true, false}} {
		_ = os.Remove(filler)
		f, err := os.Create(filler)
		if err != nil || syscall.Fallocate(int(f.Fd()), 0, 0, max(1, 100-c.left)<<20) != nil || f.Close() != nil {
			t.Fatal("the file system cannot be filled", err)
		}
		if err := checkFreeSpace(dir, c.wasFull); errors.Is(err, syscall.ENOSPC) != c.full {
			t.Errorf("%d MB free, wasFull %v: got %v", c.left, c.wasFull, err)
		}
	}
}
