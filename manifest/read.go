package manifest

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
)

// reader reads one document into a cluster.
type reader struct {
	file     *file
	cluster  model.Cluster
	warnings []Warning
	lines    map[string]int  // line number of every path read so far
	patroni  durabilityInput // from spec.patroni.synchronous_*
	pgctl    durabilityInput // from spec.pgctl.durability

	envBackup model.Backup // from spec.env

	specAnnotation string // value of SpecAnnotation

	loadBalancers []model.Service // services whose load balancer is enabled
}

func (r *reader) problem(p *element, e *model.Error) { r.file.add(p.line, p.path(), e) }

func (r *reader) invalid(p *element, format string, args ...any) {
	r.problem(p, model.Errorf(model.CodeInvalid, format, args...))
}

func (r *reader) warn(p *element, message string) {
	r.warnings = append(r.warnings, Warning{Path: p.path(), Line: p.line, Message: message})
}

// lineOf returns the line of path or of its nearest ancestor in the document.
func (r *reader) lineOf(path string) int {
	for {
		line, ok := r.lines[path]
		if ok || path == "" {
			return line
		}
		path, _ = splitPath(path)
	}
}

// at returns an element without a value, for reporting a problem at path.
func (r *reader) at(path string) *element {
	return &element{parent: &element{}, name: path, line: r.lineOf(path)}
}

func (r *reader) read(top *element) {
	r.lines[""] = top.line
	children, ok := r.children(top, yaml.MappingNode)
	if !ok || !r.checkHeader(top, children) {
		return
	}

	r.object(top, "")
	r.readSpecAnnotation()

	r.checkRequired()
	r.defaultVersion()
	for _, s := range sections {
		if s.check != nil {
			s.check(r)
		}
	}
}

// object reads the fields of the mapping at path according to the schema.
func (r *reader) object(p *element, path string) {
	for _, c := range r.mapping(p) {
		f, known := schema[path][c.name]
		switch {
		case !known:
			r.unknownField(c, path)
		case isNull(c.node): // as in Kubernetes, null means absent
			delete(r.lines, c.path())
		case f.treatment == object:
			r.object(c, f.path)
		case f.treatment == used:
			f.read(r, c)
		case !isSet(c.node):
		case f.treatment == refused:
			r.problem(c, model.Errorf(model.CodeRefused, "is not supported: %s", f.note).
				WithHint("remove the field to continue"))
		default:
			r.warn(c, "has no effect: "+f.note)
		}
	}
}

func (r *reader) unknownField(p *element, parent string) {
	e := model.Errorf(model.CodeInvalid, "is not a known field")
	siblings := slices.Sorted(maps.Keys(schema[parent]))
	if len(siblings) <= 8 {
		e = e.WithHint("valid fields: %s", strings.Join(siblings, ", "))
	}
	for _, f := range fields {
		if _, name := splitPath(f.path); name == p.name {
			e = e.WithHint("it belongs at %s", f.path)
			break
		}
	}
	r.problem(p, suggest(e, p.name, siblings))
}

var requiredPaths = []string{"metadata.name", "spec.numberOfInstances"}

func (r *reader) checkRequired() {
	for _, path := range requiredPaths {
		if _, ok := r.lines[path]; !ok {
			r.file.add(r.lineOf(path), path, model.Errorf(model.CodeInvalid, "is missing").
				WithHint("every cluster needs metadata.name and spec.numberOfInstances"))
		}
	}
}

// put sets a map entry, allocating the map if needed, so that maps without entries stay nil.
func put[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}
