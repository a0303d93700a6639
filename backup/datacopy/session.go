package datacopy

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/postgres/wal"
)

// Session is a connection to the source of a copy. It runs SQL in a WAL sender, so that clients cannot use up its
// place. The role must be allowed to call pg_backup_start, pg_backup_stop and the functions that pg_rewind needs.
type Session struct {
	conn     *pgconn.PgConn
	conninfo string
	spare    int64 // WAL senders that were free

	databases []database // before the last backup began

	Version     string    // server_version
	SegmentSize int64     // of the WAL, in bytes
	Verifier    *Verifier // nil if the pages cannot be verified
	// DatabasesChanged is set by StopBackup if a database was created, altered or dropped during the backup. Only then
	// can its WAL fail wal.CopyCheck: the commands that copy files make a checkpoint before they commit.
	DatabasesChanged bool
}

func connect(ctx context.Context, conninfo string, profile session.Profile) (*pgconn.PgConn, error) {
	config, err := pgx.ParseConfig(conninfo)
	if err != nil {
		return nil, err
	}
	config.DialFunc = (&net.Dialer{KeepAlive: 5 * time.Second}).DialContext

	conn, err := session.Open(ctx, config, profile)
	if err != nil {
		return nil, err
	}
	return conn.PgConn(), nil
}

// Connect opens a session. conninfo is in the syntax of pgx. If the server refuses the session, the error wraps a
// *pgconn.PgError. It does not retry.
func Connect(ctx context.Context, conninfo string) (*Session, error) {
	conn, err := connect(ctx, conninfo, session.FileCopy())
	if err != nil {
		return nil, err
	}

	s := &Session{conn: conn, conninfo: conninfo, Version: conn.ParameterStatus("server_version")}
	row, err := s.row(ctx, fmt.Sprintf(`select pg_size_bytes(current_setting('wal_segment_size')),
		current_setting('data_checksums') = 'on' and current_setting('block_size') = '%d'
		and pg_size_bytes(current_setting('segment_size')) = %d,
		current_setting('max_wal_senders')::int - (select count(*) from pg_stat_get_wal_senders())`,
		pgdata.PageSize, pgdata.PageSize*pgdata.SegmentPages))
	if err != nil {
		s.Close()
		return nil, err
	}

	s.spare, _ = strconv.ParseInt(row[2], 10, 32) // a bigint
	s.SegmentSize, err = strconv.ParseInt(row[0], 10, 32)
	if err != nil {
		s.Close()
		return nil, err
	}
	if row[1] == "t" {
		s.Verifier = &Verifier{}
	}
	return s, nil
}

// Close ends the session, and with it a backup that is in progress.
func (s *Session) Close() { closeConn(s.conn) }

func closeConn(conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = conn.Close(ctx) // nothing is pending
}

