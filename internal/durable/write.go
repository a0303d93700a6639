package durable

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// ErrCreate is wrapped by the error of a write whose temporary file cannot be created, typically because the
// directory is missing or not writable.
var ErrCreate = errors.New("cannot write")

// Options control how a file is replaced. The zero value writes a file with mode 0600 that survives a power loss.
type Options struct {
	Mode  fs.FileMode // not subject to the umask; zero means 0600
	Owner *Owner      // nil keeps the owner of the process

	// TempSuffix names the temporary file path+TempSuffix instead of a random name. Repeated crashes then leave at
	// most one behind, but the caller must serialize writes to path.
	TempSuffix string

	SkipFileSync bool // do not fsync the content
	SkipDirSync  bool // do not fsync the directory after the rename
}

// Owner is a numeric user and group.
type Owner struct{ UID, GID int }

// WriteFile is [Options.WriteFile] with the zero Options, and fails like it.
func WriteFile(path string, data []byte) error { return Options{}.WriteFile(path, data) }

// WriteFunc is [Options.WriteFunc] with the zero Options, and fails like it.
func WriteFunc(path string, write func(io.Writer) (int64, error)) (int64, error) {
	return Options{}.WriteFunc(path, write)
}

// WriteFile atomically creates or replaces path with data. It fails like [Options.WriteFunc].
func (o Options) WriteFile(path string, data []byte) error {
	_, err := o.WriteFunc(path, bytes.NewReader(data).WriteTo)
	return err
}

// WriteFunc atomically creates or replaces path with the output of write, and returns the size that write reports.
// A symbolic link at path or at the temporary name is replaced, not followed.
//
// The error wraps [ErrCreate] if the temporary file cannot be created. After an error path is unchanged, unless only
// the final sync of the directory has failed: the new file is then in place, but may not survive a power loss.
func (o Options) WriteFunc(path string, write func(io.Writer) (int64, error)) (int64, error) {
	file, err := o.createTemp(path)
	if err != nil {
		return 0, fmt.Errorf("%w %s: %w", ErrCreate, path, err)
	}

	size, err := write(file)
	if err == nil {
		err = o.finishTemp(file)
	}
	closeErr := file.Close()
	err = cmp.Or(err, closeErr)
	if err == nil {
		err = os.Rename(file.Name(), path)
	}
	if err != nil {
		_ = os.Remove(file.Name())
		return size, err
	}

	if o.SkipDirSync {
		return size, nil
	}
	return size, SyncDirs(filepath.Dir(path))
}

func (o Options) createTemp(path string) (*os.File, error) {
	if o.TempSuffix == "" {
		return os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	}
	name := path + o.TempSuffix
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
}

// finishTemp sets the mode and owner of a file that has been written, and syncs it.
func (o Options) finishTemp(file *os.File) (err error) {
	if o.Mode != 0 {
		if err := file.Chmod(o.Mode); err != nil {
			return err
		}
	}
	if o.Owner != nil {
		if err := file.Chown(o.Owner.UID, o.Owner.GID); err != nil {
			return err
		}
	}
	if !o.SkipFileSync {
		err = file.Sync()
	}
	return err
}
