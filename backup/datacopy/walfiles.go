package datacopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// A WAL sender streams one timeline, and on a standby only what that has replayed, or received since its start. A copy
// reads the WAL before and after that from the files of its source.

func (s *walStream) segmentStart(lsn model.LSN) model.LSN { return lsn - lsn%model.LSN(s.segmentSize) }

// segmentName returns the name of the file with the WAL at lsn. A segment in which a timeline begins belongs to that.
func (s *walStream) segmentName(lsn model.LSN) string {
	for _, ancestor := range s.ancestors {
		if lsn < s.segmentStart(ancestor.End) {
			return wal.SegmentName(ancestor.Timeline, lsn, s.segmentSize)
		}
	}
	return wal.SegmentName(s.timeline, lsn, s.segmentSize)
}

// fetchAncestors copies the segments from start on that precede the source's timeline, and returns where the stream
// must begin. There are some if the source is a standby whose last restartpoint is older than that timeline.
func (s *walStream) fetchAncestors(ctx context.Context, start model.LSN) (model.LSN, error) {
	from := s.segmentStart(start)
	to := max(from, s.segmentStart(s.ancestors.Parent().End))
	return to, s.fetch(ctx, from, to)
}

// fetchRest adds what follows the streamed WAL in the files of the source's timeline. They are copied to their end:
// recovery stops at the first invalid record, as it would on the source.
func (s *walStream) fetchRest(ctx context.Context) error {
	at, err := s.source.position(ctx)
	if err != nil {
		return err
	}
	if at.Timeline != s.timeline {
		return errTimelineChanged
	}

	end := s.segmentStart(at.LSN)
	for {
		header, err := s.source.ReadFile(ctx, "pg_wal/"+s.segmentName(end), 0, wal.SegmentHeaderSize)
		if err != nil {
			return err
		}
		if start, _, err := wal.ReadSegmentHeader(bytes.NewReader(header)); err != nil || start != end {
			break // it is absent, empty or recycled
		}
		end += model.LSN(s.segmentSize)
	}
	return s.fetch(ctx, model.LSN(s.received.Load()), max(end, at.LSN))
}

// fetch copies the segments with the WAL between two positions, the first of them only from there on.
func (s *walStream) fetch(ctx context.Context, from, to model.LSN) error {
	for at := from; at < to; at = s.segmentStart(at) + model.LSN(s.segmentSize) {
		name := s.segmentName(at)
		if err := s.fetchSegment(ctx, name, int64(at-s.segmentStart(at))); err != nil {
			return fmt.Errorf("copy WAL segment %s: %w", name, err)
		}
	}
	return nil
}

func (s *walStream) fetchSegment(ctx context.Context, name string, offset int64) (err error) {
	f, err := os.OpenFile(filepath.Join(s.dir, name), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	for offset < s.segmentSize {
		data, err := s.source.ReadFile(ctx, "pg_wal/"+name, offset, min(chunkSize, s.segmentSize-offset))
		if err != nil {
			return err
		}
		if len(data) == 0 {
			return errors.New("the source has removed it")
		}

		if _, err := f.WriteAt(data, offset); err != nil {
			return err
		}
		offset += int64(len(data))
	}
	return errors.Join(f.Sync(), s.markDone(name))
}
