package objectcopy

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/postgres/compare"
	"github.com/pgctl/pgctl/postgres/session"
)

// side is a superuser's session in the database that is copied, or in the one that gets the copy.
type side struct{ *pgx.Conn }

func connect(ctx context.Context, conninfo, database string) (side, error) {
	return connectWith(ctx, conninfo, database, session.ObjectCopy())
}

func connectWith(ctx context.Context, conninfo, database string, profile session.Profile) (side, error) {
	config, err := pgx.ParseConfig(withDatabase(conninfo, database))
	if err != nil {
		return side{}, err
	}
	conn, err := session.Open(ctx, config, profile)
	return side{conn}, err
}

func withDatabase(conninfo, database string) string {
	return conninfo + " dbname='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(database) + "'"
}

// run runs any number of statements.
func (s side) run(ctx context.Context, sql string) error { return s.PgConn().Exec(ctx, sql).Close() }

// unquoted has statements run as in an ordinary session. With quote_all_identifiers, PostgreSQL would store quotes in
// the search path of a function, and in all that an extension's script or a view generates.
func unquoted(sql string) string {
	return "set quote_all_identifiers = off;\n" + sql + ";\nreset quote_all_identifiers"
}

// runGenerated runs the statements that a query returns, like \gexec in psql.
func (s side) runGenerated(ctx context.Context, query string, args ...any) error {
	statements, err := s.column(ctx, query, args...)
	if err != nil {
		return err
	}
	for _, sql := range statements {
		if err := s.run(ctx, unquoted(sql)); err != nil {
			return err
		}
	}
	return nil
}

