package applications

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// The limits of a query.
const (
	maxQueryRows     = 1000
	maxQueryResult   = 256 << 10        // bytes
	queryPreparation = 10 * time.Second // for the turn on the host, and for the role
)

// The role exists only during a query, so nothing that a cluster's superuser has granted to it can count.
const (
	dropQueryRoleSQL   = `drop role if exists ` + config.QueryRole
	createQueryRoleSQL = dropQueryRoleSQL + `; create role ` + config.QueryRole + ` login in role pg_monitor;
		alter role ` + config.QueryRole + ` set temp_file_limit = '1GB'`
	// endQuerySQL also ends a function that catches its cancellation.
	endQuerySQL = `select pg_terminate_backend(pid) from pg_stat_activity where usename = '` + config.QueryRole + `'`

	endSessionSQL = `select pg_terminate_backend($1)`

	canBeSuperuserSQL = `select exists (select from pg_roles where rolsuper and pg_has_role(oid, 'member'))`

	// With an exported snapshot, the transaction can be neither made writable nor prepared.
	beginQuerySQL = `begin read only; select pg_export_snapshot()`
)

type queryRequest struct {
	Cluster  string        `json:"cluster"`
	SQL      string        `json:"sql"`
	Database string        `json:"database"`
	Timeout  time.Duration `json:"timeout"`
	// Person and Token are empty for a query as config.QueryRole.
	Person string `json:"person,omitempty"`
	Token  string `json:"token,omitempty"`
}

// addOwnLogin completes q with the login of the person who has sent r.
func (q *queryRequest) addOwnLogin(r *http.Request) error {
	name, isPerson := strings.CutPrefix(server.CallerFrom(r.Context()).Name, login.PersonPrefix)
	if !isPerson {
		return model.Invalid("ownLogin", "only a person has a login of their own").
			WithHint("run pgctl context login --oidc")
	}
	_, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	q.Person = name
	q.Token = strings.TrimSpace(token)
	return nil
}

func (s service) queryRoute() server.Route {
	return server.Route{
		Method: "POST", Path: "/clusters/{name}/query", Role: model.Operator, Scope: server.ScopeCluster,
		Handler: server.WithBody(s.query),
		Doc: server.Doc{
			ID: "query", Summary: "Run a read-only statement on the primary, with only pg_monitor or as the caller",
			Request: api.QueryRequest{}, Response: api.QueryResult{},
		},
	}
}

func (s service) query(w http.ResponseWriter, r *http.Request, in api.QueryRequest) error {
	audited := in
	audited.SQL = redact.Text(in.SQL)
	server.SetAuditDetail(r.Context(), audited)

	view, c, err := server.ReadCluster(r)
	if err != nil {
		return err
	}
	timeout, err := in.Check()
	if err != nil {
		return err
	}
	request := queryRequest{Cluster: c.Name, SQL: in.SQL, Database: cmp.Or(in.Database, "postgres"), Timeout: timeout}
	if in.OwnLogin {
		if err := request.addOwnLogin(r); err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(r.Context(), request.Timeout+queryPreparation+time.Second)
	defer cancel()
	var out api.QueryResult
	if err := s.askPrimary(ctx, view.State, c, methodQuery, request, &out); err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	return server.WriteJSON(w, view.Meta, out)
}

func (s service) serveQuery(ctx context.Context, _ string, r queryRequest) (out api.QueryResult, _ error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout+queryPreparation)
	defer cancel()

	var queryErr error
	err := s.withPrimary(ctx, s.queries, r.Cluster, func(pg *control.Handle, agent *pgx.Conn) error {
		if r.Person != "" {
			out, queryErr = s.queryAsPerson(ctx, pg, agent, r)
			return nil
		}

		if _, err := agent.Exec(ctx, endQuerySQL+"; "+createQueryRoleSQL); err != nil {
			return err
		}
		out, queryErr = queryAsMonitor(ctx, pg, r)
		return cleanUp(ctx, agent, endQuerySQL+"; "+dropQueryRoleSQL)
	})
	if pgErr, isRefusal := errors.AsType[*pgconn.PgError](queryErr); isRefusal {
		return out, model.Errorf(model.CodeInvalid, "%.500s (SQLSTATE %.5s)", pgErr.Message, pgErr.Code)
	}
	if pgconn.Timeout(queryErr) {
		return out, model.Errorf(model.CodeInvalid, "the query has failed: statement timeout after %s", r.Timeout)
	}
	if queryErr != nil {
		return out, model.Errorf(model.CodeInvalid, "the query has failed: %.200s", queryErr)
	}
	return out, err
}

// cleanUp runs a statement even if ctx has ended.
func cleanUp(ctx context.Context, agent *pgx.Conn, sql string, arguments ...any) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), queryPreparation)
	defer cancel()
	_, err := agent.Exec(ctx, sql, arguments...)
	return err
}

func queryAsMonitor(ctx context.Context, pg *control.Handle, r queryRequest) (api.QueryResult, error) {
	conn, err := pg.OpenForQuery(ctx, r.Database)
	if err != nil {
		return api.QueryResult{}, err
	}
	defer conn.Close(ctx) // which rolls back
	return runQuery(ctx, conn, r)
}

func (s service) queryAsPerson(
	ctx context.Context, pg *control.Handle, agent *pgx.Conn, r queryRequest,
) (api.QueryResult, error) {
	conn, err := pg.OpenForPerson(ctx, s.Config.Address, r.Database, r.Person, r.Token)
	if err != nil {
		return api.QueryResult{}, err
	}
	defer conn.Close(ctx) // which rolls back

	var canBeSuperuser bool
	if err := conn.QueryRow(ctx, canBeSuperuserSQL).Scan(&canBeSuperuser); err != nil {
		return api.QueryResult{}, err
	}
	if canBeSuperuser {
		return api.QueryResult{}, fmt.Errorf("%s is or can become a superuser, so use pgctl psql", r.Person)
	}

	pid := conn.PgConn().PID()
	out, err := runQuery(ctx, conn, r)
	if pgconn.Timeout(err) || out.Truncated {
		_ = cleanUp(ctx, agent, endSessionSQL, pid) // the result says more
	}
	return out, err
}

func runQuery(ctx context.Context, conn *pgx.Conn, r queryRequest) (api.QueryResult, error) {
	out := api.QueryResult{Cluster: r.Cluster, Columns: []string{}, Rows: [][]*string{}}
	if _, err := conn.Exec(ctx, beginQuerySQL); err != nil {
		return out, err
	}

	// With statement_timeout, SHOW would not give the value that the cluster has. The caller ends what still runs.
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	result := conn.PgConn().ExecParams(ctx, r.SQL, nil, nil, nil, nil) // this protocol admits only one statement
	for _, field := range result.FieldDescriptions() {
		out.Columns = append(out.Columns, field.Name)
	}
	size := 0
	for result.NextRow() {
		row := make([]*string, len(result.Values()))
		for n, value := range result.Values() {
			size += len(value) + 8
			if value != nil {
				row[n] = new(string(value))
			}
		}
		if len(out.Rows) == maxQueryRows || size > maxQueryResult {
			out.Truncated = true
			return out, nil
		}
		out.Rows = append(out.Rows, row)
	}
	if _, err := result.Close(); err != nil || len(out.Columns) > 0 {
		return out, err
	}
	return out, errors.New("the statement returns no columns")
}
