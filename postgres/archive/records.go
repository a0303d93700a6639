package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// recordsIn yields the records that lie wholly in data, which has the WAL from the page at start on. Like recovery, it
// ends at an invalid one.
func recordsIn(data []byte, start model.LSN, segmentSize int64) iter.Seq[wal.Record] {
	open := func(page model.LSN) (io.ReadCloser, error) {
		offset := min(page-start, model.LSN(len(data)))
		return io.NopCloser(bytes.NewReader(data[offset:])), nil
	}

	return func(yield func(wal.Record) bool) {
		reader := wal.Reader{Open: open, SegmentSize: segmentSize, SkipLongData: true}
		reader.StartInPage(start)
		for {
			record, err := reader.Next()
			if err != nil || !yield(record) {
				return
			}
		}
	}
}

// sameUpToSwitch reports whether two copies of a segment are equal up to and including a switch record. Nothing after
// it is ever read. A standby has arbitrary bytes there if its primary died before it had sent the padding.
func sameUpToSwitch(a, b []byte) bool {
	start, size, err := wal.ReadSegmentHeader(bytes.NewReader(a))
	if err != nil {
		return false
	}

	for record := range recordsIn(a, start, size) {
		if record.Kind() == wal.Switch {
			pieces := record.Encode(size)
			last := pieces[len(pieces)-1]
			return bytes.HasPrefix(b, a[:int(last.At-start)+len(last.Bytes)])
		}
	}
	return false
}

// CreatedTablespaces returns the locations in the CREATE TABLESPACE records that end in the WAL file at path. To find
// one that begins in the previous segment, it must have been called for that with the same directory spool. Only I/O on
// path or spool can fail; a file that is no segment has no locations.
func CreatedTablespaces(path, spool string) ([]string, error) {
	segment, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	start, size, err := wal.ReadSegmentHeader(bytes.NewReader(segment))
	if err != nil || int64(len(segment)) != size {
		return nil, nil //nolint:nilerr // a history file, or a segment that recovery rejects
	}

	// Such a record is shorter than a page, so spool keeps the last pages of this segment and the previous one.
	pageBefore := func(at model.LSN) string { return filepath.Join(spool, fmt.Sprintf("before-%X", uint64(at))) }
	previous, err := os.ReadFile(pageBefore(start))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	var locations []string
	for record := range recordsIn(append(previous, segment[:wal.PageSize]...), start-wal.PageSize, size) {
		if record.Start < start && start < record.End {
			locations = appendLocation(locations, record)
		}
	}
	for record := range recordsIn(segment, start, size) {
		locations = appendLocation(locations, record)
	}

	if err := os.RemoveAll(pageBefore(start - model.LSN(size))); err != nil {
		return nil, err
	}
	return locations, os.WriteFile(pageBefore(start+model.LSN(size)), segment[size-wal.PageSize:], 0o600)
}

// appendLocation adds the location of a tablespace that r creates outside the data directory, if any.
func appendLocation(locations []string, r wal.Record) []string {
	if r.Kind() != wal.CreateTablespace {
		return locations
	}
	if _, location := r.CreatedTablespace(); len(location) > 0 {
		return append(locations, string(location))
	}
	return locations
}
