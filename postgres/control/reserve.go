package control

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/system/userfs"
)

// reserveSize is the size of a ballast file that is removed to keep an instance readable on a full disk.
// After a restart, the first session in each database writes about 150 kB, and fails if it cannot.
const reserveSize = 4 << 20

func (i *Instance) reserveFile() string { return filepath.Join(i.Dir(), "reserve") }

// ReserveSpace creates the ballast file, unless it exists or disk space is low. If it fails to fill the file, it
// removes it.
func (i *Instance) ReserveSpace() error {
	if _, err := userfs.Own.Stat(i.reserveFile()); err == nil || checkFreeSpace(i.Dir(), true) != nil {
		return nil
	}

	f, err := userfs.Own.OpenFile(i.reserveFile(), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = unix.Fallocate(int(f.Fd()), 0, 0, reserveSize)
	if errors.Is(err, unix.EOPNOTSUPP) {
		_, err = f.Write(make([]byte, reserveSize))
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, userfs.Own.Remove(i.reserveFile()))
	}
	return nil
}

// ReleaseSpace removes the ballast file, so that PostgreSQL can accept connections on a full disk.
func (i *Instance) ReleaseSpace() error {
	if err := userfs.Own.Remove(i.reserveFile()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
