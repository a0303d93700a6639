package manifest

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// KindClass is the kind of the objects that ParseClasses reads.
const KindClass = "PostgresClass"

// classSection covers the name of a cluster's class, and the lines of pg_hba.conf that add to those of the class.
var classSection = section{
	fields: []field{
		use(model.ClassField, (*reader).className,
			text("The class whose values and rules the cluster gets, or none; if it is omitted, the class stays")),
		bind(model.AddedHBAField, func(s *spec) *[]string { return &s.AddedHBA }, (*reader).hba,
			listOf(text(""), "Lines of pg_hba.conf that precede the client rules, and follow those of the class")),
	},
	encode: func(e *encoder, c *model.Cluster) {
		if c.Declined.Class {
			e.set(model.ClassField, model.NoClass)
		} else {
			e.setOptional(model.ClassField, c.Spec.Class)
		}
	},
	diff: func(d *differ, old, new *model.Cluster) {
		d.value(model.ClassField, old.Spec.Class, new.Spec.Class, EffectNone, "")
	},
}

func (r *reader) className(p *element) {
	switch name, ok := r.text(p); {
	case !ok || !r.matches(p, name, plainNames):
	case name == model.NoClass:
		r.cluster.Declined.Class = true
	default:
		r.cluster.Spec.Class = name
	}
}

// fixable has the fields of which a class can fix all, or any that lies below.
var fixable = []string{
	"metadata.annotations", "spec.allowedSourceRanges", windowsPath, hbaPath, backupPath, model.ParametersField,
	"spec.resources",
}

// IsAtOrBelow reports whether path is parent, or a field or entry inside it. Like PostgreSQL, it ignores the case.
func IsAtOrBelow(path, parent string) bool {
	return strings.HasPrefix(strings.ToLower(path)+".", strings.ToLower(parent)+".")
}

// ParseClasses returns the objects of kind PostgresClass in a file, and skips all others. Errors are as for Parse.
func ParseClasses(name string, data []byte) ([]model.Class, error) {
	f := &file{name: name, wanted: KindClass}
	f.read(data)
	if len(f.problems) > 0 {
		return nil, f.sorted()
	}
	if len(f.classes) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "%s contains no object of kind %s", name, KindClass)
	}
	return f.classes, nil
}

// class reads an object whose spec is a part of that of a cluster.
func (f *file) class(top *element) {
	r := &reader{file: f, lines: map[string]int{"": top.line}}
	var class model.Class
	var fixed []string
	r.record(top, map[string]func(*element){
		"apiVersion": r.apiVersion,
		"kind":       func(*element) {},
		"metadata":   func(p *element) { class.Name = r.objectName(p) },
		"spec":       func(p *element) { r.object(p, "spec") },
		"fixed":      func(p *element) { fixed = r.fixedPaths(p) },
	})

	for _, path := range slices.Sorted(maps.Keys(r.lines)) {
		isRelated := func(allowed string) bool {
			return IsAtOrBelow(allowed, path) || IsAtOrBelow(path, allowed) || strings.HasPrefix(path, allowed+"[")
		}
		if strings.HasPrefix(path, "spec.") && !slices.ContainsFunc(model.ClassFields(), isRelated) {
			r.problem(r.at(path), model.Errorf(model.CodeInvalid, "cannot be in a class").
				WithHint("a class can have %s", strings.Join(model.ClassFields(), ", ")))
			break
		}
	}

	for _, w := range r.warnings { // a cluster's manifest may have parameters that are ignored, as Zalando's do
		if IsAtOrBelow(w.Path, model.ParametersField) {
			f.add(w.Line, w.Path, model.Errorf(model.CodeInvalid, "%s", w.Message))
		}
	}

	for _, path := range fixed { // a typo would fix nothing
		isGiven := func(name string) bool { return strings.EqualFold(path, model.ParametersField+"."+name) }
		names := slices.Sorted(maps.Keys(r.cluster.Spec.Parameters))
		if name, isParameter := strings.CutPrefix(path, model.ParametersField+"."); isParameter &&
			!slices.ContainsFunc(names, isGiven) {
			r.problem(r.at("fixed"), model.Errorf(model.CodeInvalid, "the class has no value for %q", truncate(name)).
				WithHint("give it one in %s", model.ParametersField).Suggest(name, names))
		}
	}

	switch {
	case class.Name == model.NoClass:
		r.invalid(r.at("metadata.name"), "%s is reserved for clusters without a class", model.NoClass)
	case class.Name == "" && len(f.problems) == 0:
		r.invalid(r.at("metadata.name"), "is missing")
	case slices.ContainsFunc(f.classes, func(other model.Class) bool { return other.Name == class.Name }):
		r.invalid(r.at("metadata.name"), "class %s is defined twice", class.Name)
	}

	class.Spec = model.ClassSpecOf(&r.cluster.Spec)
	class.Spec.Fixed = fixed
	f.classes = append(f.classes, class)
}

