package monitor

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/control"
	pgsession "github.com/pgctl/pgctl/postgres/session"
)

// connect opens a superuser session for reading statistics, with short timeouts. The caller must close it.
//
// The statistics views mix text from databases with different encodings, so the session neither converts nor validates
// text: results may be invalid UTF-8. pgx then refuses its simple protocol, so queries must select another mode.
func connect(ctx context.Context, pg *control.Handle) (*pgx.Conn, error) {
	settings := map[string]string{"plan_cache_mode": "force_generic_plan", "work_mem": pgsession.StatisticsMemory}
	conn, err := pg.OpenBackend(ctx, "pgctl-monitor", "postgres", settings) // a WAL sender has only the simple protocol
	if err != nil {
		return nil, err
	}

	if _, err := conn.Exec(ctx, "set client_encoding = 'SQL_ASCII'"); err != nil {
		return nil, errors.Join(err, conn.Close(ctx))
	}
	return conn, nil
}
