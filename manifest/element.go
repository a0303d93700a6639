package manifest

import (
	"strconv"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
)

// element is a YAML value and its location in the document. Its path is built on demand.
type element struct {
	parent *element
	name   string // the key, or "[3]"
	line   int    // for an alias, the line of the alias rather than the anchor
	node   *yaml.Node
}

// newElement returns the element for node, resolving an alias. Aliases never refer to other aliases.
func newElement(parent *element, name string, node *yaml.Node) *element {
	p := &element{parent: parent, name: name, line: node.Line, node: node}
	if node.Kind == yaml.AliasNode {
		p.node = node.Alias
	}
	return p
}

func (p *element) path() string {
	if p.parent == nil {
		return ""
	}
	parent := p.parent.path()
	name := truncate(p.name)
	if parent == "" || strings.HasPrefix(name, "[") {
		return parent + name
	}
	return parent + "." + name
}

// truncate makes user input safe for messages: at most 64 characters, with control characters replaced.
func truncate(s string) string {
	if runes := []rune(s); len(runes) > 64 {
		s = string(runes[:63]) + "…"
	}
	return strings.Map(func(c rune) rune {
		if unicode.IsControl(c) {
			return '?'
		}
		return c
	}, s)
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// isSet reports whether n is anything other than null, false or empty.
func isSet(n *yaml.Node) bool {
	switch n.Kind {
	case yaml.ScalarNode:
		return !isNull(n) && n.Value != "" && (n.ShortTag() != "!!bool" || strings.EqualFold(n.Value, "true"))
	default:
		return len(n.Content) > 0
	}
}

// checkStructure rejects duplicate keys, non-scalar keys and excessive nesting, even in ignored fields. It
// does not follow aliases.
func (f *file) checkStructure(p *element, depth int) {
	if depth > maxDepth {
		f.add(p.line, "", model.Errorf(model.CodeInvalid, "is nested deeper than %d levels", maxDepth))
		return
	}

	content := p.node.Content
	switch p.node.Kind {
	case yaml.SequenceNode:
		for i, n := range content {
			f.checkChild(p, "["+strconv.Itoa(i)+"]", n, depth)
		}
	case yaml.MappingNode:
		lines := make(map[string]int, len(content)/2)
		for i := 0; i+1 < len(content); i += 2 {
			key := content[i]
			at := &element{parent: p, name: key.Value, line: key.Line}
			first, duplicate := lines[key.Value]
			switch {
			case key.Kind != yaml.ScalarNode || key.ShortTag() == "!!merge":
				f.add(key.Line, p.path(), model.Errorf(model.CodeInvalid, "has a key that is not a plain name").
					WithHint("merge keys (<<) and compound keys are not supported"))
				continue
			case duplicate:
				f.add(key.Line, at.path(), model.Errorf(model.CodeInvalid, "is already defined on line %d", first).
					WithHint("remove one of them"))
				continue
			}

			lines[key.Value] = key.Line
			f.checkChild(p, key.Value, content[i+1], depth)
		}
	}
}

func (f *file) checkChild(parent *element, name string, n *yaml.Node, depth int) {
	if len(n.Content) > 0 {
		f.checkStructure(newElement(parent, name, n), depth+1)
	}
}

// Type names used in error messages.
const (
	aMapping = "a mapping (name: value)"
	aList    = "a list"
	aString  = "a string"
	aNumber  = "an integer"
	aBoolean = "true or false"
)

func kindOf(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return aMapping
	case yaml.SequenceNode:
		return aList
	}
	switch n.ShortTag() {
	case "!!str":
		return aString
	case "!!int":
		return aNumber
	case "!!bool":
		return "a boolean"
	case "!!null":
		return "empty"
	case "!!float":
		return "a decimal number"
	case "!!timestamp":
		return "a date"
	}
	return "a value of type " + truncate(n.ShortTag())
}

