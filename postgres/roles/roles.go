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

// Spec lists the desired roles and databases. Memberships and settings that it does not mention are left alone, unless
// they were made for an earlier Spec with the same Cluster.
type Spec struct {
	// Cluster is the name under which changes are recorded, to be taken back later. Without one, nothing is.
	Cluster string

	Users     map[string][]string // role → flags: SUPERUSER, CREATEDB, NOLOGIN …
	Passwords map[string]string   // role → password; if absent, the password is left unchanged
	Databases map[string]string   // database → owner
	Contents  map[string]Database // by name; only Reconcile applies them
	Removed   model.RemovedRoles  // each becomes NOLOGIN, once; only with a Cluster
	Restore   Restore             // what is held back is recorded only with a Cluster

	// Inherited is the result of Objects for the cluster from which the data was restored or copied. If the data has no
	// record of what has existed, these count as having existed.
	Inherited map[string][]string

	// SkipDatabases leaves Databases and Contents for a later call.
	SkipDatabases bool

	// The keys of these maps need not be in Users. A key that is no existing role is skipped.
	MemberOf         map[string][]string          // role → groups
	AdminOf          map[string][]string          // role → groups that it gets WITH ADMIN OPTION, once they exist
	NotMemberOf      map[string][]string          // role → groups to revoke
	Settings         map[string]map[string]string // role → parameter → value
	ConnectionLimits map[string]int

	databaseSettings map[string]map[string]string
	groups           []string      // those of Users that stand for a model.DatabaseAccess
	revocable        map[fact]bool // the opposite of entry.Lasting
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

// An AlterFunc calls change with a superuser's session in a database of a primary; see control.Handle.Alter.
type AlterFunc func(ctx context.Context, database string, change func(*pgx.Conn) ([]string, error)) ([]string, error)

// Reconcile is [Apply] followed by [Prepare] for each of s.Contents, and has their results. It also drops the groups
// of access that has been taken back, and records which databases and schemas exist, so that none is created twice.
func Reconcile(ctx context.Context, alter AlterFunc, s Spec) (applied []string, err error) {
	return alter(ctx, "postgres", func(conn *pgx.Conn) ([]string, error) {
		e, err := newEditor(ctx, conn)
		if err != nil {
			return nil, err
		}

		s, held := e.withholdDeclared(s)
		needed, obsolete := e.apply(ctx, s, held)
		schemas := e.prepareEach(ctx, alter, s)

		if s.Cluster != "" {
			next := e.ledger
			next.Seen = e.seenAfter(s, schemas)
			next.Entries = slices.Concat(needed, e.dropGroups(ctx, alter, obsolete))
			e.record(ctx, next)
		}
		return e.result()
	})
}

// prepareEach applies s.Contents to the databases that exist, and returns readSchemas of each afterwards.
func (e *editor) prepareEach(ctx context.Context, alter AlterFunc, s Spec) map[string]map[string]string {
	schemas := map[string]map[string]string{}
	for _, name := range sortedKeys(s.Contents) {
		if _, exists := e.databases[name]; !exists || e.stopped || s.SkipDatabases {
			continue
		}

		d := s.Contents[name]
		d.seenSchemas = e.ledger.Seen[name]
		e.include(alter(ctx, name, func(conn *pgx.Conn) ([]string, error) {
			changes, prepareErr := Prepare(ctx, conn, d)
			existing, err := readSchemas(ctx, conn)
			schemas[name] = existing
			return changes, errors.Join(prepareErr, err)
		}))
	}
	return schemas
}

// Apply creates or alters roles and databases to match s, and returns a description of each change made. It leaves out
// a database that is lost. A role or database that fails does not hold up the others. conn must come from
// control.Handle.Connect to database postgres on an open primary.
func Apply(ctx context.Context, conn *pgx.Conn, s Spec) (applied []string, err error) {
	e, err := newEditor(ctx, conn)
	if err != nil {
		return nil, err
	}

	s, held := e.withholdDeclared(s)
	e.apply(ctx, s, held)
	return e.result()
}

// apply returns the entries of the ledger that s needs, and the obsolete ones that it has not taken back. It records
// held with them.
func (e *editor) apply(ctx context.Context, s Spec, held Held) (needed, obsolete []entry) {
	if s.Cluster != "" {
		needed, obsolete = e.settle(s)
		next := ledger{Cluster: s.Cluster, Entries: slices.Concat(needed, obsolete), Seen: e.seenBefore(s), Held: held}
		next.Locked = e.lockRemoved(ctx, s) // first, so that no other error can delay it
		if !e.record(ctx, next) {
			e.stopped = true // a change without an entry could not be taken back
			return needed, obsolete
		}
	}

	for _, name := range sortedKeys(s.Users) {
		if r := e.roles[name]; r != nil && r.person { // the person must not keep the role's new privileges
			e.release(ctx, name)
		}
		e.setAttributes(ctx, name, s.Users[name], s.Passwords[name])
	}
	for _, name := range sortedKeys(s.Databases) {
		if !s.SkipDatabases && !e.hasLost(name) {
			e.applyDatabase(ctx, name, s.Databases[name])
		}
	}

	obsolete = e.takeBack(ctx, obsolete) // first, since a membership may be turned around
	for _, name := range sortedKeys(s.NotMemberOf) {
		e.revoke(ctx, name, s.NotMemberOf[name]...)
	}
	for _, a := range s.assignments() {
		e.assign(ctx, a)
	}
	return needed, obsolete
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

func (e *editor) applyDatabase(ctx context.Context, name, owner string) {
	subject := "database " + name
	switch current, exists := e.databases[name]; {
	case !exists:
		if e.exec(ctx, subject, createDatabaseSQL(e.conn, name, owner)) {
			e.databases[name] = database{Owner: owner}
			e.changed("%s created, owner %s", subject, owner)
		}
	case current.Owner != owner:
		if e.exec(ctx, subject, "alter database "+session.Quote(name)+" owner to "+session.Quote(owner)) {
			e.changed("%s: owner %s instead of %s", subject, owner, current.Owner)
		}
	}
}

func createDatabaseSQL(conn *pgx.Conn, name, owner string) string {
	return "create database " + session.Quote(name) + " owner " + session.Quote(owner) + strategy(conn)
}

func strategy(conn *pgx.Conn) string {
	return config.DatabaseStrategy(conn.PgConn().ParameterStatus("server_version"))
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
