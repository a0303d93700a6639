package archive

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/internal/durable"
)

// Dir is a Store in a folder that all hosts of a cluster see. Up to two folders above it are made, not more: what
// was declared may be a file system that is not mounted. The file system needs hard links.
type Dir string

// partialDir is the folder of files that are not complete.
const partialDir = "partial"

// Put stores a file under another name first; a link gives it its own, since that never replaces another one.
func (d Dir) Put(name string, content io.Reader) error {
	path, base := filepath.Join(string(d), name), filepath.Base(name)
	if _, err := os.Lstat(path); err == nil {
		if err := durable.SyncDirs(filepath.Dir(path)); err != nil { // whoever stored it may have been killed before
			return err
		}
		return fs.ErrExist
	}
	for _, dir := range []string{filepath.Dir(path), filepath.Join(string(d), partialDir)} {
		if err := makeDir(dir, 3); err != nil {
			return err
		}
	}
	f, err := os.CreateTemp(filepath.Join(string(d), partialDir), base+".*")
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Link(f.Name(), path)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("store %s: %w", path, err), os.Remove(f.Name()))
	}
	left, _ := filepath.Glob(filepath.Join(string(d), partialDir, base+".*")) // of attempts that were killed, and this one
	for _, name := range left {
		_ = os.Remove(name) // it does no harm
	}
	return durable.SyncDirs(filepath.Dir(path))
}

// Get opens a file.
func (d Dir) Get(name string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(string(d), name))
}

// List are the names in a folder; none when there is no such folder in an archive that is there.
func (d Dir) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(filepath.Join(string(d), dir))
	if errors.Is(err, fs.ErrNotExist) && dir != "" {
		return nil, nil
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, err
}

// makeDir makes a folder durably, and at most so many with those above it.
func makeDir(dir string, depth int) error {
	err := os.Mkdir(dir, 0o700)
	if errors.Is(err, fs.ErrNotExist) && depth > 1 {
		if err := makeDir(filepath.Dir(dir), depth-1); err != nil {
			return err
		}
		err = os.Mkdir(dir, 0o700)
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return durable.SyncDirs(filepath.Dir(dir))
}
