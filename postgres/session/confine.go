package session

import (
	"context"
	"fmt"

	"github.com/pgctl/pgctl/model"
)

// Role is one whose statements a privileged session runs.
type Role struct {
	OID       uint32
	Name      string // quoted
	Superuser bool
	Lesser    bool // it is neither a superuser nor the session's own role, so its code must be confined
}

// roleSQL has the fields of a Role for a row of pg_roles.
const roleSQL = "oid, quote_ident(rolname), rolsuper, not rolsuper and rolname <> session_user"

func (r *Role) fields() []any { return []any{&r.OID, &r.Name, &r.Superuser, &r.Lesser} }

// ownerSQL returns an expression for the OID of OwnerOf, given SQL for its arguments.
func ownerSQL(relation, otherwise string) string {
	return `coalesce((select relowner from pg_class where oid = to_regclass(nullif(` + relation + `, ''))),
		(select quote_ident(` + otherwise + `)::regrole::oid))`
}

// OwnerOf returns the owner of a relation, or the role of another name if there is no such relation.
func (c Privileged) OwnerOf(ctx context.Context, relation, otherwise string) (r Role, err error) {
	err = c.QueryRow(ctx, "select "+roleSQL+" from pg_roles where oid = "+ownerSQL("$1", "$2"), relation, otherwise).
		Scan(r.fields()...)
	return r, err
}

// AuthorSQL is the OID of the role whose code the relation c may have. That is its owner, unless a superuser's table
// has inherited expressions from the table of another role.
const AuthorSQL = `(with recursive lineage (id, depth) as (select c.oid, 0
		union all select inhparent, depth + 1 from lineage join pg_inherits on inhrelid = id)
	select relowner from lineage, lateral (select relowner from pg_class where oid = id offset 0) ancestor
	order by (select rolsuper from pg_roles where oid = relowner), depth limit 1)`

