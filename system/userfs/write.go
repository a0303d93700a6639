package userfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/durable"
)

// onEntry calls access, which must not follow a link at the path that it gets, as the user.
func (f Files) onEntry(op, path string, access func(pinned string) error) error {
	return f.do(op, path, func() error { return f.pinParent(path, access) })
}

// onEntries is like onEntry for two paths.
func (f Files) onEntries(op, from, to string, access func(from, to string) error) error {
	return f.onEntry(op, from, func(from string) error {
		return f.pinParent(to, func(to string) error { return access(from, to) })
	})
}

// WriteFile atomically creates or replaces a file; see [durable.Options.WriteFunc] for what a failure leaves behind.
func (f Files) WriteFile(path string, data []byte, options durable.Options) error {
	return f.onEntry("write", path, func(path string) error { return options.WriteFile(path, data) })
}

// Mkdir creates a directory that only the user can enter.
func (f Files) Mkdir(path string) error {
	return f.onEntry("mkdir", path, func(path string) error { return os.Mkdir(path, 0o700) })
}

// MkdirWithMode creates a directory with the given permissions, whatever the umask.
func (f Files) MkdirWithMode(path string, mode fs.FileMode) error {
	return f.onEntry("mkdir", path, func(path string) error {
		if err := os.Mkdir(path, mode); err != nil {
			return err
		}

		dir, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
		if err != nil {
			return err
		}
		return errors.Join(dir.Chmod(mode), dir.Close())
	})
}

// Remove removes a file, a link or an empty directory.
func (f Files) Remove(path string) error { return f.onEntry("remove", path, os.Remove) }

// RemoveAll removes path and all that it contains, if it exists. It follows no link at or below path, even one that
// appears meanwhile. Own can therefore remove a directory that it has given to a user, who cannot prevent that.
func (f Files) RemoveAll(path string) error {
	if path == "" { // which filepath.Clean would turn into the working directory
		return nil
	}
	if err := f.onEntry("remove", path, os.RemoveAll); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Rename moves from to to.
func (f Files) Rename(from, to string) error { return f.onEntries("rename", from, to, os.Rename) }

// Link makes to a hard link to from.
func (f Files) Link(from, to string) error { return f.onEntries("link", from, to, os.Link) }

// Symlink makes path a symbolic link to target.
func (f Files) Symlink(target, path string) error {
	return f.onEntry("symlink", path, func(path string) error { return os.Symlink(target, path) })
}

// SyncDirs is [durable.SyncDirs], and stops at the first failure.
func (f Files) SyncDirs(dirs ...string) error {
	sync := func(dir string) error { return durable.SyncDirs(dir) }
	for _, dir := range dirs {
		if err := f.do("sync", dir, func() error { return f.pinDir(dir, sync) }); err != nil {
			return err
		}
	}
	return nil
}

// PinRealPath calls use with a name for an absolute path that nobody can redirect. It is for what only root can do
// below a user's directory. use must not follow a link at that name. It fails if a parent of path is a symbolic link.
func PinRealPath(path string, use func(pinned string) error) error {
	dir, err := openWithoutLinks(filepath.Dir(path), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return &fs.PathError{Op: "open without following links", Path: filepath.Dir(path), Err: err}
	}
	defer func() { _ = unix.Close(dir) }() // only a handle

	pinned := "/proc/self/fd/" + strconv.Itoa(dir) + "/" + filepath.Base(path)
	err = use(pinned)
	if failure, ok := errors.AsType[*fs.PathError](err); ok && failure.Path == pinned {
		failure.Path = path
	}
	return err
}
