package session

import (
	"context"
	"slices"
)

// Loan is a privilege that an owner needs to create its object, but may lack because a superuser had done that.
type Loan struct {
	Privilege string
	Class     string // as in GRANT: schema, tablespace, foreign server, type, function or table
	Object    string // as in has_CLASS_privilege
}

// subject returns the privilege and its object, as GRANT and REVOKE name them.
func (l Loan) subject() string {
	object := l.Object
	if slices.Contains([]string{"schema", "tablespace", "foreign server"}, l.Class) {
		object = Quote(object)
	}
	return l.Privilege + " on " + l.Class + " " + object
}

// lackingSQL has the positions of the loans $1 to $3 that the role r needs. A privilege on some column counts for its
// table, since REVOKE would take that too.
const lackingSQL = `array(select n - 1
	from unnest($1::text[], $2::text[], $3::text[]) with ordinality l (privilege, class, object, n)
	where not case when not lesser then true
		when class = 'schema' then has_schema_privilege(r.oid, object, privilege)
		when class = 'tablespace' then has_tablespace_privilege(r.oid, object, privilege)
		when class = 'foreign server' then has_server_privilege(r.oid, object, privilege)
		when class = 'type' then has_type_privilege(r.oid, object, privilege)
		when class = 'function' then has_function_privilege(r.oid, object, privilege)
		when class = 'table' then has_any_column_privilege(r.oid, object, privilege) end)`

// Delegation lets a session run statements as a role. It is good for one use, since the role's code can change what it
// was derived from.
type Delegation struct {
	Role
	grant, revoke string
}

// SQL returns statements that do what [Privileged.RunWithLoans] does. Sent as one query, they are atomic without an
// open transaction.
func (d Delegation) SQL(sql string) string {
	if !d.Lesser {
		return sql + ";"
	}
	return d.grant + confined(d.Role, sql) + d.revoke
}

// DelegateToOwner returns the delegation to the role of [Privileged.OwnerOf]. That takes one query, once the session
// has worked for the role. It fails if the role, or the object of a loan, does not exist.
func (c Privileged) DelegateToOwner(ctx context.Context, relation, otherwise string, loans []Loan) (Delegation, error) {
	return c.delegate(ctx, loans, ownerSQL("$4", "$5"), relation, otherwise)
}

// delegate finds the role with an expression whose parameters begin at $4.
func (c Privileged) delegate(ctx context.Context, loans []Loan, oidSQL string, args ...any) (d Delegation, err error) {
	var privileges, classes, objects []string
	for _, l := range loans {
		privileges = append(privileges, l.Privilege)
		classes = append(classes, l.Class)
		objects = append(objects, l.Object)
	}

	var prepared bool
	var lacking []int
	query := "select r.*, " + hasConfinementSQL + ", " + lackingSQL +
		" from (select " + roleSQL + " from pg_roles where oid = " + oidSQL + ") r (oid, name, super, lesser)"
	args = append([]any{privileges, classes, objects}, args...)
	err = c.QueryRow(ctx, query, args...).Scan(append(d.fields(), &prepared, &lacking)...)
	if err != nil {
		return d, err
	}

	for _, n := range lacking {
		d.grant += "grant " + loans[n].subject() + " to " + d.Name + ";"
		d.revoke += "revoke " + loans[n].subject() + " from " + d.Name + ";"
	}
	if d.Lesser && !prepared {
		err = c.Atomically(ctx, func() error { return c.prepareConfinement(ctx, d.Role) })
	}
	return d, err
}

// RunWithLoans is like [Privileged.RunAs]. It grants those privileges that the role lacks, and revokes them before any
// other session can see them.
func (c Privileged) RunWithLoans(ctx context.Context, r Role, loans []Loan, sql string) error {
	if !r.Lesser {
		return c.Run(ctx, sql)
	}

	d, err := c.delegate(ctx, loans, "$4", r.OID)
	if err != nil {
		return err
	}
	return c.Run(ctx, d.SQL(sql))
}
