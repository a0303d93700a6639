package compare

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
)

const (
	settingProperty  = "setting " // followed by its name
	scriptedProperty = "scripted" // "true" for a function that is as the scripts of its extension have left it
	maxValue         = 80         // characters of a value that a difference shows
)

// Catalogs returns the differences between two catalogs, sorted by name. It omits the parts of a relation that one side
// lacks. If an extension has two versions, only the presence of A's tables and sequences is compared among its members.
// The catalogs of two major versions must have passed [Respell].
func Catalogs(a, b Catalog) (all []model.Difference) {
	c := comparison{
		acrossVersions: a.Major != b.Major,
		hasMaintain:    min(a.Major, b.Major) >= 17,
		hasPasswords:   a.Superuser && b.Superuser,
	}
	inA := newIndex(a)
	inB := newIndex(b)
	sameVersion := func(o Object) bool { return inA.versions[o.Extension] == inB.versions[o.Extension] }
	add := func(o Object, d model.Difference) {
		d.Database = a.Database
		d.Kind = o.Kind
		d.Object = o.Name
		all = append(all, d)
	}

	for _, o := range a.Objects {
		other, found := inB.objects[o.key()]
		if !found && inB.hasWholeOf(o) && (sameVersion(o) || o.holdsData()) {
			add(o, model.Difference{A: model.Present, B: model.Missing})
		} else if found && sameVersion(o) {
			for _, d := range c.properties(o, other) {
				add(o, d)
			}
		}
	}
	for _, o := range b.Objects {
		if _, found := inA.objects[o.key()]; !found && inA.hasWholeOf(o) && sameVersion(o) {
			add(o, model.Difference{A: model.Missing, B: model.Present})
		}
	}

	slices.SortFunc(all, func(x, y model.Difference) int {
		return cmp.Or(cmp.Compare(x.Object, y.Object), cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Property, y.Property))
	})
	return all
}

// IsNewVersion reports whether d only says that an extension has another version.
func IsNewVersion(d model.Difference) bool { return d.Kind == "extension" && d.Property == "version" }

func (o Object) key() [2]string { return [2]string{o.Kind, o.Name} }

func (o Object) holdsData() bool { return o.Kind == "table" || o.Kind == "sequence" }

// index finds the objects of a catalog.
type index struct {
	objects  map[[2]string]Object
	names    map[string]bool
	versions map[string]string // of extensions
}

func newIndex(c Catalog) index {
	i := index{objects: map[[2]string]Object{}, names: map[string]bool{}, versions: map[string]string{}}
	for _, o := range c.Objects {
		i.objects[o.key()] = o
		i.names[o.Name] = true
		if o.Kind == "extension" {
			i.versions[strings.Trim(o.Name, `"`)] = o.Properties["version"]
		}
	}
	return i
}

// hasWholeOf reports whether the catalog has the relation and the extension that an object of another one belongs to.
func (i index) hasWholeOf(o Object) bool {
	return (o.Relation == "" || i.names[o.Relation]) && (o.Extension == "" || i.versions[o.Extension] != "")
}

// comparison says what both of two catalogs can express.
type comparison struct {
	acrossVersions bool
	hasMaintain    bool // the privilege, which ALL includes from PostgreSQL 17 on
	hasPasswords   bool
}

func (c comparison) properties(a, b Object) (all []model.Difference) {
	ofA := c.comparable(a)
	ofB := c.comparable(b)
	either := maps.Clone(ofA)
	maps.Copy(either, ofB)

	// The text depends on the build, whose date PostGIS has in a function, and on the updates that have led to a version.
	if ofA[scriptedProperty] == "true" && ofB[scriptedProperty] == "true" {
		delete(either, "source")
	}
	delete(either, scriptedProperty)

	for property := range either {
		x, y := ofA[property], ofB[property]
		if x != y && normalize(property, x) != normalize(property, y) {
			x, y = show(property, x), show(property, y)
			all = append(all, model.Difference{Property: property, A: excerpt(x, y), B: excerpt(y, x)})
		}
	}
	return all
}

func (c comparison) comparable(o Object) map[string]string {
	privileges := slices.DeleteFunc(slices.Clone(o.Privileges), func(p string) bool {
		return !c.hasMaintain && strings.Contains(p, "MAINTAIN")
	})
	properties := map[string]string{"privileges": strings.Join(privileges, ", "), "extension": o.Extension}
	isScripted := o.Extension != "" && o.Relation == "" && !o.holdsData()
	if !isScripted || !c.acrossVersions { // one version of an extension can have a script for each of PostgreSQL
		maps.Copy(properties, o.Properties)
	}
	if !c.hasPasswords {
		delete(properties, "password")
		delete(properties, "user options")
	}
	return properties
}

const (
	literal    = `'[^']*'`
	identifier = `(?:"[^"]*")+`
)

// Each of these has what is to be kept in its first group, so that nothing within quotes is changed.
var (
	// A cast of an array to text[] is moved to its elements when it is parsed again.
	textCastPattern = lazyregexp.New(`::"?text\b"?(?:\[\])?|(` + literal + `|` + identifier + `)`)
	// A column without a name gets one when it is parsed again.
	aliasPattern  = lazyregexp.New(` AS ` + identifier + `|(` + literal + `|` + identifier + `)`)
	spacePattern  = lazyregexp.New(`\s+|(` + literal + `|` + identifier + `)`)
	quotedPattern = lazyregexp.New(literal + `|` + identifier)
	plainPattern  = lazyregexp.New(`^"[a-z_][a-z0-9_]*"$`)
)

// normalize removes from SQL what depends on how often it has been dumped and restored. The columns of a view are a
// property of their own.
func normalize(property, text string) string {
	switch property {
	case "query":
		text = aliasPattern.ReplaceAllString(text, "$1")
		fallthrough
	case "definition", "default", "partition key":
		text = textCastPattern.ReplaceAllString(text, "$1")
		return spacePattern.ReplaceAllString(Unquote(text), "$1")
	case "type", "aggregation", "options":
		return Unquote(text)
	case "locale": // the C library reads en_US.UTF-8 as en_US.utf8
		return strings.ReplaceAll(strings.ToLower(text), "utf-8", "utf8")
	}
	return text
}

// Unquote removes the quotes of identifiers in lower case from SQL. The result is for people: it may have keywords.
func Unquote(sql string) string {
	return quotedPattern.ReplaceAllStringFunc(sql, func(token string) string {
		if plainPattern.MatchString(token) {
			return strings.Trim(token, `"`)
		}
		return token
	})
}

// show returns a value on one line, without what may be secret.
func show(property, value string) string {
	if value != "" && slices.Contains([]string{"password", "options", "user options"}, property) {
		return "(hidden)"
	}
	if setting, isSetting := strings.CutPrefix(property, settingProperty); isSetting && value != "" {
		name, _, _ := strings.Cut(setting, " ")
		return redact.Parameter(name, value)
	}
	return redact.Text(strings.Join(strings.Fields(Unquote(value)), " "))
}

// excerpt shortens a value to the place where it begins to differ from another.
func excerpt(value, other string) string {
	text, unlike := []rune(value), []rune(other)
	if max(len(text), len(unlike)) <= maxValue {
		return value
	}

	same := 0
	for same < min(len(text), len(unlike)) && text[same] == unlike[same] {
		same++
	}
	if skip := same - maxValue/4; skip > 0 {
		text = append([]rune("..."), text[skip:]...)
	}
	if len(text) > maxValue {
		return string(text[:maxValue]) + "..."
	}
	return string(text)
}
