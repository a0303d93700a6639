package manifest

import (
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
)

// headerSection covers the document type and the objects that several sections share.
var headerSection = section{
	fields: []field{
		use("apiVersion", (*reader).apiVersion, text("", "acid.zalan.do/v1")),
		use("kind", (*reader).kind, text("", "postgresql", "Postgresql")),
		{path: "status", treatment: ignored, note: "it is output of the Kubernetes operator, not part of the spec"},
		{path: "spec", treatment: object},
		{path: "spec.patroni", treatment: object},
		{path: "spec.pgctl", treatment: object},
	},
	encode: encodeHeader,
}

// checkHeader validates apiVersion and kind. If it returns false, the rest of the document is not worth
// checking.
func (r *reader) checkHeader(top *element, children []*element) bool {
	before := len(r.file.problems)
	found := map[string]bool{}
	for _, c := range children {
		found[c.name] = true
		switch c.name {
		case "apiVersion":
			r.apiVersion(c)
		case "kind":
			r.kind(c)
		}
	}

	for _, name := range []string{"apiVersion", "kind"} {
		if !found[name] {
			r.file.add(top.line, name, model.Errorf(model.CodeInvalid, "is missing").
				WithHint("a manifest begins with apiVersion: acid.zalan.do/v1 and kind: postgresql"))
		}
	}
	return len(r.file.problems) == before
}

func (r *reader) apiVersion(p *element) {
	if p.node.Value != "acid.zalan.do/v1" {
		r.invalid(p, "must be acid.zalan.do/v1, not %q", truncate(p.node.Value))
	}
}

func (r *reader) kind(p *element) {
	if p.node.Value != "postgresql" && p.node.Value != "Postgresql" {
		r.problem(p, model.Errorf(model.CodeInvalid, "must be postgresql, not %q", truncate(p.node.Value)).
			Suggest(p.node.Value, []string{KindClass}))
	}
}

// foreignKind returns the kind of n, and whether n is clearly not meant to be a cluster. A cluster with a mistake in
// its kind or its apiVersion must be reported instead of skipped.
func foreignKind(n *yaml.Node) (kind string, foreign bool) {
	kind = valueOf(n, "kind").Value
	version := valueOf(n, "apiVersion").Value
	switch {
	case kind == "PostgresTeam" || kind == "OperatorConfiguration": // the operator's other kinds
		return kind, true
	case kind == KindClass:
		return kind, true
	case kind == "" || version == "" || kind == "List" || strings.HasPrefix(version, "acid.zalan.do"):
		return kind, false
	}
	return kind, !strings.EqualFold(kind, "postgresql")
}

func encodeHeader(e *encoder, c *model.Cluster) {
	e.set("apiVersion", "acid.zalan.do/v1")
	e.set("kind", "postgresql")
}