// query returns the rows of one statement as text. A null is empty.
func query(ctx context.Context, conn *pgconn.PgConn, sql string) (rows [][]string, err error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}

	for _, values := range results[0].Rows {
		row := make([]string, len(values))
		for i, value := range values {
			row[i] = string(value)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

func (s *Session) row(ctx context.Context, sql string) ([]string, error) {
	rows, err := query(ctx, s.conn, sql)
	if err != nil {
		return nil, err
	}
	if len(rows) != 1 {
		return nil, fmt.Errorf("PostgreSQL has returned %d rows instead of one", len(rows))
	}
	return rows[0], nil
}

// ReadFile returns up to size bytes of a file in the data directory, or none if it does not exist. It fails if the
// connection is lost or PostgreSQL cannot read the file.
func (s *Session) ReadFile(ctx context.Context, path string, offset, size int64) ([]byte, error) {
	sql := fmt.Sprintf("select pg_read_binary_file(%s, %d, %d, true)", session.Literal(path), offset, size)
	row, err := s.row(ctx, sql)
	if err != nil {
		return nil, err
	}
	return hex.DecodeString(strings.TrimPrefix(row[0], `\x`))
}

// SlotStart returns the position from which a replication slot keeps WAL, or 0 if it is missing or invalidated. It
// fails if the connection is lost.
func (s *Session) SlotStart(ctx context.Context, slot string) (model.LSN, error) {
	row, err := s.row(ctx, `select coalesce(min(restart_lsn), '0/0') from pg_replication_slots
		where wal_status in ('reserved', 'extended') and slot_name = `+session.Literal(slot))
	if err != nil {
		return 0, err
	}
	return model.ParseLSN(row[0])
}

// StartBackup begins a backup with a fast checkpoint, and returns the position from which it needs WAL. PostgreSQL
// refuses it with a *pgconn.PgError if the session has a backup in progress or the role lacks the privilege.
func (s *Session) StartBackup(ctx context.Context, label string) (_ model.LSN, err error) {
	s.databases, err = listDatabases(ctx, s.conn)
	if err != nil {
		return 0, err
	}

	row, err := s.row(ctx, "select pg_backup_start("+session.Literal(label)+", true)")
	if err != nil {
		return 0, err
	}
	return model.ParseLSN(row[0])
}

// While calls work, and cancels it if the session ends. work must not use the session. It returns the error of work,
// whose context has the session's error as its cause.
func (s *Session) While(ctx context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		cancel(s.conn.WaitForNotification(ctx)) // none comes; the end of ctx leaves the connection usable
	}()

	err := work(ctx)
	cancel(nil)
	<-watched
	return err
}

// Ending is what completes a copy of the files.
type Ending struct {
	Label   string `json:"label"`   // the content of backup_label
	Control []byte `json:"control"` // that of pgdata.ControlFile
}

var labelTimelinePattern = regexp.MustCompile(`(?m)^START TIMELINE: (\d+)$`)

// StopBackup ends a backup whose files have all been read, without waiting for the archive. It returns the position up
// to which the copy needs WAL. It fails if a standby has been promoted meanwhile.
func (s *Session) StopBackup(ctx context.Context) (e Ending, end model.Position, err error) {
	e.Control, err = s.ReadControl(ctx)
	if err != nil {
		return e, end, err
	}

	row, err := s.row(ctx, "select lsn, labelfile from pg_backup_stop(false)")
	if err != nil {
		return e, end, err
	}
	m := labelTimelinePattern.FindStringSubmatch(row[1])
	if m == nil {
		return e, end, errors.New("the backup label names no timeline")
	}

	e.Label = row[1]
	row[1] = m[1]
	if strings.Contains(e.Label, "\nBACKUP FROM: standby\n") {
		// It may have followed another timeline since the start, which pg_backup_stop does not tell.
		row, err = s.row(ctx, `select min_recovery_end_lsn, min_recovery_end_timeline from pg_control_recovery()
			where min_recovery_end_timeline > 0`)
		if err != nil {
			return e, end, fmt.Errorf("read the end of the standby's backup: %w", err)
		}
	}

	databases, err := listDatabases(ctx, s.conn)
	if err != nil {
		return e, end, err
	}
	s.DatabasesChanged = !slices.Equal(databases, s.databases)

	timeline, timelineErr := strconv.ParseUint(row[1], 10, 32)
	lsn, err := model.ParseLSN(row[0])
	return e, model.Position{Timeline: model.Timeline(timeline), LSN: lsn}, errors.Join(err, timelineErr)
}

// History returns that of the timeline which the instance writes or replays, followed by the timeline itself with the
// highest LSN as its End. Without a history file, it has only that. It fails if the connection is lost.
func (s *Session) History(ctx context.Context) (model.TimelineHistory, error) {
	at, err := s.position(ctx)
	if err != nil {
		return nil, err
	}
	text, err := s.ReadFile(ctx, "pg_wal/"+wal.HistoryName(at.Timeline), 0, chunkSize)
	if err != nil {
		return nil, err
	}

	history, err := model.ParseHistory(string(text))
	return append(history, model.TimelineSwitch{Timeline: at.Timeline, End: math.MaxUint64}), err
}

// ReadControl reads pg_control until it is not torn. It fails after a second, or like ReadFile.
func (s *Session) ReadControl(ctx context.Context) ([]byte, error) {
	for range 20 {
		data, err := s.ReadFile(ctx, pgdata.ControlFile, 0, pgdata.PageSize)
		if err != nil || wal.IsControlIntact(data) {
			return data, err
		}
		if err := clock.Sleep(ctx, 50*time.Millisecond); err != nil {
			return nil, err
		}
	}
	return nil, errors.New("pg_control has an invalid checksum")
}
