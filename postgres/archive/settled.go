package archive

import (
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// isSettled reports whether a file in a pg_wal or an outbox has had its turn to be archived: its timeline has ended, or
// it is a history that no longer waits. A new primary archives such files again, possibly after they were damaged
// or their key was removed. For any other file, a name that is taken may be the work of a second writer.
func isSettled(path string) bool {
	dir := filepath.Dir(path)
	file := wal.ParseName(filepath.Base(path))
	statuses, _ := userfs.Own.ReadDir(filepath.Join(dir, "archive_status")) // an outbox has none
	if file.Kind == wal.History && !slices.Contains(ToRepository.pending(statuses), file.Name) {
		return true
	}

	entries, _ := userfs.Own.ReadDir(dir) // on error, no later timeline is known
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		other := wal.ParseName(e.Name())
		return other.Kind == wal.History && other.Timeline > file.Timeline
	})
}

// SettledHistory returns the history file at path, in a pg_wal, if it can stand in for an archived copy that is
// unreadable. It returns false if the file is missing, a placeholder, or has yet to be archived for the first time.
func SettledHistory(path string) (text []byte, ok bool) {
	text, err := userfs.Own.ReadFile(path)
	return text, err == nil && len(text) > 0 && isSettled(path)
}
