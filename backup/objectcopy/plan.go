package objectcopy

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/postgres/dump"
	"github.com/pgctl/pgctl/postgres/session"
)

// The kinds of steps that a dump of the schema lacks.
const (
	kindRows       = "ROWS OF"
	kindValue      = "VALUE OF"
	kindOwner      = "OWNER OF"
	kindValidation = "VALIDATION OF"
	kindRefresh    = "REFRESH OF"
	kindMembership = "EXTENSION MEMBERSHIP OF"
	kindPlace      = "ITS PLACE IN"
)

// phase orders the steps.
type phase int

const (
	phaseRows    phase = iota // and the definitions that precede them
	phaseIndexes              // and triggers and policies
	phaseGrants
	phaseKeys // a table is committed before, since a foreign key blocks the writes to the table that it refers to
	phaseRefresh
	phaseLast
)

// step is what succeeds or fails as a whole.
type step struct {
	dump.Entry
	relation dump.Entry // that it creates or is a part of, if any
	phase    phase
	position int    // in the plan
	builder  string // the role that runs it, unless its relation exists and so has an owner
	loans    []session.Loan
	joined   []string // see joinedTables
}

func isTable(e dump.Entry) bool { return e.Is("TABLE", "FOREIGN TABLE") }

func isRelation(e dump.Entry) bool {
	return isTable(e) || e.Is("VIEW", "MATERIALIZED VIEW", "SEQUENCE")
}

// isObject reports whether e has a row of its own in a catalog.
func isObject(e dump.Entry) bool { return e.Catalog != "" && e.Catalog != "0" && e.OID != "0" }

// part returns a further entry for a relation.
func part(relation dump.Entry, kind, sql string) dump.Entry {
	return dump.Entry{
		Kind: kind, Schema: relation.Schema, Name: relation.Name, Create: sql, Requires: []dump.Key{relation.Key()},
	}
}

// graph has the entries of a dump by their keys.
type graph map[dump.Key]dump.Entry

func (g graph) required(e dump.Entry) (all dump.Entries) {
	for _, key := range e.Requires {
		if other, found := g[key]; found {
			all = append(all, other)
		}
	}
	return all
}

// used is like required, with the types of the columns for rows, and with what a constraint needs for its validation.
func (g graph) used(e dump.Entry) dump.Entries {
	all := g.required(e)
	if e.Is(kindRows, kindValidation) {
		for _, subject := range g.required(e) {
			all = append(all, g.required(subject)...)
		}
	}
	return all
}

// joinedTables returns the tables of a foreign key that e adds or validates.
func (g graph) joinedTables(e dump.Entry) (names []string) {
	for _, key := range append(g.required(e), e) {
		if key.Is("FK CONSTRAINT") {
			for _, table := range g.required(key).Where(isTable) {
				names = append(names, table.Quoted())
			}
		}
	}
	return names
}

// relationOf returns the relation that e creates or is a part of, or the zero value.
func (g graph) relationOf(e dump.Entry) (relation dump.Entry) {
	if isRelation(e) {
		return e
	}

	for _, other := range g.required(e) {
		switch {
		case e.IsAnnotation(), e.Is("INDEX ATTACH") && other.Is("INDEX", "CONSTRAINT"):
			return g.relationOf(other)
		case !isRelation(other):
		case e.Is("INDEX", "STATISTICS"):
			if strings.Contains(e.Create, " "+other.Quoted()+" USING ") || strings.Contains(e.Create, "FROM "+other.Quoted()) {
				return other
			}
		case other.Schema != e.Schema, e.Is("PUBLICATION TABLE"):
		case strings.HasPrefix(e.Name+" ", other.Name+" ") && len(other.Name) > len(relation.Name):
			relation = other
		}
	}
	return relation
}

// builders returns the role that creates each table. Attaching a table takes the ownership of both, so all of a tree
// have the same until phaseGrants. That is a superuser only if all their owners are.
func (g graph) builders(all dump.Entries, superusers []string) map[dump.Key]string {
	related := map[dump.Key][]dump.Key{}
	for _, e := range all {
		if !e.Is("TABLE ATTACH") && (!isTable(e) || !strings.Contains(e.Create, "\nINHERITS (")) {
			continue
		}
		child := g.relationOf(e).Key()
		for _, other := range g.required(e).Where(isTable) {
			related[child] = append(related[child], other.Key())
			related[other.Key()] = append(related[other.Key()], child)
		}
	}

	builders := map[dump.Key]string{}
	var assign func(table dump.Key, builder string)
	assign = func(table dump.Key, builder string) {
		if builders[table] != "" {
			return
		}
		builders[table] = builder
		for _, other := range related[table] {
			assign(other, builder)
		}
	}
	for _, e := range all.Where(isTable) {
		if !slices.Contains(superusers, e.Owner) {
			assign(e.Key(), e.Owner)
		}
	}
	return builders
}

// hasExpressions reports whether e can make PostgreSQL call a function of its owner.
func (g graph) hasExpressions(e dump.Entry) bool {
	if e.Is("FUNCTION", "PROCEDURE", "AGGREGATE") { // a literal of a user's type can have a domain with a constraint
		isType := func(other dump.Entry) bool { return other.Is("TYPE", "DOMAIN") || isRelation(other) }
		return slices.ContainsFunc(g.required(e), isType)
	}
	return isTable(e) || e.Is("VIEW", "MATERIALIZED VIEW", "DOMAIN", "DEFAULT", "TABLE ATTACH", "INDEX", "INDEX ATTACH",
		"CONSTRAINT", "CHECK CONSTRAINT", "FK CONSTRAINT", "STATISTICS", "TRIGGER", "POLICY", "RULE",
		kindRows, kindValidation, kindRefresh)
}

