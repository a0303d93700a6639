package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	pgconfig "github.com/pgctl/pgctl/postgres/config"
	pgsession "github.com/pgctl/pgctl/postgres/session"
)

// psqlLogin is how psql connects.
type psqlLogin struct {
	dsn      string // a URI with parameters
	user     string
	password string
}

// environment returns that of this process with the login's password. It must replace an inherited one, because getenv
// returns the first of two.
func (l psqlLogin) environment() []string {
	const prefix = "PGPASSWORD="
	all := slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, prefix) })
	return append(all, prefix+l.password)
}

// try logs in and out again.
func (l psqlLogin) try(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()

	config, err := pgx.ParseConfig(l.dsn)
	if err != nil {
		return err
	}
	config.Password = l.password
	config.ConnectTimeout = time.Second // per host; psql waits for a dead one again
	conn, err := pgsession.Open(ctx, config, pgsession.Outside("pgctl-psql"))
	if err == nil {
		_ = conn.Close(ctx) // nothing is pending
	}
	return err
}

// isCrowded reports whether the instance that request is for has just had no connection left for user. A test login
// proves nothing then, since another client may take the connection before psql.
func isCrowded(detail *api.ClusterDetail, request api.DSNRequest, user string) bool {
	return slices.ContainsFunc(detail.Instances, func(i api.InstanceDetail) bool {
		if i.Live == nil || request.Replica == (i.Live.Role == api.RolePrimary) {
			return false
		}

		use := i.Live.Shortages.Connections
		applies := use.Scope == model.ScopeInstance || (use.Scope == model.ScopeRole && use.Name == user) ||
			(use.Scope == model.ScopeDatabase && use.Name == request.Database && user != pgconfig.DefaultSuperuser)
		return applies && use.Exhausted()
	})
}

// bypassConnectionLimits sends the superuser to a WAL sender if its login would be refused. That has a limit of its
// own, so no client competes for it.
//
// Any other role only learns of that way in. It is never replaced by the superuser, not even with SET ROLE: an
// application can use up the connections, and its triggers could then reset the role.
func (s *session) bypassConnectionLimits(
	ctx context.Context, detail *api.ClusterDetail, request api.DSNRequest, login psqlLogin,
) psqlLogin {
	const superuser = pgconfig.DefaultSuperuser
	if !isCrowded(detail, request, login.user) && !pgsession.IsTooManyConnections(login.try(ctx)) {
		return login
	}

	if login.user == superuser {
		fmt.Fprintln(s.App.ErrWriter, "warning: connections are used up; logging in over a replication connection")
		login.dsn += "&replication=database"
		return login
	}

	command := "pgctl psql " + detail.Cluster.Name + " -U " + superuser
	if s.Bool("replica") {
		command += " --replica"
	}
	fmt.Fprintf(s.App.ErrWriter, "warning: connections are used up; an admin still gets in with: %s\n", command)
	return login
}
