// Package volumetest provides real disks for tests of volumes.
package volumetest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/system/volume"
)

// privateMounts is set in the environment of a process whose mounts no other process sees.
const privateMounts = "PGCTL_TEST_PRIVATE_MOUNTS"

// Main runs the tests in a mount namespace of their own, if possible, and returns the exit code. Their mounts then end
// with them, and no other namespace keeps a copy alive.
func Main(m *testing.M) int {
	if os.Getenv(privateMounts) != "" || os.Getuid() != 0 {
		return m.Run()
	}

	cmd := exec.Command("/proc/self/exe", os.Args[1:]...) //nolint:gosec // the test binary, with its own arguments
	cmd.Env = append(os.Environ(), privateMounts+"=1")
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if cmd.Start() != nil {
		return m.Run()
	}
	_ = cmd.Wait() // the exit code tells
	return cmd.ProcessState.ExitCode()
}

// Disk is a file system on a sparse file.
type Disk struct {
	Dir   string // the mount point
	image string
}

// NewDisk mounts a new file system of size bytes. It skips the test if this machine cannot.
func NewDisk(tb testing.TB, size int64) Disk {
	tb.Helper()
	if err := volume.Supported(volume.Loop); err != nil {
		tb.Skip(err)
	}
	if os.Getenv(privateMounts) == "" {
		tb.Skip("needs permission to create a mount namespace")
	}

	dir := tb.TempDir()
	d := Disk{Dir: filepath.Join(dir, "disk"), image: filepath.Join(dir, "disk.img")}
	err := errors.Join(os.Mkdir(d.Dir, 0o755), os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, size))
	if err != nil {
		tb.Fatal(err)
	}
	if _, err := volume.RunDirectly(tb.Context(), "", "mkfs.xfs", "-q", d.image); err != nil {
		tb.Fatal(err)
	}

	if err := d.Mount(tb); err != nil {
		tb.Skipf("needs loop devices and XFS: %v", err)
	}
	tb.Cleanup(func() { _ = unix.Unmount(d.Dir, unix.MNT_DETACH) })
	return d
}

// Mount mounts the disk. It fails if the machine lacks loop devices or XFS.
func (d Disk) Mount(tb testing.TB) error {
	_, err := volume.RunDirectly(tb.Context(), "", "mount", "-o", "loop", d.image, d.Dir)
	return err
}

// DataDir returns a new data directory whose volumes are unmounted when the test ends.
func DataDir(tb testing.TB) string {
	dir := tb.TempDir()
	tb.Cleanup(func() {
		mounts, _ := filepath.Glob(filepath.Join(dir, "volumes", "*"))
		for _, mount := range mounts {
			_ = unix.Unmount(mount, unix.MNT_DETACH) // not all are mounted
		}
	})
	return dir
}

// Allocate gives the file at path size bytes of disk space without writing them. It fails with unix.ENOSPC if they do
// not fit.
func Allocate(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fallocate(int(f.Fd()), 0, 0, size), f.Close())
}
