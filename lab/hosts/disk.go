package hosts

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

const diskSize = 8 << 30 // bytes; the image is sparse

// Constants from linux/fs.h that x/sys does not define.
const (
	fiFreeze   = 0xc0045877
	fiThaw     = 0xc0045878
	fsShutdown = 0x8004587d
	noLogFlush = 2
)

func (h Host) disk() string   { return h.file("disk") }
func (h Host) filler() string { return h.disk() + "/.filler" }

// makeDisk creates the ext4 image of the host's data disk.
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

// FillDisk allocates all free space on the host's data disk. If an allocation fails other than for lack of space, what
// it has taken stays allocated until FreeDisk.
func (l *Lab) FillDisk(h Host) error {
	file, err := os.OpenFile(h.filler(), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()

	var size int64
	// Shrink the allocation size until the last block is taken.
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

// FreeDisk releases the space allocated by FillDisk. It fails only if the filler file exists and cannot be removed.
func (l *Lab) FreeDisk(h Host) error {
	if err := os.Remove(h.filler()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// StallDisk blocks all writes to the host's data disk until ResumeDisk is called. It fails with EINVAL if the disk is
// not mounted, and with EBUSY if it is already stalled.
func (l *Lab) StallDisk(h Host) error { return h.ioctl(fiFreeze, 0) }

// ResumeDisk undoes StallDisk. It fails if the disk is not stalled.
func (l *Lab) ResumeDisk(h Host) error { return h.ioctl(fiThaw, 0) }

// unstall is like ResumeDisk but succeeds if the disk is not stalled.
func (l *Lab) unstall(h Host) error {
	if err := h.ioctl(fiThaw, 0); err != nil && !errors.Is(err, unix.EINVAL) {
		return err
	}
	return nil
}

// dropCache discards the unsynced writes of a halted host and remounts its data disk.
func (l *Lab) dropCache(ctx context.Context, h Host) error {
	if err := h.ioctl(fsShutdown, noLogFlush); err != nil {
		return err
	}

	// Removing the mount point unmounts it in every namespace.
	err := errors.Join(unix.Unmount(h.disk(), unix.MNT_DETACH), os.Remove(h.disk()), os.Mkdir(h.disk(), 0o755))
	if err != nil {
		return err
	}
	err = await(ctx, killTimeout, "the disk of "+h.Name+" is still in use", func() bool {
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
	err = errors.Join(unix.Fstat(int(dir.Fd()), &own), unix.Stat(h.dir, &parent))
	if err != nil || own.Dev == parent.Dev {
		return fmt.Errorf("%s is not mounted; refusing to act on the parent file system: %w",
			h.disk(), errors.Join(err, unix.EINVAL))
	}

	if err := unix.IoctlSetPointerInt(int(dir.Fd()), request, flags); err != nil {
		return fmt.Errorf("%s: %w", h.disk(), err)
	}
	return nil
}
