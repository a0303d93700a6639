package hosts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// Sizes in bytes. The images are sparse.
const (
	diskSize = 8 << 30
	rootSize = 32 << 30
)

// FileSystem is the type of the data disks. Empty means Ext4.
type FileSystem string

// The supported file systems.
const (
	Ext4 FileSystem = "ext4"
	XFS  FileSystem = "xfs"
)

func (h Host) disk() string        { return h.file("disk") }
func (h Host) filler() string      { return h.disk() + "/.filler" }
func (h Host) inodeFiller() string { return h.disk() + "/.inodes" }

// failureMarker exists while the data disk has failed in a way that only a new mount ends.
func (h Host) failureMarker() string { return h.file("disk-failed") }

func (h Host) diskFailed() bool {
	_, err := os.Stat(h.failureMarker())
	return err == nil
}

// makeDisk creates the image of the host's data disk. XFS gets about 42,000 inodes instead of four million, so that
// ExhaustInodes takes seconds.
func (l *Lab) makeDisk(ctx context.Context, h Host) error {
	return l.dataImage(h).format(ctx, diskSize, "-i", "maxpct=1,size=2048")
}

// Sync makes durable what has been written to the disks of h. A test calls it after preparing a host whose power it
// will cut. It fails if a disk is dead or not mounted.
func (l *Lab) Sync(h Host) error { return errors.Join(h.rootImage().sync(), l.dataImage(h).sync()) }

