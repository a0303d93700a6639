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
	role     string // to take after the login; may be empty
}

// environment returns that of this process with the login's variables. They must replace the inherited ones, because
// getenv returns the first of two.
func (l psqlLogin) environment() []string {
	own := map[string]string{"PGPASSWORD": l.password}
	if l.role != "" {
		escaped := strings.NewReplacer(`\`, `\\`, " ", `\ `).Replace(l.role)
		own["PGOPTIONS"] = os.Getenv("PGOPTIONS") + " -c role=" + escaped
	}

	all := os.Environ()
	for name, value := range own {
		all = slices.DeleteFunc(all, func(variable string) bool { return strings.HasPrefix(variable, name+"=") })
		all = append(all, name+"="+value)
	}
	return all
}

// findsNoConnection tries the login. It leaves all other failures for psql to report.
func (l psqlLogin) findsNoConnection(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()

	config, err := pgx.ParseConfig(l.dsn)
	if err != nil {
		return false
	}
	config.Password = l.password
	config.ConnectTimeout = time.Second // per host; psql waits for a dead one again
	conn, err := pgsession.Open(ctx, config, pgsession.Outside("pgctl-psql"))
	if err == nil {
		_ = conn.Close(ctx) // nothing is pending
	}
	return pgsession.IsTooManyConnections(err)
}

// isCrowded reports whether the instance that request is for has just had no connection left for user. A test login
// proves nothing then, since another client may take the connection before psql.
func isCrowded(detail *api.ClusterDetail, request api.DSNRequest, user string) bool {
	return slices.ContainsFunc(detail.Instances, func(i api.InstanceDetail) bool {
		if i.Live == nil || request.Replica == (i.Live.Role == api.RolePrimary) {
			return false
		}

		use := i.Live.Shortages.Connections
		applies := use.Scope == model.ScopeInstance || use.Scope == model.ScopeRole && use.Name == user ||
			use.Scope == model.ScopeDatabase && use.Name == request.Database && user != pgconfig.DefaultSuperuser
		return applies && use.Exhausted()
	})
}

// bypassConnectionLimits returns a login that no client competes for if the usual one would be refused: that of the
// superuser to a WAL sender, which has a limit of its own. A role that was asked for by name is never replaced, since
// a session could return from it to the superuser.
func (s *session) bypassConnectionLimits(
	ctx context.Context, detail *api.ClusterDetail, request api.DSNRequest, usual psqlLogin,
) psqlLogin {
	const superuser = pgconfig.DefaultSuperuser
	if s.String("user") != "" && usual.user != superuser {
		return usual
	}
	if !isCrowded(detail, request, usual.user) && !usual.findsNoConnection(ctx) {
		return usual
	}

	request.User = superuser
	conn, err := s.api.DSN(ctx, detail.Cluster.Name, request)
	if err != nil {
		return usual
	}
	login := psqlLogin{dsn: conn.DSN + "&replication=database", user: superuser, password: usual.password}
	notice := "warning: connections are used up; logging in as " + superuser + " over a replication connection"

	if usual.user != superuser {
		stored, err := s.api.Password(ctx, detail.Cluster.Name, superuser)
		if err != nil { // the caller is no admin of the cluster
			return usual
		}
		login.password = stored.Password
		login.role = usual.user
		notice += ", with SET ROLE " + usual.user
	}
	fmt.Fprintln(s.App.ErrWriter, notice)
	return login
}
