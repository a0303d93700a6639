package foreign

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgpassfile"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

// A login is one way in which a server may admit its superuser.
type login struct {
	network, address, port string
	role, password         string
}

// Connect opens a superuser's session with the user's server in dataDir: by peer authentication over its socket, or
// with the password that p or the user's .pgpass has. p may be nil. Statements time out after a minute, and commits
// wait for no standby.
//
// It returns model.CodeUnavailable if the server does not run, and otherwise the errors of all attempts.
func (u User) Connect(ctx context.Context, dataDir string, p *Patroni, database string) (*pgx.Conn, error) {
	if _, _, _, running := u.Postmaster(dataDir); !running { // another server may have its port by now
		return nil, model.Errorf(model.CodeUnavailable, "PostgreSQL is not running in %s", dataDir)
	}
	pidFile, err := u.ReadFile(filepath.Join(dataDir, "postmaster.pid"))
	if err != nil {
		return nil, err
	}

	roles := []string{config.DefaultSuperuser}
	passwords := &pgpassfile.Passfile{}
	if account, err := user.LookupId(fmt.Sprint(u.ID())); err == nil {
		roles = append(roles, account.Username)
		passwords = u.readPassfile(account.HomeDir)
	}
	roles = append(roles, config.AgentRole) // the only one that a released server may admit by peer

	failures := fmt.Errorf("cannot log in as a superuser to the server in %s", dataDir)
	for _, l := range logins(u.Files().RealPath(dataDir), string(pidFile), slices.Compact(roles), p) {
		l.password = cmp.Or(l.password, passwords.FindPassword("localhost", l.port, database, l.role))
		conn, err := l.open(ctx, u, database)
		if err == nil {
			return conn, nil
		}
		failures = fmt.Errorf("%w; %w", failures, err)
	}
	return nil, model.Errorf(model.CodeRefused, "%w", failures).
		WithHint("admit the superuser by peer, or put its password for localhost into ~/.pgpass of the host's postgres_user")
}

// readPassfile returns the user's .pgpass, which is empty if it cannot be read.
func (u User) readPassfile(home string) *pgpassfile.Passfile {
	text, _ := u.ReadFile(filepath.Join(home, ".pgpass"))
	passwords, err := pgpassfile.ParsePassfile(bytes.NewReader(text))
	if err != nil {
		return &pgpassfile.Passfile{}
	}
	return passwords
}

// logins returns what to try, in order. postmaster.pid has the port, the first socket directory and the first address.
func logins(dataDir, pidFile string, roles []string, p *Patroni) (all []login) {
	lines := strings.Split(pidFile, "\n")
	if len(lines) < 6 {
		return nil
	}
	port := lines[3]
	socketDir := lines[4]
	listen := lines[5]

	var password string
	if p != nil && p.Superuser != "" {
		roles = []string{p.Superuser}
		password = p.Password
	}
	if !strings.HasPrefix(socketDir, "@") {
		socketDir = Resolve(dataDir, socketDir)
	}

	for _, role := range roles {
		if socketDir != "" {
			all = append(all, login{"unix", socketDir + "/.s.PGSQL." + port, port, role, password})
		}
		if listen != "" {
			all = append(all, login{"tcp", net.JoinHostPort(localAddress(listen), port), port, role, password})
		}
	}
	return all
}

func (l login) open(ctx context.Context, u User, database string) (*pgx.Conn, error) {
	mode := "prefer"
	if l.network == "unix" {
		mode = "disable"
	}
	cfg, err := pgx.ParseConfig("host=127.0.0.1 user=unset password=unset sslrootcert='' sslcert='' sslkey='' " +
		"passfile=/dev/null target_session_attrs=any sslmode=" + mode)
	if err != nil {
		return nil, err
	}

	cfg.User = l.role
	cfg.Password = l.password
	cfg.Database = database
	cfg.ConnectTimeout = requestTimeout
	cfg.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
	cfg.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return u.Files().Dial(ctx, l.network, l.address)
	}

	profile := session.Outside("pgctl-adopt").With(session.Settings{"synchronous_commit": "local"})
	conn, err := session.Open(ctx, cfg, profile)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", l.address, causeOf(err))
	}
	if conn.PgConn().ParameterStatus("is_superuser") != "on" {
		return nil, errors.Join(fmt.Errorf("role %s is not a superuser", l.role), conn.Close(ctx))
	}
	return conn, nil
}

// causeOf drops what pgx says about the address, which it does not know.
func causeOf(err error) error {
	if rejection, ok := errors.AsType[*pgconn.PgError](err); ok {
		return rejection
	}
	if network, ok := errors.AsType[*net.OpError](err); ok {
		return network.Err
	}
	return err
}
