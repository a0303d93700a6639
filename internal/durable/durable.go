// Package durable replaces files atomically and makes changes to directories survive a power loss.
package durable

import (
	"errors"
	"os"
	"syscall"
)

// SyncDirs flushes the entries of the given directories to disk; see fsync(2). It ignores file systems that
// cannot sync directories. A path that is not a directory fails with ENOTDIR, so a FIFO cannot block the
// call.
func SyncDirs(paths ...string) error {
	for _, path := range paths {
		dir, err := os.Open(path + "/.")
		if err != nil {
			return err
		}
		if err = dir.Sync(); errors.Is(err, syscall.EINVAL) {
			err = nil
		}
		if err := errors.Join(err, dir.Close()); err != nil {
			return err
		}
	}
	return nil
}
