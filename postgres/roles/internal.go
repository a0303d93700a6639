package roles

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

// Repair restores one thing that agents or members need in order to connect.
type Repair struct {
	Problem string // what is wrong, such as "role pgctl is missing"
	SQL     string // may contain a password verifier

	SetsPassword bool `db:"-"`
}

// WrongPassword is the Problem of the Repair that sets the replication password.
const WrongPassword = "role " + config.ReplicationRole + " has the wrong password"

// repairsSQL lists the repairs other than the password. $1 and $2 are the agent's roles, $3 is the replication role,
// and $4 is a config.DatabaseStrategy.
//
// CONNECT is granted to the replication role itself, because hardening scripts often revoke it from PUBLIC. The
// privilege on pg_global has no use but to make DROP ROLE fail, which the output of pg_dumpall --clean attempts for all
// roles after it has dropped the databases. Dumps omit that privilege.
const repairsSQL = `with own (name, super, attributes) as (values
		($1::name, true, 'superuser login'), ($2::name, true, 'superuser login'),
		($3::name, false, 'nosuperuser nocreatedb nocreaterole inherit login replication nobypassrls')),
	member as (select oid, rolname from pg_authid where rolname = $3::name),
	db as (select * from pg_database where datname = 'postgres')
	select format('role %s is missing', name), format('create role %I %s', name, attributes)
		from own where not exists (select from pg_authid where rolname = name)
	union all
	select format('the attributes of role %s were changed', name),
		format('alter role %I %s connection limit -1 valid until ''infinity''', name, attributes)
		from own join pg_authid on rolname = name
		where rolsuper <> super or not rolcanlogin or not super and (not rolreplication or not rolinherit
			or rolcreatedb or rolcreaterole or rolbypassrls or rolconnlimit <> -1 or rolvaliduntil <> 'infinity')
	union all
	select format('role %s was given settings', name),
		format('alter role %I %s reset all', name, 'in database ' || quote_ident(d.datname))
		from own join pg_authid r on rolname = name join pg_db_role_setting on setrole = r.oid
		left join pg_database d on d.oid = setdatabase
	union all
	select format('role %s can be dropped', rolname), format('grant create on tablespace pg_global to %I', rolname)
		from pg_authid r where rolname = $1::name and not exists (
			select from pg_tablespace, aclexplode(spcacl) where spcname = 'pg_global' and grantee = r.oid)
	union all
	select 'database postgres is missing', 'create database postgres template template0' || $4
		where not exists (select from db)
	union all
	select 'database postgres disallows connections',
		'alter database postgres allow_connections true connection limit -1'
		from db where not datallowconn or datconnlimit = 0
	union all
	select format('role %s lacks CONNECT on database postgres', rolname),
		format('grant connect on database postgres to %I', rolname)
		from member, db where not exists (
			select from aclexplode(datacl) where grantee = member.oid and privilege_type = 'CONNECT')
	union all
	select format('role %s lacks EXECUTE on %s', rolname, f.oid::regprocedure),
		format('grant execute on function %s to %I', f.oid::regprocedure, rolname)
		from member, (` + functionsSQL + `) f
		where current_database() = 'postgres' and not has_function_privilege(member.oid, f.oid, 'execute')`

// functionsSQL lists the functions that pg_rewind, copies of the data and the members' probes call.
const functionsSQL = `select oid, xmin from pg_proc where pronamespace = 'pg_catalog'::regnamespace
	and proname in ('pg_ls_dir', 'pg_stat_file', 'pg_read_binary_file', 'pg_logical_emit_message',
		'pg_backup_start', 'pg_backup_stop')`

// CheckInternal returns the repairs that pgctl's own roles and database postgres need, given the password of
// config.ReplicationRole and any others that it may keep. It changes nothing. A role or database that is missing needs
// further repairs once it exists, so call it again after executing the result. It reads pg_authid, so it fails with
// insufficient_privilege unless conn is a superuser's.
func CheckInternal(ctx context.Context, conn *pgx.Conn, password string, tolerated ...string) ([]Repair, error) {
	rows, _ := conn.Query(ctx, repairsSQL, config.AgentRole, config.RescueRole, config.ReplicationRole, strategy(conn))
	repairs, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Repair])
	if err != nil {
		return nil, err
	}

	verifiers, err := queryMap(ctx, conn,
		"select rolname, coalesce(rolpassword, '') from pg_authid where rolname = "+session.Literal(config.ReplicationRole))
	current, found := verifiers[config.ReplicationRole]
	isCurrent := func(password string) bool { return matches(current, password) }
	if err != nil || !found || isCurrent(password) || slices.ContainsFunc(tolerated, isCurrent) {
		return repairs, err
	}

	v, err := verifier(password)
	if err != nil {
		return nil, err
	}
	return append([]Repair{{
		Problem: WrongPassword,
		SQL:     "alter role " + config.ReplicationRole + " password '" + v + "'", // a verifier needs no escaping

		SetsPassword: true,
	}}, repairs...), nil
}

// Version identifies the state of the catalogs that Apply and CheckInternal read. It is much cheaper to obtain than
// their results, which cannot change while it stays the same.
type Version struct {
	Roles     string // roles, their settings and memberships, and the privileges on the functions that members call
	Databases string
}

// ReadVersion returns the current Version. Every change to a row gives it a new xmin. It fails like CheckInternal.
func ReadVersion(ctx context.Context, conn *pgx.Conn) (v Version, err error) {
	const digest = `select count(*) || ':' || coalesce(sum(xmin::text::bigint), 0) from `
	const sql = `select
		concat_ws(' ', (` + digest + `pg_authid), (` + digest + `pg_db_role_setting), (` + digest + `pg_auth_members),
			(` + digest + `(` + functionsSQL + `) f)),
		(` + digest + `pg_database)`
	err = session.Statement{Name: "pgctl_roles_version", SQL: sql}.Scan(ctx, conn, &v.Roles, &v.Databases)
	return v, err
}
