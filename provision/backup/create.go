package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/archive"
)

const (
	// archiveTimeout is how long a finished backup waits for the next of its segments to be archived.
	archiveTimeout = 10 * time.Minute
	manifestStream = "backup_manifest"
	baseStream     = "base.tar"
)

// create takes a base backup. It speaks the protocol of pg_basebackup itself, because that program cannot stream a
// cluster with tablespaces. See "Streaming Replication Protocol" in the PostgreSQL manual.
func (j *job) create(ctx context.Context) (id string, err error) {
	if err := j.repository.checkNoOverwrite(); err != nil {
		return "", err
	}
	conn, err := pgconn.Connect(ctx, j.Conninfo+" replication=true")
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(ctx) }() // nothing is pending
	r := receiver{job: j, conn: conn}
	r.Instance, r.Version = j.Instance, conn.ParameterStatus("server_version")
	if r.ID, err = j.repository.unusedID(ctx, backupPrefix, ""); err != nil {
		return "", err
	}
	if r.SegmentSize, err = segmentSize(ctx, conn); err != nil {
		return "", err
	}
	if err := j.repository.write(r.dir()+"/manifest.yaml", j.Manifest); err != nil {
		return "", err
	}
	if err = errors.Join(r.receive(ctx), r.endStream()); err == nil {
		r.Finished, r.Stored = time.Now().UTC(), j.repository.written.Load()
		j.report(Update{Progress: "waiting for WAL to be archived", NeedsWAL: true})
		err = cmp.Or(j.awaitWAL(ctx, r.record), ctx.Err())
	}
	if err != nil {
		_ = j.repository.removeDir(r.dir()) // or the next expiry does
		return "", err
	}
	r.Key = j.repository.soleKey(r.record)
	return r.ID, j.repository.commit(r.record)
}

func segmentSize(ctx context.Context, conn *pgconn.PgConn) (int64, error) {
	results, err := conn.Exec(ctx, "SHOW wal_segment_size").ReadAll()
	if err != nil {
		return 0, err
	}
	var size int64
	var unit string
	if _, err := fmt.Sscanf(string(results[0].Rows[0][0]), "%d%s", &size, &unit); err != nil || unit != "GB" {
		return size << 20, err
	}
	return size << 30, nil
}

// receiver stores the response to BASE_BACKUP.
type receiver struct {
	record
	job      *job
	conn     *pgconn.PgConn
	writer   *partWriter // of the last of Streams
	estimate int64       // total bytes
}

func (r *receiver) receive(ctx context.Context) error {
	r.conn.Frontend().Send(&pgproto3.Query{
		String: "BASE_BACKUP (LABEL 'pgctl " + r.ID + "', PROGRESS, CHECKPOINT 'fast', WAIT false, MANIFEST 'yes')",
	})
	err := r.conn.Frontend().Flush()
	defer context.AfterFunc(ctx, func() { _ = r.conn.Conn().Close() })() // cheaper than watching ctx per message
	for err == nil {
		var message pgproto3.BackendMessage
		message, err = r.conn.ReceiveMessage(context.Background())
		switch m := message.(type) {
		case *pgproto3.DataRow:
			err = r.readRow(m.Values)
		case *pgproto3.CopyData:
			err = r.readData(m.Data)
		case *pgproto3.ErrorResponse:
			err = pgconn.ErrorResponseToPgError(m)
		case *pgproto3.ReadyForQuery:
			if r.End != 0 {
				return nil
			}
			err = errors.New("PostgreSQL sent no end position")
		}
	}
	return fmt.Errorf("base backup of %s: %w", r.Instance, err)
}

// readRow handles the rows around the data: the start position, one per tablespace, and the end position.
func (r *receiver) readRow(values [][]byte) error {
	if len(values) != 2 {
		kilobytes, _ := strconv.ParseInt(string(values[len(values)-1]), 10, 53) // only for progress reports
		r.estimate += kilobytes << 10
		return nil
	}
	lsn, err := model.ParseLSN(string(values[0]))
	timeline, timelineErr := strconv.ParseUint(string(values[1]), 10, 32)
	if r.Timeline = model.Timeline(timeline); r.Start == 0 {
		r.Start = lsn
	} else {
		r.End = lsn
	}
	return errors.Join(err, timelineErr)
}

func (r *receiver) readData(data []byte) error {
	switch kind, body := data[:min(1, len(data))], data[min(1, len(data)):]; string(kind) {
	case "n":
		name, location, _ := bytes.Cut(body, []byte{0})
		return r.beginStream(stream{Name: string(name), Location: string(bytes.TrimRight(location, "\x00"))})
	case "m":
		return r.beginStream(stream{Name: manifestStream})
	case "d":
		if r.writer == nil {
			return errors.New("PostgreSQL sent data outside an archive")
		}
		r.Size += int64(len(body))
		_, err := r.writer.Write(body)
		return err
	case "p":
		r.job.report(Update{Progress: "copying", Done: r.Size, Total: r.estimate})
	}
	return nil
}

func (r *receiver) beginStream(s stream) error {
	if err := r.endStream(); err != nil {
		return err
	}
	r.Streams, r.writer = append(r.Streams, s), r.job.repository.newPartWriter(r.dir()+"/"+s.Name)
	return nil
}

func (r *receiver) endStream() error {
	if r.writer == nil {
		return nil
	}
	err := r.writer.Close()
	r.Streams[len(r.Streams)-1].Parts, r.writer = r.writer.parts, nil
	return err
}

// awaitWAL waits until the WAL that makes a backup consistent is archived on the cluster's current history.
func (j *job) awaitWAL(ctx context.Context, b record) error {
	var awaited string
	var since time.Time
	for delay := 20 * time.Millisecond; ; delay = min(delay+delay/4, 5*time.Second) {
		missing, later, err := j.repository.missingWAL(b)
		if err != nil || missing == "" {
			return err
		}
		if missing != awaited {
			awaited, since = missing, time.Now()
		}
		// Segments are archived in parallel, so a gap may close, but not after long.
		if waited := time.Since(since); waited > archiveTimeout || later && waited > archiveTimeout/20 {
			return model.Errorf(model.CodeUnavailable, "the backup needs %s, which has not been archived", missing)
		}
		if err := clock.Sleep(ctx, delay); err != nil {
			return err
		}
	}
}

// missingWAL is archive.FirstMissing for the WAL of a backup. It fails if a failover has abandoned that WAL.
func (r *Repository) missingWAL(b record) (name string, later bool, err error) {
	h, err := archive.LatestHistory(r)
	switch {
	case model.CodeOf(err) == model.CodeNotFound || errors.Is(err, fs.ErrNotExist),
		err == nil && h.Parent().Timeline < b.Timeline:
		return archive.SegmentName(b.Timeline, b.Start, b.SegmentSize), false, nil
	case err != nil:
		return "", false, err
	case !inHistory(b.BaseBackup, h):
		return "", false, model.Errorf(model.CodeConflict, "a failover has discarded the WAL at the end of the backup")
	}
	return archive.FirstMissing(r, h, b.Start, b.End, b.SegmentSize)
}

// commit makes a backup usable, unless an expiry on another host has removed files of it in the meantime.
func (r *Repository) commit(b record) error {
	files := 1 // the cluster's manifest
	for _, s := range b.Streams {
		files += s.Parts
	}
	b.header = r.header(recordName(b.ID))
	return r.writeRecord(b.ID, b.dir(), files, recordName(b.ID), b)
}
