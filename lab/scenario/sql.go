package scenario

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/pgctl/pgctl/model"
)

const pgBinDir = "/usr/lib/postgresql/15/bin/" // on lab hosts

// osUser returns the name of the user that the cluster runs as.
func (r *run) osUser() string {
	if own := r.before.detail.Cluster.Status.OSUser; own != 0 {
		return own.Name()
	}
	return "postgres"
}

// psql returns a command line that runs each statement in its own transaction, as superuser on the local
// instance.
func (r *run) psql(statements ...string) []string {
	command := []string{
		pgBinDir + "psql", "-XqAt", "-v", "ON_ERROR_STOP=1",
		"-h", "/run/pgctl", "-p", strconv.Itoa(r.before.detail.Cluster.Status.Port), "-U", "pgctl", "-d", database,
	}
	for _, s := range statements {
		command = append(command, "-c", s)
	}
	return command
}

// sql runs statements on m as superuser and returns their output.
func (r *run) sql(ctx context.Context, m member, statements ...string) (string, error) {
	out, err := r.Lab.Exec(ctx, m.host, r.psql(statements...)...)
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", m.name, err, out)
	}
	return strings.TrimSpace(out), nil
}

// connect opens a session as the application does: as an ordinary user, and through the virtual IP if there is one.
func (r *run) connect(ctx context.Context) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	return pgx.ConnectConfig(ctx, r.application)
}

// app runs each statement in its own transaction, in a new session of the application. It returns the first value of
// the last statement's result as text, or "". An error from PostgreSQL is a *pgconn.PgError.
func (r *run) app(ctx context.Context, statements ...string) (value string, err error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	conn, err := r.connect(ctx)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(ctx) }()

	var results []*pgconn.Result
	for _, statement := range statements {
		results, err = conn.PgConn().Exec(ctx, statement).ReadAll()
		if err != nil {
			return "", err
		}
	}
	for _, result := range results {
		if len(result.Rows) > 0 && len(result.Rows[0]) > 0 {
			value = string(result.Rows[0][0])
		}
	}
	return value, nil
}

// holdTransaction runs statements on m in a background session and leaves the transaction open.
func (r *run) holdTransaction(ctx context.Context, m member, statements string) error {
	const asleep = "select count(*) from pg_stat_activity where usename = 'pgctl' and wait_event = 'PgSleep'"
	command := r.psql("begin isolation level repeatable read; " + statements + "; select pg_sleep(3600)")
	args := append([]string{"sh", "-c", `"$@" >/dev/null 2>&1 &`, "sh"}, command...)
	if err := r.exec(ctx, m.host, args...); err != nil {
		return err
	}

	return r.poll(ctx, "an open transaction on "+m.name, func(ctx context.Context) error {
		n, err := r.sql(ctx, m, asleep)
		if err == nil && n == "0" {
			err = errors.New("no session is in pg_sleep")
		}
		return err
	})
}

// waitForEvent waits for an event of the given kind that contains text and is newer than r.before.
func (r *run) waitForEvent(ctx context.Context, kind model.EventKind, text string) error {
	return r.poll(ctx, fmt.Sprintf("a %s event containing %q", kind, text), func(ctx context.Context) error {
		events, err := r.api.Events(ctx, r.cluster, r.before.detail.Index)
		if err != nil {
			return err
		}
		for _, e := range events.Events {
			if e.Kind == kind && strings.Contains(e.Message, text) {
				return nil
			}
		}
		return fmt.Errorf("no match in %d events", len(events.Events))
	})
}
