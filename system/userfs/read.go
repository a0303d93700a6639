package userfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/untrusted"
)

// Limits in bytes.
const (
	// maxListing fits the names of 250,000 WAL segments.
	maxListing    = 24 << 20
	entryOverhead = 72
)

// ErrNotRegular is wrapped by the error of opening a directory, a pipe or a device as a file.
var ErrNotRegular = errors.New("not a regular file")

// Open opens a regular file for reading. It fails like OpenFile.
func (f Files) Open(path string) (*os.File, error) { return f.OpenFile(path, os.O_RDONLY, 0) }

// OpenFile opens a regular file. It fails with syscall.ELOOP if path itself is a symbolic link, and with ErrNotRegular
// for a directory or for a pipe, which could block. mode must be 0 without os.O_CREATE.
func (f Files) OpenFile(path string, flags int, mode fs.FileMode) (*os.File, error) {
	file, _, err := f.openRegular(path, flags, mode)
	return file, err
}

func (f Files) openRegular(path string, flags int, mode fs.FileMode) (file *os.File, size int64, err error) {
	err = f.do("open", path, func() error {
		fd, err := f.open(path, flags|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_NOCTTY, mode)
		if err != nil {
			return err
		}

		var stat unix.Stat_t
		if err := unix.Fstat(fd, &stat); err != nil || stat.Mode&unix.S_IFMT != unix.S_IFREG {
			return errors.Join(err, unix.Close(fd), ErrNotRegular)
		}
		file = os.NewFile(uintptr(fd), path)
		size = stat.Size
		return nil
	})
	return file, size, err
}

// ReadFile reads a file that Open accepts. It fails with untrusted.ErrTooLarge beyond untrusted.MaxFile bytes.
func (f Files) ReadFile(path string) ([]byte, error) {
	file, size, err := f.openRegular(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	if size > untrusted.MaxFile {
		return nil, fmt.Errorf("%s is %w: it has %d bytes, and the limit is %d",
			path, untrusted.ErrTooLarge, size, untrusted.MaxFile)
	}
	return untrusted.ReadAll(file, untrusted.MaxFile) // it may be growing
}

// ReadFilePrefix reads at most limit bytes of a file. It fails like Open and untrusted.ReadPrefix.
func (f Files) ReadFilePrefix(path string, limit int64) ([]byte, error) {
	file, err := f.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return untrusted.ReadPrefix(file, limit)
}

// ReadDir lists a directory, sorted by name. It fails with untrusted.ErrTooLarge beyond about 250,000 entries.
func (f Files) ReadDir(path string) (entries []fs.DirEntry, err error) {
	err = f.do("open", path, func() error {
		fd, err := f.open(path, unix.O_RDONLY|unix.O_DIRECTORY, 0)
		if err != nil {
			return err
		}

		dir := os.NewFile(uintptr(fd), path)
		defer dir.Close()
		entries, err = list(dir)
		return err
	})

	parent := &directory{f, path}
	for n, e := range entries {
		entries[n] = entry{e, parent}
	}
	return entries, err
}

type directory struct {
	files Files
	path  string
}

// entry replaces the Info of package os, which would resolve the path again as the user of this process.
type entry struct {
	fs.DirEntry
	dir *directory
}

func (e entry) Info() (fs.FileInfo, error) {
	return e.dir.files.Lstat(filepath.Join(e.dir.path, e.Name()))
}

func list(dir *os.File) (entries []fs.DirEntry, err error) {
	for size := 0; err == nil; {
		var batch []fs.DirEntry
		batch, err = dir.ReadDir(1024)
		size += listingSize(batch)
		entries = append(entries, batch...)
		if size > maxListing {
			return nil, fmt.Errorf("the directory is %w: it has more than %d entries", untrusted.ErrTooLarge, len(entries)-1)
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

// Glob is like filepath.Glob. If the directories are too large for ReadDir, it returns that error and some matches.
func (f Files) Glob(pattern string) ([]string, error) {
	lister := globFS{files: f}
	matches, err := fs.Glob(&lister, pattern)
	return matches, errors.Join(err, lister.tooLarge)
}

// globFS takes the paths of the operating system, which fs.Glob passes on without validating them.
type globFS struct {
	files    Files
	size     int // of all listings so far
	tooLarge error
}

func (*globFS) Open(string) (fs.File, error)            { return nil, errors.ErrUnsupported }
func (g *globFS) Stat(path string) (fs.FileInfo, error) { return g.files.Lstat(path) }

func (g *globFS) ReadDir(path string) ([]fs.DirEntry, error) {
	entries, err := g.files.ReadDir(path)
	if size := listingSize(entries); g.size+size > maxListing {
		entries = nil
		err = fmt.Errorf("the directories up to %s are %w", path, untrusted.ErrTooLarge)
	} else {
		g.size += size
	}
	if errors.Is(err, untrusted.ErrTooLarge) {
		g.tooLarge = err
	}
	return entries, err
}
