package control

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5"
	"github.com/pgctl/pgctl/node/model"
)

// positionRecord is the file position.json beside the data directory: the data held its log up to the end of a
// record once. What was there before that end on the same page of WAL proves that it still does.
type positionRecord struct {
	Version  int            `json:"version"`
	Position model.Position `json:"position"`
	Sum      string         `json:"sum"`
}

const (
	positionVersion = 1
	walPageSize     = 8192
	checksumOffset  = 40 // of a page of WAL, at most; no record ends in it
)

func (i *Instance) positionFile() string { return filepath.Join(i.Dir(), "position.json") }

// NotePosition notes durably that the data holds the log up to a position, which must be the end of a
// record that is flushed. Nothing when the WAL of it is not there any more.
func (i *Instance) NotePosition(p model.Position) error {
	p.LSN = checksumEnd(p.LSN)
	sums, err := i.pageSums(p)
	if err != nil {
		return err
	}
	sum, ok := sums[p.Timeline]
	if !ok {
		return nil
	}
	text, err := json.Marshal(positionRecord{Version: positionVersion, Position: p, Sum: sum})
	if err != nil {
		return err
	}
	_, err = i.write(i.positionFile(), append(text, '\n'))
	return err
}

// ForgetPosition drops what was noted, before the data is made to lose some of its log in order.
func (i *Instance) ForgetPosition() error { return remove(i.positionFile()) }

// Behind is CodeRefused when the stopped server's data lacks what it held once: a disk or a snapshot of an
// older state was put in its place.
func (i *Instance) Behind() error {
	text, err := os.ReadFile(i.positionFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var n positionRecord
	if err := json.Unmarshal(text, &n); err != nil || n.Version != positionVersion {
		return model.Errorf(model.CodeRefused, "%s cannot be read", i.positionFile()).
			WithHint("remove it only if %s was not put in the place of other data", i.PGData())
	}
	control, err := i.ControlData(context.Background())
	if err != nil || control.Redo > n.Position.LSN {
		return err // further than the note: the WAL of it may be gone
	}
	sums, err := i.pageSums(n.Position)
	if err != nil {
		return err
	}
	for timeline, sum := range sums {
		if timeline >= n.Position.Timeline && sum == n.Sum {
			return nil
		}
	}
	return model.Errorf(model.CodeRefused, "%s held its log up to %s once and does not any more: an older state of it was put back",
		i.PGData(), n.Position).
		WithHint("bring the newer data back; or, if what is missing may be lost, remove %s", i.positionFile())
}

// checksumEnd leaves out the page header that the server counts when it says where the next record begins.
func checksumEnd(lsn model.LSN) model.LSN {
	if lsn%walPageSize <= checksumOffset {
		return lsn - lsn%walPageSize
	}
	return lsn
}

// pageSums are checksums of the page of WAL before a position, without the page's header, in the segments
// of all timelines that have it.
func (i *Instance) pageSums(p model.Position) (map[model.Timeline]string, error) {
	if p.LSN == 0 {
		return nil, nil
	}
	dir := filepath.Join(i.PGData(), "pg_wal")
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	last := uint64(p.LSN) - 1
	sums := map[model.Timeline]string{}
	for _, e := range entries {
		m := segmentPattern.FindStringSubmatch(e.Name())
		if m == nil || parseHex(m[2]) != last>>32 {
			continue
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) { // recycled meanwhile
			continue
		}
		if err != nil {
			return nil, err
		}
		size := uint64(info.Size())
		if size < walPageSize || parseHex(m[3]) != last&0xFFFFFFFF/size {
			continue
		}
		sum, err := pageSum(filepath.Join(dir, e.Name()), last%size)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if err == nil {
			sums[model.Timeline(parseHex(m[1]))] = sum
		}
	}
	return sums, nil
}

// pageSum is the checksum of a page from behind its header up to and with the last byte.
func pageSum(path string, last uint64) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // only read
	begin := last - last%walPageSize + checksumOffset
	if last < begin {
		return "", fs.ErrNotExist
	}
	page := make([]byte, last-begin+1)
	if _, err := f.ReadAt(page, int64(begin)); err != nil {
		return "", fmt.Errorf("read %s: %w", path, err)
	}
	sum := sha256.Sum256(page)
	return hex.EncodeToString(sum[:16]), nil
}

// WALPositions returns the end of the last record that a primary has inserted, and its flush position. They are
// equal when all WAL is flushed.
func (i *Instance) LogEnds(ctx context.Context) (inserted, flushed model.LSN, err error) {
	var next, flush, segmentSize uint64
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, `select pg_current_wal_insert_lsn() - '0/0', pg_current_wal_flush_lsn() - '0/0',
			pg_size_bytes(current_setting('wal_segment_size'))`).Scan(&next, &flush, &segmentSize)
	})
	if err != nil {
		return 0, 0, err
	}
	return LastRecordEnd(model.LSN(next), segmentSize), model.LSN(flush), nil
}

// LastRecordEnd converts the result of pg_current_wal_insert_lsn(), which is the start of the next record, to the
// end of the previous one. segmentSize is wal_segment_size in bytes.
//
// The two differ when a record ends exactly at a page boundary: the next one starts after the page header, which is
// not flushed until that record exists. Only the end is comparable with a flush or replay position. See
// XLogBytePosToEndRecPtr in PostgreSQL's xlog.c, and findings/wal-insert-lsn-page-boundary.sh.
func LastRecordEnd(next model.LSN, segmentSize uint64) model.LSN {
	if next%walPageSize == shortHeaderSize || uint64(next)%segmentSize == longHeaderSize {
		return next - next%walPageSize
	}
	return next
}
