package userfs

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/durable"
)

// Give durably makes to the owner of what the user from has at and below dir. It needs root, and can be repeated.
//
// The path dir is resolved with the permissions of f, and no link below it is followed. Unless f is Own, another user
// may have chosen dir, so Give then enters only directories of the two owners.
func (f Files) Give(dir string, from int, to durable.Owner) error {
	var fd int
	err := f.do("open", dir, func() (err error) {
		fd, err = f.open(dir, unix.O_PATH|unix.O_DIRECTORY, 0)
		return err
	})
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }() // only a handle

	t := transfer{from: from, to: to, entersAll: f == Own}
	if err := errors.Join(t.give(fd), syncFileSystem(fd)); err != nil {
		return fmt.Errorf("change the owner of %s: %w", dir, err)
	}
	return nil
}

// A transfer examines and changes each file through one descriptor, so that nobody can exchange it in between.
type transfer struct {
	from      int
	to        durable.Owner
	entersAll bool
}

func (t transfer) give(fd int) error {
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil {
		return err
	}

	owner := int(stat.Uid)
	if owner == t.from {
		if err := unix.Fchownat(fd, "", t.to.UID, t.to.GID, unix.AT_EMPTY_PATH); err != nil {
			return err
		}
	}

	mayEnter := t.entersAll || owner == t.from || owner == t.to.UID
	if stat.Mode&unix.S_IFMT != unix.S_IFDIR || !mayEnter {
		return nil
	}
	return t.giveEntries(fd)
}

func (t transfer) giveEntries(fd int) error {
	dir, err := reopenDir(fd)
	if err != nil {
		return err
	}
	defer dir.Close()

	for {
		names, err := dir.Readdirnames(1024)
		if errors.Is(err, io.EOF) {
			return nil
		}
		for _, name := range names {
			err = errors.Join(err, t.giveEntry(fd, name))
		}
		if err != nil {
			return err
		}
	}
}

func (t transfer) giveEntry(dir int, name string) error {
	fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }() // only a handle
	return t.give(fd)
}

func syncFileSystem(fd int) error {
	dir, err := reopenDir(fd)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}

// reopenDir opens for reading the directory of a descriptor that has O_PATH.
func reopenDir(fd int) (*os.File, error) {
	readable, err := unix.Openat(fd, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(readable), "."), nil
}
