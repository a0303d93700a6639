package roles

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/closure"
	"github.com/pgctl/pgctl/postgres/session"
)

// This file has declared access to a database. Its privileges go to a group, and a role is only made a member. What
// others have granted to that role therefore stays when the access is taken back.

// ErrUnfinished means that a call has done its share of the work, and must be repeated.
var ErrUnfinished = errors.New("more tables remain")

// maxTablesPerCall keeps a large database from holding up the caller's other work.
const maxTablesPerCall = 2000

// accessPrivileges has the privileges of each group, by the kind of object as in ALTER DEFAULT PRIVILEGES.
var accessPrivileges = map[model.DatabaseAccess]map[string][]string{
	model.ReadAccess:  {"schemas": {"USAGE"}, "tables": {"SELECT"}, "sequences": {"SELECT"}},
	model.WriteAccess: {"tables": {"INSERT", "UPDATE", "DELETE"}, "sequences": {"USAGE", "UPDATE"}},
}

// ApplicationSchemasSQL and ApplicationRelationsSQL select the rows of pg_namespace and pg_class that declared access
// covers: all but those of PostgreSQL, of extensions and of pgctl.
const (
	ApplicationSchemasSQL = `select * from pg_namespace n
		where nspname !~ '^pg_' and nspname <> 'information_schema' and pg_get_userbyid(nspowner) !~ '^pgctl($|_)'
			and not exists (select from pg_depend where (classid, objid, deptype) = (n.tableoid, n.oid, 'e'))`

	ApplicationRelationsSQL = `select oid, relkind, relnamespace, relowner, relacl from pg_class c
		where relkind in ('r', 'p', 'v', 'm', 'f', 'S')
			and relnamespace in (select oid from (` + ApplicationSchemasSQL + `) n)
			and pg_get_userbyid(relowner) !~ '^pgctl($|_)'
			and not exists (select from pg_depend where (classid, objid, deptype) = (c.tableoid, c.oid, 'e'))`
)

// creatorsSQL returns those of the roles $1 that can create objects. Default privileges for others would only keep an
// owner from restoring its dump.
const creatorsSQL = `select rolname::text from pg_roles r where rolname = any ($1::text[])
	and (has_database_privilege(r.oid, current_database(), 'create')
		or exists (select from (` + ApplicationSchemasSQL + `) n where has_schema_privilege(r.oid, n.oid, 'create')))
	order by 1`

// ungrantedSQL lists the relations on which role $1 lacks one of the privileges $2 of tables or $3 of sequences.
const ungrantedSQL = `select oid::regclass::text, relkind in ('r', 'p'), array_to_string(wanted, ', ')
	from (` + ApplicationRelationsSQL + `) c,
		cast(case relkind when 'S' then $3::text[] else $2::text[] end as text[]) wanted
	where not wanted <@ array(select privilege_type from aclexplode(relacl) where pg_get_userbyid(grantee) = $1)
	limit $4`

// grantedSQL lists the relations on which role $1 has a privilege.
const grantedSQL = `select oid::regclass::text, relkind in ('r', 'p'), 'all' from (` + ApplicationRelationsSQL + `) c
	where exists (select from aclexplode(relacl) where pg_get_userbyid(grantee) = $1)
	limit $2`

// mayConnectSQL reports whether role $1 has CONNECT itself, so that it does not depend on that of PUBLIC.
const mayConnectSQL = `select exists (select from pg_database, aclexplode(datacl)
	where datname = current_database() and pg_get_userbyid(grantee) = $1 and privilege_type = 'CONNECT')`

// earlyCreatorSQL reports whether a transaction has created a relation that is not visible yet, and may have done so
// before the default privileges were set.
const earlyCreatorSQL = `select exists (select from pg_locks l join pg_stat_activity a using (pid)
	where datname = current_database() and locktype = 'relation' and mode = 'AccessExclusiveLock'
		and not exists (select from pg_class where oid = relation)
		and age(backend_xid) > (select min(age(xmin)) from pg_default_acl))`

// grantAccess gives the groups of a database their privileges on its future and then on its present objects.
func (e *editor) grantAccess(ctx context.Context, subject string, d Database) {
	wanted, err := e.accessDefaults(ctx, d)
	if err != nil {
		e.fail(subject, err)
		return
	}
	e.grantMissing(ctx, subject, wanted)

	var mayConnect, hasMovedOut, hasEarlyCreator bool
	readers := model.ReadAccess.Group(d.name)
	err = e.conn.QueryRow(ctx, "select ("+mayConnectSQL+"), "+closure.IsClosedSQL+", ("+earlyCreatorSQL+")", readers).
		Scan(&mayConnect, &hasMovedOut, &hasEarlyCreator)
	if err != nil {
		e.fail(subject, err)
		return
	}
	if !mayConnect && !hasMovedOut {
		e.exec(ctx, subject, "grant connect on database "+session.Quote(d.name)+" to "+session.Quote(readers))
	}
	if hasEarlyCreator {
		e.fail(subject, errors.New("an open transaction is creating a table; will grant access to it afterwards"))
	}

	for _, level := range d.access {
		group := level.Group(d.name)
		privileges := accessPrivileges[level]
		rows, _ := e.conn.Query(ctx, ungrantedSQL, group, privileges["tables"], privileges["sequences"], maxTablesPerCall)
		if n := e.changeEach(ctx, subject, rows, "grant %s on %s to %s", group); n > 0 {
			e.changed("%s: %s access granted on %d tables and sequences", subject, level, n)
		}
	}
}

