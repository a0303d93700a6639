package archive

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// Suffixes of the files in pg_wal/archive_status. NAME.ready awaits archiving; NAME.done was archived, or was
// received from an upstream.
const (
	readySuffix = ".ready"
	doneSuffix  = ".done"
)

// Backlog describes the WAL that a primary has not archived yet.
type Backlog struct {
	From  model.LSN // all WAL before this is archived; 0 if unknown
	Files int       // number of files waiting
	Bytes int64     // their approximate total size
	Free  int64     // free bytes on the file system of pg_wal
}

// ReadBacklog returns the archive backlog of a data directory. Fields that cannot be determined are zero.
func ReadBacklog(files userfs.Files, data string) Backlog {
	return Destination(doneSuffix).Backlog(files, data) // the receipt of all destinations
}

// Backlog is like ReadBacklog, but leaves out what only the other destination lacks.
func (d Destination) Backlog(files userfs.Files, data string) (b Backlog) {
	dir := filepath.Join(data, "pg_wal")
	// Read the statuses first, so that a segment archived concurrently still counts as waiting.
	statuses, err := files.ReadDir(filepath.Join(dir, "archive_status"))
	if err != nil {
		return b
	}

	archived := map[string]bool{}
	for _, m := range statuses {
		if suffix := filepath.Ext(m.Name()); suffix == doneSuffix || suffix == string(d) {
			archived[strings.TrimSuffix(m.Name(), suffix)] = true
		}
	}
	b.Files = len(d.pending(statuses))

	entries, _ := files.ReadDir(dir) // on error, From stays unknown
	size := int64(0)
	var end model.LSN // of the newest segment
	for _, e := range entries {
		f := wal.ParseName(e.Name())
		if f.Kind != wal.Segment {
			continue
		}
		if !wal.IsSegmentSize(size) { // all whole segments have the same
			info, err := e.Info()
			if err != nil { // recycled concurrently
				continue
			}
			size = info.Size()
		}

		end = f.End(size)
		if at := f.Start(size); !archived[f.Name] && (b.From == 0 || at < b.From) {
			b.From = at
		}
	}
	if b.From == 0 && b.Files == 0 { // after a switch, only the next record creates a segment
		b.From = end
	}
	b.Bytes = int64(b.Files) * size

	space, _ := files.Space(dir) // on error, Free stays unknown
	b.Free = space.Free
	return b
}

// Requeue marks the WAL that a standby has received as ready for archiving after its promotion. PostgreSQL
// marks received segments as done even if the primary never archived them. h is the standby's history,
// including its current timeline up to its end of WAL. Segments that end at or before from are already
// archived and are skipped. After a file system error only some files may be marked; it can be repeated.
func Requeue(files userfs.Files, data string, h model.TimelineHistory, from model.LSN) error {
	status := filepath.Join(data, "pg_wal", "archive_status")
	statuses, err := files.ReadDir(status)
	if err != nil {
		return err
	}
	for _, m := range statuses {
		name, ok := strings.CutSuffix(m.Name(), doneSuffix)
		f := wal.ParseName(name)
		if !ok || f.Kind == wal.OtherFile {
			continue
		}

		info, err := files.Stat(filepath.Join(data, "pg_wal", name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}

		_, known := h.EndOf(f.Timeline)
		unarchived := inHistory(f, h, info.Size()) && f.End(info.Size()) > from
		if (f.Kind == wal.History && known) || unarchived {
			if err := files.Rename(filepath.Join(status, m.Name()), filepath.Join(status, name+readySuffix)); err != nil {
				return err
			}
		}
	}

	return errors.Join(markCopied(files, data, h, from), files.SyncDirs(status))
}

// markCopied gives a status to the complete segments that have none, because they came with the copy of the data
// directory. PostgreSQL does so only when it would recycle them. Until then they would not be archived, and would keep
// Backlog.From from advancing.
//
// What is left of an earlier timeline beyond its end is marked as done. PostgreSQL would archive it, and block the
// archive if that has the whole segment, as after a restore in place.
func markCopied(files userfs.Files, data string, h model.TimelineHistory, from model.LSN) error {
	entries, err := files.ReadDir(filepath.Join(data, "pg_wal"))
	if err != nil {
		return err
	}

	for _, e := range entries {
		f := wal.ParseName(e.Name())
		ready := statusFile(data, f.Name+readySuffix)
		done := statusFile(data, f.Name+doneSuffix)
		if f.Kind != wal.Segment || files.Exists(done) || files.Exists(ready) {
			continue
		}
		info, err := e.Info()
		if err != nil || !wal.IsSegmentSize(info.Size()) { // or recycled concurrently
			continue
		}

		status := done
		switch isComplete := inHistory(f, h, info.Size()); {
		case isComplete && f.End(info.Size()) > from:
			status = ready
		case !isComplete && f.Timeline >= h.Parent().Timeline: // the promotion deals with the current timeline
			continue
		}
		file, err := files.OpenFile(status, os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			return err
		}
		_ = file.Close() // nothing was written
	}
	return nil
}
