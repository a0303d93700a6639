package logical

import (
	"context"
	"errors"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/compare"
	"github.com/pgctl/pgctl/postgres/session"
)

// appliesAsOwnerMajor is the first version that applies changes as the owner of each table.
const appliesAsOwnerMajor = 16

// OwnersCode describes what a database has that an apply worker may have to run with more rights than its owner.
//
// A worker applies changes with the rights of its subscription if the server is older than 16, or if the database has a
// restricted table. That is harmless unless tables have code. Each of those then needs consent.
type OwnersCode struct {
	Database   string
	Tables     []string // that have code; a partition or child goes by the name of its root if that has the same owner
	Restricted []string // the tables to which their owners cannot apply changes
}

// restrictedSQL lists OwnersCode.Restricted.
const restrictedSQL = `select format('%s.%I', relnamespace::regnamespace, relname)
	from pg_class c join pg_roles r on r.oid = relowner
	where relkind = 'r' and relpersistence = 'p' and not rolsuper and ` + userRelationSQL + `
		and (relrowsecurity and relforcerowsecurity and not rolbypassrls or relacl is not null and exists (
			select from unnest('{select,insert,update,delete,truncate}'::text[]) privilege
			where not has_table_privilege(relowner, c.oid, privilege)))
	order by 1`

// tableScope is a condition for the tables c that may have got code. Examining one takes milliseconds.
type tableScope string

const (
	allTables tableScope = "true"
	// lockedTables has those to which the open transaction can have added an object.
	lockedTables tableScope = "c.oid = any (array(select relation from pg_locks where pid = pg_backend_pid()))"
)

// codeSQL lists OwnersCode.Tables, without those of the session's own role unless $1. Defaults count, since the worker
// evaluates that of a column which the publisher has dropped. So do relations that get no changes, since any code that
// runs on the subscriber could add more.
func codeSQL(scope tableScope) string {
	return `select distinct (with recursive lineage (id, depth) as (select c.oid, 0 union all
				select inhparent, depth + 1 from lineage join pg_inherits on inhrelid = id
				where inhseqno = 1 and (select relowner from pg_class where oid = inhparent) = c.relowner)
			select (select format('%s.%I', relnamespace::regnamespace, relname) from pg_class where oid = id)
			from lineage order by depth desc limit 1)
		from pg_class c where case when relkind in ('r', 'p', 'm') and ` + userRelationSQL + ` and ` + string(scope) + `
			then case when (select not rolsuper and ($1 or rolname <> session_user) from pg_roles
				where oid = ` + session.AuthorSQL + `) then ` + session.HasCodeSQL("'{}'::text[]") + ` end end
		order by 1`
}

// ReadOwnersCode examines the database of a privileged session, or returns the error of a query.
func ReadOwnersCode(ctx context.Context, c session.Privileged) (o OwnersCode, err error) {
	o.Database = c.Config().Database
	o.Restricted, err = c.Column(ctx, restrictedSQL)
	if err != nil {
		return o, err
	}
	o.Tables, err = c.Column(ctx, codeSQL(allTables), true)
	return o, err
}

// Consents returns what needs consent before a subscriber of that major version may apply changes to the database.
func (o OwnersCode) Consents(major int) []model.Difference {
	switch {
	case major < appliesAsOwnerMajor:
		return o.because("PostgreSQL before 16 cannot apply changes as the owner")
	case len(o.Restricted) > 0:
		return o.because("forced row security or revoked privileges on " + some(o.Restricted[:1]) +
			" keep this database from applying changes as the owners")
	}
	return nil
}

func (o OwnersCode) because(reason string) []model.Difference {
	return ownersCode(o.Database, "table", o.Tables, "its owner's code would run with more rights, because "+reason)
}

func ownersCode(database, kind string, objects []string, reason string) (all []model.Difference) {
	for _, object := range objects {
		all = append(all, model.Difference{
			Database: database, Kind: kind, Object: compare.Unquote(object), Property: model.OwnersCode, Error: reason,
		})
	}
	return all
}

// consentError says that work waits for consent. It has model.CodeRefused.
type consentError struct{ needed []model.Difference }

func (e *consentError) Error() string { return model.DescribeConsents(e.needed) }

func (e *consentError) Unwrap() error { return refused("%s", e.Error()) }

// unlessAccepted returns a *consentError if there is no consent to some.
func (l Link) unlessAccepted(needed []model.Difference) error {
	if left := model.Unaccepted(needed, l.Accepted); len(left) > 0 {
		return &consentError{left}
	}
	return nil
}

// consents returns what the session's database needs as a subscriber, and whether that has restricted tables. raised
// means that its subscription has stopped applying changes as the owners. Tables outside the scope have been admitted.
func (c *client) consents(
	ctx context.Context, raised bool, scope tableScope,
) (needed []model.Difference, restricted bool, err error) {
	o := OwnersCode{Database: c.database}
	if c.major() >= appliesAsOwnerMajor {
		o.Restricted, err = column(ctx, c, restrictedSQL+" limit 1")
		restricted = len(o.Restricted) > 0
		if err != nil || (!restricted && !raised) {
			return nil, false, err
		}
		if !raised { // so far, no table has needed consent
			scope = allTables
		}
	}

	o.Tables, err = column(ctx, c, codeSQL(scope), false)
	if raised && !restricted {
		return o.because("a table has kept this database from applying changes as the owners"), false, err
	}
	return o.Consents(c.major()), restricted, err
}

// admit returns a *consentError if the subscription in To's database would run code without consent. Otherwise it
// adapts that to restricted tables. It never takes that back, since a worker keeps its rights until it commits.
func (l Link) admit(ctx context.Context, to *client, scope tableScope) error {
	name := l.slot(to.database)
	var raised bool
	if to.major() >= appliesAsOwnerMajor {
		const sql = "select exists (select from pg_subscription where subname = $1 and subrunasowner)"
		if err := to.QueryRow(ctx, sql, name).Scan(&raised); err != nil {
			return to.wrap(err)
		}
	}

	needed, restricted, err := to.consents(ctx, raised, scope)
	if err != nil {
		return err
	}
	if err := l.unlessAccepted(needed); err != nil || raised || !restricted {
		return err
	}
	return to.wrap(to.exec(ctx, "alter subscription "+name+" set (run_as_owner = true)"))
}

// awaitedConsents returns those for lack of which objects were not copied.
func (r *replica) awaitedConsents() (all []model.Difference) {
	for _, f := range r.failures {
		if e, held := errors.AsType[*consentError](f.err); held {
			all = append(all, e.needed...)
		}
	}
	return distinct(all)
}

// consentsOfWayBack returns those that From lacks to become the subscriber.
func (r *replica) consentsOfWayBack(ctx context.Context) ([]model.Difference, error) {
	needed, _, err := r.from.consents(ctx, false, allTables)
	for n := range needed {
		needed[n].Error = "on the way back, " + needed[n].Error
	}
	return model.Unaccepted(needed, r.Accepted), err
}

// distinct returns the first difference of each name.
func distinct(all []model.Difference) []model.Difference {
	seen := map[string]bool{}
	return slices.DeleteFunc(all, func(d model.Difference) bool {
		repeated := seen[d.Name()]
		seen[d.Name()] = true
		return repeated
	})
}
