package roles

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// Declared returns the roles, memberships and databases that a cluster's spec declares, without passwords.
func Declared(spec model.ClusterSpec) Spec {
	s := Spec{
		Users:     spec.Roles(),
		Databases: spec.AllDatabases(),
		MemberOf:  map[string][]string{},
		AdminOf:   map[string][]string{},
		Settings:  map[string]map[string]string{},
	}

	for name, database := range spec.PreparedDatabases {
		sets := database.RoleSets(name)
		for _, set := range sets {
			searchPath := sortedKeys(database.Schemas)
			if set.Schema != "" {
				searchPath = []string{set.Schema}
				s.AdminOf[sets[0].Owner()] = append(s.AdminOf[sets[0].Owner()], set.WithUser(set.Owner())...)
			}

			for role := range set.Roles() {
				s.Settings[role] = map[string]string{"search_path": "$user, " + strings.Join(searchPath, ", ")}
				if group, isUser := strings.CutSuffix(role, model.UserSuffix); isUser {
					s.MemberOf[role] = []string{group}
				}
			}
			s.MemberOf[set.Writer()] = []string{set.Reader()}
			s.AdminOf[set.Owner()] = slices.Concat(set.WithUser(set.Reader()), set.WithUser(set.Writer()))
		}
	}
	return s
}

// privilege is a default privilege: what grantee gets on the objects of a kind that creator makes in schema. Without a
// creator, it is a privilege on the schema itself.
type privilege struct {
	Creator string
	Schema  string // empty for all schemas
	Kind    string // as in ALTER DEFAULT PRIVILEGES
	Type    string
	Grantee string
}

func (p privilege) sql() string {
	if p.Creator == "" {
		return fmt.Sprintf("grant %s on schema %s to %s", p.Type, session.Quote(p.Schema), session.Quote(p.Grantee))
	}
	scope := "for role " + session.Quote(p.Creator)
	if p.Schema != "" {
		scope += " in schema " + session.Quote(p.Schema)
	}
	return fmt.Sprintf("alter default privileges %s grant %s on %s to %s", scope, p.Type, p.Kind, session.Quote(p.Grantee))
}

const privilegesSQL = `select pg_get_userbyid(defaclrole)::text, coalesce(nspname::text, ''),
		case defaclobjtype when 'r' then 'tables' when 'S' then 'sequences' when 'f' then 'functions'
			when 'T' then 'types' when 'n' then 'schemas' else '' end,
		privilege_type, pg_get_userbyid(grantee)::text
		from pg_default_acl left join pg_namespace n on n.oid = defaclnamespace, aclexplode(defaclacl)
	union all
	select '', nspname, '', privilege_type, pg_get_userbyid(grantee) from pg_namespace, aclexplode(nspacl)`

// defaultPrivileges returns what the reader and writer of grantees get on the objects that the owners of creators
// make in schema.
func defaultPrivileges(creators model.RoleSet, schema string, grantees model.RoleSet) (all []privilege) {
	reader := grantees.Reader()
	writer := grantees.Writer()
	for _, creator := range creators.WithUser(creators.Owner()) {
		add := func(grantee, kind string, types ...string) {
			for _, t := range types {
				all = append(all, privilege{creator, schema, kind, t, grantee})
			}
		}
		add(reader, "tables", "SELECT")
		add(reader, "sequences", "SELECT")
		add(writer, "tables", "INSERT", "UPDATE", "DELETE")
		add(writer, "sequences", "USAGE", "UPDATE")
		for _, grantee := range []string{reader, writer} {
			add(grantee, "functions", "EXECUTE")
			add(grantee, "types", "USAGE")
			if schema == "" {
				add(grantee, "schemas", "USAGE")
			}
		}
	}
	return all
}

// wantedPrivileges returns the privileges of a prepared database. The database's roles reach into every schema, and a
// schema's roles into that schema, whichever of the owners creates an object.
func wantedPrivileges(name string, database model.PreparedDatabase) []privilege {
	sets := database.RoleSets(name)
	all := defaultPrivileges(sets[0], "", sets[0])
	use := func(schema string, set model.RoleSet) {
		all = append(all, privilege{Schema: schema, Type: "USAGE", Grantee: set.Reader()},
			privilege{Schema: schema, Type: "USAGE", Grantee: set.Writer()})
	}

	for _, schema := range sortedKeys(database.Schemas) {
		use(schema, sets[0])
	}
	for _, set := range sets[1:] {
		use(set.Schema, set)
		all = slices.Concat(all, defaultPrivileges(set, set.Schema, set),
			defaultPrivileges(set, set.Schema, sets[0]), defaultPrivileges(sets[0], set.Schema, set))
	}
	return all
}

// Prepare creates the schemas, privileges and extensions of a prepared database, and revokes and drops nothing. conn
// must be connected to that database, after Apply has created its roles. As in Apply, what fails does not hold up the
// rest, and the changes are returned together with the errors.
func Prepare(ctx context.Context, conn *pgx.Conn, name string, database model.PreparedDatabase) ([]string, error) {
	e := &editor{conn: conn}
	subject := "database " + name
	sets := database.RoleSets(name)
	schemas, err := queryMap(ctx, conn, "select nspname, pg_get_userbyid(nspowner) from pg_namespace")
	if err != nil {
		return nil, err
	}

	owners := map[string]string{}
	for _, schema := range database.Extensions {
		if schemas[schema] == "" {
			owners[schema] = sets[0].Owner()
		}
	}
	for schema := range database.Schemas {
		owners[schema] = sets[0].Owner()
	}
	for _, set := range sets[1:] {
		owners[set.Schema] = set.Owner()
	}

	for _, schema := range sortedKeys(owners) {
		sql := "alter schema %s owner to %s"
		change := "%s: schema %s given to %s"
		if schemas[schema] == "" {
			sql = "create schema %s authorization %s"
			change = "%s: schema %s created, owner %s"
		}
		owner := owners[schema]
		if schemas[schema] != owner && e.exec(ctx, subject, fmt.Sprintf(sql, session.Quote(schema), session.Quote(owner))) {
			e.changed(change, subject, schema, owner)
		}
	}

	e.grantMissing(ctx, subject, wantedPrivileges(name, database))
	e.applyExtensions(ctx, subject, database.Extensions)
	return e.result()
}

