package archive

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

func statusFile(data, name string) string {
	return filepath.Join(data, "pg_wal", "archive_status", name)
}

// Removable returns the sorted names of a data directory's segments that end at or before lsn and do not wait for the
// archiver. size is that of a segment, in bytes. It fails if pg_wal cannot be read.
func Removable(files userfs.Files, data string, lsn model.LSN, size int64) (names []string, err error) {
	entries, err := files.ReadDir(filepath.Join(data, "pg_wal"))
	for _, e := range entries {
		f := wal.ParseName(e.Name())
		if !f.HasRecords() || f.End(size) > lsn {
			continue
		}
		if _, err := files.Lstat(statusFile(data, f.Name+readySuffix)); errors.Is(err, fs.ErrNotExist) {
			names = append(names, f.Name)
		}
	}
	return names, err
}

// Remove removes segments from a data directory, together with their archive status. It stops at the first failure. A
// file that PostgreSQL has removed meanwhile is none.
func Remove(files userfs.Files, data string, names []string) error {
	for _, name := range names {
		for _, path := range []string{filepath.Join(data, "pg_wal", name), statusFile(data, name+doneSuffix)} {
			if err := files.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// Abandon marks the segments of a data directory that wait for d as archived there, which leaves a gap. The newest one
// keeps waiting, so that the archiver goes on trying. It returns the names of the others, sorted, and after an error
// those that it has marked. shared tells whether there is another destination, which still gets them.
func (d Destination) Abandon(files userfs.Files, data string, shared bool) (abandoned []string, err error) {
	statuses, err := files.ReadDir(statusFile(data, ""))
	names := d.pending(statuses)
	names = slices.DeleteFunc(names, func(name string) bool { return wal.ParseName(name).Kind != wal.Segment })
	if err != nil || len(names) == 0 {
		return nil, err
	}

	for _, name := range names[:len(names)-1] {
		if err := d.release(files, filepath.Join(data, "pg_wal"), name, shared); err != nil {
			return abandoned, err
		}
		abandoned = append(abandoned, name)
	}
	return abandoned, nil
}
