// Package roles creates and updates the roles and databases in a cluster's spec, the roles of people, and pgctl's own
// roles. Its operations compare before they change, so they write no WAL if all is as declared.
package roles

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

// Spec lists the desired roles and databases. Memberships and settings that it does not mention are left alone.
type Spec struct {
	Users     map[string][]string // role → flags: SUPERUSER, CREATEDB, NOLOGIN …
	Passwords map[string]string   // role → password; if absent, the password is left unchanged
	Databases map[string]string   // database → owner

	// The keys of these maps need not be in Users. A key that is no existing role is skipped.
	MemberOf    map[string][]string          // role → groups
	AdminOf     map[string][]string          // role → groups that it gets WITH ADMIN OPTION, once they exist
	NotMemberOf map[string][]string          // role → groups to revoke
	Settings    map[string]map[string]string // role → parameter → value
}

// flagColumns maps the role attributes allowed in a manifest to their pg_authid columns.
var flagColumns = map[string]string{
	"SUPERUSER":   "rolsuper",
	"CREATEDB":    "rolcreatedb",
	"CREATEROLE":  "rolcreaterole",
	"INHERIT":     "rolinherit",
	"LOGIN":       "rolcanlogin",
	"REPLICATION": "rolreplication",
	"BYPASSRLS":   "rolbypassrls",
}

// parseFlags returns the desired value of every role attribute. Only LOGIN and INHERIT default to true.
func parseFlags(user string, words []string) (map[string]bool, error) {
	field := "users." + user
	reserved := []string{config.AgentRole, config.RescueRole, config.ReplicationRole, ""}
	if slices.Contains(reserved, user) || strings.HasPrefix(user, "pg_") {
		return nil, model.Errorf(model.CodeInvalid, "role name %q is reserved", user).At(field)
	}

	wanted := map[string]bool{}
	for flag := range flagColumns {
		wanted[flag] = flag == "LOGIN" || flag == "INHERIT"
	}

	for _, word := range words {
		word = strings.ToUpper(word)
		flag := word
		if flagColumns[flag] == "" {
			flag = strings.TrimPrefix(word, "NO")
		}
		if flagColumns[flag] == "" {
			return nil, model.Errorf(model.CodeInvalid, "unknown role flag %q", word).At(field).
				WithHint("valid flags, optionally prefixed with NO: %s", strings.Join(sortedKeys(flagColumns), ", "))
		}
		wanted[flag] = flag == word
	}
	return wanted, nil
}

// CheckFlags returns an error if Apply would refuse a role's name or flags.
func CheckFlags(name string, flags []string) error {
	_, err := parseFlags(name, flags)
	return err
}

// Apply creates or alters roles and databases to match s, and returns a description of each change made. A role or
// database that fails does not hold up the others. conn must come from control.Handle.Connect to database postgres
// on an open primary.
func Apply(ctx context.Context, conn *pgx.Conn, s Spec) (applied []string, err error) {
	e, err := newEditor(ctx, conn)
	if err != nil {
		return nil, err
	}

	for _, name := range sortedKeys(s.Users) {
		if r := e.roles[name]; r != nil && r.person { // the person must not keep the role's new privileges
			e.release(ctx, name)
		}
		e.setAttributes(ctx, name, s.Users[name], s.Passwords[name])
	}

	for _, name := range sortedKeys(s.NotMemberOf) {
		e.revoke(ctx, name, s.NotMemberOf[name]...)
	}
	for _, name := range sortedKeys(s.MemberOf) {
		e.grant(ctx, name, false, s.MemberOf[name]...)
	}
	for _, name := range sortedKeys(s.AdminOf) {
		missing := func(group string) bool { return e.roles[group] == nil }
		e.grant(ctx, name, true, slices.DeleteFunc(slices.Clone(s.AdminOf[name]), missing)...)
	}

	for _, name := range sortedKeys(s.Settings) {
		e.setParameters(ctx, name, s.Settings[name])
	}
	for _, name := range sortedKeys(s.Databases) {
		e.applyDatabase(ctx, name, s.Databases[name])
	}
	return e.result()
}