func (r *reader) fixedPaths(p *element) (paths []string) {
	for _, c := range r.list(p) {
		path, ok := r.text(c)
		if !ok {
			continue
		}
		paths = append(paths, path)
		if path == model.FixedSuperusers {
			continue
		}

		parent, name := splitPath(path)
		isField := schema[parent][name] != nil
		isEntry := strings.HasPrefix(path, model.ParametersField+".") || strings.HasPrefix(path, "metadata.annotations.")
		if !(isField || isEntry) || !slices.ContainsFunc(fixable, func(f string) bool { return IsAtOrBelow(path, f) }) {
			r.problem(c, model.Errorf(model.CodeInvalid, "%q is no field that a class can fix", truncate(path)).
				WithHint("use one of %s, a field below it, or %s", strings.Join(fixable, ", "), model.FixedSuperusers))
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// EncodeClass returns c as a YAML manifest that ParseClasses reads back unchanged. It fails like Encode.
func EncodeClass(c model.Class) ([]byte, error) {
	e := newEncoder()
	e.set("apiVersion", "acid.zalan.do/v1")
	e.set("kind", KindClass)
	e.set("metadata.name", c.Name)
	e.setOptional(model.ParametersField, c.Spec.Parameters)

	values := c.Spec.Values()
	for _, f := range fields {
		if f.value != nil && slices.Contains(model.ClassFields(), f.path) {
			e.setOptional(f.path, f.value(&values))
		}
	}
	e.setOptional("fixed", c.Spec.Fixed)
	return e.finish("class " + c.Name)
}

// WithClasses returns a manifest followed by those of classes that it lacks. A dry run can then plan its clusters
// before their classes are stored. It fails like Encode.
func WithClasses(text []byte, classes []model.Class) ([]byte, error) {
	own, _ := ParseClasses("", text) // it may have none; Parse reports a malformed file
	for _, c := range classes {
		if slices.ContainsFunc(own, func(other model.Class) bool { return other.Name == c.Name }) ||
			!bytes.Contains(text, []byte(c.Name)) {
			continue
		}
		encoded, err := EncodeClass(c)
		if err != nil {
			return nil, err
		}
		text = slices.Concat(text, []byte("\n---\n"), encoded)
	}
	return text, nil
}

// DiffClass is like Diff for two versions of a class. The effects are those on no cluster.
func DiffClass(old, new model.ClassSpec) []Change {
	changes := Diff(&model.Cluster{Spec: old.Values()}, &model.Cluster{Spec: new.Values()}, nil)
	if !slices.Equal(old.Fixed, new.Fixed) {
		from, to := strings.Join(old.Fixed, ", "), strings.Join(new.Fixed, ", ")
		changes = append(changes, Change{Path: "fixed", Old: from, New: to})
	}
	for n := range changes {
		changes[n].Effect = EffectNone
		changes[n].Reason = ""
	}
	return changes
}

// RedactClass is like Redact.
func RedactClass(s model.ClassSpec) model.ClassSpec {
	s.Parameters = redactParameters(s.Parameters)
	s.HBA = redactHBA(s.HBA)
	return s
}

// An Origin tells where the value at a path of a cluster's spec comes from.
type Origin struct {
	Path  string `json:"path"`
	Value string `json:"value"` // likely secrets are hidden
	From  string `json:"from" enum:"class,manifest,tuning"`
	// Overrides is the value of the class, if the manifest has its own.
	Overrides string `json:"overrides,omitempty"`
}

// Origins returns the values in effect of the fields that a class can have, by path.
func Origins(c *model.Cluster) (all []Origin) {
	valuesOf := func(s model.ClassSpec) []Change {
		s.Fixed = nil
		return DiffClass(model.ClassSpec{}, s)
	}

	offered := map[string]string{}
	if c.Status.Inherited != nil {
		for _, v := range valuesOf(c.Status.Inherited.From) {
			offered[strings.ToLower(v.Path)] = v.New
		}
	}

	for _, v := range valuesOf(model.ClassSpecOf(&c.Spec)) {
		o := Origin{Path: v.Path, Value: v.New, From: "manifest"}
		switch ofClass := offered[strings.ToLower(v.Path)]; {
		case c.Inherits(v.Path) && v.New == ofClass:
			o.From = "class"
		case c.IsTuned(strings.TrimPrefix(v.Path, model.ParametersField+".")):
			o.From = "tuning"
		default:
			o.Overrides = ofClass
		}
		all = append(all, o)
	}

	for _, s := range SessionSettings(&c.Spec) {
		if ofClass := offered[strings.ToLower(model.ParametersField+"."+s.Name)]; ofClass != "" {
			all = append(all, Origin{Path: s.Path, Value: s.Value, From: "manifest", Overrides: ofClass})
		}
	}
	return all
}

// A SessionSetting is a parameter that a manifest sets for a role or a database.
type SessionSetting struct {
	Path, Name string
	Value      string // likely secrets are hidden
}

// SessionSettings returns those of a spec, by path.
func SessionSettings(spec *model.ClusterSpec) (all []SessionSetting) {
	for field, settings := range spec.SessionDefaults() {
		for name, value := range redactParameters(settings) {
			all = append(all, SessionSetting{Path: field + "." + name, Name: name, Value: value})
		}
	}
	slices.SortFunc(all, func(a, b SessionSetting) int { return strings.Compare(a.Path, b.Path) })
	return all
}

// fixesBackups reports whether the class of c has a rule about its backups.
func fixesBackups(c *model.Cluster) bool {
	isAboutBackups := func(path string) bool { return IsAtOrBelow(path, backupPath) }
	return c.Status.Inherited != nil && slices.ContainsFunc(c.Status.Inherited.From.Fixed, isAboutBackups)
}
