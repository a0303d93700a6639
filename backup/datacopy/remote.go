package datacopy

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/system/reserve"
)

const (
	// A copy takes one of the source's WAL senders for each bytesPerSession, up to maxSessions, and one for its WAL.
	bytesPerSession = 128 << 20
	maxSessions     = 4
	// leftToOthers is how many the further sessions leave for members, for the clients and for a second copy.
	leftToOthers = 10
	// A statement reads at most this many chunks, which bounds its duration and the size of its text.
	chunksPerStatement = 64
)

// Transfer is the copy of a running instance over the network. The source compares the blocks, and sends those that
// differ.
type Transfer struct {
	Target
	Source *Session
	// Slot is a physical replication slot of the source. If it is empty, a temporary one is used.
	Slot string
	// CheckSpace, if not nil, gets the result of [Target.Prepare] and may refuse the copy.
	CheckSpace func(missing reserve.Need) error
	// Progress gets the bytes that have just been compared and their total, from several goroutines.
	Progress func(n, total int64)
	Durable  bool // see [Target.Finish]
	// AllWAL adds the WAL that the source has on its timeline beyond the end of the backup, replayed or not.
	AllWAL bool
	// Open, if not nil, opens a file of the source, which is on the same host. The copy then shares its blocks by reflink,
	// and verifies no page. Run fails with ErrNoReflink if that is impossible.
	Open func(path string) (*os.File, error)

	total int64
}

// Run makes the target a base backup with all the WAL that it needs. It returns the number of bytes fetched, and
// describes the damaged pages among them, or returns "". After a failure, the target keeps what it has. After
// wal.ErrUnrepairable, Run can be called again with the same session.
func (c *Transfer) Run(ctx context.Context) (fetched int64, damage string, err error) {
	stream, err := openStream(ctx, c.Source, c.Slot)
	if err != nil {
		return 0, "", err
	}
	defer closeConn(stream.conn)

	start, err := c.Source.StartBackup(ctx, "pgctl copy")
	if err != nil {
		return 0, "", err
	}

	files, err := c.Source.list(ctx)
	if err != nil {
		return 0, "", err
	}
	missing, err := c.Prepare(files)
	if err != nil {
		return 0, "", err
	}
	if c.CheckSpace != nil {
		if err := c.CheckSpace(missing); err != nil {
			return 0, "", err
		}
	}

	c.total = TotalSize(files)
	copyFiles := func(ctx context.Context) (err error) {
		if c.Open != nil {
			return c.reflinkAll(ctx, files)
		}
		fetched, err = c.fetchAll(ctx, Batches(files))
		if err != nil {
			return err
		}
		damage, err = c.refetchInvalid(ctx)
		return err
	}

	var ending Ending
	var end model.Position
	copyAndStop := func(ctx context.Context) (_ model.Position, err error) {
		if err := copyFiles(ctx); err != nil {
			return end, err
		}
		ending, end, err = c.Source.StopBackup(ctx)
		return end, err
	}
	if err := stream.receiveWhile(ctx, filepath.Join(c.Dir, "pg_wal"), start, copyAndStop); err != nil {
		return fetched, "", err
	}
	if c.AllWAL {
		if err := stream.fetchRest(ctx); err != nil {
			return fetched, "", err
		}
	}

	if c.Source.DatabasesChanged {
		if err := stream.checkRepairable(ctx, start, end.LSN); err != nil {
			return fetched, "", err
		}
	}
	return fetched, damage, c.Finish(ctx, ending, c.Durable)
}

// refetchInvalid replaces the pages that were torn, and describes those that are damaged. Recovery would repair a torn
// page only in memory at first, where a scrub does not look.
func (c *Transfer) refetchInvalid(ctx context.Context) (string, error) {
	w := c.NewWriter()
	damage, err := c.Source.Verifier.Confirm(ctx, func(path string, offset int64) ([]byte, error) {
		page, err := c.Source.ReadFile(ctx, path, offset, pgdata.PageSize)
		if len(page) == pgdata.PageSize {
			err = w.WriteAt(path, offset, page)
		}
		return page, err
	})
	return damage, errors.Join(err, w.Close())
}

// list is like List for the source.
func (s *Session) list(ctx context.Context) ([]Extent, error) {
	major, err := s.ReadFile(ctx, "PG_VERSION", 0, 16)
	if err != nil {
		return nil, err
	}

	return list(string(major), func(dir string) (all []Extent, err error) {
		location := "''"
		if dir == pgdata.TablespaceDir {
			location = `case when name ~ '^[0-9]{1,10}$' then pg_tablespace_location(name::oid) end`
		}
		rows, err := query(ctx, s.conn, fmt.Sprintf(`select name, isdir, size, %s
			from pg_ls_dir(%s, %t, false) name, pg_stat_file(%[2]s || '/' || name, true) where size is not null`,
			location, session.Literal(dir), dir != "."))

		for _, row := range rows {
			e := Extent{Path: path.Join(dir, row[0]), Dir: row[1] == "t"}
			if !e.Dir {
				e.Size, _ = strconv.ParseInt(row[2], 10, 64) // a bigint
			} else if path.IsAbs(row[3]) { // otherwise it is in place
				e.Location = row[3]
			}
			all = append(all, e)
		}
		return all, err
	})
}

