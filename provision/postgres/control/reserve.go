package control

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// A server that was started anew writes a file of some 150 kB for the first session in each database, and lets nobody in
// when it cannot. So there is a file that only takes up room, to be removed when a server shall be read on a full disk.
const reserveSize = 4 << 20

func (i *Instance) reserveFile() string { return filepath.Join(i.Dir(), "reserve") }

// KeepReserve takes the room while there is plenty of it.
func (i *Instance) KeepReserve() error {
	if _, err := os.Stat(i.reserveFile()); err == nil || checkFreeSpace(i.Dir(), true) != nil {
		return nil
	}
	f, err := os.OpenFile(i.reserveFile(), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = unix.Fallocate(int(f.Fd()), 0, 0, reserveSize)
	if errors.Is(err, unix.EOPNOTSUPP) { // then zeros take it up
		_, err = f.Write(make([]byte, reserveSize))
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(i.reserveFile()))
	}
	return nil
}

// FreeReserve gives the room to the server.
func (i *Instance) FreeReserve() error {
	if err := os.Remove(i.reserveFile()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
