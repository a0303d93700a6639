package manifest

import (
	"bytes"
	"encoding/base64"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
)

// Secret is a Kubernetes Secret in a manifest file.
type Secret struct {
	Name string
	Team string // the label "team", which the operator also sets
	Data map[string][]byte
}

// Split is a manifest file taken apart by SplitSecrets.
type Split struct {
	Secrets []Secret
	Teams   []string // the teamId of each cluster
	// Rest is the file with blank lines in place of the documents that hold only Secrets, or nil if it has no others.
	Rest []byte
}

// SplitSecrets extracts the objects of kind Secret from a manifest file. Errors have type Problems and quote no
// values. A file that is not YAML is returned whole, for Parse to report.
func SplitSecrets(name string, data []byte) (Split, error) {
	whole := Split{Rest: data}
	if len(data) > MaxSize || tagDirective.Match(data) {
		return whole, nil
	}
	roots, err := parseDocuments(data)
	if err != nil {
		return whole, nil //nolint:nilerr // see above
	}

	var out Split
	f := &file{name: name}
	lines := bytes.SplitAfter(data, []byte("\n"))
	others := false
	for _, root := range roots {
		before := len(out.Secrets)
		items := objects(root)
		for _, item := range items {
			f.splitObject(item, &out)
		}
		if len(items) > 0 && len(out.Secrets)-before == len(items) {
			blankDocument(lines, root.Line)
		} else {
			others = true
		}
	}

	if len(f.problems) > 0 {
		return Split{}, f.sorted()
	}
	if others || len(out.Secrets) == 0 {
		out.Rest = append([]byte{}, bytes.Join(lines, nil)...)
	}
	return out, nil
}

func (f *file) splitObject(n *yaml.Node, out *Split) {
	kind, foreign := foreignKind(n)
	switch {
	case !foreign:
		out.Teams = append(out.Teams, lookup(n, "spec", "teamId"))
	case kind == "Secret":
		r := &reader{file: f, lines: map[string]int{}}
		top := newElement(nil, "", n)
		f.checkStructure(top, 0)
		out.Secrets = append(out.Secrets, r.secret(top))
	}
}

// lookup returns the scalar at a path of keys, or "".
func lookup(n *yaml.Node, path ...string) string {
	n = newElement(nil, "", n).node
	if len(path) == 0 {
		return n.Value
	}

	key := path[0]
	rest := path[1:]
	for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return lookup(n.Content[i+1], rest...)
		}
	}
	return ""
}

// blankDocument empties the lines from number first to the end of its document.
func blankDocument(lines [][]byte, first int) {
	for i := first - 1; i < len(lines); i++ {
		if i >= first && (bytes.HasPrefix(lines[i], []byte("---")) || bytes.HasPrefix(lines[i], []byte("..."))) {
			return
		}
		lines[i] = []byte("\n")
	}
}

func (r *reader) secret(top *element) Secret {
	s := Secret{Name: lookup(top.node, "metadata", "name"), Team: lookup(top.node, "metadata", "labels", "team")}
	if s.Name == "" {
		r.file.add(top.line, "metadata.name", model.Errorf(model.CodeInvalid, "is missing"))
	}

	for _, section := range r.mapping(top) {
		if isNull(section.node) {
			continue
		}
		if section.name != "data" && section.name != "stringData" {
			if !slices.Contains([]string{"apiVersion", "kind", "metadata", "type", "immutable"}, section.name) {
				r.invalid(section, "is not a field of a Secret")
			}
			continue
		}

		for _, c := range r.mapping(section) {
			value := []byte(c.node.Value)
			var err error
			if section.name == "data" {
				value, err = base64.StdEncoding.DecodeString(c.node.Value)
			}

			_, present := s.Data[c.name]
			switch {
			case c.node.Kind != yaml.ScalarNode || isNull(c.node):
				r.wrongType(c, aString)
			case err != nil:
				r.problem(c, model.Errorf(model.CodeInvalid, "is not base64").WithHint("put plain text in stringData"))
			case !present || section.name == "stringData": // which takes precedence, as in Kubernetes
				put(&s.Data, c.name, value)
			}
		}
	}
	return s
}

// Kinds returns the kind of each object in a file. Whatever Parse would read or complain about, including an empty or
// malformed file, counts as "postgresql".
func Kinds(data []byte) (kinds []string) {
	const cluster = "postgresql"
	if len(data) > MaxSize || tagDirective.Match(data) {
		return []string{cluster}
	}

	roots, err := parseDocuments(data)
	for _, root := range roots {
		for _, item := range objects(root) {
			kind, foreign := foreignKind(item)
			if !foreign {
				kind = cluster
			}
			kinds = append(kinds, kind)
		}
	}

	if err != nil || len(kinds) == 0 {
		return []string{cluster}
	}
	return kinds
}
