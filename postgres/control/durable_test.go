package control

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// Sync rules, promises and markers depend on durable writes. The test simulates a power loss by shutting down
// an ext4 file system without flushing its journal.
func TestWriteDurableSurvivesPowerLoss(t *testing.T) {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	image := t.TempDir() + "/disk"
	dir := t.TempDir()
	shell := func(script string) error { return exec.Command("sh", "-ec", script, "sh", image, dir).Run() }
	if err := shell(`mkfs.ext4 -q "$1" 16M; mount -o loop "$1" "$2"`); err != nil {
		t.Skipf("cannot mount a file system: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	root, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(
		WriteDurable(dir+"/names", []byte("kept")),
		unix.IoctlSetPointerInt(int(root.Fd()), shutdown, noLogFlush), root.Close(),
		// Mount a copy: a mount namespace created meanwhile may keep the original mounted.
		shell(`cp "$1" "$1.after"; umount -l "$2"; mount -o loop "$1.after" "$2"`))
	if err != nil {
		t.Fatal(err)
	}
	if names, err := os.ReadFile(dir + "/names"); string(names) != "kept" {
		t.Errorf("after the power loss: %q, %v", names, err)
	}
}
