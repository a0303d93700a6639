package session

import (
	"context"
	"fmt"
)

// Role is one whose statements a superuser runs.
type Role struct {
	OID       uint32
	Name      string // quoted
	Superuser bool
}

// OwnerOf returns the owner of a relation, or the role of another name if there is no such relation.
func (c Privileged) OwnerOf(ctx context.Context, relation, otherwise string) (r Role, err error) {
	err = c.QueryRow(ctx, `select oid, quote_ident(rolname), rolsuper from pg_roles where oid = coalesce(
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

// RunAs runs statements with no more rights than a role has. It needs an open transaction.
//
// PostgreSQL calls a user's functions not only for rows, but also when it parses a literal or plans a query. Such a
// function can undo SET ROLE, and outlast SECURITY DEFINER by a deferred trigger or a setting. It can do neither in a
// security-restricted operation. SQL has no command to begin one, but ANALYZE evaluates the expressions of a table's
// indexes in one, as the table's owner.
func (c Privileged) RunAs(ctx context.Context, r Role, sql string) error {
	if r.Superuser {
		return c.Run(ctx, sql)
	}

	table := fmt.Sprint("pg_temp.pgctl_as_", r.OID)
	found, err := c.Column(ctx, "select '' from pg_class where oid = to_regclass($1) and relowner = $2", table, r.OID)
	if err == nil && len(found) == 0 {
		err = c.Run(ctx, fmt.Sprintf(confinementSQL, r.OID, r.Name))
	}
	if err != nil {
		return err
	}
	return c.Run(ctx, "set local pgctl.statement = "+Literal(sql)+"; analyze "+table)
}

// Loan is a privilege that an owner needs to create its object, but may lack because a superuser had done that.
type Loan struct {
	Privilege string
	Class     string // as in GRANT
	Object    string // as in has_CLASS_privilege
}

// RunWithLoans is like [Privileged.RunAs]. It grants those privileges that the role lacks, and revokes them before any other session
// can see them.
func (c Privileged) RunWithLoans(ctx context.Context, r Role, loans []Loan, sql string) error {
	if r.Superuser {
		return c.Run(ctx, sql)
	}

	var revoke string
	for _, l := range loans {
		check, object := l.Class, l.Object
		switch l.Class {
		case "schema", "tablespace":
			object = Quote(object)
		case "foreign server":
			check, object = "server", Quote(object)
		case "table": // REVOKE would also take the privileges on its columns
			check = "any_column"
		}

		var has bool
		err := c.QueryRow(ctx, "select has_"+check+"_privilege($1::oid, $2::text, $3)", r.OID, l.Object, l.Privilege).
			Scan(&has)
		if err == nil && !has {
			what := l.Privilege + " on " + l.Class + " " + object
			revoke += "revoke " + what + " from " + r.Name + ";"
			err = c.Run(ctx, "grant "+what+" to "+r.Name)
		}
		if err != nil {
			return err
		}
	}

	if err := c.RunAs(ctx, r, sql); err != nil {
		return err
	}
	return c.Run(ctx, revoke)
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
		owner, err := c.OwnerOf(ctx, relations[0], "")
		if err != nil {
			return err
		}
		return c.RunWithLoans(ctx, owner, loans, sql)
	})
}
