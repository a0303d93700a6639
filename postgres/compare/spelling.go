package compare

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// printed is the SQL in a property of an object that PostgreSQL prints from a parse tree, each version in its own way.
type printed struct {
	Property string
	Texts    []string // one statement, or expressions over the columns of Scope
	Scope    string   // a FROM list, or empty
	Relation string   // qualified and quoted, or empty
	Catalog  string   // has the object
	OID      uint32
	Owned    bool // by the role that has read it
}

// Respell makes the definitions of two major versions comparable. Where they differ, one server parses and prints both.
// If the results are equal, the catalogs that it returns have the text of the first. conns has the sessions that have
// read the catalogs, of which one may be nil. It prefers the newer version, which knows the syntax of the older.
//
// That takes a primary, and a superuser or the object's owner. It creates temporary objects, and rolls that back. The
// differences that neither server can judge are returned as undecided. An error means that a session has failed.
func Respell(
	ctx context.Context, conns [2]*pgx.Conn, catalogs [2]Catalog,
) (respelled [2]Catalog, undecided []model.Difference, err error) {
	if catalogs[0].Major == catalogs[1].Major {
		return catalogs, nil, nil
	}
	newer := 0
	if catalogs[1].Major > catalogs[0].Major {
		newer = 1
	}

	catalogs[1].Objects = slices.Clone(catalogs[1].Objects)
	open := unlikeTexts(catalogs)
	for _, side := range []int{newer, 1 - newer} {
		if conns[side] == nil || len(open) == 0 {
			continue
		}
		p := parser{Privileged: session.Privileged{Conn: conns[side]}, side: side, isNewer: side == newer}
		open, err = p.judgeAll(ctx, open)
		if err != nil {
			return catalogs, nil, fmt.Errorf("failed to parse the definitions of database %s: %w", catalogs[side].Database, err)
		}
	}

	for _, d := range open {
		undecided = append(undecided, model.Difference{
			Database: catalogs[0].Database, Kind: d[0].Kind, Object: d[0].Name, Property: d[0].printed.Property,
		})
	}
	return catalogs, undecided, nil
}

// dispute is an object on both sides whose printed texts differ.
type dispute [2]*Object

func unlikeTexts(catalogs [2]Catalog) (all []dispute) {
	c := comparison{acrossVersions: true}
	inA := newIndex(catalogs[0])
	for n := range catalogs[1].Objects {
		b := &catalogs[1].Objects[n]
		a := inA.objects[b.key()]
		if a.printed == nil || b.printed == nil {
			continue
		}

		property := a.printed.Property
		differs := normalize(property, c.comparable(a)[property]) != normalize(property, c.comparable(*b)[property])
		if differs && a.frame() == b.frame() {
			all = append(all, dispute{&a, b})
		}
	}
	return all
}

// frame returns what the printed property has around its expressions, such as UNIQUE or NOT VALID.
func (o Object) frame() string {
	if o.printed.Property == "query" && o.Kind != "policy" {
		return ""
	}

	frame := o.Properties[o.printed.Property]
	for _, text := range o.printed.Texts {
		frame = strings.Replace(frame, text, "?", 1)
	}
	return frame
}

// resolve gives B's object the text of A's.
func (d dispute) resolve() {
	property := d[0].printed.Property
	d[1].Properties = maps.Clone(d[1].Properties)
	d[1].Properties[property] = d[0].Properties[property]
}

// parser is a session that parses and prints definitions.
type parser struct {
	session.Privileged
	side    int
	isNewer bool
	role    session.Role // that parses; the zero value stands for a session that is no superuser
}

// judgeAll resolves the disputes that are only about spelling, and returns those that it cannot judge.
func (p parser) judgeAll(ctx context.Context, disputes []dispute) (open []dispute, err error) {
	err = p.tentatively(ctx, func() (err error) {
		p.role, err = p.prepare(ctx)
		if err != nil {
			open = disputes
			return p.unlessLost(ctx, err)
		}

		for _, d := range disputes {
			decided, err := p.judge(ctx, d)
			if err != nil {
				return err
			}
			if !decided {
				open = append(open, d)
			}
		}
		return nil
	})
	return open, err
}

// prepare returns the role of the parser. It fails on a standby.
//
// To parse a literal runs the checks of its domain, which anyone may own. So a superuser parses as a role without
// rights, which no other session ever sees.
func (p parser) prepare(ctx context.Context) (role session.Role, err error) {
	if err := p.Run(ctx, "set transaction read write; set local lock_timeout = '30s'"); err != nil {
		return role, err
	}
	if p.PgConn().ParameterStatus("is_superuser") != "on" {
		return role, nil
	}

	name := fmt.Sprint("pgctl_parser_", p.PgConn().PID())
	if err := p.Run(ctx, "set local session_replication_role = replica; create role "+name); err != nil {
		return role, err
	}
	role, err = p.OwnerOf(ctx, "", name)
	if err != nil {
		return role, err
	}
	return role, p.RunAs(ctx, role, "select") // the confinement then outlasts the savepoints
}