func (s side) column(ctx context.Context, sql string, args ...any) ([]string, error) {
	rows, _ := s.Query(ctx, sql, args...) // CollectRows returns the error
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

func collect[T any](ctx context.Context, s side, sql string, args ...any) ([]T, error) {
	rows, _ := s.Query(ctx, sql, args...) // CollectRows returns the error
	return pgx.CollectRows(rows, pgx.RowToStructByPos[T])
}

// atomically calls do in a transaction, or under a savepoint if one is open.
func (s side) atomically(ctx context.Context, do func() error) error {
	begin := "begin"
	commit := "commit"
	rollback := "rollback"
	if s.PgConn().TxStatus() != 'I' {
		begin = "savepoint step"
		commit = "release step"
		rollback = "rollback to step; release step"
	}

	if err := s.run(ctx, begin); err != nil {
		return err
	}
	if err := do(); err != nil {
		_ = s.run(ctx, rollback) // fails only if the session is lost, as does the next statement
		return err
	}
	return s.run(ctx, commit)
}

// refusal returns PostgreSQL's reason if err concerns only the object at hand, and not the session or the disk. It
// leaves out the details, which quote rows.
func refusal(err error) (reason string, ok bool) {
	const (
		diskFull  = "53100"
		readOnly  = "25006"
		corrupted = "XX001" // another backup may be intact, and to give up rows takes --salvage
	)
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || e.SeverityUnlocalized != "ERROR" || e.Code == diskFull || e.Code == readOnly || e.Code == corrupted {
		return "", false
	}
	return fmt.Sprintf("%.300s", e.Message), true
}

// role is one whose statements a side runs.
type role struct {
	OID       uint32
	Name      string // quoted
	Superuser bool
}

// ownerOf returns the owner of a relation, or the role of another name if there is no such relation.
func (s side) ownerOf(ctx context.Context, relation, otherwise string) (r role, err error) {
	err = s.QueryRow(ctx, `select oid, quote_ident(rolname), rolsuper from pg_roles where oid = coalesce(
			(select relowner from pg_class where oid = to_regclass(nullif($1, ''))),
			(select quote_ident($2)::regrole::oid))`, relation, otherwise).Scan(&r.OID, &r.Name, &r.Superuser)
	return r, err
}

// confinementSQL creates a table for the role %[2]s, with the OID %[1]d, whose ANALYZE runs pgctl.statement.
const confinementSQL = `
	create function pg_temp.pgctl_execute_%[1]d() returns int volatile language plpgsql
		as $$ begin execute current_setting('pgctl.statement'); return 0; end $$;
	create function pg_temp.pgctl_key_%[1]d(int) returns int immutable language plpgsql
		as $$ begin return pg_temp.pgctl_execute_%[1]d(); end $$;
	set local pgctl.statement = 'select';
	create temporary table pgctl_as_%[1]d as select 0 n;
	create index on pg_temp.pgctl_as_%[1]d (pg_temp.pgctl_key_%[1]d(n));
	alter table pg_temp.pgctl_as_%[1]d owner to %[2]s`

// runAs runs statements with no more rights than a role has. It needs an open transaction.
//
// PostgreSQL calls a user's functions not only for rows, but also when it parses a literal or plans a query. Such a
// function can undo SET ROLE, and outlast SECURITY DEFINER by a deferred trigger or a setting. It can do neither in a
// security-restricted operation. SQL has no command to begin one, but ANALYZE evaluates the expressions of a table's
// indexes in one, as the table's owner.
func (s side) runAs(ctx context.Context, r role, sql string) error {
	if r.Superuser {
		return s.run(ctx, sql)
	}

	table := fmt.Sprint("pg_temp.pgctl_as_", r.OID)
	found, err := s.column(ctx, "select '' from pg_class where oid = to_regclass($1) and relowner = $2", table, r.OID)
	if err == nil && len(found) == 0 {
		err = s.run(ctx, fmt.Sprintf(confinementSQL, r.OID, r.Name))
	}
	if err != nil {
		return err
	}
	return s.run(ctx, "set local pgctl.statement = "+session.Literal(sql)+"; analyze "+table)
}

// loan is a privilege that an owner needs to create its object, but may lack because a superuser had done that.
type loan struct {
	privilege string
	class     string // as in GRANT
	object    string // as in has_CLASS_privilege
}

// runWithLoans is like runAs. It grants those privileges that the role lacks, and revokes them before any other session
// can see them.
func (s side) runWithLoans(ctx context.Context, r role, loans []loan, sql string) error {
	if r.Superuser {
		return s.run(ctx, sql)
	}

	var revoke string
	for _, l := range loans {
		check, object := l.class, l.object
		switch l.class {
		case "schema", "tablespace":
			object = session.Quote(object)
		case "foreign server":
			check, object = "server", session.Quote(object)
		case "table": // REVOKE would also take the privileges on its columns
			check = "any_column"
		}

		var has bool
		err := s.QueryRow(ctx, "select has_"+check+"_privilege($1::oid, $2::text, $3)", r.OID, l.object, l.privilege).
			Scan(&has)
		if err == nil && !has {
			what := l.privilege + " on " + l.class + " " + object
			revoke += "revoke " + what + " from " + r.Name + ";"
			err = s.run(ctx, "grant "+what+" to "+r.Name)
		}
		if err != nil {
			return err
		}
	}

	if err := s.runAs(ctx, r, sql); err != nil {
		return err
	}
	return s.run(ctx, revoke)
}

// schemaUsage returns the loans with which a role can name some relations.
func (s side) schemaUsage(ctx context.Context, relations ...string) (loans []loan, err error) {
	schemas, err := s.column(ctx, `select distinct nspname::text from pg_class c
		join pg_namespace n on n.oid = relnamespace where c.oid = any ($1::text[]::regclass[])`, relations)
	for _, schema := range schemas {
		loans = append(loans, loan{"usage", "schema", schema})
	}
	return loans, err
}

// runAsOwner runs statements about some relations as the owner of the first.
func (s side) runAsOwner(ctx context.Context, sql string, relations ...string) error {
	return s.atomically(ctx, func() error {
		loans, err := s.schemaUsage(ctx, relations...)
		if err != nil {
			return err
		}
		owner, err := s.ownerOf(ctx, relations[0], "")
		if err != nil {
			return err
		}
		return s.runWithLoans(ctx, owner, loans, sql)
	})
}

// heirsSQL defines heirs, the tables of superusers that have inherited expressions from a table of another role.
const heirsSQL = `with recursive lineage (heir, ancestor) as (select inhrelid, inhparent from pg_inherits
		union select heir, inhparent from lineage join pg_inherits on inhrelid = ancestor),
	heirs as (select heir, ancestor
		from lineage join pg_class h on h.oid = heir join pg_class a on a.oid = ancestor
		where h.relkind in ('r', 'p') and h.relowner in (select oid from pg_roles where rolsuper)
			and a.relowner not in (select oid from pg_roles where rolsuper)) `

// analyze collects the statistics of the selected tables, as their owners. It leaves the rest to autovacuum.
func (s side) analyze(ctx context.Context, selected func(name string) bool) {
	tables, _ := s.column(ctx, heirsSQL+`select oid::regclass::text from pg_class
		where relkind in ('r', 'p', 'm') and relpersistence <> 't' and not relisshared and not relispartition
			and oid not in (select unnest(array[heir, ancestor]) from heirs)`)
	for _, name := range tables {
		if selected(name) {
			_ = s.run(ctx, "analyze "+name)
		}
	}
}

// authorSQL returns the statement that gives the table $1 to the role whose expressions it has inherited, if it is a
// superuser's.
const authorSQL = `with recursive lineage (oid, depth) as (select to_regclass($1)::oid, 0
		union select inhparent, depth + 1 from lineage join pg_inherits on inhrelid = oid)
	select format('alter table %s owner to %I', $1, rolname) from (select rolname, depth from lineage
		join pg_class using (oid) join pg_roles r on r.oid = relowner where not rolsuper order by depth limit 1) nearest
	where depth > 0`

var errRollBack = errors.New("roll back")

// digest returns the result of a query like compare.Table.DigestSQL. The relation's owner runs it, and sees all rows
// whatever its privileges and policies are.
func (s side) digest(ctx context.Context, relation, query string) (d compare.Digest, err error) {
	err = s.atomically(ctx, func() error {
		if err := s.runGenerated(ctx, authorSQL, relation); err != nil {
			return err
		}
		err := s.runGenerated(ctx, `select format('grant select on %s to %s', oid::regclass, relowner::regrole)
				from pg_class where oid = to_regclass($1) and not has_table_privilege(relowner, oid, 'select')
			union all select format('alter table %s no force row level security', oid::regclass)
				from pg_class where oid = to_regclass($1) and relforcerowsecurity
			union all select 'create temporary table pgctl_result (a bigint, b bigint);
				grant insert on pg_temp.pgctl_result to public'`, relation)
		if err != nil {
			return err
		}
		if err := s.runAsOwner(ctx, "insert into pg_temp.pgctl_result "+query, relation); err != nil {
			return err
		}
		if err := s.QueryRow(ctx, "select a, b from pg_temp.pgctl_result").Scan(&d.Rows, &d.Checksum); err != nil {
			return err
		}
		return errRollBack
	})
	if errors.Is(err, errRollBack) {
		return d, nil
	}
	return d, err
}