func (r *reader) wrongType(p *element, want string) {
	r.problem(p, model.Errorf(model.CodeInvalid, "must be %s, not %s", want, kindOf(p.node)))
}

// children returns the values of a mapping or list. It records a problem and returns false if p has another
// kind or exceeds a size limit.
func (r *reader) children(p *element, kind yaml.Kind) ([]*element, bool) {
	if p.node.Kind != kind {
		want := aList
		if kind == yaml.MappingNode {
			want = aMapping
		}
		r.wrongType(p, want)
		return nil, false
	}

	content := p.node.Content
	entries := len(content)
	if kind == yaml.MappingNode {
		entries /= 2
	}
	if entries > maxEntries {
		r.invalid(p, "has more than %d entries", maxEntries)
		return nil, false
	}

	var list []*element
	for i, n := range content {
		var child *element
		switch {
		case kind == yaml.SequenceNode:
			child = newElement(p, "["+strconv.Itoa(i)+"]", n)
		case i%2 == 0:
			continue // a key
		default:
			child = newElement(p, content[i-1].Value, n)
			if len(child.node.Content) > 0 {
				child.line = content[i-1].Line // the line of the key, not of the first entry
			}
			r.lines[child.path()] = child.line
		}

		list = append(list, child)
		r.file.expanded += 16 + len(child.node.Value)
		if r.file.expanded > maxExpanded {
			r.invalid(p, "makes the file larger than %d KiB after alias expansion", maxExpanded>>10)
			return nil, false
		}
	}
	return list, true
}

func (r *reader) mapping(p *element) []*element {
	list, _ := r.children(p, yaml.MappingNode)
	return list
}

func (r *reader) list(p *element) []*element {
	list, _ := r.children(p, yaml.SequenceNode)
	return list
}

// scalar returns a single-line string, number or boolean exactly as written ("on", "1.10").
func (r *reader) scalar(p *element) (string, bool) {
	if p.node.Kind != yaml.ScalarNode || isNull(p.node) || p.node.ShortTag() == "!!binary" {
		r.wrongType(p, "a string or a number")
		return "", false
	}
	return p.node.Value, r.printable(p)
}

func (r *reader) text(p *element) (string, bool) {
	if p.node.Kind != yaml.ScalarNode || p.node.ShortTag() != "!!str" {
		e := model.Errorf(model.CodeInvalid, "must be %s, not %s", aString, kindOf(p.node))
		if p.node.Kind == yaml.ScalarNode && !isNull(p.node) {
			e = e.WithHint("put it in quotes")
		}
		r.problem(p, e)
		return "", false
	}
	return p.node.Value, r.printable(p)
}

func (r *reader) printable(p *element) bool {
	for _, c := range p.node.Value {
		if unicode.IsControl(c) && c != '\t' {
			r.problem(p,
				model.Errorf(model.CodeInvalid, "has a control character (%U); it must be one line of text", c))
			return false
		}
	}
	return true
}

func (r *reader) integer(p *element, low, high int64) (int64, bool) {
	if p.node.Kind != yaml.ScalarNode || p.node.ShortTag() != "!!int" {
		r.wrongType(p, aNumber)
		return 0, false
	}

	n, err := strconv.ParseInt(p.node.Value, 10, 64)
	if err != nil || n < low || n > high {
		r.problem(p, model.Errorf(model.CodeInvalid, "must be an integer from %d to %d, not %s",
			low, high, truncate(p.node.Value)))
		return 0, false
	}
	return n, true
}

func (r *reader) boolean(p *element) (value, ok bool) {
	if p.node.Kind != yaml.ScalarNode || p.node.ShortTag() != "!!bool" {
		r.wrongType(p, aBoolean)
		return false, false
	}
	return strings.EqualFold(p.node.Value, "true"), true
}

// between reads an integer from low to high.
func between(low, high int64) readFunc[int] {
	return func(r *reader, p *element, into *int) {
		n, _ := r.integer(p, low, high)
		*into = int(n)
	}
}
