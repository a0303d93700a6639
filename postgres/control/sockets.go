package control

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/pgctl/pgctl/system/userfs"
)

// prepareSockets creates the socket directories that a reboot has removed, and removes the lock files that this
// instance has left in the others. No postmaster may be running.
func (i *Instance) prepareSockets() error {
	dirs := []string{i.Sockets()}
	if i.MoreSockets != nil {
		dirs = append(dirs, i.MoreSockets()...)
	}

	for _, dir := range dirs {
		if err := i.createSocketDir(dir); err != nil {
			return fmt.Errorf("create the socket directory: %w", err)
		}

		lock := filepath.Join(dir, filepath.Base(i.socketPath())+".lock")
		if !i.isOwnData(i.readLockFile(lock).dataDir) {
			continue
		}
		if err := remove(i.Files(), lock); err != nil {
			return err
		}
	}
	return nil
}

// createSocketDir leaves an existing directory as it is, because other servers may use it. An adopted server
// has named dir itself, so root creates it only where no other user can redirect it.
//
//nolint:forbidigo // see above
func (i *Instance) createSocketDir(dir string) error {
	const mode = 0o755
	if dir != i.Sockets() && !userfs.OnlyRootControls(filepath.Dir(dir)) {
		if err := i.Files().MkdirWithMode(dir, mode); !errors.Is(err, fs.ErrExist) {
			return err
		}
		return nil
	}

	if err := os.Mkdir(dir, mode); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}

	created, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	return errors.Join(created.Chmod(mode), created.Chown(i.uid, i.gid), created.Close())
}
