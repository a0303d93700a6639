// Package untrusted handles what a tenant controls: files and directories that a cluster's OS user can write, the
// output of its processes, and the answers of its servers and of remote ones. It bounds them when they are read, and
// escapes them when they are printed. Lint forbids the unbounded functions of the standard library and of pgx in the
// daemon.
package untrusted

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Limits in bytes.
const (
	// MaxFile is several times the size of the configuration that the largest manifest yields.
	MaxFile = 1 << 20
	// maxListing fits the names of 250,000 WAL segments.
	maxListing    = 24 << 20
	entryOverhead = 72
	maxOutput     = 256 << 10
)

const maxDepth = 64

// Errors that the functions of this package wrap.
var (
	ErrTooLarge   = errors.New("too large")
	ErrNotRegular = errors.New("not a regular file")
)

// ReadAll reads r to its end, and fails with ErrTooLarge if it has more than limit bytes.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	data, err := ReadPrefix(r, limit+1)
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("%w: more than %d bytes", ErrTooLarge, limit)
	}
	return data, err
}

// ReadPrefix reads at most limit bytes of r. If r fails, it returns that error and what it has read.
func ReadPrefix(r io.Reader, limit int64) ([]byte, error) {
	return io.ReadAll(io.LimitReader(r, limit))
}

// Open opens a regular file for reading. It refuses a symbolic link, which could expose a file that only root may read,
// and special files such as pipes, which could block. The error wraps syscall.ELOOP for a link, and ErrNotRegular for a
// directory or pipe.
func Open(path string) (*os.File, error) {
	file, _, err := open(path)
	return file, err
}

func open(path string) (file *os.File, size int64, err error) {
	file, err = os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, 0, err
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil, 0, errors.Join(err, file.Close(), fmt.Errorf("%s is %w", path, ErrNotRegular))
	}
	return file, info.Size(), nil
}

// ReadFile reads a file that Open accepts, and fails with ErrTooLarge if it has more than MaxFile bytes.
func ReadFile(path string) ([]byte, error) {
	file, size, err := open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if size > MaxFile {
		return nil, fmt.Errorf("%s is %w: it has %d bytes, and the limit is %d", path, ErrTooLarge, size, MaxFile)
	}
	return ReadAll(file, MaxFile) // it may be growing
}

// ReadFilePrefix reads at most limit bytes of a file that Open accepts. It fails like Open and ReadPrefix.
func ReadFilePrefix(path string, limit int64) ([]byte, error) {
	file, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return ReadPrefix(file, limit)
}

// ReadDir is like os.ReadDir, but fails with ErrTooLarge for a directory with more than about 250,000 entries.
func ReadDir(path string) (entries []fs.DirEntry, err error) {
	dir, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	for size := 0; err == nil; {
		var batch []fs.DirEntry
		batch, err = dir.ReadDir(1024)
		size += listingSize(batch)
		entries = append(entries, batch...)
		if size > maxListing {
			return nil, fmt.Errorf("directory %s is %w: it has more than %d entries", path, ErrTooLarge, len(entries)-1)
		}
	}

	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return entries, err
}

func listingSize(entries []fs.DirEntry) (size int) {
	for _, e := range entries {
		size += entryOverhead + len(e.Name())
	}
	return size
}

// Walk is like fs.WalkDir on a root, but holds only a few entries of each directory at a time, and so has no order. It
// does not enter a directory that is more than 64 levels deep, and passes that error to visit.
func Walk(root *os.Root, name string, visit fs.WalkDirFunc) error {
	info, err := root.Lstat(name)
	if err != nil {
		return visit(name, nil, err)
	}
	return walk(root, name, fs.FileInfoToDirEntry(info), visit)
}

func walk(root *os.Root, name string, entry fs.DirEntry, visit fs.WalkDirFunc) error {
	err := visit(name, entry, nil)
	if errors.Is(err, fs.SkipDir) {
		return nil
	}
	if err != nil || !entry.IsDir() {
		return err
	}

	if strings.Count(name, "/") > maxDepth {
		return visit(name, entry, fmt.Errorf("the depth of %.200s is %w", name, ErrTooLarge))
	}
	dir, err := root.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return visit(name, entry, err)
	}
	defer dir.Close()

	for err == nil {
		var batch []fs.DirEntry
		batch, err = dir.ReadDir(128)
		for _, e := range batch {
			if err := walk(root, filepath.Join(name, e.Name()), e, visit); err != nil {
				return err
			}
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return visit(name, entry, err)
}

// Glob is like filepath.Glob. If the directories are too large for ReadDir, it returns that error and some matches.
func Glob(pattern string) ([]string, error) {
	var lister globFS
	matches, err := fs.Glob(&lister, pattern)
	return matches, errors.Join(err, lister.tooLarge)
}

// globFS takes the paths of the operating system, which fs.Glob passes on without validating them.
type globFS struct {
	size     int // of all listings so far
	tooLarge error
}

func (*globFS) Open(string) (fs.File, error)          { return nil, errors.ErrUnsupported }
func (*globFS) Stat(path string) (fs.FileInfo, error) { return os.Lstat(path) }

func (g *globFS) ReadDir(path string) ([]fs.DirEntry, error) {
	entries, err := ReadDir(path)
	if size := listingSize(entries); g.size+size > maxListing {
		entries = nil
		err = fmt.Errorf("the directories up to %s are %w", path, ErrTooLarge)
	} else {
		g.size += size
	}
	if errors.Is(err, ErrTooLarge) {
		g.tooLarge = err
	}
	return entries, err
}

// Tail is a writer that keeps at least the last 256 KiB of what is written to it.
type Tail struct{ data []byte }

// Write implements io.Writer.
func (t *Tail) Write(p []byte) (int, error) {
	t.data = append(t.data, p[max(0, len(p)-maxOutput):]...)
	if len(t.data) > 2*maxOutput {
		t.data = slices.Delete(t.data, 0, len(t.data)-maxOutput)
	}
	return len(p), nil
}

// String returns what has been kept.
func (t *Tail) String() string { return string(t.data) }

// CombinedOutput is like that of exec.Cmd, but returns only the Tail of the output. The error is that of cmd.Run.
func CombinedOutput(cmd *exec.Cmd) ([]byte, error) {
	var output Tail
	cmd.Stdout = &output
	cmd.Stderr = &output
	err := cmd.Run()
	return output.data, err
}
