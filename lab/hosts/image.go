package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Constants from linux/fs.h that x/sys does not define.
const (
	fiFreeze   = 0xc0045877
	fiThaw     = 0xc0045878
	fsShutdown = 0x8004587d
	noLogFlush = 2
)

// image is a disk of a host: a file system in a sparse file.
type image struct {
	file       string
	dir        string // mount point on the machine
	fileSystem FileSystem
}

// rootImage has what h has changed in the root file system that all hosts share.
func (h Host) rootImage() image {
	return image{file: h.file("root.img"), dir: h.file("changes"), fileSystem: XFS}
}

func (l *Lab) dataImage(h Host) image {
	return image{file: h.file("disk.img"), dir: h.disk(), fileSystem: l.FileSystem}
}

func (l *Lab) images(h Host) []image { return []image{h.rootImage(), l.dataImage(h)} }

// format creates an empty file system of size bytes.
func (i image) format(ctx context.Context, size int64, xfsOptions ...string) error {
	file, err := os.Create(i.file)
	if err != nil {
		return err
	}
	if err := errors.Join(file.Truncate(size), file.Close()); err != nil {
		return err
	}

	switch i.fileSystem {
	case XFS:
		_, err = run(ctx, "mkfs.xfs", append([]string{"-q", "-K", i.file}, xfsOptions...)...)
	case Ext4, "":
		_, err = run(ctx, "mkfs.ext4", "-q", "-m", "0", "-E", "lazy_itable_init=1,lazy_journal_init=1,nodiscard", i.file)
	default:
		err = fmt.Errorf("unknown file system %q: use %s or %s", i.fileSystem, Ext4, XFS)
	}
	return err
}

// mount mounts the image without barriers, like a disk with a battery-backed cache. An append with fsync then takes
// 0.2 to 0.3 ms, as on the machine itself. With barriers it takes 1.1 ms, and each host waits for the syncs of all
// others.
func (i image) mount(ctx context.Context) error {
	options := "loop,noatime,nouuid" // a clone has the UUID of its original
	if i.fileSystem != XFS {
		// noinit_itable: the image already reads as zeros, and clearing inode tables would delay commits.
		options = "loop,noatime,noinit_itable,nobarrier,errors=remount-ro"
	}
	if _, err := run(ctx, "mount", "-o", options, i.file, i.dir); err != nil {
		return err
	}
	return i.setWriteCache(ctx, "write through")
}

// setWriteCache tells the kernel whether the loop device under XFS, which has no option nobarrier, needs flushes. The
// setting would outlast the mount, so it must return to "write back" before that ends.
func (i image) setWriteCache(ctx context.Context, mode string) error {
	if i.fileSystem != XFS || !mounted(i.dir) {
		return nil
	}
	device, err := i.loopDevice(ctx)
	if err != nil {
		return err
	}
	return os.WriteFile("/sys/block/"+device+"/queue/write_cache", []byte(mode), 0o644)
}

// loopDevice returns the name of the image's device, such as loop3, or "" if the image is not in use.
func (i image) loopDevice(ctx context.Context) (string, error) {
	out, err := run(ctx, "losetup", "--noheadings", "--output=NAME", "--associated", i.file)
	return strings.TrimPrefix(strings.TrimSpace(out), "/dev/"), err
}

// requireMounted keeps a fault from hitting the machine's own file system.
func (i image) requireMounted() error {
	if !mounted(i.dir) {
		return fmt.Errorf("%s is not mounted; refusing to act on the parent file system: %w", i.dir, unix.EINVAL)
	}
	return nil
}

// control calls do with a descriptor of the mounted file system.
func (i image) control(do func(fd int) error) error {
	if err := i.requireMounted(); err != nil {
		return err
	}
	dir, err := os.Open(i.dir)
	if err != nil {
		return err
	}
	defer dir.Close()

	if err := do(int(dir.Fd())); err != nil {
		return fmt.Errorf("%s: %w", i.dir, err)
	}
	return nil
}

func (i image) ioctl(request uint, flags int) error {
	return i.control(func(fd int) error { return unix.IoctlSetPointerInt(fd, request, flags) })
}

func (i image) sync() error { return i.control(unix.Syncfs) }

// shutDown discards the unsynced writes, and makes all further I/O fail.
func (i image) shutDown() error { return i.ioctl(fsShutdown, noLogFlush) }

// detach unmounts the image, and waits until it is no longer in use.
func (i image) detach(ctx context.Context) error {
	if err := i.setWriteCache(ctx, "write back"); err != nil {
		return err
	}
	if err := unmountEverywhere(i.dir); err != nil {
		return err
	}

	return await(ctx, killTimeout, i.file+" is still in use", func() bool {
		device, err := i.loopDevice(ctx)
		return err == nil && device == ""
	})
}

// unmountEverywhere unmounts dir in every mount namespace, by removing the mount point for a moment.
func unmountEverywhere(dir string) error {
	if !mounted(dir) {
		return nil
	}
	return errors.Join(unix.Unmount(dir, unix.MNT_DETACH), os.Remove(dir), os.Mkdir(dir, 0o755))
}

// mounted reports whether dir is on a different device than its parent.
func mounted(dir string) bool {
	var here, parent unix.Stat_t
	if err := unix.Stat(dir, &here); err != nil {
		return errors.Is(err, unix.EIO) // XFS after a shutdown
	}
	return unix.Stat(filepath.Dir(dir), &parent) == nil && here.Dev != parent.Dev
}
