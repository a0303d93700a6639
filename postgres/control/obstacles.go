package control

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// loginCatalogs names the catalogs that every new session reads, by their fixed OIDs. No query can look up a name while
// pg_class is locked.
var loginCatalogs = map[int]string{
	1247: "pg_type",
	1249: "pg_attribute",
	1255: "pg_proc",
	1259: "pg_class",
	1260: "pg_authid",
	1261: "pg_auth_members",
	1262: "pg_database",
	2610: "pg_index",
	2615: "pg_namespace",
	2964: "pg_db_role_setting",
}

// catalogWaitsSQL returns the longest wait of a reader for each system catalog or its index. Like observeSQL, it takes
// no locks once it is prepared. A session that is logging in has no activity yet, or is "starting" since PostgreSQL 18.
const catalogWaitsSQL = `with a as materialized (select pid, datid, state from ` + activitySQL + `),
	w as materialized (select distinct on (database, relation) * from pg_lock_status()
		where not granted and mode = 'AccessShareLock' and relation < 16384 and waitstart is not null
		order by database, relation, waitstart)
	select coalesce(json_agg(x order by only_postgres, ms desc), '[]') from (
		select relation::int, (pg_blocking_pids(pid))[1] holder,
			(extract(epoch from clock_timestamp() - waitstart) * 1000)::bigint ms,
			database = (select datid from a where pid = pg_backend_pid()) only_postgres,
			not exists (select from a where a.pid = w.pid and state is distinct from 'starting') logging_in
		from w) x`

// CatalogLock returns a lock that new sessions wait for, or the zero value. It fails if the agent's session does. While
// a catalog is locked, that is likely unless CatalogLock has been called before.
func (i *Instance) CatalogLock(ctx context.Context) (model.CatalogLock, error) {
	type wait struct {
		Relation     int   `json:"relation"`
		Holder       *int  `json:"holder"` // nil if the wait has just ended
		Ms           int64 `json:"ms"`
		OnlyPostgres bool  `json:"only_postgres"`
		LoggingIn    bool  `json:"logging_in"`
	}
	var text []byte
	err := i.patientSession(ctx, func(ctx context.Context, c *pgx.Conn) error {
		statement := session.Statement{Name: "pgctl_catalog_waits", Setup: session.InMemory, SQL: catalogWaitsSQL}
		return statement.Scan(ctx, c, &text)
	})
	if err != nil {
		return model.CatalogLock{}, err
	}

	var waits []wait
	if err := json.Unmarshal(text, &waits); err != nil {
		return model.CatalogLock{}, err
	}
	for _, w := range waits {
		name, needed := loginCatalogs[w.Relation]
		if w.Holder != nil && (needed || w.LoggingIn) {
			return model.CatalogLock{
				Catalog:      cmp.Or(name, fmt.Sprint("system relation ", w.Relation)),
				PID:          *w.Holder,
				WaitedMs:     w.Ms / 500 * 500,
				OnlyPostgres: w.OnlyPostgres,
			}, nil
		}
	}
	return model.CatalogLock{}, nil
}

// LoginSettingsVersion returns a value that changes with a reload, and with ALTER DATABASE and ALTER ROLE SET. It fails
// if the agent's session does, and at once if one of their catalogs is locked, since others wait for that session.
func (i *Instance) LoginSettingsVersion(ctx context.Context) (string, error) {
	statement := session.Statement{
		Name:  "pgctl_login_settings",
		Setup: "set local lock_timeout = '20ms'; lock pg_class, pg_authid in access share mode; ",
		SQL: `select concat_ws(' ', pg_conf_load_time(),
			(select sum(hashtext(s::text)) from pg_db_role_setting s),
			(select sum(hashtext((datname, datallowconn, datconnlimit)::text)) from pg_database))`,
	}

	var version string
	err := i.patientSession(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return statement.Scan(ctx, c, &version)
	})
	if err != nil {
		return "", err
	}
	return version, nil
}

