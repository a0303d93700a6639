package manifest

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
)

// compiledSchema returns the marshaled schema as an independent validator reads it.
func compiledSchema(t *testing.T) func(document any) error {
	t.Helper()
	asJSON := func(v any) any {
		data, err := json.Marshal(v)
		if err == nil {
			v, err = jsonschema.UnmarshalJSON(bytes.NewReader(data))
		}
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	compiler := jsonschema.NewCompiler()
	if err := compiler.AddResource("manifest.json", asJSON(Schema())); err != nil {
		t.Fatal(err)
	}
	compiled, err := compiler.Compile("manifest.json")
	if err != nil {
		t.Fatal(err)
	}
	return func(document any) error { return compiled.Validate(asJSON(document)) }
}

// documentWith returns a minimal manifest with value at path, in which "[0]" stands for a list entry.
func documentWith(path []string, value any) any {
	var set func(into any, path []string) any
	set = func(into any, path []string) any {
		if len(path) == 0 {
			return value
		}
		if path[0] == "[0]" {
			return []any{set(nil, path[1:])}
		}
		m, ok := into.(map[string]any)
		if !ok {
			m = map[string]any{}
		}
		m[path[0]] = set(m[path[0]], path[1:])
		return m
	}
	return set(map[string]any{
		"apiVersion": "acid.zalan.do/v1", "kind": "postgresql", "metadata": map[string]any{"name": "shop"},
		"spec": map[string]any{"numberOfInstances": 3, "postgresql": map[string]any{"version": "17"}},
	}, path)
}

// problemAt returns the parser's complaints about the value at path.
func problemAt(path []string, value any) (all string) {
	data, _ := json.Marshal(documentWith(path, value))
	_, err := Parse("probe", data, Options{})
	problems, _ := errors.AsType[Problems](err)
	for _, p := range problems {
		if p.Cause.Field == strings.ReplaceAll(strings.Join(path, "."), ".[", "[") {
			all += p.Cause.Error() + "\n"
		}
	}
	return all
}

var wrongTypePattern = regexp.MustCompile(`must be (a mapping|a list|a string|an integer|true or false)[^,]*, not `)

func TestSchemaMatchesParser(t *testing.T) {
	for _, f := range fields {
		if (f.treatment == used) != (f.shape != nil) {
			t.Errorf("%s: a field must have a shape if and only if it is used", f.path)
		}
	}
	validate := compiledSchema(t)
	var walk func(s *JSONSchema, path []string)
	walk = func(s *JSONSchema, path []string) {
		if len(path) > 1 { // errors in the header hide all others
			compareWithParser(t, validate, s, path)
		}
		for name, child := range s.Properties {
			walk(child, append(slices.Clone(path), name))
		}
		for name, child := range map[string]*JSONSchema{"key": s.Values, "[0]": s.Items} {
			if child != nil {
				walk(child, append(slices.Clone(path), name))
			}
		}
	}
	walk(Schema(), nil)
}

// compareWithParser tries a value of each JSON type, each value of an enumeration, and an unknown field.
func compareWithParser(t *testing.T, validate func(any) error, s *JSONSchema, path []string) {
	name := strings.Join(path, ".")
	if len(s.Required) == 0 {
		for _, value := range []any{"x", 1, 1.5, true, []any{}, map[string]any{}} {
			problem := problemAt(path, value)
			err := validate(documentWith(path, value))
			rejected := wrongTypePattern.MatchString(problem) || ((s.Refused || s.Enum != nil) && problem != "")
			outOfRange := value == 1 && strings.Contains(problem, "must be an integer from") // the schema has no ranges
			if (rejected && !outOfRange) != (err != nil) {
				t.Errorf("%s: %#v: the parser says %q, the schema %v", name, value, problem, err)
			}
		}
	}
	for _, value := range s.Enum {
		if problem := problemAt(path, value); problem != "" {
			t.Errorf("%s: the schema allows %q, but: %s", name, value, problem)
		}
	}
	if s.Properties == nil {
		return
	}
	unknown := append(slices.Clone(path), "zzzzzzzz")
	problem := problemAt(unknown, 1)
	if problem == "" || validate(documentWith(unknown, 1)) == nil {
		t.Errorf("%s accepts an unknown field", name)
	}
	want := strings.Join(slices.Sorted(maps.Keys(s.Properties)), ", ") + ")\n"
	if _, valid, listed := strings.Cut(problem, "valid fields: "); listed && valid != want {
		t.Errorf("%s: the parser knows %s, the schema %s", name, valid, want)
	}
}

func TestSchemaAcceptsValidManifests(t *testing.T) {
	validate := compiledSchema(t)
	paths, _ := filepath.Glob("testdata/good/*.yaml")
	checked := 0
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		decoder := yaml.NewDecoder(bytes.NewReader(data))
		for document := map[string]any(nil); decoder.Decode(&document) == nil; document = nil {
			if document["kind"] != "postgresql" {
				continue
			}
			checked++
			if err := validate(document); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
	}
	if checked == 0 {
		t.Error("no manifest was checked")
	}
	for _, path := range requiredPaths {
		if validate(documentWith(strings.Split(path, "."), nil)) == nil {
			t.Errorf("the schema does not require %s", path)
		}
	}
}
