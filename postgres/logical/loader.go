package logical

import (
	"context"
	"errors"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/dump"
	"github.com/pgctl/pgctl/postgres/session"
)

// loader is a session on To for the statements of a dump. Those that can call the code of a lesser role run as that
// role; see [session.Privileged.RunAs].
type loader struct {
	*client
	link            Link
	subscribed      bool
	wanted, present dump.Graph
}

func (r *replica) newLoader(ctx context.Context) (loader, error) {
	c, err := r.to.openForDump(ctx, migration(), r.scriptEncoding())
	return loader{
		client: c, link: r.Link, subscribed: r.subscribed, wanted: r.wanted.ByKey(), present: r.present.ByKey(),
	}, err
}

// openForDump also tells the extensions that have such a setting that their objects are being restored.
func (c *client) openForDump(ctx context.Context, profile session.Profile, encoding string) (*client, error) {
	own, err := c.server.dial(ctx, c.database, profile)
	if err != nil {
		return nil, err
	}

	err = own.run(ctx, `select set_config(name, 'on', false) from pg_settings where name like '%.restoring'
			and vartype = 'bool' and (context = 'user' or current_setting('is_superuser')::bool);
		set check_function_bodies = off; set synchronous_commit = off; set default_tablespace = '';
		set quote_all_identifiers = off; -- or it would end up in the search path of functions
		set client_min_messages = error; set client_encoding = `+session.Literal(encoding))
	if err != nil {
		own.close()
	}
	return own, err
}

// run runs statements in one transaction, with the rights of the session.
func (c *client) run(ctx context.Context, sql string) error {
	return c.privileged().Run(ctx, c.asLastingRole()+sql)
}

// change calls do in a transaction. It takes that back if the apply worker could then run code without consent.
func (l loader) change(ctx context.Context, e dump.Entry, scope tableScope, do func() error) error {
	return l.privileged().Atomically(ctx, func() error {
		if err := do(); err != nil || !l.subscribed || e.Is("COMMENT", "FK CONSTRAINT", "INDEX ATTACH") {
			return err
		}
		return l.link.admit(ctx, l.client, scope)
	})
}

func (l loader) create(ctx context.Context, e dump.Entry) error {
	switch {
	case e.Is("TRIGGER") && replicaTrigger.MatchString(e.Create):
		return refused("it would fire again for replicated rows; use plain ENABLE TRIGGER")
	case e.Is("EXTENSION"):
		return l.createExtension(ctx, e)
	}

	var membership string
	e.Create, membership = e.SplitMembership()
	sql := portable(e, l.major())
	if e.AccessMethod != "" {
		sql = "set local default_table_access_method = " + session.Literal(e.AccessMethod) + ";" + sql
	}

	err := l.createWith(ctx, e, sql, membership+e.SetOwner())
	if isRejection(err) && e.Is("EVENT TRIGGER") { // a managed service lets ordinary roles own them
		return l.run(ctx, sql)
	}
	return err
}

// createWith runs sql to create e, and then rest with the rights of the session.
func (l loader) createWith(ctx context.Context, e dump.Entry, sql, rest string) error {
	if !l.subscribed && (isPlain(l.wanted, e) || plainTable.MatchString(e.Create)) {
		return l.run(ctx, sql+"\n"+rest)
	}

	scope := lockedTables
	if e.Is("CHECK CONSTRAINT") && l.wanted.RelationOf(e).Kind == "" { // of a domain, which any table may use
		scope = allTables
	}
	return l.change(ctx, e, scope, func() error {
		confined, err := l.runAsAuthor(ctx, l.wanted, e, sql, rest)
		if err != nil || !confined {
			return err
		}
		return l.resetPrivileges(ctx, e)
	})
}

// alter runs the result of alterSQL.
func (l loader) alter(ctx context.Context, e dump.Entry, sql string) error {
	if e.Is("EXTENSION") {
		if err := l.admitExtension(ctx, e); err != nil {
			return err
		}
		return l.run(ctx, sql)
	}

	return l.change(ctx, e, allTables, func() error {
		if err := l.run(ctx, e.SetOwner()); err != nil || sql == "" {
			return err
		}
		_, err := l.runAsAuthor(ctx, l.wanted, e, sql, "")
		return err
	})
}

// drop takes an entry back. Unless the link has created it, it must be an empty table.
func (l loader) drop(ctx context.Context, e dump.Entry, known bool) error {
	return l.privileged().Atomically(ctx, func() error {
		if !known {
			if err := l.checkEmpty(ctx, e.Quoted()); err != nil {
				return err
			}
		}
		if !e.Is("TABLE ATTACH") { // detaching evaluates the partition key
			return l.run(ctx, e.Undo())
		}
		_, err := l.runAsAuthor(ctx, l.present, e, e.Undo(), "")
		return err
	})
}

func (l loader) checkEmpty(ctx context.Context, table string) error {
	if err := l.run(ctx, "lock table "+table); err != nil {
		return err
	}
	rows, _, err := l.privileged().Summarize(ctx, "select count(*), 0 from (table "+table+" limit 1) first", table)
	if err == nil && rows > 0 {
		return refused("the subscriber has such a table with rows of its own")
	}
	return err
}

// runAsAuthor runs sql about an entry of g, and then rest with the rights of the session. It reports whether sql was
// confined. It needs an open transaction.
func (l loader) runAsAuthor(
	ctx context.Context, g dump.Graph, e dump.Entry, sql, rest string,
) (confined bool, err error) {
	author, err := l.authorOf(ctx, g, e)
	if err != nil {
		return false, err
	}
	if !author.Lesser {
		return false, l.run(ctx, sql+"\n"+rest)
	}

	var tree []string
	for _, t := range g.Tree(e) {
		tree = append(tree, t.Quoted())
	}
	c := l.privileged()
	err = c.WithTablesOf(ctx, author, tree, func() error {
		return c.WithoutForcedPolicies(ctx, g.JoinedTables(e), func() error {
			return c.RunWithLoans(ctx, author, g.LoansFor(e, g.RelationOf(e)), sql)
		})
	})
	if err != nil || rest == "" {
		return true, err
	}
	return true, l.run(ctx, rest)
}

