package logical

import (
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/postgres/dump"
	"github.com/pgctl/pgctl/postgres/session"
)

// alterSQL returns the statements that turn an object into its new version in place, apart from its owner. It returns
// false if that takes dropping it, with all that depends on it.
func alterSQL(present, wanted dump.Entry) (string, bool) {
	switch {
	case wanted.Is("EXTENSION"):
		return "ALTER EXTENSION " + session.Quote(wanted.Name) + " UPDATE TO " + session.Literal(wanted.OID), true
	case wanted.Is("CONSTRAINT"), present.AccessMethod != wanted.AccessMethod:
		return "", false
	case present.Create == wanted.Create:
		return "", true
	case wanted.Is("FUNCTION", "PROCEDURE"):
		return strings.Replace(wanted.Create, "CREATE ", "CREATE OR REPLACE ", 1), true
	case wanted.Is("SEQUENCE") && strings.HasPrefix(wanted.Create, "CREATE SEQUENCE"):
		const omitted = " AS bigint NO CYCLE;" // pg_dump names these only if they are otherwise
		definition, _, _ := strings.Cut(strings.TrimPrefix(wanted.Create, "CREATE"), ";\n")
		return "ALTER SEQUENCE " + wanted.Quoted() + omitted + "ALTER" + definition + ";", true
	case wanted.Is("TYPE"):
		return addLabelsSQL(present, wanted)
	}
	return "", false
}

var labelPattern = regexp.MustCompile(`(?:'[^']*')+`)

// addLabelsSQL is alterSQL for an enum that has only gained labels.
func addLabelsSQL(present, wanted dump.Entry) (string, bool) {
	_, oldList, wasEnum := strings.Cut(present.Create, " AS ENUM (")
	_, newList, isEnum := strings.Cut(wanted.Create, " AS ENUM (")
	ahead := labelPattern.FindAllString(oldList, -1)

	var sql strings.Builder
	for _, label := range labelPattern.FindAllString(newList, -1) {
		add := "ALTER TYPE " + wanted.Quoted() + " ADD VALUE " + label
		switch {
		case len(ahead) == 0:
			sql.WriteString(add + ";")
		case label == ahead[0]:
			ahead = ahead[1:]
		default:
			sql.WriteString(add + " BEFORE " + ahead[0] + ";")
		}
	}
	return sql.String(), wasEnum && isEnum && len(ahead) == 0
}

// obsolete returns the entries of To that must go: those that From has dropped or changed, and the tables that may lack
// changes. Dependents are not included.
func obsolete(r *record, wanted, present dump.Entries, tables []table) dump.Entries {
	byName := map[string]table{}
	for _, t := range tables {
		byName[t.Name] = t
	}

	current := wanted.ByKey()
	found := present.Where(func(e dump.Entry) bool {
		next, exists := current[e.Key()]
		t, hasRows := byName[e.Quoted()]
		switch {
		case !exists:
			return r.knows(e)
		case e.Is("TABLE") && hasRows: // another version of an extension has its own definitions
			return r.isStale(t) || (r.isOutdated(next) && t.Extension == "")
		}
		return r.isOutdated(next)
	})

	// The changes that are on their way could not be applied without the replica identity.
	all := present.ByKey()
	for _, e := range found.Where(isIdentity) {
		for _, key := range e.Requires {
			if owner := all[key]; owner.Is("TABLE") && byName[owner.Quoted()].Extension == "" {
				found = append(found, owner)
			}
		}
	}
	return slices.Clip(found)
}

func isIdentity(e dump.Entry) bool {
	return e.Is("CONSTRAINT", "INDEX") &&
		(strings.Contains(e.Create, " PRIMARY KEY (") || strings.Contains(e.Create, " REPLICA IDENTITY USING INDEX "))
}

// precedesRows reports whether an entry is created before a new table is filled. The apply worker needs its indexes at
// once. A partition is attached only afterwards, since it would otherwise get indexes with made-up names.
func precedesRows(e dump.Entry) bool {
	return (isPreData(e) && !e.Is("TABLE ATTACH")) || e.Is("INDEX", "CONSTRAINT")
}

// tableNames returns the quoted names of the tables among entries.
func tableNames(entries dump.Entries) map[string]bool {
	names := map[string]bool{}
	for _, e := range entries {
		if e.Is("TABLE") {
			names[e.Quoted()] = true
		}
	}
	return names
}
