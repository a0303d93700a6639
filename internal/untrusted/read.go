// Package untrusted handles what a tenant controls: files and directories that a cluster's OS user can write, the
// output of its processes, and the answers of its servers and of remote ones. It bounds them when they are read, and
// escapes them when they are printed. Lint forbids the unbounded functions of the standard library and of pgx in the
// daemon. Package userfs opens the files.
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
	MaxFile   = 1 << 20
	maxOutput = 256 << 10
)

const maxDepth = 64

// ErrTooLarge is wrapped by the error for anything that exceeds its limit.
var ErrTooLarge = errors.New("too large")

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
