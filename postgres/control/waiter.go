package control

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// writeSQL writes a transactional WAL record. A transaction that only takes an XID would neither flush its
// commit nor wait for standbys.
const writeSQL = `select pg_logical_emit_message(true, 'pgctl', '')::text`

// messageSQL writes a WAL record without a transaction ID, and returns its end. The WAL writer flushes it later.
const messageSQL = `select pg_logical_emit_message(false, 'pgctl', '')::text`

// IsOutOfXIDs reports whether PostgreSQL has refused to assign a transaction ID, to prevent wraparound (fact P13).
func IsOutOfXIDs(err error) bool {
	pgErr, ok := asPgError(err)
	return ok && pgErr.Code == codeLimitExceeded && pgErr.Routine == "GetNewTransactionId"
}

// FlushedProbe writes a WAL record without waiting for standbys, and returns a local flush position at or
// past its end. It works even if no transaction ID is left, but then waits for the WAL writer.
func (i *Instance) FlushedProbe(ctx context.Context) (model.LSN, error) {
	return i.writeAndFlush(ctx, i.queryValue)
}

// valueQuery runs a query for a single value.
type valueQuery func(ctx context.Context, into any, sql string, args ...any) error

// writeAndFlush is FlushedProbe in any session with synchronous_commit=local. It returns 0 with an error.
func (i *Instance) writeAndFlush(ctx context.Context, query valueQuery) (model.LSN, error) {
	position := func(sql string) (model.LSN, error) {
		var text string
		if err := query(ctx, &text, sql); err != nil {
			return 0, err
		}
		return model.ParseLSN(text)
	}

	end, err := position(writeSQL)
	if IsOutOfXIDs(err) {
		end, err = position(messageSQL)
	}
	if err != nil {
		return 0, err
	}

	var flushed model.LSN
	err = i.wait(ctx, func() (_ bool, err error) {
		flushed, err = position("select pg_current_wal_flush_lsn()::text")
		return flushed >= end, err
	})
	if err != nil {
		return 0, err
	}
	return flushed, nil
}

// Waiter is a background commit that tests whether commits wait for synchronous standbys.
type Waiter struct {
	instance *Instance
	conn     *pgx.Conn
	pid      uint32
	cancel   context.CancelFunc
	done     chan struct{}
	err      error // result of the commit; valid once done is closed
}

// StartWaiter starts a commit with synchronous_commit on in a new session. The caller must close the Waiter. It fails
// only if it cannot connect; Returned has the error of the commit.
func (i *Instance) StartWaiter(ctx context.Context) (*Waiter, error) {
	conn, err := i.Open(ctx, "pgctl-probe", "postgres", session.Settings{
		"synchronous_commit": "on", "statement_timeout": "0",
	})
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	w := &Waiter{instance: i, conn: conn, pid: conn.PgConn().PID(), cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		_, w.err = conn.Exec(ctx, writeSQL)
	}()
	return w, nil
}

// Waiting reports whether the commit is currently waiting for standbys. An error is that of the query in the agent's
// session, not of the commit.
func (w *Waiter) Waiting(ctx context.Context) (waits bool, err error) {
	err = w.instance.queryValue(ctx, &waits, `select exists (select from pg_stat_activity
			where pid = $1 and wait_event = 'SyncRep')`, w.pid)
	return waits, err
}

// Returned reports whether the commit has finished, and its error.
func (w *Waiter) Returned() (bool, error) {
	select {
	case <-w.done:
		return true, w.err
	default:
		return false, nil
	}
}

// Close terminates the session, waiting or not. After an error the connection is closed, but its backend may still be
// waiting.
func (w *Waiter) Close() error {
	var err error
	if returned, _ := w.Returned(); !returned {
		err = w.instance.exec(context.Background(), "select pg_terminate_backend($1)", w.pid)
	}

	w.cancel()
	<-w.done
	return errors.Join(err, closeConn(w.conn))
}
