package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

const (
	application    = "pgctl-compare"
	connectTimeout = 10 * time.Second
	closeTimeout   = 3 * time.Second
)

// Side is one of the two servers of [Servers].
type Side struct {
	Name   string // for the report
	Config *pgx.ConnConfig
}

// IsConnectionString reports whether text is meant as one, rather than as the name of a cluster.
func IsConnectionString(text string) bool { return strings.ContainsAny(text, "=:@") }

// ParseSide reads a connection string or URI as libpq would, with its environment and password file. The side is named
// after the first host. An error has model.CodeInvalid, and does not quote the string.
func ParseSide(dsn string) (Side, error) {
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		return Side{}, model.Errorf(model.CodeInvalid, "a connection string is invalid, or names an unreadable file")
	}

	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, connectTimeout)
	return Side{Name: model.Address{Host: config.Host, Port: int(config.Port)}.String(), Config: config}, nil
}

// sessions has one on A and one on B.
type sessions [2]*pgx.Conn

// open connects to a database on each side. It leaves nothing open if it fails.
func open(ctx context.Context, sides [2]Side, databases Pair, profile session.Profile) (sessions, error) {
	conns, err := onBoth(func(n int) (*pgx.Conn, error) {
		config := sides[n].Config.Copy()
		config.Database = databases[n]
		return session.Open(ctx, config, profile)
	})
	if err != nil {
		sessions(conns).close()
	}
	return conns, err
}

// close also waits until a statement that was interrupted has been canceled, so that it does not outlive the process.
func (s sessions) close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()

	for _, conn := range s {
		if conn == nil {
			continue
		}
		_ = conn.Close(ctx) // nothing was written
		select {
		case <-conn.PgConn().CleanupDone():
		case <-ctx.Done():
		}
	}
}

func (s sessions) isLost() bool { return s[0].IsClosed() || s[1].IsClosed() }

// readBoth calls read with both sessions at once.
func readBoth[T any](
	ctx context.Context, s sessions, read func(context.Context, *pgx.Conn) (T, error),
) ([2]T, error) {
	return onBoth(func(n int) (T, error) { return read(ctx, s[n]) })
}

// onBoth calls do for both sides at once. Its error names the first side that has failed.
func onBoth[T any](do func(side int) (T, error)) (results [2]T, err error) {
	var failures [2]error
	var group sync.WaitGroup
	for n := range results {
		group.Go(func() {
			defer panics.ToError(&failures[n])
			results[n], failures[n] = do(n)
		})
	}
	group.Wait()

	for n, failure := range failures {
		if failure != nil {
			return results, unreadable(n, reason(failure))
		}
	}
	return results, nil
}

func unreadable(side int, reason string) error {
	return fmt.Errorf("cannot be read on %c: %s", "AB"[side], reason)
}

// reason returns an error on one line, without the message of a data exception, which may quote a row.
func reason(err error) string {
	const dataException = "22"
	e, ok := errors.AsType[*pgconn.PgError](err)
	switch {
	case !ok:
		return strings.Join(strings.Fields(err.Error()), " ")
	case strings.HasPrefix(e.Code, dataException):
		return "a value is invalid (SQLSTATE " + e.Code + ")"
	}
	return e.Message
}