// setAttributes creates a role or corrects its flags and password. An empty password is left unchanged.
func (e *editor) setAttributes(ctx context.Context, name string, words []string, password string) {
	wanted, err := parseFlags(name, words)
	if err != nil {
		e.fail("role "+name, err)
		return
	}
	if name == e.bootstrap { // PostgreSQL 16 and later insist, and so does pg_upgrade
		wanted["SUPERUSER"] = true
	}

	current, found := e.roles[name]
	verb := "alter"
	if !found {
		verb = "create"
		current = &role{created: true}
	}

	var options, changes []string
	for _, flag := range sortedKeys(wanted) {
		if found && current.flags[flag] == wanted[flag] {
			continue
		}
		if wanted[flag] {
			options = append(options, flag)
		} else {
			options = append(options, "NO"+flag)
		}
	}
	if len(options) > 0 {
		changes = append(changes, strings.Join(options, " "))
	}

	if password != "" && !matches(current.verifier, password) {
		v, err := verifier(password)
		if err != nil {
			e.fail("role "+name, err)
			return
		}
		options = append(options, "PASSWORD "+session.Literal(v))
		changes = append(changes, "password set")
	}

	if len(options) == 0 || !e.exec(ctx, "role "+name, verb+" role "+session.Quote(name)+" "+strings.Join(options, " ")) {
		return
	}

	current.flags = wanted
	e.roles[name] = current
	if !found {
		e.changed("role %s created", name)
	}
	for _, change := range changes {
		e.roleChanged(name, change)
	}
}

// grant makes an existing role a member of groups.
func (e *editor) grant(ctx context.Context, name string, admin bool, groups ...string) {
	r := e.roles[name]
	for _, group := range groups {
		satisfies := func(m membership) bool { return m.Group == group && (m.Admin || !admin) }
		if r == nil || slices.ContainsFunc(r.memberships, satisfies) {
			continue
		}

		sql := "grant " + session.Quote(group) + " to " + session.Quote(name)
		if admin {
			sql += " with admin option"
		}
		// PostgreSQL 15 would record pgctl's role as the grantor, and later versions reject that in a dump.
		if e.exec(ctx, "role "+name, sql+" granted by "+session.Quote(e.bootstrap)) {
			r.memberships = append(r.memberships, membership{Group: group, Admin: admin})
			e.roleChanged(name, "member of "+group)
		}
	}
}

// revoke ends the memberships of a role in groups, regardless of the grantor.
func (e *editor) revoke(ctx context.Context, name string, groups ...string) {
	r := e.roles[name]
	if r == nil {
		return
	}

	r.memberships = slices.DeleteFunc(r.memberships, func(m membership) bool {
		if !slices.Contains(groups, m.Group) {
			return false
		}

		sql := "revoke " + session.Quote(m.Group) + " from " + session.Quote(name)
		if m.Grantor != "" {
			sql += " granted by " + session.Quote(m.Grantor)
		}
		if !e.exec(ctx, "role "+name, sql+" cascade") {
			return false
		}
		e.roleChanged(name, "no longer a member of "+m.Group)
		return true
	})
}

// listParameters take a list of identifiers. PostgreSQL would quote a single string as one element.
var listParameters = []string{"search_path", "temp_tablespaces", "session_preload_libraries", "local_preload_libraries"}

// setParameters sets the defaults of an existing role's sessions.
func (e *editor) setParameters(ctx context.Context, name string, parameters map[string]string) {
	r := e.roles[name]
	if r == nil {
		return
	}

	for _, parameter := range sortedKeys(parameters) {
		key := strings.ToLower(parameter)
		wanted := parameterValue(key, parameters[parameter])
		if current, ok := r.settings[key]; ok && parameterValue(key, current) == wanted {
			continue
		}
		if e.exec(ctx, "role "+name, "alter role "+session.Quote(name)+" set "+session.Quote(key)+" to "+wanted) {
			e.roleChanged(name, key+" set")
		}
	}
}

// parameterValue returns value as an argument of SET.
func parameterValue(parameter, value string) string {
	if !slices.Contains(listParameters, parameter) {
		return session.Literal(value)
	}
	items := strings.Split(value, ",")
	for i, item := range items {
		items[i] = session.Literal(strings.Trim(item, `" `))
	}
	return strings.Join(items, ", ")
}

func (e *editor) applyDatabase(ctx context.Context, name, owner string) {
	var current string
	subject := "database " + name
	err := e.conn.QueryRow(ctx, `select pg_get_userbyid(datdba) from pg_database where datname = $1`, name).
		Scan(&current)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		if e.exec(ctx, subject, "create database "+session.Quote(name)+" owner "+session.Quote(owner)+strategy(e.conn)) {
			e.changed("%s created, owner %s", subject, owner)
		}
	case err != nil:
		e.fail(subject, err)
	case current != owner && e.exec(ctx, subject, "alter database "+session.Quote(name)+" owner to "+session.Quote(owner)):
		e.changed("%s: owner %s instead of %s", subject, owner, current)
	}
}

func strategy(conn *pgx.Conn) string {
	return config.DatabaseStrategy(conn.PgConn().ParameterStatus("server_version"))
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
