package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/model"
)

func targetFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "replica", Usage: "prefer a standby, for read-only use"},
		&cli.StringFlag{Name: "user", Aliases: []string{"U"}, Usage: "connect as `ROLE` (default: database owner)"},
		&cli.StringFlag{
			Name: "database", Aliases: []string{"d"},
			Usage: "database `NAME` (default: the manifest's only database, otherwise postgres)",
		},
	}
}

func psqlCommand() *cli.Command {
	return &cli.Command{
		Name: "psql", ArgsUsage: "NAME [-- PSQL-ARGUMENTS]", Usage: "run psql on a cluster's primary or a standby",
		Description: withExamples("Looks up the addresses and the password, then runs the local psql.",
			"pgctl psql shop",
			"pgctl psql shop --replica -- -c 'SELECT count(*) FROM orders'"),
		Flags: slices.Concat(targetFlags(), clientFlags()), BashComplete: completeClusters,
		Action: clientAction("NAME [ARGUMENTS...]", execPsql),
	}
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
	target, conn, err := s.connectionStrings(ctx, args[0])
	if err != nil {
		return err
	}
	password, err := s.api.Password(ctx, args[0], target.User)
	if err != nil {
		return err
	}
	arguments := []string{"psql", "--dbname=" + conn.URI}
	if rest := args[1:]; len(rest) > 0 && rest[0] == "--" {
		arguments = append(arguments, rest[1:]...)
	} else if len(rest) > 0 {
		return usageError("unexpected argument %q", rest[0]).WithHint("put psql arguments after --")
	}
	s.slowNotice.Stop()
	return syscall.Exec(path, arguments, append(os.Environ(), "PGPASSWORD="+password.Password))
}

// connectionStrings resolves the user and database for a cluster and returns the matching connection strings.
func (s *session) connectionStrings(ctx context.Context, name string) (api.Target, api.ConnStrings, error) {
	target := api.Target{User: s.String("user"), Database: s.String("database"), Replica: s.Bool("replica")}
	detail, err := s.api.Cluster(ctx, name, client.ReadOptions{})
	if err != nil {
		return target, api.ConnStrings{}, err
	}
	setTargetDefaults(&target, detail.Cluster.Spec)
	endpoints, err := s.api.Endpoints(ctx, name, target, client.ReadOptions{})
	if err != nil {
		return target, api.ConnStrings{}, err
	}
	conn := endpoints.ReadWrite
	if target.Replica {
		conn = endpoints.ReadOnly
	}
	if conn.URI == "" {
		return target, conn, model.Errorf(model.CodeUnavailable, "cluster %s has no instance yet", name).
			WithHint("see pgctl status %s", name)
	}
	return target, conn, nil
}

// setTargetDefaults fills in a missing database and user. It prefers the spec's only database and that
// database's owner, and falls back to postgres.
func setTargetDefaults(target *api.Target, spec model.ClusterSpec) {
	if target.Database == "" {
		target.Database = "postgres"
		if databases := slices.Collect(maps.Keys(spec.Databases)); len(databases) == 1 {
			target.Database = databases[0]
		}
	}
	if target.User == "" {
		target.User = spec.Databases[target.Database]
	}
	if users := slices.Sorted(maps.Keys(spec.Users)); target.User == "" && len(users) > 0 {
		target.User = users[0]
	}
	if target.User == "" {
		target.User = "postgres"
	}
}

func dsnCommand() *cli.Command {
	return &cli.Command{
		Name: "dsn", ArgsUsage: "NAME", Usage: "print a connection string, without the password",
		Description: withExamples(
			"The string lists all instances and lets the driver find the primary, so it remains valid\n"+
				"after a failover.",
			"pgctl dsn shop",
			"pgctl dsn shop --replica --jdbc"),
		Flags: slices.Concat(targetFlags(), []cli.Flag{
			&cli.BoolFlag{Name: "jdbc", Usage: "print a JDBC URL"},
			&cli.BoolFlag{Name: "keywords", Usage: "print libpq's keyword/value format"},
		}, clientFlags()),
		BashComplete: completeClusters,
		Action: clientAction("NAME", func(ctx context.Context, s *session, args []string) error {
			_, out, err := s.connectionStrings(ctx, args[0])
			if err != nil {
				return err
			}
			return s.print(out, func(w io.Writer) {
				switch {
				case s.Bool("jdbc"):
					fmt.Fprintln(w, out.JDBC)
				case s.Bool("keywords"):
					fmt.Fprintln(w, out.Keywords)
				default:
					fmt.Fprintln(w, out.URI)
				}
			})
		}),
	}
}

func passwordCommand() *cli.Command {
	return &cli.Command{
		Name: "password", ArgsUsage: "NAME USER", Usage: "print or rotate a role's password",
		Flags: slices.Concat([]cli.Flag{
			&cli.BoolFlag{Name: "rotate", Usage: "generate a new password first"},
		}, clientFlags()),
		BashComplete: completeClusters,
		Action: clientAction("NAME USER", func(ctx context.Context, s *session, args []string) error {
			get := s.api.Password
			if s.Bool("rotate") {
				get = s.api.RotatePassword
			}
			out, err := get(ctx, args[0], args[1])
			if err != nil {
				return err
			}
			return s.print(out, func(w io.Writer) { fmt.Fprintln(w, out.Password) })
		}),
	}
}
