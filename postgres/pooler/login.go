package pooler

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// CheckLogin logs in to a database as spec.User, through the TCP port and with TLS, and calls the function of
// auth_query. address is Config.Address. It takes at most three seconds, and leaves no connection to PostgreSQL behind
// (see CloseLookup). Errors contain no password.
func (p Process) CheckLogin(ctx context.Context, address string, spec model.Pooler, database string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	config, err := pgx.ParseConfig(fmt.Sprintf(
		"host=%s port=%d sslmode=require sslcert='' sslkey='' sslrootcert='' target_session_attrs=any", address, p.Port))
	if err != nil {
		return err
	}
	config.User = spec.User
	config.Password = p.password(spec.User)
	config.Database = database
	config.RequireAuth = "scram-sha-256"
	config.TLSConfig.VerifyConnection = p.verifyCertificate
	config.DialFunc = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}).DialContext

	conn, err := session.Open(ctx, config, session.Pooler())
	if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok {
		return commandError(pgErr.Message)
	}
	if err != nil {
		return err
	}

	raw, err := conn.PgConn().Hijack()
	if err != nil {
		_ = conn.Close(ctx) // err says more
		return err
	}
	defer raw.Conn.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Conn.Close() })() // interrupts a read

	_, err = console{raw.Conn, raw.Frontend}.exchange(&pgproto3.Query{
		String: fmt.Sprintf("BEGIN; SELECT FROM %s.user_lookup('')", session.Quote(spec.Schema)),
	})
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("PgBouncer gets no answer from PostgreSQL: %w", ctx.Err())
	}
	return err
}

// verifyCertificate accepts only the certificate that WriteSecrets has stored.
func (p Process) verifyCertificate(state tls.ConnectionState) error {
	own, _ := pem.Decode(p.ReadFile(certFile))
	if own == nil || !bytes.Equal(own.Bytes, state.PeerCertificates[0].Raw) {
		return errors.New("the listener does not have the pooler's certificate")
	}
	return nil
}

// password returns what WriteSecrets has stored for user, or "".
func (p Process) password(user string) string {
	_, rest, _ := strings.Cut(string(p.ReadFile(usersFile)), "\n"+quote(user)+` "`)
	return strings.ReplaceAll(strings.TrimSuffix(rest, "\"\n"), `""`, `"`)
}
