package datacopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// checkRepairable applies wal.CopyCheck to the WAL that has been received, from the start of a backup to its end.
func (s *walStream) checkRepairable(ctx context.Context, start, end model.LSN) error {
	open := func(page model.LSN) (io.ReadCloser, error) {
		f, err := os.Open(filepath.Join(s.dir, s.segmentName(page)))
		if err != nil {
			return nil, err
		}
		if _, err := f.Seek(int64(page)%s.segmentSize, io.SeekStart); err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return f, nil
	}
	reader := wal.Reader{Open: open, SegmentSize: s.segmentSize, SkipLongData: true}
	defer reader.Close()

	var check wal.CopyCheck
	reader.StartAt(start)
	for at := start; at < end && check.Err() == nil; {
		record, err := reader.Next()
		if err := errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("read the WAL of the copy: %w", err)
		}
		check.Note(record)
		at = record.End
	}
	return check.Err()
}
