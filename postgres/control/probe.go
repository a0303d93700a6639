package control

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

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
	conn, err := dialMember(ctx, primary)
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

	found.Written, _ = i.writeAndFlush(ctx, func(ctx context.Context, into any, sql string, args ...any) error {
		return conn.QueryRow(ctx, sql, args...).Scan(into)
	})
	return found
}

// CheckUpstream opens and closes a replication connection as the WAL receiver would, whose own errors reach only the
// log. It returns the error of that attempt, after at most a second.
func CheckUpstream(ctx context.Context, upstream config.Upstream) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return TryLogin(ctx, upstream)
}

// loginTimeout leaves a busy server time to answer.
const loginTimeout = 5 * time.Second

// TryLogin is like [CheckUpstream], but waits for up to five seconds.
func TryLogin(ctx context.Context, upstream config.Upstream) error {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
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

// IsUnreachable reports whether an error of [CheckUpstream] means that the network gave no answer.
func IsUnreachable(err error) bool {
	return errors.Is(err, syscall.ETIMEDOUT) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH)
}

// Fetch logs in to another member, and has it send size bytes. It fails with the error of pgx.
func Fetch(ctx context.Context, member config.Upstream, size int) error {
	conn, err := dialMember(ctx, member)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()

	var data string
	return conn.QueryRow(ctx, fmt.Sprintf("select repeat('x', %d)", size)).Scan(&data)
}

// FreeSlot terminates the upstream's WAL sender that holds this standby's slot, if it is more than a second
// old, and reports whether there was one. Call it when the standby has no WAL receiver: an upstream that
// missed the disconnect would reject new receivers until wal_sender_timeout.
func (i *Instance) FreeSlot(ctx context.Context, upstream config.Upstream) (freed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, i.exchangeTimeout())
	defer cancel()
	conn, err := dialMember(ctx, upstream)
	if err != nil {
		return false, err
	}
	err = conn.QueryRow(ctx, `select count(pg_terminate_backend(a.pid)) > 0
		from pg_replication_slots s join pg_stat_activity a on a.pid = s.active_pid
		where s.slot_name = $1 and a.backend_start < current_timestamp - interval '1 s'`,
		i.Incarnation.Slot()).Scan(&freed)
	return freed, errors.Join(err, closeConn(conn))
}
