package datacopy

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/postgres/wal"
)

// walStream receives the WAL of a copy while that runs, so that the source need not keep it for hours. See "Streaming
// Replication Protocol" in the manual.
type walStream struct {
	source      *Session
	conn        *pgconn.PgConn
	slot        string
	timeline    model.Timeline
	history     []byte                // the content of its history file
	ancestors   model.TimelineHistory // the same, parsed
	segmentSize int64

	dir      string
	segment  *os.File
	received atomic.Uint64 // an LSN
}

func openStream(ctx context.Context, source *Session, slot string) (*walStream, error) {
	conn, err := connect(ctx, source.conninfo, session.WALCopy())
	if err != nil {
		return nil, err
	}

	s := &walStream{source: source, conn: conn, slot: slot, segmentSize: source.SegmentSize}
	if slot == "" {
		s.slot = fmt.Sprint("copy_", conn.PID())
		_, err = query(ctx, conn, "CREATE_REPLICATION_SLOT "+s.slot+" TEMPORARY PHYSICAL (RESERVE_WAL)")
	}
	if err == nil {
		err = s.identify(ctx)
	}
	if err != nil {
		closeConn(conn)
		return nil, err
	}
	return s, nil
}

func (s *walStream) identify(ctx context.Context) error {
	system, err := pglogrepl.IdentifySystem(ctx, s.conn)
	s.timeline = model.Timeline(system.Timeline)
	if err != nil || s.timeline <= 1 {
		return err
	}

	history, err := pglogrepl.TimelineHistory(ctx, s.conn, system.Timeline)
	if err != nil {
		return err
	}
	s.history = history.Content
	s.ancestors, err = model.ParseHistory(string(s.history))
	return err
}

var errTimelineChanged = errors.New("the source has changed its timeline during the copy")

// receiveWhile durably writes the WAL from start on to dir while work runs, and then up to the position that it
// returns.
func (s *walStream) receiveWhile(
	ctx context.Context, dir string, start model.LSN, work func(context.Context) (model.Position, error),
) error {
	s.dir = dir
	if s.history != nil {
		name := wal.HistoryName(s.timeline)
		if err := errors.Join(durable.WriteFile(filepath.Join(dir, name), s.history), s.markDone(name)); err != nil {
			return err
		}
	}

	from, err := s.fetchAncestors(ctx, start)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		err := s.receive(ctx, from)
		cancel(fmt.Errorf("receive WAL: %w", err))
	}()

	end, err := work(ctx)
	if err == nil && end.Timeline != s.timeline {
		err = errTimelineChanged
	}
	for err == nil && model.LSN(s.received.Load()) < end.LSN {
		err = clock.Sleep(ctx, 5*time.Millisecond)
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}

	cancel(nil)
	<-stopped
	closeConn(s.conn)
	if s.segment != nil {
		err = errors.Join(err, s.segment.Sync(), s.segment.Close())
	}
	return errors.Join(err, durable.SyncDirs(dir))
}

// receive ends only with an error.
func (s *walStream) receive(ctx context.Context, from model.LSN) error {
	s.received.Store(uint64(from))
	options := pglogrepl.StartReplicationOptions{Mode: pglogrepl.PhysicalReplication, Timeline: int32(s.timeline)}
	err := pglogrepl.StartReplication(ctx, s.conn, session.Quote(s.slot), pglogrepl.LSN(from), options)
	if _, _, ended := pglogrepl.IsErrEndTimeline(err); ended {
		return errTimelineChanged
	}

	for err == nil {
		var message pgproto3.BackendMessage
		message, err = s.conn.ReceiveMessage(ctx)
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			err = pgconn.ErrorResponseToPgError(m)
		case *pgproto3.CopyDone, *pgproto3.CommandComplete:
			err = errTimelineChanged
		case *pgproto3.CopyData:
			err = s.handle(m.Data)
		}
	}
	return err
}

// handle processes one message of the stream.
func (s *walStream) handle(message []byte) error {
	if len(message) == 0 {
		return nil
	}

	switch message[0] {
	case pglogrepl.XLogDataByteID:
		data, err := pglogrepl.ParseXLogData(message[1:])
		if err != nil {
			return err
		}
		return s.write(uint64(data.WALStart), data.WALData)
	case pglogrepl.PrimaryKeepaliveMessageByteID:
		keepalive, err := pglogrepl.ParsePrimaryKeepaliveMessage(message[1:])
		if err != nil || !keepalive.ReplyRequested {
			return err
		}
		return s.reply()
	}
	return nil
}

// reply confirms all that was received. That advances the slot, and a source that shuts down waits for it.
func (s *walStream) reply() error {
	if s.segment != nil {
		if err := s.segment.Sync(); err != nil {
			return err
		}
	}

	// pglogrepl.SendStandbyStatusUpdate always reports a replay position, by which the copy would pass for a standby.
	received := s.received.Load()
	status := []byte{pglogrepl.StandbyStatusUpdateByteID}
	status = binary.BigEndian.AppendUint64(status, received) // written
	status = binary.BigEndian.AppendUint64(status, received) // flushed
	status = append(status, make([]byte, 8+8+1)...)          // no replay, clock or request
	s.conn.Frontend().Send(&pgproto3.CopyData{Data: status})
	return s.conn.Frontend().Flush()
}

func (s *walStream) write(at uint64, data []byte) (err error) {
	if at != s.received.Load() {
		return fmt.Errorf("the source has sent %s instead of %s", model.LSN(at), model.LSN(s.received.Load()))
	}

	for len(data) > 0 {
		name := wal.SegmentName(s.timeline, model.LSN(at), s.segmentSize)
		offset := int64(at) % s.segmentSize
		if s.segment == nil {
			s.segment, err = os.OpenFile(filepath.Join(s.dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return err
			}
			if err := s.segment.Truncate(s.segmentSize); err != nil {
				return err
			}
		}

		n, err := s.segment.Write(data[:min(int64(len(data)), s.segmentSize-offset)])
		complete := offset+int64(n) == s.segmentSize
		if complete {
			err = errors.Join(s.segment.Sync(), s.segment.Close(), s.markDone(name))
			s.segment = nil
		}
		if err != nil {
			return err
		}

		at += uint64(n)
		data = data[n:]
		s.received.Store(at)
		if complete {
			if err := s.reply(); err != nil {
				return err
			}
		}
	}
	return nil
}

// markDone keeps the copy from archiving a file that is its source's to archive.
func (s *walStream) markDone(name string) error {
	return os.WriteFile(filepath.Join(s.dir, "archive_status", name+".done"), nil, 0o600)
}
