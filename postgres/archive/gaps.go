package archive

import (
	"io"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// Gaps returns the runs of segments, from the one with an LSN up to a later segment boundary, for which flaw returns a
// reason. After is left zero. It does no I/O.
//
// flaw gets the start of a segment. Damage tends to come in runs, so suspect is true next to a flawed segment, and flaw
// may be asked again about a segment that it has passed.
func (w WAL) Gaps(from, to model.LSN, flaw func(at model.LSN, suspect bool) string) (gaps []model.ArchiveGap) {
	size := model.LSN(w.SegmentSize)
	clean := w.floor(from) // no segment before it needs another look
	for at := clean; at+size <= to; at += size {
		gap := model.ArchiveGap{From: at, Until: at + size, Reason: flaw(at, false)}
		if gap.Reason == "" {
			continue
		}

		for ; gap.From > clean; gap.From -= size {
			reason := flaw(gap.From-size, true)
			if reason == "" {
				break
			}
			gap.Reason = reason
		}
		for gap.Until+size <= to && flaw(gap.Until, true) != "" {
			gap.Until += size
		}

		gaps = append(gaps, gap)
		at = gap.Until
		clean = gap.Until + size
	}
	return gaps
}

// Key returns the name in the store of the segment that holds lsn.
func (w WAL) Key(lsn model.LSN) string { return Key(w.Segment(lsn)) }

// CheckSegment reads the segment that begins at an LSN. It returns model.CodeRefused if the file holds something else,
// and otherwise the errors of the store.
func (w WAL) CheckSegment(at model.LSN) error {
	f, err := w.Store.Get(w.Key(at))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // read-only

	address, size, invalid := wal.ReadSegmentHeader(f)
	rest, err := io.Copy(io.Discard, f)
	if err != nil {
		return err
	}
	if invalid != nil || address != at || size != w.SegmentSize || wal.SegmentHeaderSize+rest != size {
		return Damaged(w.Key(at), "it does not hold the WAL at "+at.String())
	}
	return nil
}

// ArchivedThrough returns the LSN before which no segment waits for the repository. written is the end of its last
// complete segment, and must have been determined before. It fails if archive_status cannot be read, and the LSN then
// proves nothing.
func ArchivedThrough(files userfs.Files, data string, written model.LSN, segmentSize int64) (model.LSN, error) {
	statuses, err := files.ReadDir(filepath.Join(data, "pg_wal", "archive_status"))
	for _, name := range ToRepository.pending(statuses) {
		if f := wal.ParseName(name); f.Kind == wal.Segment {
			written = min(written, f.Start(segmentSize))
		}
	}
	return written, err
}