// accessDefaults returns the default privileges of the groups, and the use of the schemas that exist.
func (e *editor) accessDefaults(ctx context.Context, d Database) (all []privilege, err error) {
	conn := session.Privileged{Conn: e.conn}
	creators, err := conn.Column(ctx, creatorsSQL, d.declaredRoles)
	if err != nil {
		return nil, err
	}
	for _, level := range d.access {
		for _, kind := range sortedKeys(accessPrivileges[level]) {
			for _, creator := range creators {
				for _, t := range accessPrivileges[level][kind] {
					all = append(all, privilege{Creator: creator, Kind: kind, Type: t, Grantee: level.Group(d.name)})
				}
			}
		}
	}

	schemas, err := conn.Column(ctx, "select nspname::text from ("+ApplicationSchemasSQL+") n")
	for _, schema := range schemas {
		all = append(all, privilege{Schema: schema, Type: "USAGE", Grantee: model.ReadAccess.Group(d.name)})
	}
	return all, err
}

// relation is a row of ungrantedSQL or grantedSQL.
type relation struct {
	Name       string // quoted
	IsTable    bool
	Privileges string
}

// changeEach runs a GRANT or REVOKE on each relation of rows, and returns on how many it has succeeded. format takes
// the privileges, the relation and the group.
//
// These statements take no lock on a table, so concurrent DDL could fail with "tuple concurrently updated". Each
// therefore has a transaction of its own, with a lock that conflicts only with DDL, and gives way to any that runs.
func (e *editor) changeEach(ctx context.Context, subject string, rows pgx.Rows, format, group string) (done int) {
	relations, err := pgx.CollectRows(rows, pgx.RowToStructByPos[relation])
	if err != nil {
		e.fail(subject, err)
		return 0
	}

	for _, r := range relations {
		// A new primary repeats what a failover has lost.
		sql := "set local synchronous_commit = off; set local lock_timeout = '100ms'; "
		if r.IsTable {
			sql += "lock table only " + r.Name + " in row exclusive mode nowait; "
		}

		_, err := e.conn.Exec(ctx, sql+fmt.Sprintf(format, r.Privileges, r.Name, session.Quote(group)))
		switch pgErr, _ := errors.AsType[*pgconn.PgError](err); {
		case err == nil:
			done++
		case pgErr == nil:
			e.fail(subject, err)
			return done
		case pgErr.Code == codeLockTimeout:
			e.fail(subject, fmt.Errorf("%s is locked by another session; will retry", r.Name))
		case pgErr.Code != codeNoTable:
			e.fail(subject, err)
		}
	}

	e.unfinished = e.unfinished || len(relations) == maxTablesPerCall
	return done
}

// inUseSQL reports whether somebody else has made use of the group $1: it has a member that is not among the groups $2,
// owns an object, or has privileges outside the database $3.
const inUseSQL = `select exists (select from pg_auth_members where roleid = r.oid
			and pg_get_userbyid(member) <> all ($2::text[]))
		or exists (select from pg_shdepend s left join pg_database d
				on d.oid = s.dbid or (s.classid, s.objid) = (d.tableoid, d.oid)
			where (refclassid, refobjid) = (r.tableoid, r.oid) and (deptype <> 'a' or datname is distinct from $3))
	from pg_authid r where rolname = $1`

// dropGroups drops the groups that no declared access needs any more, and returns the entries that remain. A group
// that is in use is left to its user.
func (e *editor) dropGroups(ctx context.Context, alter AlterFunc, entries []entry) (left []entry) {
	var unused []string
	for _, o := range slices.Backward(entries) { // writers are members of readers
		if o.Kind != groupFact {
			left = append(left, o)
			continue
		}

		var inUse bool
		database, _, _ := strings.Cut(o.Role, ":")
		if err := e.conn.QueryRow(ctx, inUseSQL, o.Role, append(unused, o.Role), database).Scan(&inUse); err != nil {
			e.fail(o.subject(), err)
			left = append(left, o)
		} else if !inUse {
			unused = append(unused, o.Role)
			if !e.dropGroup(ctx, alter, database, o.Role) {
				left = append(left, o)
			}
		}
	}

	slices.Reverse(left)
	return left
}

func (e *editor) dropGroup(ctx context.Context, alter AlterFunc, database, group string) bool {
	subject := "role " + group
	if _, exists := e.databases[database]; exists {
		_, err := alter(ctx, database, func(conn *pgx.Conn) ([]string, error) {
			inside := &editor{conn: conn}
			rows, _ := conn.Query(ctx, grantedSQL, group, maxTablesPerCall) // rows has the error
			inside.changeEach(ctx, subject, rows, "revoke %s on %s from %s", group)
			if len(inside.errs) == 0 && !inside.unfinished {
				inside.exec(ctx, subject, "drop owned by "+session.Quote(group)) // it has only privileges
			}
			return inside.result()
		})
		if err != nil {
			e.include(nil, err)
			return false
		}
	}

	if !e.exec(ctx, subject, "drop role "+session.Quote(group)) {
		return false
	}
	e.changed("%s dropped", subject)
	return true
}
