package archive

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/system/userfs"
)

// A Destination is where WAL is archived to. With two of them, a file keeps its NAME.ready until both have it, so
// whatever retains WAL for one archive does so for both. Meanwhile a receipt in archive_status tells which has it. The
// value is the suffix of that receipt.
type Destination string

// The destinations.
const (
	ToRepository Destination = ".repository" // pgctl's backup repositories
	ToCommand    Destination = ".command"    // the team's archive command
)

// pending returns the sorted names of the files that wait for d, given the entries of archive_status.
func (d Destination) pending(statuses []fs.DirEntry) (names []string) {
	exists := map[string]bool{}
	for _, status := range statuses {
		exists[status.Name()] = true
	}

	for status := range exists {
		if name, ready := strings.CutSuffix(status, readySuffix); ready && !exists[name+string(d)] {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// has reports whether there is a receipt of d for a file in dir, a pg_wal.
func (d Destination) has(files userfs.Files, dir, name string) bool {
	return files.Exists(filepath.Join(dir, "archive_status", name+string(d)))
}

// record writes the receipt of d for a waiting file in dir, a pg_wal. It is a hard link, which needs no free inode.
func (d Destination) record(files userfs.Files, dir, name string) error {
	status := filepath.Join(dir, "archive_status", name)
	if err := files.Link(status+readySuffix, status+string(d)); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// release records that d no longer needs a file in dir, a pg_wal. shared tells whether there is another destination.
func (d Destination) release(files userfs.Files, dir, name string, shared bool) error {
	if !shared {
		return markDone(files, dir, name)
	}
	if err := d.record(files, dir, name); err != nil {
		return err
	}
	return markDoneIfBothHave(files, dir, name)
}

// markDone tells PostgreSQL that a file in dir, a pg_wal, is archived.
func markDone(files userfs.Files, dir, name string) error {
	status := filepath.Join(dir, "archive_status", name)
	return files.Rename(status+readySuffix, status+doneSuffix)
}

// markDoneIfBothHave is markDone for a file with both receipts, and otherwise does nothing.
func markDoneIfBothHave(files userfs.Files, dir, name string) error {
	if !ToRepository.has(files, dir, name) || !ToCommand.has(files, dir, name) {
		return nil
	}
	return markDone(files, dir, name)
}

// removeStaleReceipts removes those of the files in dir, a pg_wal, that no longer wait. One that stays does no harm.
func removeStaleReceipts(dir string) {
	dir = filepath.Join(dir, "archive_status")
	statuses, _ := userfs.Own.ReadDir(dir)
	for _, status := range statuses {
		path := filepath.Join(dir, status.Name())
		d := Destination(filepath.Ext(path))
		if (d == ToRepository || d == ToCommand) && !userfs.Own.Exists(strings.TrimSuffix(path, string(d))+readySuffix) {
			_ = userfs.Own.Remove(path)
		}
	}
}
