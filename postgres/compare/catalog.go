// Package compare finds the differences between two PostgreSQL servers of version 12 or later: in their settings,
// roles and databases, and in the definitions, rows, sequences and large objects of each database. It changes nothing.
//
// It starts from the system catalogs and knows nothing of pg_dump or of how a copy was made, so it also sees what a
// copy has left out. It ignores pgctl's own roles and links, temporary objects, tablespaces and planner statistics.
//
// Every session must have the settings of [session.Comparable], except for that of [ReadSettings].
package compare

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/closure"
	"github.com/pgctl/pgctl/postgres/session"
)

// Object is something in a catalog that has a name.
type Object struct {
	Kind, Name string // as in model.Difference
	Relation   string // the name of the relation that it is a part of, if any
	Extension  string // that it or its relation belongs to, if any
	Properties map[string]string
	Privileges []string // sorted; for what PostgreSQL or an extension has created, only the changes

	printed *printed // nil if it has no such SQL
}

// Catalog has the objects of a database, or those that all databases of a server share.
type Catalog struct {
	Database  string // empty for the shared objects
	Major     int
	Superuser bool // it was read by one, and so has the passwords
	Objects   []Object
}

// Where returns the part of c with the selected objects.
func (c Catalog) Where(selected func(Object) bool) Catalog {
	c.Objects = slices.DeleteFunc(slices.Clone(c.Objects), func(o Object) bool { return !selected(o) })
	return c
}

// catalogRow is a row of objectClass.query.
type catalogRow struct {
	Kind, Name, Relation, Extension string
	BuiltIn                         bool
	Privileges, InitialPrivileges   []string
	Properties                      map[string]string
	Printed                         *printed
}

func newCatalog(ctx context.Context, conn *pgx.Conn) (c Catalog, err error) {
	err = conn.QueryRow(ctx, `select current_database()::text, current_setting('server_version_num')::int / 10000,
		current_setting('is_superuser')::bool`).Scan(&c.Database, &c.Major, &c.Superuser)
	return c, err
}

// ruleRelationsSQL counts the relations that stay locked when the definitions of all views and rules are printed.
const ruleRelationsSQL = `select count(distinct refobjid) from pg_depend
	where classid = 'pg_rewrite'::regclass and refclassid = 'pg_class'::regclass and refobjid >= 16384`

// ReadCatalog returns the objects of the session's database. It needs no privileges. It fails like
// [session.CheckLocks], and can fail if an object is dropped meanwhile.
func ReadCatalog(ctx context.Context, conn *pgx.Conn) (Catalog, error) {
	c, err := newCatalog(ctx, conn)
	if err != nil {
		return c, err
	}
	if err := session.CheckLocks(ctx, conn, "reading the views", ruleRelationsSQL); err != nil {
		return c, err
	}

	for _, class := range slices.Concat(relationClasses(), definedClasses(), rareClasses(c.Major)) {
		rows, err := session.Structs[catalogRow](ctx, conn, class.query())
		if err != nil {
			return c, fmt.Errorf("failed to read %s of database %s: %w", class.catalog, c.Database, err)
		}
		for _, row := range rows {
			if o, counts := row.object(); counts {
				c.Objects = append(c.Objects, o)
			}
		}
	}
	return c, nil
}

// ReadRelations is like ReadCatalog for those of the given relations that exist, with their parts. The names are
// qualified and quoted. It locks no unrelated table, and treats the relations of extensions like any others.
func ReadRelations(ctx context.Context, conn *pgx.Conn, names []string) (Catalog, error) {
	c, err := newCatalog(ctx, conn)
	if err != nil {
		return c, err
	}

	for _, class := range relationClasses() {
		class.where = "(" + cmp.Or(class.where, createdSQL) + ") and " + cmp.Or(class.relation, "o.oid") +
			" = any (array(select to_regclass(unnest($1::text[]))::oid))"
		rows, err := session.Structs[catalogRow](ctx, conn, class.query(), names)
		if err != nil {
			return c, fmt.Errorf("failed to read %s of database %s: %w", class.catalog, c.Database, err)
		}
		for _, row := range rows {
			row.Extension = ""
			if o, counts := row.object(); counts {
				c.Objects = append(c.Objects, o)
			}
		}
	}
	return c, nil
}

// object reduces a row to what a user can have changed. It returns false if that is nothing.
func (r catalogRow) object() (Object, bool) {
	o := Object{
		Kind:       r.Kind,
		Name:       strings.ReplaceAll(Unquote(r.Name), "pg_catalog.", ""), // json has it only up to 16
		Relation:   Unquote(r.Relation),
		Extension:  r.Extension,
		Properties: r.Properties,
		Privileges: r.Privileges,
		printed:    r.Printed,
	}

	if r.Kind == "transform" { // later versions name it without "on"
		o.Name = strings.Replace(o.Name, " on language ", " language ", 1)
	}
	if r.BuiltIn || r.Extension != "" { // the owner is whoever has run initdb or CREATE EXTENSION
		delete(o.Properties, "owner")
		o.Privileges = changedPrivileges(r.InitialPrivileges, r.Privileges)
	}
	if r.BuiltIn && r.Kind == "text search configuration" {
		o.Kind = "changed " + o.Kind
		return o, true
	}
	if r.BuiltIn {
		o.Kind = "privileges on " + o.Kind
		o.Properties = nil
	}
	if r.Kind == "extension" { // its control file has the comment
		delete(o.Properties, "comment")
	}

	slices.Sort(o.Privileges)
	o.Privileges = slices.Compact(o.Privileges)
	return o, !strings.Contains(o.Name, model.LinkPrefix) && (!r.BuiltIn || len(o.Privileges) > 0)
}

