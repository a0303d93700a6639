package control

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/internal/untrusted"
)

// WALDir returns the directory to which pg_wal links if the instance has a WALRoot.
func (i *Instance) WALDir() string {
	return filepath.Join(i.WALRoot, "wal", i.Name, string(i.Incarnation))
}

// CheckWALRoot returns an error if the instance's WAL is on a file system of its own that is not available.
func (i *Instance) CheckWALRoot() error {
	if i.WALRoot == "" {
		return nil
	}
	_, err := os.Stat(i.WALRoot)
	return err
}

// makeWALDir replaces WALDir with an empty directory. No data directory may be using it.
func (i *Instance) makeWALDir() error {
	parent := filepath.Dir(i.WALDir())
	for _, dir := range []string{filepath.Dir(parent), parent} { // never WALRoot: its disk may be unmounted
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}

	if err := os.RemoveAll(i.WALDir()); err != nil {
		return err
	}
	return errors.Join(i.mkdirOwned(i.WALDir()), durable.SyncDirs(i.WALRoot, filepath.Dir(parent), parent))
}

// prepareWALDir creates an empty WALDir for j, and returns the arguments that make j write its WAL there, if it can.
// The remains of earlier attempts are gone by now, so any content belongs to a data directory that was moved away.
func (i *Instance) prepareWALDir(j job) (args []string, err error) {
	if i.WALRoot == "" {
		return nil, nil
	}

	if err := os.Remove(i.WALDir()); errors.Is(err, unix.ENOTEMPTY) {
		if err := os.Rename(i.WALDir(), i.WALDir()+".kept-"+rand.Text()[:8]); err != nil {
			return nil, err
		}
	}

	if j.tool == "initdb" || j.tool == "pg_basebackup" {
		args = []string{"--waldir=" + i.WALDir()}
	}
	return args, i.makeWALDir()
}

// removeStagedWAL deletes the WAL of a staging directory, unless that has become the data directory.
func (i *Instance) removeStagedWAL() error {
	if _, err := os.Lstat(i.PGData()); i.WALRoot == "" || !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(i.CheckWALRoot(), os.RemoveAll(i.WALDir()))
}

// placeWAL moves the WAL of the new, stopped data directory dir to WALDir, whose previous content is discarded. It does
// nothing without a WALRoot or if pg_wal is already a link, and can be repeated after an interruption.
func (i *Instance) placeWAL(ctx context.Context, dir string) error {
	if i.WALRoot == "" {
		return nil
	}

	// PostgreSQL's user owns both directories; os.Root keeps its links from leading the daemon elsewhere.
	data, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer data.Close()

	const (
		wal   = "pg_wal"
		moved = "pg_wal.moved"
	)
	if info, err := data.Lstat(wal); err == nil && info.IsDir() {
		if err := i.copyWAL(ctx, data); err != nil {
			return fmt.Errorf("move the WAL to %s: %w", i.WALDir(), err)
		}
		if err := data.Rename(wal, moved); err != nil {
			return err
		}
	}
	if _, err := data.Lstat(moved); errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	if err := data.Symlink(i.WALDir(), wal); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := errors.Join(data.Lchown(wal, i.uid, i.gid), durable.SyncDirs(dir)); err != nil {
		return err
	}
	return errors.Join(data.RemoveAll(moved), durable.SyncDirs(dir))
}

// copyWAL durably copies the files and directories in the pg_wal of data to a new WALDir.
func (i *Instance) copyWAL(ctx context.Context, data *os.Root) error {
	if err := i.makeWALDir(); err != nil {
		return err
	}

	from, err := data.OpenRoot("pg_wal")
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenRoot(i.WALDir())
	if err != nil {
		return err
	}
	defer to.Close()

	var dirs []string
	err = untrusted.Walk(from, ".", func(name string, entry fs.DirEntry, err error) error {
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}

		if entry.IsDir() {
			dirs = append(dirs, filepath.Join(i.WALDir(), name))
			err = to.MkdirAll(name, 0o700)
		} else {
			err = copyBetween(from, to, name)
		}
		return errors.Join(err, to.Lchown(name, i.uid, i.gid))
	})
	return errors.Join(err, durable.SyncDirs(dirs...))
}

func copyBetween(from, to *os.Root, name string) error {
	in, err := from.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return err
	}
	defer in.Close()
	if info, err := in.Stat(); err != nil || !info.Mode().IsRegular() {
		return errors.Join(err, fmt.Errorf("%s is not a regular file", name))
	}

	out, err := to.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}

// RemoveWAL deletes the incarnation's directories below WALRoot. It fails if WALRoot is not available; see
// CheckWALRoot.
func (i *Instance) RemoveWAL() error {
	if err := i.CheckWALRoot(); err != nil || i.WALRoot == "" {
		return err
	}

	dirs, err := untrusted.Glob(i.WALDir() + "*")
	for _, dir := range dirs {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return err
}

// probeWALDisk is the part of checkDisk that concerns WALRoot.
func (i *Instance) probeWALDisk(shared *DiskProbes, wasFull bool) error {
	dir := filepath.Dir(i.WALDir())
	if err := i.CheckWALRoot(); err != nil || i.WALRoot == "" || !exists(dir) {
		return err
	}
	return errors.Join(shared.write(dir), checkFreeSpace(i.WALRoot, wasFull))
}
