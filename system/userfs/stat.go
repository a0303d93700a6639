package userfs

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model/disk"
)

// Stat describes the file to which path leads.
func (f Files) Stat(path string) (fs.FileInfo, error) { return f.stat(path, 0, os.Stat) }

// Lstat is like Stat, but describes a link at path itself.
func (f Files) Lstat(path string) (fs.FileInfo, error) {
	return f.stat(path, unix.O_NOFOLLOW, os.Lstat)
}

// Exists reports whether Lstat succeeds.
func (f Files) Exists(path string) bool {
	_, err := f.Lstat(path)
	return err == nil
}

func (f Files) stat(path string, flags int, byName func(string) (fs.FileInfo, error)) (info fs.FileInfo, err error) {
	if f == Own {
		return byName(path)
	}

	err = f.do("stat", path, func() error {
		fd, err := f.open(path, unix.O_PATH|flags, 0)
		if errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) {
			// A file such as standby.signal must not seem to vanish. At worst, a magic link reveals another's metadata.
			info, err = byName(path)
			return err
		}
		if err != nil {
			return err
		}

		file := os.NewFile(uintptr(fd), path)
		defer file.Close()
		info, err = file.Stat()
		return err
	})
	return info, err
}

// Readlink returns the target of a symbolic link.
func (f Files) Readlink(path string) (target string, err error) {
	err = f.onEntry("readlink", path, func(path string) error {
		target, err = os.Readlink(path)
		return err
	})
	return target, err
}

// RealPath returns path without symbolic links, or unchanged if it leads the user nowhere.
func (f Files) RealPath(path string) string {
	var resolved string
	err := f.do("resolve", path, func() (err error) {
		resolved, err = filepath.EvalSymlinks(path)
		return err
	})
	if err != nil {
		return path
	}
	return resolved
}

// SameFile reports whether both paths lead the user to the same existing file.
func (f Files) SameFile(a, b string) bool {
	first, firstErr := f.Stat(a)
	second, secondErr := f.Stat(b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}

// OnlyRootControls reports whether an absolute path exists, and only root can redirect it or change its entries.
func OnlyRootControls(path string) bool {
	parent := filepath.Dir(path)
	if parent != path && !OnlyRootControls(parent) {
		return false
	}
	info, err := os.Stat(path) // fails for a loop of links
	if err != nil {
		return false
	}

	target, err := os.Readlink(path)
	if err != nil {
		const writableByOthers = 0o022
		return info.Sys().(*syscall.Stat_t).Uid == 0 && info.Mode()&writableByOthers == 0
	}
	if !filepath.IsAbs(target) {
		target = filepath.Join(Own.RealPath(parent), target)
	}
	return OnlyRootControls(filepath.Clean(target))
}

// BirthTime returns when a file was created, or the zero time if that cannot be determined.
func (f Files) BirthTime(path string) time.Time {
	var stat unix.Statx_t
	err := f.onEntry("statx", path, func(path string) error {
		return unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME, &stat)
	})
	if err != nil || stat.Mask&unix.STATX_BTIME == 0 || stat.Btime.Sec == 0 {
		return time.Time{}
	}
	return time.Unix(stat.Btime.Sec, int64(stat.Btime.Nsec))
}

// Space describes a file system, in bytes. Some network file systems report no size; Total is then 0.
type Space struct {
	ID    [2]int32 // f_fsid of statfs(2)
	Total int64    // includes the blocks that are reserved for root
	Used  int64
	Free  int64 // for users other than root

	Inodes, FreeInodes int64 // 0 if the file system has no limit
	InMemory           bool  // it is a tmpfs
	MayCompress        bool  // it is not of a type on which files are known to take their full size
}

// Budget returns the budget of the file system, as if its reserve were complete.
func (s Space) Budget() disk.Budget {
	return disk.Budget{Size: s.Total, Free: s.Free, Inodes: s.Inodes, FreeInodes: s.FreeInodes, InMemory: s.InMemory}
}

