package control

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

// PrimaryProbe is the result of a member's connection attempt to the primary. Open and Closed are both false
// if the state is unknown.
type PrimaryProbe struct {
	Answered  bool      // PostgreSQL responded, possibly with an error
	Refused   bool      // the host refused or reset the connection
	Open      bool      // the primary admits clients
	Closed    bool      // the primary reported that it does not admit clients
	Written   model.LSN // flush position after the probe's write; 0 if the write failed
	SyncNames string    // synchronous_standby_names as seen by a new session
}

const openSQL = "SELECT current_setting('synchronous_standby_names'), " +
	"coalesce(current_setting('" + config.OpenSetting + "', true), ''), " + fenceSQL

// ProbePrimary connects to the primary as the replication role and makes it write and flush one WAL record.
func (i *Instance) ProbePrimary(ctx context.Context, primary config.Upstream) PrimaryProbe {
	conn, err := dialUpstream(ctx, primary, session.Member())
	if pgErr, ok := asPgError(err); ok && pgErr.Code == codeTooManyConnections { // WAL senders have their own limit
		conn, err = dialUpstream(ctx, primary, session.Member().InWALSender())
	}
	if err != nil {
		_, answered := errors.AsType[*pgconn.PgError](err)
		refused := errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET)
		return PrimaryProbe{Answered: answered, Refused: refused}
	}
	defer func() { _ = conn.Close(ctx) }()

	found := PrimaryProbe{Answered: true}
	var open string
	var fence model.Fence
	if conn.QueryRow(ctx, openSQL).Scan(&found.SyncNames, &open, &fence) == nil {
		found.Open = found.SyncNames != config.BlockCommits && open != "off" && fence != model.FenceCutover
		found.Closed = !found.Open
	}

	found.Written = writeAndFlush(ctx, conn)
	return found
}

// writeAndFlush commits one WAL record locally and returns the flush position after it, or 0 if any step fails.
func writeAndFlush(ctx context.Context, conn *pgx.Conn) model.LSN {
	tx, err := conn.Begin(ctx)
	if err != nil {
		return 0
	}
	if _, err := tx.Exec(ctx, "SET LOCAL synchronous_commit = local"); err != nil {
		return 0
	}
	_, err = tx.Exec(ctx, writeSQL)
	if err != nil {
		return 0
	}
	if err := tx.Commit(ctx); err != nil {
		return 0
	}

	var end string
	if err := conn.QueryRow(ctx, "SELECT pg_current_wal_flush_lsn()::text").Scan(&end); err != nil {
		return 0
	}
	written, _ := model.ParseLSN(end) // 0 means unknown
	return written
}

// CheckUpstream opens and closes a replication connection as the WAL receiver would, whose own errors reach only the
// log. It returns the error of that attempt, after at most a second.
func CheckUpstream(ctx context.Context, upstream config.Upstream) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	conn, err := dialUpstream(ctx, upstream, session.Physical("pgctl-probe"))
	if err == nil {
		_ = closeConn(conn) // the login has succeeded
		return nil
	}

	if pgErr, ok := asPgError(err); ok {
		err = pgErr
	} else if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = errno
	} else if errors.Is(err, context.DeadlineExceeded) || pgconn.Timeout(err) {
		err = syscall.ETIMEDOUT
	}
	return fmt.Errorf("cannot connect to %s port %d: %w", upstream.Host, upstream.Port, err)
}

// FreeSlot terminates the upstream's WAL sender that holds this standby's slot, if it is more than a second
// old, and reports whether there was one. Call it when the standby has no WAL receiver: an upstream that
// missed the disconnect would reject new receivers until wal_sender_timeout.
func (i *Instance) FreeSlot(ctx context.Context, upstream config.Upstream) (freed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	conn, err := dialUpstream(ctx, upstream, session.Member())
	if err != nil {
		return false, err
	}
	err = conn.QueryRow(ctx, `select count(pg_terminate_backend(a.pid)) > 0
		from pg_replication_slots s join pg_stat_activity a on a.pid = s.active_pid
		where s.slot_name = $1 and a.backend_start < current_timestamp - interval '1 s'`,
		i.Incarnation.Slot()).Scan(&freed)
	return freed, errors.Join(err, closeConn(conn))
}
