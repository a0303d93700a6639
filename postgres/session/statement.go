package session

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const codeAlreadyPrepared = "42P05" // duplicate_prepared_statement

// A Statement is a query without parameters that a session repeats. Planning is most of the cost of a catalog query,
// and pgx cannot prepare one in a WAL sender, which lacks the extended query protocol. So a Statement uses PREPARE.
type Statement struct {
	Name  string // an identifier that no other Statement has
	Setup string // optional commands, each with its semicolon, that run first in the same transaction
	SQL   string
}

// Prepare prepares s in conn, unless that is done, and returns the SQL that executes it. It fails if Setup does, or if
// PostgreSQL rejects the query.
func (s Statement) Prepare(ctx context.Context, conn *pgx.Conn) (execute string, err error) {
	execute = s.Setup + "execute " + s.Name
	prepared := conn.PgConn().CustomData()
	if prepared[s.Name] != nil {
		return execute, nil
	}

	// PREPARE is not transactional, so an earlier one may have taken effect and then been canceled.
	_, err = conn.Exec(ctx, s.Setup+"prepare "+s.Name+" as "+s.SQL)
	if err != nil && !isAlreadyPrepared(err) {
		return "", err
	}
	prepared[s.Name] = true
	return execute, nil
}

// Scan executes s and reads its result into dest. It fails like Prepare, or unless that is one row that fits.
func (s Statement) Scan(ctx context.Context, conn *pgx.Conn, dest ...any) error {
	execute, err := s.Prepare(ctx, conn)
	if err != nil {
		return err
	}
	return Privileged{conn}.scanLast(ctx, execute, dest...)
}

func isAlreadyPrepared(err error) bool {
	pgErr, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pgErr.Code == codeAlreadyPrepared
}