// loansFor returns the privileges that PostgreSQL checks when e is created.
func (g graph) loansFor(e, relation dump.Entry) []session.Loan {
	loans := []session.Loan{loan("usage", "schema", e.Schema)}
	if relation.Kind == "" || isRelation(e) || e.Is("INDEX", "CONSTRAINT", "STATISTICS", "RULE") {
		loans = append(loans, loan("create", "schema", e.Schema))
	}
	if e.Tablespace != "" {
		loans = append(loans, loan("create", "tablespace", e.Tablespace))
	}

	for _, other := range g.used(e) {
		if other.Schema != "" && other.Schema != e.Schema {
			loans = append(loans, loan("usage", "schema", other.Schema))
		}

		switch {
		case other.Is("SCHEMA"):
			loans = append(loans, loan("usage", "schema", other.Name))
		case other.Is("TYPE", "DOMAIN"):
			loans = append(loans, loan("usage", "type", other.Quoted()))
		case other.Is("SERVER"):
			loans = append(loans, loan("usage", "foreign server", other.Name))
		case other.Is("TABLE") && e.Is("FK CONSTRAINT"):
			loans = append(loans, loan("references", "table", other.Quoted()))
		case other.Is("FUNCTION") && e.Is("TRIGGER") && strings.Contains(other.Create, `() RETURNS "trigger"`):
			name := session.Quote(other.Schema, strings.TrimSuffix(other.Name, "()"))
			loans = append(loans, loan("execute", "function", name+"()"))
		}
	}
	return loans
}

// earliestPhase returns the phase of an entry whose requirements come no later.
func earliestPhase(e, relation dump.Entry) phase {
	switch {
	case e.Is("EVENT TRIGGER", "DATABASE PROPERTIES"):
		return phaseLast
	case e.Is(kindRefresh):
		return phaseRefresh
	case e.Is("FK CONSTRAINT", kindValidation):
		return phaseKeys
	case e.Is(kindOwner, kindMembership, "SEQUENCE OWNED BY", "DEFAULT ACL"), e.Is("ACL") && relation.Kind != "":
		return phaseGrants
	case e.Section == dump.PostData:
		return phaseIndexes
	}
	return phaseRows
}

// statementPattern matches a statement of pg_dump, together with any change of the grantor around it.
var statementPattern = regexp.MustCompile(
	`SET SESSION AUTHORIZATION (?:` + lexeme + `|;)*?RESET SESSION AUTHORIZATION;|[A-Z](?:` + lexeme + `)*;`)

const lexeme = `"[^"]*"|'[^']*'|[^"';]`

// split returns an entry for each grant or setting, so that a role that no longer exists takes only its own along.
func split(e dump.Entry) (all dump.Entries) {
	if !e.Is("ACL", "DEFAULT ACL", "DATABASE PROPERTIES") {
		return dump.Entries{e}
	}
	for _, statement := range statementPattern.FindAllString(e.Create, -1) {
		e.Create = statement
		all = append(all, e)
	}
	return all
}

// plan returns the steps for the entries of a dump, in the order in which they are tried.
func plan(all dump.Entries, superusers []string) (steps []step) {
	g := graph(all.ByKey())
	builders := g.builders(all, superusers)
	changesHands := func(e dump.Entry) bool { return cmp.Or(builders[e.Key()], e.Owner) != e.Owner }
	phases := map[dump.Key]phase{}
	add := func(e dump.Entry) {
		s := step{Entry: e, relation: g.relationOf(e)}
		s.phase = earliestPhase(e, s.relation)
		if e.Is(kindValidation) && changesHands(s.relation) {
			s.phase = phaseIndexes
		}
		if e.Is("ACL", kindMembership) && isTable(s.relation) && builders[s.relation.Key()] == "" {
			s.phase = phaseRows // a superuser's table needs no privileges, and the types of others may read it
		}
		for _, key := range e.Requires {
			s.phase = max(s.phase, phases[key])
		}
		phases[e.Key()] = s.phase

		if g.hasExpressions(e) {
			s.builder = cmp.Or(builders[e.Key()], e.Owner, s.relation.Owner)
			s.joined = g.joinedTables(e)
			s.loans = g.loansFor(e, s.relation)
		}
		steps = append(steps, s)
	}

	for _, e := range all {
		for _, piece := range split(e) {
			add(piece)
		}
		if changesHands(e) {
			add(part(e, kindOwner, e.SetOwner()))
		}
	}
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.phase, b.phase) })
	for n := range steps {
		steps[n].position = n
	}
	return steps
}

// partition returns the steps that are selected, and the others.
func partition(steps []step, selected func(step) bool) (in, out []step) {
	for _, s := range steps {
		if selected(s) {
			in = append(in, s)
		} else {
			out = append(out, s)
		}
	}
	return in, out
}

func loan(privilege, class, object string) session.Loan {
	return session.Loan{Privilege: privilege, Class: class, Object: object}
}