// fetchAll shares the batches among the source's session and as many more as the source admits.
func (c *Transfer) fetchAll(ctx context.Context, batches [][]Extent) (fetched int64, err error) {
	queue := make(chan []Extent, len(batches))
	for _, batch := range batches {
		queue <- batch
	}
	close(queue)

	group, ctx := errgroup.WithContext(ctx)
	admitted := max(c.Source.spare-leftToOthers, 1)
	fetchers := make([]fetcher, min(c.total/bytesPerSession+1, maxSessions, admitted))
	for i := range fetchers {
		group.Go(func() (err error) {
			f := &fetchers[i]
			f.transfer = c
			f.conn = c.Source.conn
			if i > 0 {
				f.conn, _ = connect(ctx, c.Source.conninfo, session.FileCopy())
				if f.conn == nil { // the others do its work
					return nil
				}
				defer closeConn(f.conn)
			}

			f.writer = c.NewWriter()
			for batch := range queue {
				if err = f.fetch(ctx, batch); err != nil {
					break
				}
			}
			return errors.Join(err, f.writer.Close())
		})
	}

	err = group.Wait()
	for _, f := range fetchers {
		fetched += f.fetched
	}
	return fetched, err
}

// fetcher is one worker of a Transfer.
type fetcher struct {
	transfer *Transfer
	conn     *pgconn.PgConn
	writer   *Writer
	fetched  int64

	// The next statement:
	chunks []Extent // with the listed size
	values strings.Builder
}

func (f *fetcher) fetch(ctx context.Context, batch []Extent) error {
	for _, e := range batch {
		hashes, err := f.transfer.Hashes(ctx, e) // all at once, so that the kernel reads ahead
		if err != nil {
			return err
		}

		for at := e.Offset; !e.Dir && at < e.readLimit(); at += chunkSize {
			chunk := Extent{Path: e.Path, Offset: at, Size: min(e.End()-at, chunkSize)}
			fmt.Fprintf(&f.values, `,(%d,%s,%d,'\x`, len(f.chunks), session.Literal(e.Path), at)
			for range min(chunkSize/BlockSize, len(hashes)) {
				fmt.Fprintf(&f.values, "%x", hashes[0][:])
				hashes = hashes[1:]
			}
			f.values.WriteString("'::bytea)")

			f.chunks = append(f.chunks, chunk)
			if len(f.chunks) == chunksPerStatement {
				if err := f.flush(ctx); err != nil {
					return err
				}
			}
		}
	}
	return f.flush(ctx)
}

// compareSQL returns a row for each block that differs from its hash or has none, and at least one for each chunk. The
// columns are the number of the chunk, its length or -1, the offset of the block in it, and the block. "offset 0" has
// each chunk read once. A WAL sender has no extended protocol, so only COPY can return binary data.
var compareSQL = fmt.Sprintf(`copy (select n, coalesce(length(data), -1), at, block
	from (select n, hashes, pg_read_binary_file(path, start, %[1]d, true) data
		from (values %%s) v (n, path, start, hashes) offset 0) chunk
	left join lateral (select at, substr(data, at + 1, %[2]d) block from generate_series(0, length(data) - 1, %[2]d) at
		where case when at / %[2]d * %[3]d >= length(hashes) then true
		else substr(sha256(substr(data, at + 1, %[2]d)), 1, %[3]d) <> substr(hashes, at / %[2]d * %[3]d + 1, %[3]d) end
	) differing on true) to stdout (format binary)`, chunkSize, BlockSize, len(Hash{}))

func (f *fetcher) flush(ctx context.Context) error {
	if len(f.chunks) == 0 {
		return nil
	}
	_, err := f.conn.CopyTo(ctx, f, fmt.Sprintf(compareSQL, f.values.String()[1:]))
	f.transfer.Progress(TotalSize(f.chunks), f.transfer.total)
	f.chunks = f.chunks[:0]
	f.values.Reset()
	return err
}

var errMalformedRow = errors.New("the source has sent a malformed row")

// Write takes one row of compareSQL; the protocol has a message for each.
func (f *fetcher) Write(message []byte) (int, error) {
	fields, err := splitRow(message)
	if err != nil || fields == nil {
		return len(message), err
	}
	if len(fields) != 4 || len(fields[0]) != 4 || len(fields[1]) != 4 || len(fields[3]) > BlockSize {
		return 0, errMalformedRow
	}
	n := binary.BigEndian.Uint32(fields[0])
	length := int64(int32(binary.BigEndian.Uint32(fields[1])))
	if int(n) >= len(f.chunks) {
		return 0, errMalformedRow
	}

	chunk := f.chunks[n]
	switch {
	case length < 0:
		f.transfer.setEnd(chunk.Path, -1)
	case length != chunk.Size:
		f.transfer.setEnd(chunk.Path, chunk.Offset+length)
	}

	if len(fields[2]) == 4 {
		block := fields[3]
		offset := chunk.Offset + int64(binary.BigEndian.Uint32(fields[2]))
		f.transfer.Source.Verifier.Check(chunk.Path, offset, block)
		f.fetched += int64(len(block))
		err = f.writer.WriteAt(chunk.Path, offset, block)
	}
	return len(message), err
}

// splitRow returns the fields of a row in the binary format of COPY, which may follow its header, or nil for the
// trailer. A null is empty.
func splitRow(row []byte) (fields [][]byte, err error) {
	const (
		headerSize = 19
		null       = 1<<32 - 1
	)

	if bytes.HasPrefix(row, []byte("PGCOPY\n")) && len(row) >= headerSize {
		row = row[headerSize:]
	}
	if len(row) < 2 {
		return nil, errMalformedRow
	}

	row = row[2:] // the number of fields follows from the length
	for len(row) >= 4 {
		size := binary.BigEndian.Uint32(row)
		row = row[4:]
		if size == null {
			size = 0
		} else if int64(size) > int64(len(row)) {
			return nil, errMalformedRow
		}
		fields = append(fields, row[:size])
		row = row[size:]
	}
	return fields, nil
}