// FillDisk allocates the free space of the host's data disk except for left bytes. A further call can take more. If an
// allocation fails other than for lack of space, what it has taken stays allocated until FreeDisk.
func (l *Lab) FillDisk(h Host, left int64) error {
	if err := l.dataImage(h).requireMounted(); err != nil {
		return err
	}
	file, err := os.OpenFile(h.filler(), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}

	// Shrink the allocation size until the last block is taken.
	for piece := int64(64 << 20); piece >= 4<<10; {
		switch err := allocate(file, size, piece, left); {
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

// allocate is fallocate(2), but also fails with ENOSPC if fewer than left bytes would remain.
func allocate(file *os.File, offset, length, left int64) error {
	var stat unix.Statfs_t
	if err := unix.Fstatfs(int(file.Fd()), &stat); err != nil {
		return err
	}
	if left > 0 && int64(stat.Bavail)*stat.Bsize-length < left {
		return unix.ENOSPC
	}
	return unix.Fallocate(int(file.Fd()), 0, offset, length)
}

// ExhaustInodes creates empty files on the host's data disk until it has no inode left. They stay until FreeDisk, also
// after a failure.
func (l *Lab) ExhaustInodes(h Host) error {
	if err := l.dataImage(h).requireMounted(); err != nil {
		return err
	}
	if err := os.MkdirAll(h.inodeFiller(), 0o700); err != nil {
		return err
	}

	for n := 0; ; n++ {
		err := unix.Mknod(filepath.Join(h.inodeFiller(), strconv.Itoa(n)), unix.S_IFREG|0o600, 0)
		if errors.Is(err, unix.ENOSPC) {
			return nil
		}
		if err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("use up the inodes of %s: %w", h.disk(), err)
		}
	}
}

// FreeDisk undoes FillDisk and ExhaustInodes. It fails only if their files exist and cannot be removed.
func (l *Lab) FreeDisk(h Host) error {
	return errors.Join(os.RemoveAll(h.filler()), os.RemoveAll(h.inodeFiller()))
}

// KillDisk shuts down the file system of the host's data disk, so that its I/O fails with EIO until the host has been
// powered off. It fails with EINVAL if the disk is not mounted.
func (l *Lab) KillDisk(h Host) error {
	if err := l.dataImage(h).shutDown(); err != nil {
		return err
	}
	return os.WriteFile(h.failureMarker(), nil, 0o644)
}

// MakeDiskReadOnly reports an error to the file system of the host's data disk, so that writes fail with EROFS until
// the host has been powered off. It fails for XFS, which reacts to errors as in KillDisk.
func (l *Lab) MakeDiskReadOnly(ctx context.Context, h Host) error {
	if l.FileSystem == XFS {
		return errors.New("only ext4 becomes read-only while it is in use")
	}
	device, err := l.dataImage(h).loopDevice(ctx)
	if err != nil {
		return err
	}

	if err := os.WriteFile("/sys/fs/ext4/"+device+"/trigger_fs_error", []byte("lab"), 0o200); err != nil {
		return err
	}
	return os.WriteFile(h.failureMarker(), nil, 0o644)
}

// StallDisk blocks all writes to the host's data disk until ResumeDisk is called. It fails with EINVAL if the disk is
// not mounted, and with EBUSY if it is already stalled.
func (l *Lab) StallDisk(h Host) error { return l.dataImage(h).ioctl(fiFreeze, 0) }

// ResumeDisk undoes StallDisk. It fails if the disk is not stalled.
func (l *Lab) ResumeDisk(h Host) error { return l.dataImage(h).ioctl(fiThaw, 0) }

// unstall is like ResumeDisk but succeeds if the disk is not stalled.
func (l *Lab) unstall(h Host) error {
	if h.diskFailed() {
		return nil
	}
	if err := l.dataImage(h).ioctl(fiThaw, 0); err != nil && !errors.Is(err, unix.EINVAL) {
		return err
	}
	return nil
}

// RemountDisk unmounts the data disk of a running host and mounts it again, without its unsynced writes. Like umount,
// it fails if a process has a file open there.
func (l *Lab) RemountDisk(ctx context.Context, h Host) error {
	return l.whileUnmounted(ctx, h, func() error { return nil })
}

// ReplaceDisk is like RemountDisk, but mounts an empty file system. It fails in the same way, or if mkfs does.
func (l *Lab) ReplaceDisk(ctx context.Context, h Host) error {
	return l.whileUnmounted(ctx, h, func() error { return l.makeDisk(ctx, h) })
}

func (l *Lab) whileUnmounted(ctx context.Context, h Host, repair func() error) error {
	if out, err := l.Exec(ctx, h, "umount", dataMount); err != nil {
		return fmt.Errorf("unmount the disk of %s: %w: %s", h.Name, err, out)
	}
	if err := l.detachDisk(ctx, h); err != nil {
		return err
	}
	if err := repair(); err != nil {
		return err
	}
	if err := l.mountDisks(ctx, h); err != nil {
		return err
	}

	device, err := l.dataImage(h).loopDevice(ctx)
	if err != nil {
		return err
	}
	const script = `rm -f /dev/data; mknod /dev/data b $(tr : ' ' </sys/block/$0/dev); mount -o noatime /dev/data $1`
	if out, err := l.Exec(ctx, h, "sh", "-ec", script, device, dataMount); err != nil {
		return fmt.Errorf("mount the disk of %s: %w: %s", h.Name, err, out)
	}
	return nil
}

// detachDisk discards the unsynced writes to the data disk, and waits until its image is no longer in use.
func (l *Lab) detachDisk(ctx context.Context, h Host) error {
	if mounted(h.disk()) && !h.diskFailed() {
		if err := l.KillDisk(h); err != nil {
			return err
		}
	}
	return l.dataImage(h).detach(ctx)
}

// detachDisks is like detachDisk for both disks of a halted host.
func (l *Lab) detachDisks(ctx context.Context, h Host) error {
	root := h.rootImage()
	if mounted(root.dir) { // before the overlay goes, which would sync it
		if err := root.shutDown(); err != nil {
			return err
		}
	}

	if err := l.detachDisk(ctx, h); err != nil {
		return err
	}
	if err := unmountEverywhere(h.Root()); err != nil {
		return err
	}
	return root.detach(ctx)
}
