package archive

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// An outbox is a directory with hard links to the WAL that a primary had not archived when it stopped. PostgreSQL never
// archives that WAL once it is a standby, and both a restartpoint and pg_rewind remove it from pg_wal.

// Waiting returns the files in dir, a pg_wal, that belong in an outbox: the segments that wait for the
// repository and, if there are any, the timeline histories. It ignores the timelines after newest. It fails if dir or
// its archive_status cannot be read.
func Waiting(files userfs.Files, dir string, newest model.Timeline) (names []string, err error) {
	statuses, err := files.ReadDir(filepath.Join(dir, "archive_status"))
	for _, name := range ToRepository.pending(statuses) {
		if f := wal.ParseName(name); f.Kind == wal.Segment && f.Timeline <= newest {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, err
	}

	entries, err := files.ReadDir(dir)
	for _, e := range entries {
		if f := wal.ParseName(e.Name()); f.Kind == wal.History && f.Timeline <= newest {
			names = append(names, f.Name)
		}
	}
	return names, err
}

// Outbox is the input of Drain.
type Outbox struct {
	Dir string `json:"dir"`
	WAL string `json:"wal"` // the pg_wal in which the files are marked as archived; it need not exist

	Timeline model.Timeline `json:"timeline"`          // of the cluster's latest primary
	Primary  bool           `json:"primary,omitempty"` // the files come from that primary
	Shared   bool           `json:"shared,omitempty"`  // the team's archive command needs them too
}

// Segments returns the names of the segments in o, sorted. It returns fs.ErrNotExist if o.Dir is missing.
func (o Outbox) Segments(files userfs.Files) (names []string, err error) {
	entries, err := files.ReadDir(o.Dir)
	for _, e := range entries {
		if f := wal.ParseName(e.Name()); f.Kind == wal.Segment {
			names = append(names, f.Name)
		}
	}
	return names, err
}

// Drain archives the segments of o that belong to the history of o.Timeline, and empties o. It stops at the first
// failure, and can be repeated. Only the primary supplies that history, so others fail until it has been archived.
// It runs in a job of the cluster's OS user.
func Drain(s Store, o Outbox) error {
	names, err := o.Segments(userfs.Own)
	if err != nil {
		return err
	}

	histories, _ := userfs.Own.Glob(filepath.Join(o.Dir, "*")) // the pattern is valid
	histories = slices.DeleteFunc(histories, func(path string) bool {
		return wal.ParseName(filepath.Base(path)).Kind != wal.History
	})
	if len(names) > 0 {
		if err := o.pushSegments(s, names, histories); err != nil {
			return err
		}
	}

	for _, path := range histories {
		err = errors.Join(err, userfs.Own.Remove(path))
	}
	return errors.Join(err, userfs.Own.SyncDirs(o.Dir))
}

func (o Outbox) pushSegments(s Store, names, histories []string) error {
	own := filepath.Join(o.Dir, wal.HistoryName(o.Timeline))
	if o.Primary && slices.Contains(histories, own) {
		if err := Push(s, own); err != nil {
			return err
		}
	}

	h, err := HistoryOf(s, o.Timeline)
	if errors.Is(err, fs.ErrNotExist) {
		return model.Errorf(model.CodeUnavailable, "the primary has not archived the history of timeline %d", o.Timeline)
	}
	if err != nil {
		return err
	}

	for _, t := range h[:len(h)-1] { // their primaries may have archived nothing at all
		path := filepath.Join(o.Dir, wal.HistoryName(t.Timeline))
		if slices.Contains(histories, path) {
			if err := Push(s, path); err != nil {
				return err
			}
		}
	}

	first, err := userfs.Own.Stat(filepath.Join(o.Dir, names[0]))
	if err != nil {
		return err
	}
	var mu sync.Mutex
	inParallel(len(names), max(first.Size(), 1), func(i int) {
		mu.Lock()
		failed := err
		mu.Unlock()

		if failed == nil {
			failed = o.pushSegment(s, h, names[i])
		}

		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			err = failed
		}
	})
	return err
}

// pushSegment removes a segment from o, after archiving it unless a failover has abandoned it.
func (o Outbox) pushSegment(s Store, h model.TimelineHistory, name string) error {
	file := wal.ParseName(name)
	path := filepath.Join(o.Dir, name)
	f, err := userfs.Own.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil {
		return err
	}

	if inHistory(file, h, info.Size()) {
		// PostgreSQL recycles only what it has archived itself.
		if err := Push(s, path); err != nil && !recycled(file, f) {
			return err
		}
	}

	_ = ToRepository.release(userfs.Own, o.WAL, name, o.Shared) // or it is pushed again
	return userfs.Own.Remove(path)
}

// recycled reports whether r has been reused for a later segment than f.
func recycled(f wal.File, r *os.File) bool {
	address, size, err := wal.ReadSegmentHeader(r)
	return err == nil && address > f.Start(size)
}
