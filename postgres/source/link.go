package source

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgctl/pgctl/model"
)

// Link is a physical replication session. See "Streaming Replication Protocol" in the PostgreSQL manual. The exported
// fields describe the server as of the start of the session. A command that the server rejects fails with a
// *pgconn.PgError.
type Link struct {
	Address  model.Address
	Major    int
	Primary  bool
	SystemID string
	End      model.Position // of the flushed WAL

	conn *pgconn.PgConn
}

// Close ends the session.
func (l *Link) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = l.conn.Close(ctx) // the session has nothing to lose
}

// row runs a command that returns one row of at least the given number of columns. NULL becomes "".
func (l *Link) row(ctx context.Context, command string, columns int) (values []string, err error) {
	results, err := l.conn.Exec(ctx, command).ReadAll()
	if err != nil {
		return nil, err
	}
	if len(results) != 1 || len(results[0].Rows) != 1 || len(results[0].Rows[0]) < columns {
		return nil, fmt.Errorf("%s: unexpected result", command)
	}

	for _, value := range results[0].Rows[0] {
		values = append(values, string(value))
	}
	return values, nil
}

func (l *Link) identify(ctx context.Context) error {
	row, err := l.row(ctx, "IDENTIFY_SYSTEM", 3)
	if err != nil {
		return err
	}

	timeline, timelineErr := strconv.ParseUint(row[1], 10, 32)
	lsn, lsnErr := model.ParseLSN(row[2])
	_, versionErr := fmt.Sscanf(l.conn.ParameterStatus("server_version"), "%d", &l.Major)

	l.SystemID = row[0]
	l.End = model.Position{Timeline: model.Timeline(timeline), LSN: lsn}
	l.Primary = l.conn.ParameterStatus("in_hot_standby") != "on"
	return errors.Join(timelineErr, lsnErr, versionErr)
}

// History returns the history of the server's timeline. It fails if the server has lost the history file.
func (l *Link) History(ctx context.Context) (model.TimelineHistory, error) {
	if l.End.Timeline == 1 {
		return nil, nil
	}
	row, err := l.row(ctx, fmt.Sprint("TIMELINE_HISTORY ", l.End.Timeline), 2)
	if err != nil {
		return nil, err
	}
	return model.ParseHistory(row[1])
}

// EnsureSlot creates a physical slot that retains WAL from now on, unless it exists and retains any. The name must
// be valid. A failure may come after it has dropped a slot that retained nothing; it can be repeated.
func (l *Link) EnsureSlot(ctx context.Context, name string) (created bool, err error) {
	row, err := l.row(ctx, `READ_REPLICATION_SLOT "`+name+`"`, 2)
	if err != nil || row[1] != "" {
		return false, err
	}

	if row[0] != "" { // it has been invalidated or never used
		if err := l.conn.Exec(ctx, `DROP_REPLICATION_SLOT "`+name+`"`).Close(); err != nil {
			return false, err
		}
	}
	_, err = l.row(ctx, `CREATE_REPLICATION_SLOT "`+name+`" PHYSICAL RESERVE_WAL`, 1)
	return err == nil, err
}

// DropSlot drops a physical slot if it exists. It fails if the slot is in use. The name must be valid.
func (l *Link) DropSlot(ctx context.Context, name string) (dropped bool, err error) {
	row, err := l.row(ctx, `READ_REPLICATION_SLOT "`+name+`"`, 1)
	if err != nil || row[0] == "" {
		return false, err
	}
	err = l.conn.Exec(ctx, `DROP_REPLICATION_SLOT "`+name+`"`).Close()
	return err == nil, err
}

// HasRemoved reports whether the server no longer has the WAL at p, which must be in its history and before End. The
// session is unusable afterwards. Only a failure of the connection is an error; any other refusal by the server gives
// false.
func (l *Link) HasRemoved(ctx context.Context, p model.Position) (bool, error) {
	const undefinedFile = "58P01"
	wire := l.conn.Frontend()
	wire.Send(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION PHYSICAL %s TIMELINE %d", p.LSN, p.Timeline)})
	if err := wire.Flush(); err != nil {
		return false, err
	}

	for {
		message, err := l.conn.ReceiveMessage(ctx)
		if err != nil {
			return false, err
		}
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			return m.Code == undefinedFile, nil
		case *pgproto3.CopyData:
			if len(m.Data) > 0 && m.Data[0] == 'w' {
				return false, nil
			}
		case *pgproto3.CopyDone, *pgproto3.ReadyForQuery: // p is the end of its timeline
			return false, nil
		}
	}
}