// readOnlySQL returns a model.Restriction for each database, which is empty if it is writable by default. The agent's
// own sessions override the parameter, so pg_settings does not show it. 'Yes' is how pgctl fences the source of an
// import; see logical.Reopen.
const readOnlySQL = `select coalesce(origin, ''), coalesce(origin || ' RESET default_transaction_read_only', '')
	from pg_database d left join lateral (
		select setdatabase::bigint precedence, split_part(c, '=', 2) setting,
			case setdatabase when 0 then 'ALTER ROLE ALL' else format('ALTER DATABASE %I', datname) end origin
		from pg_db_role_setting, unnest(setconfig) c
		where setrole = 0 and setdatabase in (0, d.oid) and starts_with(c, 'default_transaction_read_only=')
		union all
		select -1, setting, 'ALTER SYSTEM' from pg_file_settings
		where name = 'default_transaction_read_only' and error is null and sourcefile like '%/postgresql.auto.conf'
		order by 1 desc limit 1
	) s on setting <> 'Yes' and setting ~* '^(on|t|y|1)'
	where datname = any ($1::text[]) order by datname`

// closedSQL is like readOnlySQL for databases that allow no connections.
const closedSQL = `select case when datallowconn then '' else origin end, origin || ' ALLOW_CONNECTIONS true'
	from pg_database, format('ALTER DATABASE %I', datname) origin
	where datname = any ($1::text[]) order by datname`

// ReadOnlyDefault returns a setting that makes transactions read-only, if each of the databases has one. It ignores
// postgresql.conf, which pgctl writes, and the settings of single roles. It fails if the agent's session does.
func (i *Instance) ReadOnlyDefault(ctx context.Context, databases []string) (model.Restriction, error) {
	return i.restrictionOfAll(ctx, readOnlySQL, databases)
}

// ClosedDatabases is like ReadOnlyDefault for the settings that allow no connections, and fails like it.
func (i *Instance) ClosedDatabases(ctx context.Context, databases []string) (model.Restriction, error) {
	return i.restrictionOfAll(ctx, closedSQL, databases)
}

func (i *Instance) restrictionOfAll(ctx context.Context, sql string, databases []string) (model.Restriction, error) {
	var all []model.Restriction
	err := i.session(ctx, func(ctx context.Context, c *pgx.Conn) (err error) {
		all, err = session.Structs[model.Restriction](ctx, c, sql, databases)
		return err
	})

	unrestricted := func(r model.Restriction) bool { return r.Origin == "" }
	if len(all) == 0 || slices.ContainsFunc(all, unrestricted) {
		return model.Restriction{}, err
	}
	return all[0], err
}

// LoginRefusal opens a session, and returns the error with which that is refused. It returns "" if the login succeeds,
// has to wait, or fails for a reason that concerns only the agent.
func (i *Instance) LoginRefusal(ctx context.Context) string {
	const codeLockTimeout = "55P03" // lock_not_available
	ctx, cancel := context.WithTimeout(ctx, i.exchangeTimeout())
	defer cancel()

	conn, err := i.Open(ctx, "pgctl-probe", "postgres", nil)
	if err == nil {
		_ = closeConn(conn) // the login has succeeded
		return ""
	}
	pgErr, ok := asPgError(err)
	if !ok || pgErr.Code == codeLockTimeout || IsLockedOut(err) {
		return ""
	}
	return pgErr.Message
}

// ConnectionsQueue reports whether a new TCP connection has to wait model.BlockedAfter for a backend, as it does behind
// hundreds of others. The socket of the agent has a queue of its own, so its logins do not show that. It returns false
// if it cannot connect. PostgreSQL logs nothing about a client that sends nothing.
func (i *Instance) ConnectionsQueue(ctx context.Context) bool {
	address, err := netip.ParseAddr(i.readLockFile(i.file("postmaster.pid")).listen)
	if err != nil { // "*"
		address = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}

	dialer := net.Dialer{Timeout: queryTimeout}
	conn, err := dialer.DialTCP(ctx, "tcp", netip.AddrPort{}, netip.AddrPortFrom(address, uint16(i.Port)))
	if err != nil {
		return false
	}
	defer conn.Close()
	if conn.CloseWrite() != nil {
		return false
	}

	waiting, cancel := context.WithTimeout(ctx, model.BlockedAfter)
	defer cancel()
	context.AfterFunc(waiting, func() { _ = conn.Close() })

	_, err = conn.Read(make([]byte, 1)) // the backend finds the end of the stream, and exits
	return errors.Is(err, net.ErrClosed) && ctx.Err() == nil
}
