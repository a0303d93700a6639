package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	apilogin "github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/model"
)

func targetFlags() []cli.Flag {
	return append(roleFlags(), &cli.BoolFlag{Name: "replica", Usage: "prefer a standby, for read-only use"})
}

func roleFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "user", Aliases: []string{"U"}, Usage: "connect as `ROLE` (default: database owner)"},
		&cli.StringFlag{
			Name: "database", Aliases: []string{"d"},
			Usage: "database `NAME` (default: the manifest's only database, otherwise postgres)",
		},
	}
}

func psqlCommand() *command {
	return clientCommand(&command{
		Name: "psql", ArgsUsage: "NAME [-- PSQL-ARGUMENTS]", Usage: "run psql on a cluster's primary or a standby",
		Description: withExamples("Looks up the addresses and the password, then runs the local psql.\n"+
			"After pgctl login --oidc it connects as you, with your token, unless --user names another role.\n"+
			"With --user postgres it gets in even if no connection is left.",
			"pgctl psql shop",
			"pgctl psql shop --replica -- -c 'SELECT count(*) FROM orders'"),
		Flags: targetFlags(),
	}, execPsql)
}

// execPsql replaces this process with psql. The password is passed in the environment, which, unlike the
// command line, other users cannot read.
func execPsql(ctx context.Context, s *session, args []string) error {
	path, err := exec.LookPath("psql")
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "psql not found in PATH").
			WithHint("Debian, Ubuntu: apt install postgresql-client; Fedora, RHEL: dnf install postgresql; "+
				"or use another client with pgctl dsn %s and pgctl password %[1]s USER", args[0])
	}

	// An operator's workstation may not resolve the cluster's name, and may pipe a dump into psql.
	request := api.DSNRequest{Target: s.target(), Via: api.ViaHosts, Bulk: true}
	login, detail, err := s.findLogin(ctx, args[0], &request)
	if err != nil {
		return err
	}
	login = s.bypassConnectionLimits(ctx, &detail, request, login)

	arguments := []string{"psql", "--dbname=" + login.dsn}
	if rest := args[1:]; len(rest) > 0 && rest[0] == "--" {
		// psql would let it replace the whole connection string, and reach the local server.
		if slices.ContainsFunc(rest, func(a string) bool { return a == "-d" || strings.HasPrefix(a, "--dbname") }) {
			return usageError("choose the database with --database, before --")
		}
		arguments = append(arguments, rest[1:]...)
	} else if len(rest) > 0 {
		return usageError("unexpected argument %q", rest[0]).WithHint("put psql arguments after --")
	}

	s.slowNotice.Stop()
	return syscall.Exec(path, arguments, login.environment()) //nolint:gosec // the user's own
}

// findLogin looks up the addresses and the password for a session in a cluster, and completes request.
func (s *session) findLogin(
	ctx context.Context, cluster string, request *api.DSNRequest,
) (login psqlLogin, detail api.ClusterDetail, err error) {
	password, err := s.connectAsPerson(ctx, request)
	if err != nil {
		return login, detail, err
	}
	detail, err = s.api.Cluster(ctx, cluster, client.ReadOptions{})
	if err == nil && (detail.Cluster.Spec.Standby.Enabled() || detail.Cluster.IsSubscriber()) {
		request.Replica = true // it has no primary that admits clients
	}
	conn, err := s.api.DSN(ctx, cluster, *request)
	if err != nil {
		return login, detail, err
	}

	if password == "" {
		stored, err := s.api.Password(ctx, cluster, conn.User)
		if err != nil {
			return login, detail, err
		}
		password = stored.Password
		if stored.Warning != "" && os.Getenv("PGPASSWORD") != "" {
			password = os.Getenv("PGPASSWORD")
		} else if stored.Warning != "" {
			fmt.Fprintf(s.App.ErrWriter, "warning: %s; to use another, set PGPASSWORD\n", stored.Warning)
		}
	}

	request.Database = conn.Database
	return psqlLogin{dsn: conn.DSN, user: conn.User, password: password}, detail, nil
}

// connectAsPerson adapts request to the person who is logged in, and returns the person's token. It returns "" for
// other credentials or another role. The server must prove its identity, because it gets the token as it is.
func (s *session) connectAsPerson(ctx context.Context, request *api.DSNRequest) (token string, err error) {
	cfg, err := clientConfig(s.Context)
	if err != nil || cfg.TokenSource == nil {
		return "", err
	}

	caller, err := s.api.Caller(ctx)
	if err != nil {
		return "", err
	}
	name := strings.TrimPrefix(caller.Name, apilogin.PersonPrefix)
	if request.User != "" && request.User != name {
		return "", nil
	}

	request.User = name
	request.RootCert = cmp.Or(os.Getenv("PGSSLROOTCERT"), cfg.CA, "system")
	return cfg.TokenSource(ctx)
}

func (s *session) target() api.Target {
	return api.Target{User: s.String("user"), Database: s.String("database"), Replica: s.Bool("replica")}
}

func addressFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "via", Usage: "address the cluster by `KIND`: vip, dns or hosts (default: the best it has)"},
		&cli.StringFlag{
			Name: "sslrootcert", Usage: "verify the server against the CA certificate at `PATH` on the client; see pgctl ca",
		},
		&cli.BoolFlag{Name: "bulk", Usage: "use long TCP timeouts, for COPY and restores; delays noticing a dead host"},
	}
}

func (s *session) dsnRequest() api.DSNRequest {
	return api.DSNRequest{
		Target:   s.target(),
		Via:      api.Via(s.String("via")),
		RootCert: s.String("sslrootcert"),
		Bulk:     s.Bool("bulk"),
	}
}

func dsnCommand() *command {
	return clientCommand(&command{
		Name: "dsn", ArgsUsage: "NAME", Usage: "print a connection string for a driver, without the password",
		Description: withExamples(
			"The string remains valid after a failover. It uses the cluster's virtual IP or DNS name if there\n"+
				"is one, and otherwise lists all instances and lets the driver find the primary.",
			"pgctl dsn shop",
			"pgctl dsn shop --driver jdbc --replica",
			"pgctl dsn shop --driver node-postgres --pooler --sslrootcert /etc/shop/ca.pem"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{
				Name: "driver", Value: string(api.DriverLibpq),
				Usage: "`DRIVER`: libpq, jdbc, pgx, asyncpg, node-postgres or postgres.js",
			},
			&cli.BoolFlag{Name: "pooler", Usage: "connect through the cluster's connection pooler"},
			&cli.BoolFlag{Name: "jdbc", Usage: "same as --driver jdbc"},
			&cli.BoolFlag{Name: "keywords", Usage: "print the keyword/value format of libpq and pgx"},
		}, targetFlags(), addressFlags()),
	}, printDSN)
}

func printDSN(ctx context.Context, s *session, args []string) error {
	request := s.dsnRequest()
	request.Driver = api.Driver(s.String("driver"))
	request.Pooler = s.Bool("pooler")
	if s.Bool("jdbc") {
		request.Driver = api.DriverJDBC
	}
	out, err := s.api.DSN(ctx, args[0], request)
	if err != nil {
		return err
	}

	text := out.DSN
	if s.Bool("keywords") {
		text = out.Keywords
		if text == "" {
			return usageError("%s has no keyword/value format", out.Driver)
		}
	}

	for _, warning := range out.Warnings {
		fmt.Fprintln(s.App.ErrWriter, "warning:", warning)
	}
	return s.print(out, func(w io.Writer) { fmt.Fprintln(w, text) })
}

func serviceFileCommand() *command {
	return clientCommand(&command{
		Name: "service-file", ArgsUsage: "[NAME...]", Usage: "print a libpq connection service file",
		Description: withExamples(
			"Prints the services NAME and NAME-repl for the given clusters, or for all that have instances.\n"+
				"The file contains no passwords.",
			"pgctl service-file > ~/.pg_service.conf",
			"psql service=shop"),
		Flags: slices.Concat(roleFlags(), addressFlags()),
	}, func(ctx context.Context, s *session, names []string) error {
		services, err := s.api.Services(ctx, names, s.dsnRequest())
		if err != nil {
			return err
		}
		return s.print(services, func(w io.Writer) {
			for _, name := range slices.Sorted(maps.Keys(services)) {
				fmt.Fprintf(w, "[%s]\n%s\n", name, services[name].Service)
			}
		})
	})
}

func passwordCommand() *command {
	return clientCommand(&command{
		Name: "password", ArgsUsage: "NAME USER", Usage: "print or rotate a role's password",
		Description: withExamples(
			"With --rotate it prints the new password at once, and exits with status 0 when the primary has it.",
			"pgctl password shop app --rotate"),
		Flags: slices.Concat([]cli.Flag{
			&cli.BoolFlag{Name: "rotate", Usage: "generate a new password first"},
		}, passwordFlags()),
	}, func(ctx context.Context, s *session, args []string) error {
		get := s.api.Password
		if s.Bool("rotate") {
			get = s.api.RotatePassword
		}
		out, err := get(ctx, args[0], args[1])
		if err != nil {
			return err
		}

		if err := s.print(out, func(w io.Writer) { fmt.Fprintln(w, out.Password) }); err != nil || !s.Bool("rotate") {
			return err
		}
		return s.awaitPasswords(ctx, out.Operation)
	})
}

func passwordFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "no-wait", Usage: "do not wait until a new password is in effect"},
		durationFlag("timeout", time.Minute, "maximum `DURATION` to wait"),
	}
}

// awaitPasswords waits for the operations that put new passwords into effect, unless --no-wait is given.
func (s *session) awaitPasswords(ctx context.Context, ids ...model.OperationID) error {
	if s.Bool("no-wait") {
		return nil
	}
	for _, id := range ids {
		if err := s.await(ctx, id); err != nil {
			return err
		}
	}
	return nil
}
