package archive

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
)

// Dir is a Store in a directory shared by all hosts of a cluster. The file system must support hard links.
//
// Put creates the directory and its parent, but no higher ancestor: if the configured archive root is
// missing, its file system is probably not mounted. The writer's group can read everything, which is how the restore of
// a clone gets access.
type Dir string

// partialDir holds files that are still being written.
const partialDir = "partial"

// The modes are set explicitly, because archive_command inherits PostgreSQL's umask of 077.
const (
	dirMode  = 0o750
	fileMode = 0o640
)

// Put implements Store. It writes a temporary file and links it into place; unlike rename, link never
// overwrites.
func (d Dir) Put(name string, content io.Reader) error {
	path := filepath.Join(string(d), name)
	if err := checkAbsent(path); err != nil {
		return err
	}

	err := d.write(name, content, os.Link)
	if errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) { // a concurrent writer has won
		return cmp.Or(checkAbsent(path), err)
	}
	return err
}

// Replace implements Store.
func (d Dir) Replace(name string, content io.Reader) error { return d.write(name, content, os.Rename) }

// write fills a temporary file, which place then gives its name.
func (d Dir) write(name string, content io.Reader, place func(temporary, path string) error) error {
	path := filepath.Join(string(d), name)
	for _, dir := range []string{filepath.Dir(path), filepath.Join(string(d), partialDir)} {
		err := makeDir(dir, 3)
		if self := model.OSUser(os.Geteuid()); errors.Is(err, fs.ErrPermission) && self.Valid() {
			parent := filepath.Dir(string(d))
			return fmt.Errorf("%w (give %s mode 1777; %s, if it exists, must belong to user %s)", err,
				filepath.Dir(parent), parent, self.Name())
		}
		if err != nil {
			return err
		}
	}
	if err := d.checkOwner(); err != nil {
		return err
	}

	pattern := partialPattern(name)
	f, err := os.CreateTemp(filepath.Join(string(d), partialDir), pattern)
	if err != nil {
		return err
	}
	_ = f.Chmod(fileMode) // not all file systems have modes

	_, err = io.Copy(f, content)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = place(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // a concurrent writer that succeeded has removed it already
		return fmt.Errorf("store %s: %w", path, err)
	}

	left, _ := filepath.Glob(filepath.Join(string(d), partialDir, pattern)) // includes those of killed attempts
	for _, name := range left {
		_ = os.Remove(name) // leftovers are harmless
	}
	return durable.SyncDirs(filepath.Dir(path))
}

// checkOwner refuses a parent directory that another cluster's user has created first. That user could remove the
// archive.
func (d Dir) checkOwner() error {
	var stat syscall.Stat_t
	parent := filepath.Dir(string(d))
	self := model.OSUser(os.Geteuid())
	if self == 0 || syscall.Lstat(parent, &stat) != nil {
		return nil // writing the file reports the error
	}

	if owner := model.OSUser(stat.Uid); owner.Valid() && owner != self {
		return model.Errorf(model.CodeRefused, "%s belongs to user %s instead of user ID %d", parent, owner.Name(), self).
			WithHint("move it away")
	}
	return nil
}

// partialPattern matches the temporary files for name, and none for any other name.
func partialPattern(name string) string {
	return strings.ReplaceAll(name, "/", "+") + "~*"
}

// Unfinished returns the names of the temporary files that killed writers have left for a subdirectory.
func (d Dir) Unfinished(dir string) (names []string) {
	all, _ := d.List(partialDir) // leftovers only waste space
	for _, name := range all {
		if strings.HasPrefix(name, dir+"+") {
			names = append(names, partialDir+"/"+name)
		}
	}
	return names
}

// checkAbsent returns fs.ErrExist if path exists. It first makes the file durable, because its writer may have died
// before the fsync.
func checkAbsent(path string) error {
	if _, err := os.Lstat(path); err != nil {
		return nil // writing the file reports any other error
	}
	return cmp.Or(durable.SyncDirs(filepath.Dir(path)), fs.ErrExist)
}

// Get implements Store.
func (d Dir) Get(name string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(string(d), name))
}

// List implements Store. A missing subdirectory is treated as empty.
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

// Sizes is like List, with the size of each file in bytes.
func (d Dir) Sizes(dir string) (map[string]int64, error) {
	names, err := d.List(dir)
	if err != nil {
		return nil, err
	}

	sizes := make(map[string]int64, len(names))
	for _, name := range names {
		info, err := os.Stat(filepath.Join(string(d), dir, name))
		if err == nil {
			sizes[name] = info.Size()
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return sizes, nil
}

// Delete durably removes files, and their directories once those are empty. Missing files are no error.
func (d Dir) Delete(names ...string) error {
	dirs := map[string]bool{}
	for _, name := range names {
		path := filepath.Join(string(d), name)
		if err := os.Remove(path); err == nil {
			dirs[filepath.Dir(path)] = true
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	for dir := range dirs {
		if err := durable.SyncDirs(dir); err != nil {
			return err
		}
		_ = os.Remove(dir) // fails unless it is empty
	}
	return nil
}

// makeDir durably creates dir and at most depth-1 missing ancestors.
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

	_ = os.Chmod(dir, dirMode) // not all file systems have modes
	return durable.SyncDirs(filepath.Dir(dir))
}