func (p parser) judge(ctx context.Context, d dispute) (decided bool, err error) {
	own := d[p.side]
	if !p.role.Lesser && !own.printed.Owned {
		return false, nil
	}

	ours, err := p.reprint(ctx, own, own.printed.Texts)
	if err != nil {
		return false, p.unlessLost(ctx, err)
	}
	theirs, err := p.reprint(ctx, own, d[1-p.side].printed.Texts)
	if err != nil { // an older version may only lack the syntax
		return p.isNewer, p.unlessLost(ctx, err)
	}

	if normalize("query", ours) == normalize("query", theirs) {
		d.resolve()
	}
	return true, nil
}

// unlessLost drops the error of a statement that the server has rejected.
func (p parser) unlessLost(ctx context.Context, err error) error {
	if p.IsClosed() || ctx.Err() != nil {
		return err
	}
	return nil
}

var errDiscard = errors.New("rolled back on purpose")

// tentatively calls do, and rolls back what it has done. That also releases its locks.
func (p parser) tentatively(ctx context.Context, do func() error) (err error) {
	outcome := p.Atomically(ctx, func() error {
		err = do()
		return errDiscard
	})
	if !errors.Is(outcome, errDiscard) {
		return outcome
	}
	return err
}

// usageSQL returns the statements that let the role $3 name what the object $2 of the catalog $1 depends on, or a part
// of it, such as the rule of a view.
const usageSQL = `select distinct format('grant usage on schema %s to %s;', i.schema, $3::oid::regrole)
	from (select $1::text::regclass::oid, $2::oid union all select classid, objid from pg_depend
			where refclassid = $1::text::regclass and refobjid = $2::oid and deptype in ('a', 'i')) part (class, id)
		join pg_depend on classid = part.class and objid = part.id, pg_identify_object(refclassid, refobjid, 0) i
	where not has_schema_privilege($3::oid, i.schema::regnamespace::oid, 'usage')`

// reprint returns how the server prints texts in place of those of its object o.
func (p parser) reprint(ctx context.Context, o *Object, texts []string) (result string, err error) {
	s := newStandIn(o, texts)
	err = p.tentatively(ctx, func() (err error) {
		// This only checks the syntax. It fails if the other server's text is more than one statement.
		if _, err := p.PgConn().Prepare(ctx, "", s.create, nil); err != nil {
			return err
		}

		setup := []string{s.setup}
		if p.role.Lesser {
			setup, err = p.Column(ctx, usageSQL, o.printed.Catalog, o.printed.OID, p.role.OID)
			if err != nil {
				return err
			}
			setup = append(setup, s.setup, s.handOver(p.Config().Database, p.role))
		}
		if err := p.Run(ctx, strings.Join(setup, "")); err != nil {
			return err
		}

		if err := p.RunAs(ctx, p.role, s.create); err != nil {
			return err
		}
		return p.QueryRow(ctx, s.print).Scan(&result)
	})
	return result, err
}

// standIn has the statements about a temporary object that holds a definition. That is a function for a function, and
// else a rule, since confined code cannot create a temporary view.
type standIn struct {
	setup, create, print string
	table                string // of the rule
}

var (
	functionHead = lazyregexp.New(`^(CREATE OR REPLACE \w+ )` + identifier)
	ruleHead     = lazyregexp.New(`^(CREATE RULE ` + identifier + ` AS\s+ON \w+ TO )(?:` + identifier + `\.)?` +
		identifier)
)

func newStandIn(o *Object, texts []string) standIn {
	text := strings.TrimSuffix(strings.Join(texts, ", "), ";")
	if o.printed.Catalog == "pg_proc" {
		return standIn{
			create: functionHead.ReplaceAllString(text, "${1}pg_temp"),
			print: `select pg_get_functiondef(oid) from pg_proc
				where pronamespace = pg_my_temp_schema() and prosrc = ''`,
		}
	}

	const table = "pg_temp.pgctl_stand_in"
	s := standIn{
		table: table,
		setup: "create table " + table + " ();",
		print: "select pg_get_ruledef(oid, true) from pg_rewrite where ev_class = to_regclass('" + table + "')",
	}
	switch {
	case o.Kind == "rule":
		s.setup = "create table " + table + " (like " + o.printed.Relation + ");"
		s.create = ruleHead.ReplaceAllString(text, "${1}"+table)
		return s
	case o.printed.Scope != "":
		text = "select " + text + " from " + o.printed.Scope
	case o.printed.Property != "query":
		text = "select " + text
	}

	// In a subquery, the names old and new are free.
	s.create = "create rule r as on insert to " + table + " do instead select from (" + text + ") q"
	return s
}

// handOver returns the statement after which a role can create the object.
func (s standIn) handOver(database string, role session.Role) string {
	if s.table == "" {
		return "grant temp on database " + session.Quote(database) + " to " + role.Name
	}
	return "alter table " + s.table + " owner to " + role.Name
}
