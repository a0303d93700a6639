package foreign

import (
	"errors"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Config is a stack of YAML documents, of which the later ones take precedence. Like Patroni, and unlike a decoder for
// Go values, it accepts a key that is repeated.
type Config struct{ documents []*yaml.Node }

// Add parses a further document. Its error quotes nothing of text, which holds passwords.
func (c *Config) Add(text []byte) error {
	var document yaml.Node
	if yaml.Unmarshal(text, &document) != nil {
		return errors.New("malformed YAML")
	}
	c.documents = append(c.documents, document.Content...)
	return nil
}

// Get returns the scalar at a path such as restapi.listen, the first item of a list there, or "".
func (c *Config) Get(path string) string {
	n := c.find(path)
	if n != nil && n.Kind == yaml.SequenceNode && len(n.Content) > 0 {
		n = n.Content[0]
	}
	if n != nil && n.ShortTag() != "!!null" {
		return n.Value
	}
	return ""
}

// has reports whether there is a mapping or list with entries at path.
func (c *Config) has(path string) bool {
	n := c.find(path)
	return n != nil && len(n.Content) > 0
}

func (c *Config) find(path string) *yaml.Node {
	for _, n := range slices.Backward(c.documents) {
		for key := range strings.SplitSeq(path, ".") {
			next := child(n, key)
			if next == nil {
				next = child(child(n, "<<"), key)
			}
			n = next
		}
		if n != nil {
			return n
		}
	}
	return nil
}

func child(mapping *yaml.Node, key string) (value *yaml.Node) {
	if mapping == nil || mapping.Kind != yaml.MappingNode {
		return nil
	}

	for entry := range slices.Chunk(mapping.Content, 2) {
		if entry[0].Value == key {
			value = entry[1]
		}
	}
	if value != nil && value.Alias != nil {
		return value.Alias
	}
	return value
}
