package manifest

import (
	"bytes"
	"errors"
	"reflect"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
)

// Encode returns c as a YAML manifest that Parse reads back unchanged. It omits the fields that the store assigns:
// Port, Revision and Deleted, and the values that c has from its class. It returns CodeInternal if the YAML encoder
// rejects a value.
func Encode(c *model.Cluster) ([]byte, error) {
	c = c.WithoutInherited()
	e := newEncoder()
	for _, s := range sections {
		for _, f := range s.fields {
			if f.value != nil {
				e.setOptional(f.path, f.value(&c.Spec))
			}
		}
		if s.encode != nil {
			s.encode(e, c)
		}
	}
	return e.finish("cluster " + c.Name)
}

func newEncoder() *encoder { return &encoder{root: yaml.Node{Kind: yaml.MappingNode}} }

// finish returns the document. subject names it in an error.
func (e *encoder) finish(subject string) ([]byte, error) {
	pruneEmpty(&e.root)

	var out bytes.Buffer
	writer := yaml.NewEncoder(&out)
	writer.SetIndent(2)
	if err := errors.Join(e.err, writer.Encode(&e.root)); err != nil {
		return nil, model.Errorf(model.CodeInternal, "failed to encode the manifest of %s: %w", subject, err)
	}
	return out.Bytes(), nil
}

// encoder builds a YAML document from dotted paths. Keys appear in the order in which they are first mentioned.
type encoder struct {
	root yaml.Node
	err  error
}

// set writes value at path.
func (e *encoder) set(path string, value any) {
	e.err = errors.Join(e.err, e.node(path).Encode(value))
}

// setOptional is like set but omits a zero value or an empty map or slice.
func (e *encoder) setOptional(path string, value any) {
	v := reflect.ValueOf(value)
	if v.IsZero() || ((v.Kind() == reflect.Map || v.Kind() == reflect.Slice) && v.Len() == 0) {
		e.node(path) // reserve the position, so that key order does not depend on which fields are set
		return
	}
	e.set(path, value)
}

// node returns the node at path, creating it and its ancestors as placeholder mappings if needed.
func (e *encoder) node(path string) *yaml.Node {
	if path == "" {
		return &e.root
	}

	parentPath, name := splitPath(path)
	parent := e.node(parentPath)
	for entry := range slices.Chunk(parent.Content, 2) {
		if entry[0].Value == name {
			return entry[1]
		}
	}

	child := &yaml.Node{Kind: yaml.MappingNode}
	parent.Content = append(parent.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name}, child)
	return child
}

// pruneEmpty removes the placeholders below n that received no value, and reports whether n itself is one.
// Placeholders, unlike encoded values, have no tag.
func pruneEmpty(n *yaml.Node) bool {
	if n.Tag != "" {
		return false
	}
	var kept []*yaml.Node
	for entry := range slices.Chunk(n.Content, 2) {
		if !pruneEmpty(entry[1]) {
			kept = append(kept, entry...)
		}
	}
	n.Content = kept
	return len(kept) == 0
}