func (e *editor) grantMissing(ctx context.Context, subject string, wanted []privilege) {
	rows, _ := e.conn.Query(ctx, privilegesSQL) // rows has the error
	granted := map[privilege]bool{}
	var p privilege
	_, err := pgx.ForEachRow(rows, []any{&p.Creator, &p.Schema, &p.Kind, &p.Type, &p.Grantee}, func() error {
		granted[p] = true
		return nil
	})
	if err != nil {
		e.fail(subject, err)
		return
	}

	var statements []string
	for _, p := range wanted {
		if !granted[p] {
			statements = append(statements, p.sql())
		}
	}
	if len(statements) > 0 && e.exec(ctx, subject, strings.Join(statements, ";")) {
		e.changed("%s: privileges granted", subject)
	}
}

// applyExtensions creates or moves extensions. One may require another, so it repeats while any succeeds. CASCADE
// would put the required one into the wrong schema.
func (e *editor) applyExtensions(ctx context.Context, subject string, wanted map[string]string) {
	current, err := queryMap(ctx, e.conn,
		"select extname, nspname from pg_extension join pg_namespace n on n.oid = extnamespace")
	if err != nil {
		e.fail(subject, err)
		return
	}

	pending := maps.Clone(wanted)
	maps.DeleteFunc(pending, func(name, schema string) bool { return current[name] == schema })

	earlierErrors := len(e.errs)
	for before := 0; len(pending) != before && !e.stopped; {
		before = len(pending)
		e.errs = e.errs[:earlierErrors]
		for _, name := range sortedKeys(pending) {
			about := subject + ": extension " + name
			schema := pending[name]
			var done bool
			if current[name] == "" {
				done = e.createExtension(ctx, about, name, schema)
			} else {
				done = e.exec(ctx, about, "alter extension "+session.Quote(name)+" set schema "+session.Quote(schema))
			}
			if done {
				e.changed("%s: extension %s is in schema %s", subject, name, pending[name])
				delete(pending, name)
			}
		}
	}
}

// createExtension installs an extension unless there is foreign code. A lock keeps new code out meanwhile. It
// also holds up the DDL of applications, so it is taken only if the check has passed without it.
func (e *editor) createExtension(ctx context.Context, subject, name, schema string) bool {
	create := "create extension " + session.Quote(name) + " schema " + session.Quote(schema)
	var risky bool
	err := e.conn.QueryRow(ctx, `select exists(select from pg_available_extensions a join pg_available_extension_versions v
		on (v.name, v.version) = (a.name, a.default_version) where a.name = $1 and not v.trusted)`, name).Scan(&risky)
	if err != nil {
		e.fail(subject, err)
		return false
	}
	if !risky {
		return e.exec(ctx, subject, create)
	}

	if err := e.checkForeignCode(ctx, name, schema); err != nil {
		e.fail(subject, err)
		return false
	}

	defer func() { _, _ = e.conn.Exec(ctx, "rollback") }() // does nothing after the commit
	if !e.exec(ctx, subject, "begin; lock pg_proc, pg_operator, pg_type in share row exclusive mode") {
		return false
	}
	if err := e.checkForeignCode(ctx, name, schema); err != nil {
		e.fail(subject, err)
		return false
	}
	return e.exec(ctx, subject, create+"; commit")
}

func (e *editor) checkForeignCode(ctx context.Context, extension, schema string) error {
	if err := e.awaitWriters(ctx); err != nil {
		return err
	}

	var found string
	switch err := e.conn.QueryRow(ctx, session.ForeignCodeSQL, extension, schema).Scan(&found); {
	case errors.Is(err, pgx.ErrNoRows):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("%s, and the installation could run it as a superuser; name an empty schema, "+
		"or have a superuser create the extension", found)
}

// awaitWriters waits up to two seconds for the open transactions that have written to the database. What they have
// created is not visible yet, and they hold no lock on the catalog for it.
func (e *editor) awaitWriters(ctx context.Context) error {
	var open []string
	err := e.conn.QueryRow(ctx, `select array(
		select backend_xid::text from pg_stat_activity
			where datname = current_database() and backend_xid is not null and pid <> pg_backend_pid()
		union all select transaction::text from pg_prepared_xacts where database = current_database())`).Scan(&open)

	for tries := 0; err == nil && len(open) > 0; tries++ {
		if tries == 20 || clock.Sleep(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("waiting for transaction %s to end", open[0])
		}
		err = e.conn.QueryRow(ctx, "select array(select transactionid::text from pg_locks "+
			"where granted and transactionid::text = any($1::text[]))", open).Scan(&open)
	}
	return err
}

// queryMap runs a query that returns keys and values.
func queryMap(ctx context.Context, conn *pgx.Conn, sql string) (map[string]string, error) {
	rows, _ := conn.Query(ctx, sql) // rows has the error
	result := map[string]string{}
	var key, value string
	_, err := pgx.ForEachRow(rows, []any{&key, &value}, func() error {
		result[key] = value
		return nil
	})
	return result, err
}
