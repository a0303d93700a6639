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

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/system/userfs"
)

// WALDir returns the directory to which pg_wal links if the instance has a WALRoot.
func (h *Handle) WALDir() string {
	return filepath.Join(h.WALRoot, "wal", h.Name, string(h.Incarnation))
}

// CheckWALRoot returns an error if the instance's WAL is on a file system of its own that is not available.
func (h *Handle) CheckWALRoot() error {
	if h.WALRoot == "" {
		return nil
	}
	_, err := userfs.Own.Stat(h.WALRoot)
	return err
}

func (h *Handle) makeWALParents() error {
	parent := filepath.Dir(h.WALDir())
	for _, dir := range []string{filepath.Dir(parent), parent} { // never WALRoot: its disk may be unmounted
		//nolint:forbidigo // the daemon's directories
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return userfs.Own.SyncDirs(h.WALRoot, filepath.Dir(parent))
}

// makeWALDir replaces WALDir with an empty directory. No data directory may be using it.
func (h *Handle) makeWALDir() error {
	if err := h.makeWALParents(); err != nil {
		return err
	}
	if err := userfs.Own.RemoveAll(h.WALDir()); err != nil {
		return err
	}
	return errors.Join(h.mkdirOwned(h.WALDir()), userfs.Own.SyncDirs(filepath.Dir(h.WALDir())))
}

// LinkWAL atomically points the link pg_wal of a stopped data directory at dir. It can be repeated.
func LinkWAL(files userfs.Files, pgdata, dir string) error {
	link := filepath.Join(pgdata, "pg_wal")
	if err := remove(files, link+".new"); err != nil {
		return err
	}
	if err := files.Symlink(dir, link+".new"); err != nil {
		return err
	}
	return errors.Join(files.Rename(link+".new", link), files.SyncDirs(pgdata))
}

// prepareWALDir creates an empty WALDir for j, and returns the arguments that make j write its WAL there, if it can.
// The remains of earlier attempts are gone by now, so any content belongs to a data directory that was moved away.
func (h *Handle) prepareWALDir(j job) (args []string, err error) {
	if h.WALRoot == "" {
		return nil, nil
	}

	if err := userfs.Own.Remove(h.WALDir()); errors.Is(err, unix.ENOTEMPTY) {
		if err := userfs.Own.Rename(h.WALDir(), h.WALDir()+orphanedInfix+rand.Text()[:8]); err != nil {
			return nil, err
		}
	}

	if j.tool == "initdb" || j.tool == "pg_basebackup" {
		args = []string{"--waldir=" + h.WALDir()}
	}
	return args, h.makeWALDir()
}

const orphanedInfix = ".kept-"

// OrphanedWAL returns the former WALDirs that were kept because their data directory had been moved away.
func (h *Handle) OrphanedWAL() []string {
	if h.WALRoot == "" {
		return nil
	}
	dirs, _ := userfs.Own.Glob(h.WALDir() + orphanedInfix + "????????") // the pattern is valid
	return dirs
}

// removeStagedWAL deletes the WAL of a staging directory, unless that has become the data directory.
func (h *Handle) removeStagedWAL() error {
	if _, err := userfs.Own.Lstat(h.PGData()); h.WALRoot == "" || !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(h.CheckWALRoot(), userfs.Own.RemoveAll(h.WALDir()))
}

// placeWAL moves the WAL of the new, stopped data directory dir to WALDir, whose previous content is discarded. It does
// nothing without a WALRoot or if pg_wal is already a link, and can be repeated after an interruption.
func (h *Handle) placeWAL(ctx context.Context, dir string) error {
	if h.WALRoot == "" {
		return nil
	}

	files := h.Files()
	inside := filepath.Join(dir, "pg_wal")
	moved := inside + ".moved"
	if info, err := files.Lstat(inside); err == nil && info.IsDir() {
		if err := h.makeWALDir(); err != nil {
			return err
		}
		if err := copyDir(ctx, files, inside, h.WALDir(), maxWALDepth); err != nil {
			return fmt.Errorf("move the WAL to %s: %w", h.WALDir(), err)
		}
		if err := files.Rename(inside, moved); err != nil {
			return err
		}
	}
	if _, err := files.Lstat(moved); errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	if err := files.Symlink(h.WALDir(), inside); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := files.SyncDirs(dir); err != nil {
		return err
	}
	return errors.Join(files.RemoveAll(moved), files.SyncDirs(dir))
}

// maxWALDepth limits the levels of directories in pg_wal, whose listings copyDir holds at once. PostgreSQL uses two.
const maxWALDepth = 4

// copyDir durably copies the files and directories in from to the directory to, which it creates if that is missing.
func copyDir(ctx context.Context, files userfs.Files, from, to string, depth int) error {
	if depth == 0 {
		return fmt.Errorf("the depth of %s is %w", from, untrusted.ErrTooLarge)
	}
	entries, err := files.ReadDir(from)
	if err != nil {
		return err
	}
	if err := files.Mkdir(to); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	for _, entry := range entries {
		source := filepath.Join(from, entry.Name())
		target := filepath.Join(to, entry.Name())
		if entry.IsDir() {
			err = copyDir(ctx, files, source, target, depth-1)
		} else {
			err = copyFile(files, source, target)
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
	}
	return files.SyncDirs(to)
}

func copyFile(files userfs.Files, from, to string) error {
	in, err := files.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()

	out, err := files.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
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

	dirs, err := userfs.Own.Glob(i.WALDir() + "*")
	for _, dir := range dirs {
		err = errors.Join(err, userfs.Own.RemoveAll(dir))
	}
	return err
}

// probeWALDisk is the part of checkDisk that concerns WALRoot.
func (i *Instance) probeWALDisk(shared *DiskProbes) error {
	dir := filepath.Dir(i.WALDir())
	if err := i.CheckWALRoot(); err != nil || i.WALRoot == "" || !userfs.Own.Exists(dir) {
		return err
	}
	return shared.Write(dir)
}
