package control

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// OutboxPrefix and the UID of a cluster name the outbox in an incarnation's directory; see archive.Outbox. With a
// WALRoot, that is a link to a directory on its file system, and remains when the directory is removed.
const OutboxPrefix = "unarchived-"

// Outbox is the WAL that an incarnation has left for the archive.
type Outbox struct {
	*Handle
	UID  string // see model.Cluster.UID
	Path string // of the directory with the files
}

// OutboxPath returns the directory that holds the WAL which the instance has left for a UID, or "" if there is none.
func (h *Handle) OutboxPath(uid string) string {
	path, _ := filepath.EvalSymlinks(filepath.Join(h.Dir(), OutboxPrefix+uid)) //nolint:forbidigo // the daemon's link
	return path
}

// SetWALAside puts the WAL that a stopped primary has not archived into its outbox, and reports whether there was any.
// It copies nothing, so it is quick and needs next to no space. Timelines after newest are left out. If a file cannot
// be linked, it links the others, and returns true with the first error.
//
// PostgreSQL must not recycle segments while the outbox exists; see config.Settings.KeepsWAL.
func (h *Handle) SetWALAside(uid string, newest model.Timeline) (bool, error) {
	if h.Files().Exists(h.file("standby.signal")) {
		return false, nil
	}
	names, err := archive.Waiting(h.Files(), h.file("pg_wal"), newest)
	if len(names) == 0 {
		return false, err
	}

	link := filepath.Join(h.Dir(), OutboxPrefix+uid)
	dir := link
	if h.WALRoot != "" {
		dir = h.WALDir() + "." + OutboxPrefix + uid
		if err := userfs.Own.Symlink(dir, link); err != nil && !errors.Is(err, fs.ErrExist) {
			return false, err
		}
	}

	for _, name := range names {
		from := filepath.Join(h.file("pg_wal"), name)
		to := filepath.Join(dir, name)
		failed := h.Files().Link(from, to)
		if errors.Is(failed, fs.ErrNotExist) { // an empty outbox may be removed at any time
			failed = errors.Join(h.mkdirOwned(dir), h.Files().Link(from, to))
		}
		if !errors.Is(failed, fs.ErrExist) && h.Files().Exists(from) && err == nil {
			err = failed
		}
	}
	return true, errors.Join(err, userfs.Own.SyncDirs(dir, filepath.Dir(dir), h.Dir()))
}

// SegmentSize returns the size in bytes of the WAL segments in dir, such as pg_wal or an outbox, or 0 if it has none.
func (h *Handle) SegmentSize(dir string) int64 {
	entries, _ := h.Files().ReadDir(dir) // then it has none
	for _, e := range entries {
		if wal.ParseName(e.Name()).Kind == wal.Segment {
			if info, err := e.Info(); err == nil {
				return info.Size()
			}
		}
	}
	return 0
}
