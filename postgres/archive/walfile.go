package archive

import (
	"errors"
	"fmt"
	"io"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// Key returns the name in a Store of a segment or history file. One directory per timeline keeps listings short.
func Key(name string) string { return wal.TimelineName(wal.ParseName(name).Timeline) + "/" + name }

// inHistory reports whether f is a segment of h that was completed before the next timeline switch.
func inHistory(f wal.File, h model.TimelineHistory, size int64) bool {
	end, known := h.EndOf(f.Timeline)
	return known && f.Kind == wal.Segment && size > 0 && f.End(size)-1 < end
}

// verify checks that r still holds the segment that f names. Call it after reading the whole file: PostgreSQL
// overwrites a recycled segment from its first page on, so an intact first page proves that the rest was
// intact.
func verify(f wal.File, r io.ReaderAt) error {
	if f.Kind == wal.History {
		return nil
	}

	address, size, err := wal.ReadSegmentHeader(io.NewSectionReader(r, 0, wal.SegmentHeaderSize))
	if err != nil || address != f.Start(size) {
		return errors.Join(err,
			model.Errorf(model.CodeConflict, "WAL segment %s is invalid or has been recycled", f.Name))
	}
	if n, err := r.ReadAt(make([]byte, 1), size-1); n != 1 {
		return fmt.Errorf("WAL segment %s is truncated: %w", f.Name, err)
	}
	return nil
}

func segmentSize(s Store, file wal.File) (int64, error) {
	f, err := s.Get(Key(file.Name))
	if err != nil {
		return 0, err
	}
	_, size, err := wal.ReadSegmentHeader(f)
	return size, errors.Join(err, f.Close())
}