// Space returns the size and the free space of the file system that holds dir. After an error, they are 0.
func (f Files) Space(dir string) (Space, error) {
	var stat unix.Statfs_t
	err := f.do("statfs", dir, func() error {
		return f.pinDir(dir, func(dir string) error { return unix.Statfs(dir, &stat) })
	})
	return Space{
		ID:    stat.Fsid.Val,
		Total: int64(stat.Blocks) * stat.Frsize,
		Used:  int64(stat.Blocks-stat.Bfree) * stat.Frsize,
		Free:  int64(stat.Bavail) * stat.Frsize,

		Inodes:     int64(stat.Files),
		FreeInodes: int64(stat.Ffree),
		InMemory:   stat.Type == unix.TMPFS_MAGIC,
		MayCompress: stat.Type != unix.TMPFS_MAGIC && stat.Type != unix.XFS_SUPER_MAGIC &&
			stat.Type != unix.EXT4_SUPER_MAGIC,
	}, err
}

// Device returns the number of the file system to which path leads. It fails like Stat.
func (f Files) Device(path string) (uint64, error) {
	info, err := f.Stat(path)
	if err != nil {
		return 0, err
	}
	return info.Sys().(*syscall.Stat_t).Dev, nil
}

// CanReflink reports whether the file system of a writable directory can share blocks between files.
func (f Files) CanReflink(dir string) bool {
	return f.do("reflink", dir, func() error { return f.pinDir(dir, tryReflink) }) == nil
}

// MayCreateIn fails if the user may not create a file in dir, or if that does not exist. It leaves nothing behind. A
// lack of space is no error, nor is a file system that cannot tell.
func (f Files) MayCreateIn(dir string) error {
	return f.do("create a file in", dir, func() error { return f.pinDir(dir, tryCreate) })
}

func tryCreate(dir string) error {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	switch {
	case err == nil:
		return unix.Close(fd)
	case errors.Is(err, fs.ErrPermission), errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.EROFS):
		return err
	}
	return nil
}

func tryReflink(dir string) error {
	var files [2]int
	for i := range files {
		fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
		if err != nil {
			return err
		}
		defer unix.Close(fd) //nolint:errcheck // it is empty
		files[i] = fd
	}
	return unix.IoctlFileClone(files[0], files[1])
}

// Usage returns the bytes allocated below dir, without its subdirectory skip and without following symbolic links. It
// pauses regularly, so that a million files do not monopolize a core or the disk. It leaves out what it cannot read,
// and fails if that is dir itself or ctx is done.
func (f Files) Usage(ctx context.Context, dir, skip string) (size int64, err error) {
	err = f.Walk(dir, Paced(ctx, func(path string, info fs.FileInfo) error {
		if path == skip && info.IsDir() {
			return fs.SkipDir
		}
		size += Allocated(info)
		return nil
	}))
	if err != nil {
		return 0, err
	}
	return size, nil
}

// Allocated returns the bytes that a file takes on its disk.
func Allocated(info fs.FileInfo) int64 {
	const blockSize = 512 // the unit of st_blocks, whatever the device uses
	return info.Sys().(*syscall.Stat_t).Blocks * blockSize
}

// A Visitor gets a path that is relative to the directory of a Walk, beginning with ".". It returns fs.SkipDir to leave
// out what is below path. It must not use Files.
type Visitor func(path string, info fs.FileInfo) error

// Walk visits everything below dir in no order, without following symbolic links. It leaves out what it cannot read,
// and fails if that is dir itself, or with an error that wraps that of visit.
func (f Files) Walk(dir string, visit Visitor) error {
	return f.do("walk", dir, func() error {
		return f.pinDir(dir, func(dir string) error { return walk(dir, visit) })
	})
}

func walk(dir string, visit Visitor) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	return untrusted.Walk(root, ".", func(path string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		switch {
		case err == nil:
			return visit(path, info)
		case path == ".":
			return err
		}
		return nil // removed meanwhile
	})
}

// Paced returns a Visitor that calls visit, pauses regularly, and fails once ctx is done.
func Paced(ctx context.Context, visit Visitor) Visitor {
	const (
		filesPerPause = 500
		pause         = 20 * time.Millisecond
	)

	files := 0
	return func(path string, info fs.FileInfo) error {
		files++
		if files%filesPerPause == 0 {
			if err := clock.Sleep(ctx, pause); err != nil {
				return err
			}
		}
		return visit(path, info)
	}
}
