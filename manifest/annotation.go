package manifest

import (
	"errors"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
)

// SpecAnnotation is the annotation that can hold the section spec.pgctl, as YAML or JSON text. The CRD of the Zalando
// operator does not admit that section. The annotation is not stored, and Encode writes the section.
const SpecAnnotation = "pgctl/spec"

// readSpecAnnotation reads the annotation as if its value stood at spec.pgctl. Problems are reported at the line of
// the annotation.
func (r *reader) readSpecAnnotation() {
	const (
		path    = "metadata.annotations." + SpecAnnotation
		section = "spec.pgctl"
	)

	if strings.TrimSpace(r.specAnnotation) == "" {
		return
	}
	at := r.at(path)
	if _, ok := r.lines[section]; ok {
		r.problem(at, model.Errorf(model.CodeInvalid, "cannot be combined with %s", section).WithHint("keep one of them"))
		return
	}

	root, err := parseEmbedded(r.specAnnotation)
	if err != nil {
		r.invalid(at, "is not valid YAML: %s", strings.ReplaceAll(strings.TrimPrefix(err.Error(), "yaml: "), "\n", " "))
		return
	}
	if root == nil {
		return
	}

	setLines(root, at.line)
	p := newElement(&element{}, section, root)
	before := len(r.file.problems)
	r.file.checkStructure(p, 0)
	if len(r.file.problems) == before {
		r.lines[section] = at.line
		r.object(p, section)
	}
}

// parseEmbedded returns the only YAML document in text, or nil if it is empty.
func parseEmbedded(text string) (*yaml.Node, error) {
	if tagDirective.MatchString(text) {
		return nil, errors.New("%TAG directives are not supported")
	}

	decoder := yaml.NewDecoder(strings.NewReader(text))
	var first, second yaml.Node
	if err := decoder.Decode(&first); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if err := decoder.Decode(&second); !errors.Is(err, io.EOF) {
		return nil, errors.New("it must be a single document")
	}
	if len(first.Content) == 0 || isNull(first.Content[0]) {
		return nil, nil
	}
	return first.Content[0], nil
}

func setLines(n *yaml.Node, line int) {
	n.Line = line
	for _, child := range n.Content {
		setLines(child, line)
	}
}