// AuthorOf returns the role of AuthorSQL. It fails if there is no such relation.
func (c Privileged) AuthorOf(ctx context.Context, relation string) (r Role, err error) {
	err = c.QueryRow(ctx, "select "+roleSQL+" from pg_roles where oid = (select "+AuthorSQL+
		" from pg_class c where oid = $1::text::regclass)", relation).Scan(r.fields()...)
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

// RunAs runs statements with no more rights than a role has. It needs an open transaction.
//
// PostgreSQL calls a user's functions not only for rows, but also when it parses a literal or plans a query. Such a
// function can undo SET ROLE, and outlast SECURITY DEFINER by a deferred trigger or a setting. It can do neither in a
// security-restricted operation. SQL has no command to begin one, but ANALYZE evaluates the expressions of a table's
// indexes in one, as the table's owner.
func (c Privileged) RunAs(ctx context.Context, r Role, sql string) error {
	if !r.Lesser {
		return c.Run(ctx, sql)
	}
	if err := c.prepareConfinement(ctx, r); err != nil {
		return err
	}
	return c.Run(ctx, confined(r, sql))
}

// confined returns the statements of RunAs, for a session that has the role's table.
func confined(r Role, sql string) string {
	return fmt.Sprintf("set local pgctl.statement = %s; analyze pg_temp.pgctl_as_%d;", Literal(sql), r.OID)
}

// hasConfinementSQL is true if the session has the table for the role r.
const hasConfinementSQL = `exists (select from pg_class
	where oid = to_regclass('pg_temp.pgctl_as_' || r.oid) and relowner = r.oid)`

// prepareConfinement creates the table of a role, unless the session has it. It needs an open transaction.
func (c Privileged) prepareConfinement(ctx context.Context, r Role) error {
	var exists, mayAnalyze, mayGive bool
	var database string
	err := c.QueryRow(ctx, `select `+hasConfinementSQL+`, pg_has_role(r.oid, 'usage'), current_database()::text,
			current_setting('is_superuser')::bool or has_database_privilege(r.oid, current_database(), 'temp')
		from (select $1::oid) r (oid)`, r.OID).Scan(&exists, &mayAnalyze, &database, &mayGive)
	switch {
	case err != nil || exists:
		return err
	case !mayAnalyze: // ANALYZE would skip the table without an error
		return model.Errorf(model.CodeRefused, "the role must be a member of %s, to run its code with its rights", r.Name)
	}

	sql := fmt.Sprintf(confinementSQL, r.OID, r.Name)
	if !mayGive {
		privilege := "temp on database " + Quote(database)
		sql = "grant " + privilege + " to " + r.Name + ";" + sql + "; revoke " + privilege + " from " + r.Name
	}
	return c.Run(ctx, sql)
}

// SchemaUsage returns the loans with which a role can name some relations.
func (c Privileged) SchemaUsage(ctx context.Context, relations ...string) (loans []Loan, err error) {
	schemas, err := c.Column(ctx, `select distinct nspname::text from pg_class c
		join pg_namespace n on n.oid = relnamespace where c.oid = any ($1::text[]::regclass[])`, relations)
	for _, schema := range schemas {
		loans = append(loans, Loan{"usage", "schema", schema})
	}
	return loans, err
}

// RunAsOwner runs statements about some relations as the owner of the first.
func (c Privileged) RunAsOwner(ctx context.Context, sql string, relations ...string) error {
	return c.Atomically(ctx, func() error {
		loans, err := c.SchemaUsage(ctx, relations...)
		if err != nil {
			return err
		}
		owner, err := c.DelegateToOwner(ctx, relations[0], "", loans)
		if err != nil {
			return err
		}
		return c.Run(ctx, owner.SQL(sql))
	})
}

// WithoutForcedPolicies calls do while the owners of some tables see all their rows, as the validation of a foreign key
// must. It needs an open transaction, which then holds exclusive locks on those that force row security.
func (c Privileged) WithoutForcedPolicies(ctx context.Context, tables []string, do func() error) error {
	forced, err := c.ForcingPolicies(ctx, tables)
	if err != nil {
		return err
	}

	var before, after string
	for _, table := range forced {
		before += "alter table " + table + " no force row level security;"
		after += "alter table " + table + " force row level security;"
	}
	return c.between(ctx, before, after, do)
}

// ForcingPolicies returns those of the tables whose row security applies to their owners too.
func (c Privileged) ForcingPolicies(ctx context.Context, tables []string) ([]string, error) {
	if len(tables) == 0 {
		return nil, nil
	}
	return c.Column(ctx, `select oid::regclass::text from pg_class
		where oid = any ($1::text[]::regclass[]) and relforcerowsecurity`, tables)
}

// WithTablesOf calls do while a role owns some tables, as it must to join them into a tree. It needs an open
// transaction. The role loses what it has been granted on those that it does not own otherwise.
func (c Privileged) WithTablesOf(ctx context.Context, r Role, tables []string, do func() error) error {
	if len(tables) == 0 {
		return do()
	}

	var before, after string
	err := c.QueryRow(ctx, `select
			coalesce(string_agg(format('alter table %s owner to %s;', oid::regclass, $2::oid::regrole), ''), ''),
			coalesce(string_agg(format('alter table %s owner to %s;', oid::regclass, relowner::regrole), ''), '')
		from pg_class where oid = any ($1::text[]::regclass[]) and relowner <> $2`, tables, r.OID).Scan(&before, &after)
	if err != nil {
		return err
	}
	return c.between(ctx, before, after, do)
}

func (c Privileged) between(ctx context.Context, before, after string, do func() error) error {
	if before == "" {
		return do()
	}
	if err := c.Run(ctx, before); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	return c.Run(ctx, after)
}

// resetPrivilegesSQL returns the statements that leave the relation $1 to its owner alone.
const resetPrivilegesSQL = `select format('revoke all on %s from %s cascade; grant all on %1$s to %3$s;', oid::regclass,
		string_agg(distinct case grantee when 0 then 'public' else grantee::regrole::text end, ', '), relowner::regrole)
	from pg_class, aclexplode(nullif(relacl, '{}')) where oid = to_regclass($1) group by oid, relowner`

// ResetPrivileges leaves a relation to its owner alone, which is what the grants of a dump start from. Default
// privileges and the scripts of extensions grant more.
func (c Privileged) ResetPrivileges(ctx context.Context, relation string) error {
	statements, err := c.Column(ctx, resetPrivilegesSQL, relation)
	if err != nil || len(statements) == 0 {
		return err
	}
	return c.Run(ctx, statements[0])
}
