package reserve

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/system/userfs"
)

// Name is that of the directory with the pieces. No instance can have it.
const Name = ".reserve"

// pieces returns the files of the reserve, and corrects their count.
func (d *Disk) pieces() []fs.DirEntry {
	entries, _ := userfs.Own.ReadDir(filepath.Join(d.dir, Name)) // what cannot be listed cannot be released
	d.held.Store(int64(len(entries)))
	return entries
}

// shrink removes all but keep pieces. One that cannot be removed is tried again by the next call.
func (d *Disk) shrink(keep int64) {
	if d.held.Load() <= keep {
		return
	}
	for _, piece := range d.pieces() {
		if d.held.Load() > keep && userfs.Own.Remove(filepath.Join(d.dir, Name, piece.Name())) == nil {
			d.held.Add(-1)
		}
	}
}

// grow adds n pieces, and stops at the first failure. It never creates d.dir, whose absence means a missing disk.
func (d *Disk) grow(n int64) error {
	dir := filepath.Join(d.dir, Name)
	if err := userfs.Own.Mkdir(dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	// Jobs count the pieces as the user of their cluster, who must not reach them: a link would keep one allocated.
	if err := unix.Chmod(dir, 0o744); err != nil {
		return err
	}

	for range n {
		if err := createPiece(filepath.Join(dir, rand.Text())); err != nil {
			return err
		}
		d.held.Add(1)
	}
	return nil
}

func createPiece(path string) error {
	f, err := userfs.Own.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}

	var stat unix.Stat_t
	err = unix.Fallocate(int(f.Fd()), 0, 0, disk.Piece)
	sparse := err == nil && unix.Fstat(int(f.Fd()), &stat) == nil && stat.Blocks*512 < disk.Piece // as on ZFS
	if sparse || errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EINTR) {
		_, err = io.CopyN(f, rand.Reader, disk.Piece) // zeros might be compressed
	}

	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, userfs.Own.Remove(path))
	}
	return nil
}

// RemoveUnused removes the reserve in dir if nothing else is left there. After a failure, it merely stays.
func RemoveUnused(dir string) {
	if entries, _ := userfs.Own.ReadDir(dir); len(entries) == 1 {
		_ = userfs.Own.RemoveAll(filepath.Join(dir, Name))
	}
}
