package manual

import (
	"io"

	"github.com/yuin/goldmark/ast"
)

// WriteHTML writes t as an HTML fragment, in which the URL of a topic is base and its name. Images and links to the
// source tree become their text, and raw HTML is left out. It fails only if w does.
func (t Topic) WriteHTML(w io.Writer, base string) error {
	source := []byte(t.Markdown)
	document := parse(source)

	var absent []ast.Node
	_ = ast.Walk(document, func(node ast.Node, entering bool) (ast.WalkStatus, error) {
		if !entering {
			return ast.WalkContinue, nil
		}

		switch node := node.(type) {
		case *ast.Heading:
			node.Level -= t.level - 1
			node.SetAttributeString("id", anchorOf(string(node.Lines().Value(source))))
		case *ast.Image:
			absent = append(absent, node)
		case *ast.Link:
			if name, ok := t.target(node); ok {
				node.Destination = []byte(base + name)
			} else if !isExternal(node) {
				absent = append(absent, node)
			}
		}
		return ast.WalkContinue, nil
	})

	for _, node := range absent {
		replaceByChildren(node)
	}
	return markdown().Renderer().Render(w, source, document)
}

func replaceByChildren(node ast.Node) {
	parent := node.Parent()
	for node.HasChildren() {
		parent.InsertBefore(parent, node, node.FirstChild())
	}
	parent.RemoveChild(parent, node)
}
