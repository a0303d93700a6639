package dump

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/postgres/session"
)

// Section is when an entry is restored, as in the option --section.
type Section int

// The sections, with the values of the format.
const (
	NoSection Section = iota + 1 // a comment, label or privilege, which follows its object
	PreData
	Data
	PostData
)

// Entry is an object in a dump, or a part of one such as its comment. Its SQL expects the search path pg_catalog,
// check_function_bodies = off and the dump's client_encoding. The methods expect --quote-all-identifiers.
type Entry struct {
	ID           int    // as in pg_restore --list
	OID          string // in the dumped database; "0" for a part
	Catalog      string // the OID of the system catalog that has it; "0" for a part
	Kind         string // such as "TABLE", "FK CONSTRAINT" or "ACL"
	Schema, Name string // unquoted; the name of a constraint, trigger or the like begins with that of its table
	Owner        string
	Section      Section
	Create, Drop string // each has any number of statements
	Requires     []Key

	Tablespace, AccessMethod string // which Create leaves to the session's defaults
	OfExtension              bool   // see WithExtensionTables
}

// Key identifies an entry in the dumps of any database and server version.
type Key string

// Key returns the key of e. The server decides which names of types are quoted, so that is ignored.
func (e Entry) Key() Key {
	parts := []string{e.Kind, e.Schema, e.Name}
	switch {
	case strings.HasPrefix(e.Kind, "OPERATOR"): // the name lacks the operands or the access method
		parts = append(parts, e.Drop)
	case e.Is("DEFAULT ACL"):
		parts = append(parts, e.Owner)
	case e.Is("SECURITY LABEL", "COMMENT"):
		subject, _, _ := strings.Cut(e.Create, " IS ")
		parts = append(parts, subject)
	}
	return Key(strings.ReplaceAll(strings.Join(parts, "\x00"), `"`, ""))
}

// Is reports whether e has one of the kinds.
func (e Entry) Is(kinds ...string) bool { return slices.Contains(kinds, e.Kind) }

// IsAnnotation reports whether e has the privileges, the comment or the security labels of another entry.
func (e Entry) IsAnnotation() bool { return e.Is("ACL", "COMMENT", "SECURITY LABEL") }

// Quoted returns the name of a relation or type for SQL.
func (e Entry) Quoted() string { return session.Quote(e.Schema, e.Name) }

// Path returns the name with its schema, for messages.
func (e Entry) Path() string {
	name := strings.ReplaceAll(e.Name, `"`, "")
	if e.Schema == "" || e.IsAnnotation() {
		return name
	}
	return e.Schema + "." + name
}

// String returns the kind and the name, as in "table public.item".
func (e Entry) String() string { return strings.ToLower(e.Kind) + " " + e.Path() }

// SetOwner returns the statement that gives the object to e.Owner, or "" if it has no owner of its own.
//
// The archive lacks these statements. The script of pg_restore has them, but among the text of the objects' owners,
// from which no program could safely tell them apart. TestOwnersAreThoseOfPgRestore compares the two.
func (e Entry) SetOwner() string {
	var object string
	switch {
	case e.Owner == "", e.Is("SEQUENCE") && e.Drop == "": // that of an identity column follows its table
		return ""
	case IsRelation(e), e.Is("TYPE", "DOMAIN", "COLLATION", "CONVERSION", "STATISTICS", "TEXT SEARCH CONFIGURATION",
		"TEXT SEARCH DICTIONARY"):
		object = e.Kind + " " + e.Quoted()
	case e.Is("DATABASE", "SCHEMA", "PROCEDURAL LANGUAGE", "EVENT TRIGGER", "FOREIGN DATA WRAPPER", "SERVER",
		"PUBLICATION", "SUBSCRIPTION"):
		object = e.Kind + " " + session.Quote(e.Name)
	case e.Is("FUNCTION", "PROCEDURE", "AGGREGATE", "OPERATOR", "OPERATOR CLASS", "OPERATOR FAMILY"):
		object = strings.TrimSuffix(strings.TrimPrefix(e.Drop, "DROP "), ";\n") // nothing else has the signature
	default:
		return ""
	}
	return "ALTER " + object + " OWNER TO " + session.Quote(e.Owner) + ";"
}

const (
	identifier = `(?:"[^"]*")+`
	qualified  = identifier + `\.` + identifier
)

var (
	attachPattern = lazyregexp.New(`(?s)^\s*(ALTER TABLE ONLY ` + qualified + `) ATTACH (PARTITION ` + qualified + `).*`)
	ownedPattern  = lazyregexp.New(`(?s)^\s*(ALTER SEQUENCE ` + qualified + ` OWNED BY) .*`)
	textPattern   = lazyregexp.New(`(?s)^((?:"[^"]*"|[^"])*? IS) .*`)
	grantPattern  = lazyregexp.New(`^(ALTER DEFAULT .* )?GRANT (.*) TO (PUBLIC|` + identifier + `)( WITH GRANT OPTION)?;$`)
	revokePattern = lazyregexp.New(`^(ALTER DEFAULT .* )?REVOKE (.*) FROM (PUBLIC|` + identifier + `);$`)
	memberPattern = lazyregexp.New(`(?m)^(ALTER EXTENSION ` + identifier + `) ADD (.*;)$`)
)

