package main

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
)

// schemas describes what encoding/json makes of Go types.
type schemas struct {
	declarations declarations
	names        map[reflect.Type]string
	named        map[string]*yaml.Node // the schemas of structs
	problems     []error
}

func newSchemas(declarations declarations) *schemas {
	return &schemas{declarations: declarations, names: map[reflect.Type]string{}, named: map[string]*yaml.Node{}}
}

func (s *schemas) ofValue(v any) *yaml.Node { return s.of(reflect.TypeOf(v), "") }

// of returns the schema of t, or a reference to it.
func (s *schemas) of(t reflect.Type, description string) *yaml.Node {
	if t == reflect.TypeFor[time.Duration]() {
		description = strings.TrimSuffix("in nanoseconds; "+description, "; ")
	}
	if t.Kind() == reflect.Pointer {
		return s.of(t.Elem(), description)
	}
	return add(s.shape(t), "description", description)
}

func (s *schemas) shape(t reflect.Type) *yaml.Node {
	switch zero := reflect.New(t).Interface().(type) {
	case *time.Time:
		return line("type", "string", "format", "date-time")
	case *model.LSN:
		return line("type", "string", "examples", []string{"16/B374D848"})
	case *json.RawMessage, *any:
		return line()
	case *[]byte:
		return line("type", "string", "contentEncoding", "base64")
	case json.Marshaler:
		s.problems = append(s.problems, fmt.Errorf("%T has its own JSON format; add it to lab/openapi/schema.go", zero))
		return line()
	case encoding.TextMarshaler:
		return line("type", "string")
	}

	switch v := reflect.Zero(t); {
	case t.Kind() == reflect.Struct:
		return s.reference(t)
	case t.Kind() == reflect.Slice:
		return line("type", "array", "items", s.of(t.Elem(), ""))
	case t.Kind() == reflect.Map:
		values := s.of(t.Elem(), "")
		if t.Elem().Kind() == reflect.Slice && t.Elem().Elem().Kind() != reflect.Uint8 {
			values = line("type", []string{"array", "null"}, "items", s.of(t.Elem().Elem(), ""))
		}
		return line("type", "object", "additionalProperties", values)
	case t.Kind() == reflect.String:
		if values := s.declarations.constants[t.String()]; len(values) > 1 { // a single constant is a special value
			return line("type", "string", "enum", values)
		}
		return line("type", "string")
	case t.Kind() == reflect.Bool:
		return line("type", "boolean")
	case v.CanInt() || v.CanUint():
		return line("type", "integer")
	case v.CanFloat():
		return line("type", "number")
	}

	s.problems = append(s.problems, fmt.Errorf("type %s has no schema", t))
	return line()
}

// reference defines the schema of a struct, and refers to it. Of two types with one name, the second gets the name of
// its package as a prefix.
func (s *schemas) reference(t reflect.Type) *yaml.Node {
	if t.Name() == "" {
		return s.object(t, line())
	}

	if s.names[t] == "" {
		name := t.Name()
		pkg := path.Base(t.PkgPath())
		if s.named[name] != nil {
			name = strings.ToUpper(pkg[:1]) + pkg[1:] + name
		}
		// Register the name before the fields, which may refer to t.
		s.names[t] = name
		s.named[name] = block()
		s.object(t, s.named[name])
	}
	return ref("schemas/" + s.names[t])
}

// object adds the keywords of a struct to schema.
func (s *schemas) object(t reflect.Type, schema *yaml.Node) *yaml.Node {
	var required []string
	fields := fieldsOf(t)
	properties := block()
	for _, f := range fields {
		description := inJSONTerms(s.declarations.comments[f.owner.String()+"."+f.Name], fields, "")
		property := s.of(f.Type, description)
		if f.required && f.Type.Kind() == reflect.Pointer {
			property = line("oneOf", []*yaml.Node{s.of(f.Type, ""), line("type", "null")}, "description", description)
		}
		if more, ok := f.Tag.Lookup("enum"); ok { // values for which the type has no constants
			values := slices.Concat(s.declarations.constants[f.Type.String()], strings.Split(more, ","))
			property = line("type", "string", "enum", values, "description", description)
		}

		add(properties, f.key, add(property, "readOnly", f.Tag.Get("readOnly") == "true"))
		if f.required {
			required = append(required, f.key)
		}
	}

	description := inJSONTerms(s.declarations.comments[t.String()], fields, t.Name())
	return add(schema, "type", "object", "description", description, "required", required, "properties", properties)
}

// A field is a field of a struct that appears in JSON.
type field struct {
	reflect.StructField
	owner    reflect.Type // the struct that declares it
	key      string
	required bool // it is never left out
}

// fieldsOf returns the fields of t and of the structs that it embeds. A field of t hides embedded ones with its key.
func fieldsOf(t reflect.Type) (fields []field) {
	for f := range t.Fields() {
		key, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && key == "" && f.Type.Kind() == reflect.Struct:
			for _, e := range fieldsOf(f.Type) {
				if !slices.ContainsFunc(fields, func(o field) bool { return o.key == e.key }) {
					fields = append(fields, e)
				}
			}
		case f.IsExported() && key != "-":
			key = cmp.Or(key, f.Name)
			optional := strings.Contains(options, "omitzero") ||
				(strings.Contains(options, "omitempty") && f.Type.Kind() != reflect.Struct)
			fields = slices.DeleteFunc(fields, func(o field) bool { return o.key == key })
			fields = append(fields, field{f, t, key, !optional})
		}
	}
	return fields
}

var word = regexp.MustCompile(`\[[\w.]+\]|\w+(\.\w+)*`)

// inJSONTerms rewrites a Go comment for readers who see only JSON: fields get their keys, and nil becomes absent. The
// word keep stays as it is.
func inJSONTerms(comment string, fields []field, keep string) string {
	return word.ReplaceAllStringFunc(strings.ReplaceAll(comment, "non-nil", "present"), func(w string) string {
		w = strings.TrimPrefix(strings.TrimPrefix(strings.Trim(w, "[]"), "model."), "api.")
		if w == "nil" {
			return "absent"
		}

		// An acronym such as CPU or WAL is more often meant as a word.
		isAcronym := w == strings.ToUpper(w)
		i := slices.IndexFunc(fields, func(f field) bool { return f.Name == w })
		if i >= 0 && w != keep && !isAcronym {
			return "`" + fields[i].key + "`"
		}
		return w
	})
}
