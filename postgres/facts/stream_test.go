package facts

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
)

// receiver is a minimal replication client whose replies the test controls.
type receiver struct {
	*session
	got atomic.Uint64 // end LSN of the received data
}

// physical starts physical replication with the given application_name and optional slot.
func (s *instance) physical(name, slot string, from model.LSN) *receiver {
	s.Helper()
	command := fmt.Sprintf("START_REPLICATION PHYSICAL %s", from)
	if slot != "" {
		command = fmt.Sprintf("START_REPLICATION SLOT %s PHYSICAL %s", slot, from)
	}
	r, err := s.stream("replication=true application_name="+name, command)
	s.must(err)
	return r
}

// stream connects and runs a START_REPLICATION command.
func (s *instance) stream(options, command string) (*receiver, error) {
	c, err := s.dial(options)
	if err != nil {
		return nil, err
	}
	f := c.conn.Frontend()
	f.Send(&pgproto3.Query{String: command})
	if err := f.Flush(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	for {
		message, err := c.conn.ReceiveMessage(ctx)
		if err != nil {
			return nil, err
		}
		switch message := message.(type) {
		case *pgproto3.ErrorResponse:
			return nil, pgconn.ErrorResponseToPgError(message)
		case *pgproto3.CopyBothResponse:
			r := &receiver{session: c}
			go r.read()
			return r, nil
		}
	}
}

// read consumes the stream until the connection closes.
func (r *receiver) read() {
	for {
		message, err := r.conn.ReceiveMessage(context.Background())
		if err != nil {
			return
		}
		data, ok := message.(*pgproto3.CopyData)
		if !ok || len(data.Data) < 25 || data.Data[0] != 'w' {
			continue // keepalives
		}
		end := binary.BigEndian.Uint64(data.Data[1:]) + uint64(len(data.Data)-25)
		if r.got.Load() < end {
			r.got.Store(end)
		}
	}
}

// awaitReceived waits until the stream has reached lsn.
func (r *receiver) awaitReceived(lsn model.LSN) {
	r.Helper()
	eventually.True(r.T, "the stream reaches "+lsn.String(), func() bool { return r.got.Load() >= uint64(lsn) })
}

// acknowledge reports a position as written, flushed and applied.
func (r *receiver) acknowledge(lsn model.LSN) {
	r.Helper()
	m := []byte{'r'}
	for range 3 {
		m = binary.BigEndian.AppendUint64(m, uint64(lsn))
	}
	sinceY2K := time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).Microseconds()
	m = append(binary.BigEndian.AppendUint64(m, uint64(sinceY2K)), 0)
	f := r.conn.Frontend()
	f.Send(&pgproto3.CopyData{Data: m})
	r.must(f.Flush())
}

// release acknowledges received WAL until w returns. It repeats the reply, which counts only once the sender
// has caught up.
func (r *receiver) release(w *call) {
	r.Helper()
	eventually.True(r.T, w.sqlText+" returns", func() bool {
		r.acknowledge(model.LSN(r.got.Load()))
		return w.finished()
	})
	w.mustSucceed()
}

// sendOnly sends a replication command and never reads the response.
func (c *session) sendOnly(command string) {
	c.Helper()
	f := c.conn.Frontend()
	f.Send(&pgproto3.Query{String: command})
	c.must(f.Flush())
}
