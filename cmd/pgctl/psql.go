package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	apilogin "github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/model"
	pgsession "github.com/pgctl/pgctl/postgres/session"
)

func targetFlags() []cli.Flag {
	return []cli.Flag{
		userFlag("connect as `ROLE` (default: database owner)"),
		databaseFlag("connect to `DATABASE` (default: the only one of the role or the manifest)"),
		&cli.BoolFlag{Name: "replica", Usage: "prefer a standby, for read-only use"},
	}
}

func psqlCommand() *command {
	return clientCommand(&command{
		Name: "psql", ArgsUsage: "CLUSTER [-- PSQL-ARGUMENTS]", Usage: "run psql on a cluster's primary or a standby",
		Description: withExamples("Looks up the addresses and the password, then runs the local psql.\n"+
			"After pgctl context login --oidc it connects as you, with your token, unless --user names another role.\n"+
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
				"or use another client with pgctl dsn %s and pgctl role password %[1]s ROLE", args[0])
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
	return syscall.Exec(path, arguments, login.environment()) //nolint:gosec // the user's own psql and arguments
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
	request.NoVerify = true // see requireProof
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
	login = psqlLogin{dsn: conn.DSN, user: conn.User, password: password}
	if !conn.ChannelBinding && request.RootCert == "" {
		login, err = s.requireProof(ctx, cluster, detail.Cluster.Spec, *request, login)
	}
	return login, detail, err
}

// requireProof makes the server of a login that may not use SCRAM prove who it is. If it cannot, it gets no password.
func (s *session) requireProof(
	ctx context.Context, cluster string, spec model.ClusterSpec, request api.DSNRequest, login psqlLogin,
) (psqlLogin, error) {
	bound := login
	bound.dsn += "&channel_binding=require"

	failure := bound.try(ctx)
	proof := spec.ServerProof(failure == nil || pgsession.IsTooManyConnections(failure))
	if proof == model.ProofBinding {
		return bound, nil
	}
	if proof == model.ProofIssuer && os.Getenv("PGSSLROOTCERT") == "" {
		fmt.Fprintf(s.App.ErrWriter, "warning: the password is withheld, because a login with channel binding has failed "+
			"and %s has its own certificate; set PGSSLROOTCERT to the root of that\n", cluster)
		login.password = ""
		return login, nil
	}

	cfg, err := clientConfig(s.Context)
	if err != nil {
		return login, err
	}
	request.RootCert = rootCertificateOf(cfg)
	conn, err := s.api.DSN(ctx, cluster, request)
	login.dsn = strings.Replace(conn.DSN, "sslmode=verify-full", "sslmode="+string(proof), 1)
	return login, err
}

// rootCertificateOf returns the sslrootcert by which this client verifies PostgreSQL.
func rootCertificateOf(cfg client.Config) string {
	return cmp.Or(os.Getenv("PGSSLROOTCERT"), cfg.CA, "system")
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
	request.RootCert = rootCertificateOf(cfg)
	return cfg.TokenSource(ctx, "")
}

func (s *session) target() api.Target {
	return api.Target{User: s.String("user"), Database: s.String("database"), Replica: s.Bool("replica")}
}
