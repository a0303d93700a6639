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
const writeSQL = `select pg_logical_emit_message(true, 'pgctl', '')`

// FlushedProbe commits a WAL record without waiting for standbys, and returns a local flush position at or
// past its end.
func (i *Instance) FlushedProbe(ctx context.Context) (lsn model.LSN, err error) {
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		if _, err := c.Exec(ctx, writeSQL); err != nil {
			return err
		}

		var text string
		if err := c.QueryRow(ctx, "select pg_current_wal_flush_lsn()::text").Scan(&text); err != nil {
			return err
		}
		lsn, err = model.ParseLSN(text)
		return err
	})
	return lsn, err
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
	conn, err := i.open(ctx, "pgctl-probe", "postgres", session.Settings{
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