func changedPrivileges(initial, current []string) (changes []string) {
	for _, p := range current {
		if !slices.Contains(initial, p) {
			changes = append(changes, p)
		}
	}
	for _, p := range initial {
		if !slices.Contains(current, p) {
			changes = append(changes, "no "+p)
		}
	}
	return slices.DeleteFunc(changes, func(p string) bool { return strings.HasSuffix(p, toOwner) })
}

// Kinds of shared objects.
const (
	KindRole     = "role"
	KindDatabase = "database"
	KindSetting  = "setting"
	KindLibrary  = "preloaded library"
)

// userDatabaseSQL leaves out the templates of initdb, and what an interrupted DROP DATABASE has left.
const userDatabaseSQL = "datname not in ('template0', 'template1') and datconnlimit <> -2"

// sharedSQL returns the query for the shared objects. roles is pg_authid or pg_roles, and $1 the result of
// closure.Originals.
func sharedSQL(roles string, major int) string {
	parameters := "'{}'::text[]"
	if major >= 15 {
		parameters = `array(select privilege_type || ' on ' || parname from pg_parameter_acl, aclexplode(paracl)
			where grantee = r.oid and not rolsuper)`
	}
	settings := func(where string) string {
		return `(select coalesce(jsonb_object_agg(concat('` + settingProperty + `', lower(name), ' for ' || rolname),
				substr(s, length(name) + 2)), '{}')
			from pg_db_role_setting left join pg_roles on pg_roles.oid = setrole and setdatabase <> 0,
				unnest(setconfig) s, split_part(s, '=', 1) name
			where coalesce(rolname, '') !~ '` + ownRolePattern + `' and ` + where + `)`
	}

	return `select kind, name, '', '', false, privileges, '{}'::text[],
			(select coalesce(jsonb_object_agg(key, value), '{}') from jsonb_each_text(properties) where value <> ''),
			null::jsonb
		from (select 'role', quote_ident(rolname), ` + parameters + `, jsonb_build_object(
				'SUPERUSER', rolsuper, 'INHERIT', rolinherit, 'CREATEROLE', rolcreaterole, 'CREATEDB', rolcreatedb,
				'LOGIN', rolcanlogin, 'REPLICATION', rolreplication, 'BYPASSRLS', rolbypassrls,
				'connection limit', rolconnlimit, 'expiry', nullif(rolvaliduntil, 'infinity'),
				'password', hashtextextended(rolpassword, 0), 'comment', shobj_description(r.oid, 'pg_authid'),
				'memberships', ` + sortedSQL(`array(select concat(roleid::regrole,
						case when bool_or(admin_option) then ' with admin' end,
						case when bool_and(to_jsonb(m)->>'set_option' = 'false') then ' without set' end,
						case when bool_and((to_jsonb(m)->>'inherit_option')::bool <> rolinherit) then ' with other inherit' end)
					from pg_auth_members m where member = r.oid and pg_get_userbyid(roleid) !~ '`+ownRolePattern+`'
					group by roleid)`) + `
			) || ` + settings("setrole = r.oid and setdatabase = 0") + `
			from ` + roles + ` r where rolname !~ '^pg_' and rolname !~ '` + ownRolePattern + `'
		union all select 'role', 'ALL', '{}', ` + settings("setrole = 0 and setdatabase = 0") + `
		union all select 'database', quote_ident(datname), ` + privilegesSQL("original.acl") + `,
			jsonb_build_object('owner', datdba::regrole, 'encoding', pg_encoding_to_char(encoding),
				'locale', concat_ws(' ', datcollate, datctype, j->>'datlocale', j->>'daticulocale', j->>'daticurules'),
				'connection limit', datconnlimit, 'IS_TEMPLATE', datistemplate, 'ALLOW_CONNECTIONS', datallowconn,
				'comment', original.comment,
				'subscriptions', ` + sortedSQL(`array(select subname from pg_subscription
					where subdbid = d.oid and not starts_with(subname, '`+model.LinkPrefix+`'))`) + `
			) || ` + settings("setdatabase = d.oid") + `
			from pg_database d, to_jsonb(d) j, ` + closure.OriginalSQL("$1") + ` where ` + userDatabaseSQL + `
		) o (kind, name, privileges, properties)`
}

// ReadShared returns the roles and the databases of a server, with their settings, or the error of its query. It leaves
// out template0 and template1. A database that a cutover has closed has the privileges and the comment from before.
func ReadShared(ctx context.Context, conn *pgx.Conn) (Catalog, error) {
	c, err := newCatalog(ctx, conn)
	if err != nil {
		return c, err
	}
	c.Database = ""

	roles := "pg_roles"
	if c.Superuser {
		roles = "pg_authid"
	}
	originals, err := closure.Originals(ctx, conn)
	if err != nil {
		return c, err
	}
	rows, err := session.Structs[catalogRow](ctx, conn, sharedSQL(roles, c.Major), originals)
	for _, row := range rows {
		o, _ := row.object()
		c.Objects = append(c.Objects, o)
	}
	return c, err
}
