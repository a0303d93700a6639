package userfs

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Whatever its file-system IDs, a thread may follow the "magic links" of /proc to the descriptors of its own process,
// and with CAP_SYS_PTRACE to the directories of any other. They skip the permissions of all parent directories, so a
// user's paths are resolved without them. The functions of this file are for use inside Files.do.

// open is open(2) without magic links.
func (f Files) open(path string, flags int, mode fs.FileMode) (fd int, err error) {
	for {
		if f.user == nil {
			fd, err = unix.Open(path, flags|unix.O_CLOEXEC, uint32(mode))
		} else {
			fd, err = openWithoutMagic(path, flags|unix.O_CLOEXEC, uint32(mode))
		}
		if !errors.Is(err, unix.EINTR) {
			return fd, err
		}
	}
}

func openWithoutMagic(path string, flags int, mode uint32) (fd int, err error) {
	how := unix.OpenHow{Flags: uint64(flags), Mode: uint64(mode), Resolve: unix.RESOLVE_NO_MAGICLINKS}
	fd, err = unix.Openat2(unix.AT_FDCWD, path, &how)
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM) { // before Linux 5.6, or in a container that filters it
		return openStepwise(path, flags, mode)
	}
	return fd, err
}

// openStepwise replaces links by their text, and then opens one component after the other without following any.
func openStepwise(path string, flags int, mode uint32) (fd int, err error) {
	last := ""
	if flags&unix.O_NOFOLLOW != 0 {
		path, last = filepath.Split(path)
	}
	path, err = filepath.EvalSymlinks(path)
	if err != nil {
		return -1, err
	}
	path, err = filepath.Abs(filepath.Join(path, last))
	if err != nil {
		return -1, err
	}
	return openWithoutLinks(path, flags, mode)
}

// openWithoutLinks opens an absolute path, and fails if any of its components is a symbolic link.
func openWithoutLinks(path string, flags int, mode uint32) (fd int, err error) {
	const search = unix.O_PATH | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC
	dir, err := unix.Open("/", search, 0)
	if err != nil {
		return -1, err
	}
	defer func() { _ = unix.Close(dir) }() // only a handle

	for name := range strings.FieldsFuncSeq(filepath.Dir(path), func(r rune) bool { return r == '/' }) {
		next, err := unix.Openat(dir, name, search, 0)
		if err != nil {
			return -1, err
		}
		_ = unix.Close(dir)
		dir = next
	}
	return unix.Openat(dir, filepath.Base(path), flags|unix.O_NOFOLLOW, mode)
}

// pinDir calls use with a name for the directory dir that the user can no longer redirect.
func (f Files) pinDir(dir string, use func(pinned string) error) error {
	if f.user == nil {
		return use(dir)
	}

	fd, err := f.open(dir, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }() // only a handle
	return use("/proc/self/fd/" + strconv.Itoa(fd))
}

// pinParent is like pinDir for all but the last component of path, which use must not follow.
func (f Files) pinParent(path string, use func(pinned string) error) error {
	path = filepath.Clean(path)
	return f.pinDir(filepath.Dir(path), func(dir string) error { return use(dir + "/" + filepath.Base(path)) })
}
