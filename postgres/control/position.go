package control

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// positionRecord is the content of position.json, next to the data directory. It states that the instance
// once held WAL up to Position. Sum is a checksum of the WAL page up to there, used to verify that it still
// does.
type positionRecord struct {
	Version  int            `json:"version"`
	Position model.Position `json:"position"`
	Sum      string         `json:"sum"`
}

const (
	positionVersion = 1
	checksumOffset  = wal.SegmentHeaderSize // page checksums start after the longest possible page header
)

func (i *Instance) positionFile() string { return filepath.Join(i.Dir(), "position.json") }

// RecordPosition durably records that the instance holds WAL up to p, which must be the end of a flushed
// record. It does nothing if that segment is no longer in pg_wal.
func (i *Instance) RecordPosition(p model.Position) error {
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
	text = append(text, '\n')
	if old, err := userfs.Own.ReadFile(i.positionFile()); err == nil && bytes.Equal(old, text) {
		return nil
	}
	return WriteDurable(i.positionFile(), text)
}

// ClearPosition removes the recorded position. Call it before discarding WAL on purpose, as a rewind does.
func (i *Instance) ClearPosition() error { return remove(userfs.Own, i.positionFile()) }

// VerifyPosition returns model.CodeRefused if the stopped instance lacks WAL that RecordPosition recorded,
// which means that its data was replaced with an older copy or snapshot.
func (i *Instance) VerifyPosition() error {
	text, err := userfs.Own.ReadFile(i.positionFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	var n positionRecord
	if err := json.Unmarshal(text, &n); err != nil || n.Version != positionVersion {
		return model.Errorf(model.CodeRefused, "cannot parse %s", i.positionFile()).
			WithHint("remove the file only if %s has not been replaced with other data", i.PGData())
	}

	control, err := i.ControlData(context.Background())
	if err != nil || control.Redo > n.Position.LSN {
		return err // if redo is past the position, its segment may have been recycled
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

	return model.Errorf(model.CodeRefused, "%s was replaced with an older copy: it no longer has WAL up to %s",
		i.PGData(), n.Position).
		WithHint("restore the newer data, or remove %s to accept the data loss", i.positionFile())
}

// checksumEnd rounds lsn down to the page boundary if its page has no bytes to checksum before it.
func checksumEnd(lsn model.LSN) model.LSN {
	if lsn%wal.PageSize <= checksumOffset {
		return lsn - lsn%wal.PageSize
	}
	return lsn
}

// pageSums returns the checksum of the WAL page up to p for each timeline that has the segment.
func (i *Instance) pageSums(p model.Position) (map[model.Timeline]string, error) {
	if p.LSN == 0 {
		return nil, nil
	}

	dir := filepath.Join(i.PGData(), "pg_wal")
	entries, err := i.Files().ReadDir(dir)
	if err != nil {
		return nil, err
	}

	last := uint64(p.LSN) - 1
	sums := map[model.Timeline]string{}
	for _, e := range entries {
		f := wal.ParseName(e.Name())
		if !f.HasRecords() || !f.MayHold(p.LSN-1) {
			continue
		}

		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) { // recycled concurrently
			continue
		}
		if err != nil {
			return nil, err
		}
		size := uint64(info.Size())
		if size < wal.PageSize || !f.Holds(p.LSN-1, info.Size()) {
			continue
		}

		sum, err := i.pageSum(filepath.Join(dir, e.Name()), last%size)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if err == nil {
			sums[f.Timeline] = sum
		}
	}
	return sums, nil
}

// pageSum hashes a WAL page from checksumOffset through the byte at file offset last.
func (i *Instance) pageSum(path string, last uint64) (string, error) {
	f, err := i.Files().Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // read-only

	begin := last - last%wal.PageSize + checksumOffset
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
func (i *Instance) WALPositions(ctx context.Context) (inserted, flushed model.LSN, err error) {
	var next, flush, segmentSize uint64
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, `select pg_current_wal_insert_lsn() - '0/0', pg_current_wal_flush_lsn() - '0/0',
			pg_size_bytes(current_setting('wal_segment_size'))`).Scan(&next, &flush, &segmentSize)
	})
	if err != nil {
		return 0, 0, err
	}
	return wal.LastRecordEnd(model.LSN(next), int64(segmentSize)), model.LSN(flush), nil
}