// Undo returns the statements that take Create back, also where pg_dump leaves that to the drop of another entry. They
// fail if other objects depend on it, except for a base type, which can only go together with its functions. It returns
// "" if PostgreSQL has no such statement.
func (e Entry) Undo() string {
	switch e.Kind {
	case "TABLE ATTACH":
		return attachPattern.ReplaceAllString(e.Create, "$1 DETACH $2;")
	case "SEQUENCE OWNED BY":
		return ownedPattern.ReplaceAllString(e.Create, "$1 NONE;")
	case "COMMENT", "SECURITY LABEL":
		return textPattern.ReplaceAllString(e.Create, "$1 NULL;")
	case "ROW SECURITY":
		return "ALTER TABLE " + e.Quoted() + " DISABLE ROW LEVEL SECURITY;"
	case "ACL", "DEFAULT ACL":
		return invertPrivileges(e.Create)
	}

	if column, _, isIdentity := strings.Cut(e.Create, " ADD GENERATED "); isIdentity && e.Is("SEQUENCE") {
		return column + " DROP IDENTITY;"
	}
	if member := memberPattern.FindStringSubmatch(e.Create); e.OfExtension && member != nil {
		return member[1] + " DROP " + member[2] + e.Drop
	}
	return e.Drop
}

// SplitMembership returns e.Create without the statements that add its object to an extension, and those.
func (e Entry) SplitMembership() (create, membership string) {
	if !e.OfExtension {
		return e.Create, ""
	}
	for _, line := range strings.Split(e.Create, "\n") {
		if memberPattern.MatchString(line) {
			membership += line
		}
	}
	return memberPattern.ReplaceAllString(e.Create, ""), membership
}

// invertPrivileges leaves out the changes of the grantor, whose grants go with the grant option.
func invertPrivileges(script string) string {
	var inverse strings.Builder
	for _, line := range slices.Backward(strings.Split(script, "\n")) {
		if grantPattern.MatchString(line) {
			inverse.WriteString(grantPattern.ReplaceAllString(line, "${1}REVOKE $2 FROM $3 CASCADE;"))
		} else if revokePattern.MatchString(line) {
			inverse.WriteString(revokePattern.ReplaceAllString(line, "${1}GRANT $2 TO $3;"))
		}
	}
	return inverse.String()
}

// Entries is a part of a dump, in its order.
type Entries []Entry

// Where returns the entries that are selected.
func (all Entries) Where(selected func(Entry) bool) Entries {
	return slices.DeleteFunc(slices.Clone(all), func(e Entry) bool { return !selected(e) })
}

// ByKey returns an index of the entries.
func (all Entries) ByKey() map[Key]Entry {
	index := make(map[Key]Entry, len(all))
	for _, e := range all {
		index[e.Key()] = e
	}
	return index
}

// Without returns the entries that others lacks.
func (all Entries) Without(others Entries) Entries {
	index := others.ByKey()
	return all.Where(func(e Entry) bool {
		_, found := index[e.Key()]
		return !found
	})
}

// WithDependents returns the entries that are among roots, or depend on one of them directly or indirectly.
func (all Entries) WithDependents(roots Entries) Entries {
	dependents := map[Key][]Key{}
	for _, e := range all {
		for _, required := range e.Requires {
			dependents[required] = append(dependents[required], e.Key())
		}
	}

	reached := map[Key]bool{}
	var visit func(Key)
	visit = func(key Key) {
		if reached[key] {
			return
		}
		reached[key] = true
		for _, next := range dependents[key] {
			visit(next)
		}
	}
	for _, e := range roots {
		visit(e.Key())
	}
	return all.Where(func(e Entry) bool { return reached[e.Key()] })
}

// upgradeOnlyPattern matches the statements that only a server under pg_upgrade can run, and their comments.
var upgradeOnlyPattern = lazyregexp.New(
	`(?ms)^(-- For binary upgrade[^\n]*|(SELECT pg_catalog\.binary_upgrade_|UPDATE pg_catalog\.).*?;)\n`)

// WithExtensionTables returns a plain dump together with what it leaves out of the relations that belong to extensions.
// They come from a dump of the same database with --binary-upgrade, and are marked OfExtension. CREATE EXTENSION
// creates some of them itself.
func WithExtensionTables(plain, binaryUpgrade Entries) (all Entries) {
	dumped := plain.ByKey()
	added := map[Key]bool{}
	isAdded := func(key Key) bool { return added[key] }
	for _, e := range binaryUpgrade {
		isRelation := e.Is("TABLE", "SEQUENCE", "MATERIALIZED VIEW")
		isPart := e.Is("SEQUENCE OWNED BY", "DEFAULT", "TABLE ATTACH", "COMMENT") || e.Section == PostData

		if usual, found := dumped[e.Key()]; found {
			usual.Requires = slices.Concat(usual.Requires, e.Requires) // it has none on what it leaves out
			all = append(all, usual)
		} else if isRelation || (isPart && slices.ContainsFunc(e.Requires, isAdded)) {
			e.OfExtension = true
			e.Create = strings.TrimSpace(upgradeOnlyPattern.ReplaceAllString(e.Create, ""))
			added[e.Key()] = true
			all = append(all, e)
		}
	}
	return append(all, plain.Without(all)...)
}
