package hosts

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

const diskSize = 8 << 30 // of a sparse file

// From linux/fs.h; x/sys has no names for them.
const (
	fiFreeze   = 0xc0045877
	fiThaw     = 0xc0045878
	fsShutdown = 0x8004587d
	noLogFlush = 2
)

func (h Host) disk() string   { return h.file("disk") }
func (h Host) filler() string { return h.disk() + "/.filler" }

// makeDisk makes a host's file system in a file.
func (h Host) makeDisk(ctx context.Context) error {
	image := h.file("disk.img")
	file, err := os.Create(image)
	if err != nil {
		return err
	}
	if err := errors.Join(file.Truncate(diskSize), file.Close()); err != nil {
		return err
	}
	_, err = run(ctx, "mkfs.ext4", "-q", "-m", "0", "-E", "lazy_itable_init=1,lazy_journal_init=1,nodiscard", image)
	return err
}

// FillDisk leaves no block free on a host's disk.
func (l *Lab) FillDisk(h Host) error {
	file, err := os.OpenFile(h.filler(), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	var size int64
	// Ever smaller pieces, so that the last free block is found.
	for piece := int64(64 << 20); piece >= 4<<10; {
		switch err := unix.Fallocate(int(file.Fd()), 0, size, piece); {
		case err == nil:
			size += piece
		case errors.Is(err, unix.ENOSPC):
			piece /= 4
		case !errors.Is(err, unix.EINTR):
			return fmt.Errorf("fill %s: %w", h.disk(), err)
		}
	}
	return nil
}

// FreeDisk takes away what FillDisk wrote.
func (l *Lab) FreeDisk(h Host) error {
	if err := os.Remove(h.filler()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// StallDisk lets every write to a host's disk wait until FlowDisk.
func (l *Lab) StallDisk(h Host) error { return h.ioctl(fiFreeze, 0) }

// FlowDisk ends a stall.
func (l *Lab) FlowDisk(h Host) error { return h.ioctl(fiThaw, 0) }

// unstall ends a stall if there is one.
func (l *Lab) unstall(h Host) error {
	if err := h.ioctl(fiThaw, 0); err != nil && !errors.Is(err, unix.EINVAL) {
		return err
	}
	return nil
}

// dropCache leaves of a dead host's disk only what had reached it, and mounts that again.
func (l *Lab) dropCache(ctx context.Context, h Host) error {
	if err := h.ioctl(fsShutdown, noLogFlush); err != nil {
		return err
	}
	// Removing the folder unmounts it in every namespace.
	if err := errors.Join(unix.Unmount(h.disk(), unix.MNT_DETACH), os.Remove(h.disk()), os.Mkdir(h.disk(), 0o755)); err != nil {
		return err
	}
	err := await(ctx, killTimeout, "the disk of "+h.Name+" is still in use", func() bool {
		devices, err := run(ctx, "losetup", "--associated", h.file("disk.img"))
		return err == nil && devices == ""
	})
	if err != nil {
		return err
	}
	return l.mountDisk(ctx, h)
}

func (h Host) ioctl(request uint, flags int) error {
	dir, err := os.Open(h.disk())
	if err != nil {
		return err
	}
	defer dir.Close()
	var own, parent unix.Stat_t
	if err := errors.Join(unix.Fstat(int(dir.Fd()), &own), unix.Stat(h.dir, &parent)); err != nil || own.Dev == parent.Dev {
		return fmt.Errorf("%s is not mounted, and the machine's own file system is left alone: %w", h.disk(), errors.Join(err, unix.EINVAL))
	}
	if err := unix.IoctlSetPointerInt(int(dir.Fd()), request, flags); err != nil {
		return fmt.Errorf("%s: %w", h.disk(), err)
	}
	return nil
}
