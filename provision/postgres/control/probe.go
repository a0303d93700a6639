package control

import (
	"context"
	"errors"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// PrimaryProbe is what a member learns about its leader by connecting to it.
type PrimaryProbe struct {
	Answered bool      // any answer of a living server, an error too
	Refused  bool      // its host answers, nothing listens
	Open     bool      // it lets clients in
	Closed   bool      // it said that it is not open
	Written  model.LSN // the end of a record that was flushed for this probe; 0 without one
	Names    string    // for whom its commits wait, as new sessions show it
}

const openSQL = "SELECT current_setting('synchronous_standby_names'), coalesce(current_setting('" + config.OpenSetting + "', true), '')"

// ProbePrimary connects to the leader as a member does and has it write and flush one record.
func (i *Instance) ProbePrimary(ctx context.Context, primary config.Upstream) PrimaryProbe {
	conn, err := dialUpstream(ctx, primary, "")
	if pgErr, ok := asPgError(err); ok && pgErr.Code == codeTooManyConnections { // those of WAL senders are others
		conn, err = dialUpstream(ctx, primary, "database")
	}
	if err != nil {
		_, answered := errors.AsType[*pgconn.PgError](err)
		return PrimaryProbe{Answered: answered, Refused: errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET)}
	}
	defer func() { _ = conn.Close(ctx) }() // it was only to be looked at
	found := PrimaryProbe{Answered: true}
	var open, end string
	if conn.QueryRow(ctx, openSQL).Scan(&found.Names, &open) == nil {
		found.Open = found.Names != config.Nobody && open != "off"
		found.Closed = !found.Open
	}
	tx, err := conn.Begin(ctx)
	if err != nil {
		return found
	}
	if _, err = tx.Exec(ctx, "SET LOCAL synchronous_commit = local"); err == nil && !planted.IdleIsSilent.On() {
		_, err = tx.Exec(ctx, writeSQL)
	}
	if err == nil {
		err = tx.Commit(ctx)
	}
	if err == nil && conn.QueryRow(ctx, "SELECT pg_current_wal_flush_lsn()::text").Scan(&end) == nil {
		found.Written, _ = model.ParseLSN(end) // 0 says that nothing is known
	}
	return found
}

// FreeSlot ends the WAL sender that has had this standby's slot at its upstream for over a second, and says whether there was one.
// It is for a standby without a receiver: the end of the last one was not heard there, and the next ones are refused until
// wal_sender_timeout.
func (i *Instance) FreeSlot(ctx context.Context, upstream config.Upstream) (freed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	conn, err := dialUpstream(ctx, upstream, "")
	if err != nil {
		return false, err
	}
	err = conn.QueryRow(ctx, `select count(pg_terminate_backend(a.pid)) > 0
		from pg_replication_slots s join pg_stat_activity a on a.pid = s.active_pid
		where s.slot_name = $1 and a.backend_start < current_timestamp - interval '1 s'`, i.Incarnation.Slot()).Scan(&freed)
	return freed, errors.Join(err, closeConn(conn))
}
