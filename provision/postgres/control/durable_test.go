package control

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// Names, pledges and marks are written so. The power of a real file system is cut: it takes nothing more to its disk.
func TestWriteDurableSurvivesPowerLoss(t *testing.T) {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	image, dir := t.TempDir()+"/disk", t.TempDir()
	shell := func(script string) error { return exec.Command("sh", "-ec", script, "sh", image, dir).Run() }
	if err := shell(`mkfs.ext4 -q "$1" 16M; mount -o loop "$1" "$2"`); err != nil {
		t.Skipf("no file system can be mounted here: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	root, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(
		WriteDurable(dir+"/names", []byte("kept")),
		unix.IoctlSetPointerInt(int(root.Fd()), shutdown, noLogFlush), root.Close(),
		// A copy, since a mount namespace that somebody has made meanwhile keeps the first one mounted.
		shell(`cp "$1" "$1.after"; umount -l "$2"; mount -o loop "$1.after" "$2"`))
	if err != nil {
		t.Fatal(err)
	}
	if names, err := os.ReadFile(dir + "/names"); string(names) != "kept" {
		t.Errorf("after the power loss: %q, %v", names, err)
	}
}
