package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// SyncFileSystems flushes all that any process has written to the file systems of the given paths; see syncfs(2). It is
// for the work of other programs, whose files we do not know, and for commands that write many. Since it also waits for
// the writes of unrelated processes, it has no place in a failover.
//
// A path that is missing or no directory stands for its nearest parent that is one. Symbolic links are followed.
func SyncFileSystems(paths ...string) error {
	synced := map[uint64]bool{} // by device
	for _, path := range paths {
		dir, err := openNearestDir(path)
		if err != nil {
			return err
		}

		var stat unix.Stat_t
		err = unix.Fstat(int(dir.Fd()), &stat)
		if err == nil && !synced[stat.Dev] {
			synced[stat.Dev] = true
			err = unix.Syncfs(int(dir.Fd()))
		}
		if err := errors.Join(err, dir.Close()); err != nil {
			return &fs.PathError{Op: "sync the file system of", Path: path, Err: err}
		}
	}
	return nil
}

func openNearestDir(path string) (*os.File, error) {
	for {
		dir, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY, 0)
		isNoDir := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
		if !isNoDir || path == filepath.Dir(path) {
			return dir, err
		}
		path = filepath.Dir(path)
	}
}
