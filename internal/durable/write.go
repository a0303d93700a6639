package durable

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// WriteFunc writes a file that only its owner can read, under another name until it is complete.
func WriteFunc(path string, write func(io.Writer) (int64, error)) (int64, error) {
	file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return 0, fmt.Errorf("%w %s: %w", ErrCreate, path, err)
	}
	defer os.Remove(file.Name()) // it has its final name if all went well
	size, err := write(file)
	if err == nil {
		err = file.Sync()
	}
	if e := file.Close(); err == nil {
		err = e
	}
	if err == nil {
		err = os.Rename(file.Name(), path)
	}
	if err == nil {
		err = SyncDirs(filepath.Dir(path))
	}
	return size, err
}

// WriteFile writes a file whole, and only for its owner.
func WriteFile(path string, text []byte) error {
	_, err := WriteFunc(path, func(w io.Writer) (int64, error) { n, err := w.Write(text); return int64(n), err })
	return err
}

// ErrCreate is wrapped by the errors of WriteFile and WriteFunc when the temporary file cannot be created, typically
// because the directory is missing or not writable.
var ErrCreate = errors.New("cannot write")
