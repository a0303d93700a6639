package dump

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/postgres/session"
)

// The kinds of entries that a caller may add for work on the rows of a relation.
const (
	KindRows       = "ROWS OF"
	KindValidation = "VALIDATION OF"
	KindRefresh    = "REFRESH OF"
)

// IsTable reports whether e is a table, which may be partitioned or foreign.
func IsTable(e Entry) bool { return e.Is("TABLE", "FOREIGN TABLE") }

// IsRelation reports whether e is a table, view, materialized view or sequence.
func IsRelation(e Entry) bool {
	return IsTable(e) || e.Is("VIEW", "MATERIALIZED VIEW", "SEQUENCE")
}

// Graph has the entries of a dump by their keys.
type Graph map[Key]Entry

// Required returns the entries that e depends on directly.
func (g Graph) Required(e Entry) (all Entries) {
	for _, key := range e.Requires {
		if other, found := g[key]; found {
			all = append(all, other)
		}
	}
	return all
}

// used is like Required, with the types of the columns for rows, and with what a constraint needs for its validation.
func (g Graph) used(e Entry) Entries {
	all := g.Required(e)
	if e.Is(KindRows, KindValidation) {
		for _, subject := range g.Required(e) {
			all = append(all, g.Required(subject)...)
		}
	}
	return all
}

// Tree returns the tables that e joins by inheritance or as partitions, or whose indexes it joins. Whoever runs e must
// own them all. A table that e creates is not among them.
func (g Graph) Tree(e Entry) (tables Entries) {
	switch {
	case e.Is("TABLE ATTACH"), e.inherits():
		return g.Required(e).Where(IsTable)
	case e.Is("INDEX ATTACH"):
		for _, index := range g.Required(e) {
			tables = append(tables, g.RelationOf(index))
		}
	}
	return tables.Where(IsTable)
}

// JoinedTables returns the tables of a foreign key that e adds or validates.
func (g Graph) JoinedTables(e Entry) (names []string) {
	for _, key := range append(g.Required(e), e) {
		if key.Is("FK CONSTRAINT") {
			for _, table := range g.Required(key).Where(IsTable) {
				names = append(names, table.Quoted())
			}
		}
	}
	return names
}

// RelationOf returns the relation that e creates or is a part of, or the zero value.
func (g Graph) RelationOf(e Entry) (relation Entry) {
	if IsRelation(e) {
		return e
	}

	for _, other := range g.Required(e) {
		switch {
		case e.IsAnnotation(), e.Is("INDEX ATTACH") && other.Is("INDEX", "CONSTRAINT"):
			return g.RelationOf(other)
		case !IsRelation(other):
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

// HasExpressions reports whether e can make PostgreSQL call a function of its owner.
func (g Graph) HasExpressions(e Entry) bool {
	if e.Is("FUNCTION", "PROCEDURE", "AGGREGATE") { // a literal of a user's type can have a domain with a constraint
		isType := func(other Entry) bool { return other.Is("TYPE", "DOMAIN") || IsRelation(other) }
		return slices.ContainsFunc(g.Required(e), isType)
	}
	return IsTable(e) || e.Is("VIEW", "MATERIALIZED VIEW", "DOMAIN", "DEFAULT", "TABLE ATTACH", "INDEX", "INDEX ATTACH",
		"CONSTRAINT", "CHECK CONSTRAINT", "FK CONSTRAINT", "STATISTICS", "TRIGGER", "POLICY", "RULE",
		KindRows, KindValidation, KindRefresh)
}

// LoansFor returns the privileges that PostgreSQL checks when e is created.
func (g Graph) LoansFor(e, relation Entry) []session.Loan {
	loans := []session.Loan{loan("usage", "schema", e.Schema)}
	if relation.Kind == "" || IsRelation(e) || e.Is("INDEX", "CONSTRAINT", "STATISTICS", "RULE") {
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

func loan(privilege, class, object string) session.Loan {
	return session.Loan{Privilege: privilege, Class: class, Object: object}
}