const (
	identifier = `(?:"[^"]*")+`
	qualified  = identifier + `\.` + identifier
	columnList = `\(` + identifier + `( DESC)?(, ` + identifier + `( DESC)?)*\)`
)

// plainStatement matches an index or a key on columns, and the default of a serial column.
var plainStatement = regexp.MustCompile(`^(` +
	`CREATE (UNIQUE )?INDEX ` + identifier + ` ON ` + qualified + ` USING ` + identifier + ` ` + columnList +
	`|ALTER TABLE ONLY ` + qualified + `\s+(ADD CONSTRAINT ` + identifier + ` (PRIMARY KEY|UNIQUE) ` + columnList +
	`|ALTER COLUMN ` + identifier + ` SET DEFAULT "nextval"\('[^']*'::"regclass"\)));\s*$`)

// plainColumn matches a line of CREATE TABLE without a default. pg_dump writes the names of standard types in lower
// case, and all other keywords in upper case.
const plainColumn = ` +` + identifier + ` ([a-z ]+(\(\d+(,\d+)?\))?[a-z ]*|` + identifier + `)(\[\])?( NOT NULL)?,?\n`

// plainTable matches the creation of a table that has no expression. To alter such a table can still run code.
var plainTable = regexp.MustCompile(`^CREATE TABLE ` + qualified + ` \(\n(` + plainColumn + `)*\);\s*$`)

// isPlain reports whether e cannot call a function. Most entries are spared the cost of confinement that way.
func isPlain(g dump.Graph, e dump.Entry) bool {
	if !g.HasExpressions(e) {
		return true
	}
	return plainStatement.MatchString(e.Create) && !strings.Contains(g.RelationOf(e).Create, "PARTITION BY ")
}

// authorOf returns the first lesser role that owns e's relation or a table that e joins to it. It returns no lesser
// role if there is none, or if e cannot call a function.
func (l loader) authorOf(ctx context.Context, g dump.Graph, e dump.Entry) (author session.Role, err error) {
	if isPlain(g, e) {
		return author, nil
	}

	var relation string
	if r := g.RelationOf(e); r.Kind != "" && !dump.IsRelation(e) {
		relation = r.Quoted()
	}
	author, err = l.privileged().OwnerOf(ctx, relation, e.Owner)
	for _, t := range g.Tree(e) {
		if err == nil && !author.Lesser {
			author, err = l.privileged().OwnerOf(ctx, t.Quoted(), t.Owner)
		}
	}
	return author, err
}

// resetOthersSQL returns the statements that leave the domain $1, or the routine that the transaction has created, with
// the privileges that PostgreSQL gives it by itself.
const resetOthersSQL = `select format('revoke all on %s from %s cascade; grant all on %1$s to public, %3$s', object,
		string_agg(distinct case grantee when 0 then 'public' else grantee::regrole::text end, ', '), owner::regrole)
	from (select 'domain ' || oid::regtype, typowner, typacl from pg_type where oid = to_regtype(nullif($1, ''))
		union all select 'routine ' || oid::regprocedure, proowner, proacl from pg_proc
			where $1 = '' and oid >= 16384 and xmin::text = (txid_current() % 4294967296)::text) o (object, owner, acl),
		aclexplode(acl || acldefault('f', owner))
	where acl is not null group by object, owner`

// resetPrivileges takes back what the default privileges of its owner have granted on a new object.
func (l loader) resetPrivileges(ctx context.Context, e dump.Entry) error {
	switch {
	case dump.IsRelation(e):
		return l.privileged().ResetPrivileges(ctx, e.Quoted())
	case e.Is("DOMAIN"):
		return l.execAll(ctx, resetOthersSQL, e.Quoted())
	case e.Is("FUNCTION", "PROCEDURE", "AGGREGATE"):
		return l.execAll(ctx, resetOthersSQL, "")
	}
	return nil
}

// createExtension uses a session of its own, whose settings the script may change.
func (l loader) createExtension(ctx context.Context, e dump.Entry) error {
	if err := l.admitExtension(ctx, e); err != nil {
		return err
	}
	profile, err := migration().ForExtension(ctx, l.Conn, e.Name)
	if err != nil {
		return err
	}
	own, err := l.openForDump(ctx, profile, l.PgConn().ParameterStatus("client_encoding"))
	if err != nil {
		return err
	}
	defer own.close()

	// Its owner cannot be changed later. On a managed service, that may be a role that cannot create it here.
	err = own.run(ctx, "set local role "+session.Quote(e.Owner)+";"+e.Create)
	if isRejection(err) {
		return own.run(ctx, e.Create)
	}
	return err
}

var extensionSchema = regexp.MustCompile(` WITH SCHEMA "((?:[^"]|"")*)";`)

// admitExtension returns a *consentError if the script of an extension could call the code of a lesser role.
func (l loader) admitExtension(ctx context.Context, e dump.Entry) error {
	var schema, found string
	if m := extensionSchema.FindStringSubmatch(e.Create); m != nil {
		schema = strings.ReplaceAll(m[1], `""`, `"`)
	}
	err := l.QueryRow(ctx, session.ForeignCodeSQL, e.Name, schema).Scan(&found)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return err
	}

	reason := found + ", and the extension's script could run it as a superuser"
	return l.link.unlessAccepted(ownersCode(l.database, "extension", []string{e.Name}, reason))
}
