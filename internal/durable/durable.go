// Package durable makes the names of files outlast a power loss.
package durable

import (
	"errors"
	"os"
	"syscall"
)

// SyncDirs returns when what was made, renamed or removed in them is on the disk: see fsync(2). A file system that has
// nothing to sync there, as some of networks, is no error. What is no folder is one: a pipe in its place is not waited for.
func SyncDirs(paths ...string) error {
	for _, path := range paths {
		folder, err := os.Open(path + "/.")
		if err != nil {
			return err
		}
		if err = folder.Sync(); errors.Is(err, syscall.EINVAL) {
			err = nil
		}
		if err := errors.Join(err, folder.Close()); err != nil {
			return err
		}
	}
	return nil
}
