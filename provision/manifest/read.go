package manifest

import (
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/node/model"
	"go.yaml.in/yaml/v3"
)

// reader reads one document into a cluster.
type reader struct {
	file     *file
	cluster  model.Cluster
	warnings []Warning
	lines    map[string]int  // line number of every path read so far
	noPooler bool            // enableConnectionPooler is false, which disables connectionPooler
	patroni  durabilityInput // from spec.patroni.synchronous_*
	pgctl    durabilityInput // from spec.pgctl.durability
}

// durabilityInput holds the durability settings from one of their two sources. Nil means not set.
type durabilityInput struct {
	sync            *bool // spec.patroni only
	mode            *model.Mode
	nodes           *int
	strict          *bool
	across, fencing *bool // spec.pgctl only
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
	r.checkRequired()
	r.finish()
}

// checkHeader validates apiVersion and kind. If it returns false, the rest of the document is not worth
// checking.
func (r *reader) checkHeader(top *element, children []*element) bool {
	before := len(r.file.problems)
	found := map[string]bool{}
	for _, c := range children {
		switch found[c.name] = true; c.name {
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
			WithHint("move objects of other kinds to a separate file"))
	}
}

// object reads the fields of the mapping at path according to the schema.
func (r *reader) object(p *element, path string) {
	children := r.mapping(p)
	for _, c := range children {
		if c.name == "enableConnectionPooler" {
			r.noPooler = !isSet(c.node)
		}
	}
	for _, c := range children {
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
		case !isSet(c.node) && !f.evenEmpty:
		case f.treatment == refused && (f.applies == nil || f.applies(r)):
			r.problem(c, model.Errorf(model.CodeRefused, "is not supported: %s", f.note).
				WithHint("remove the field to continue"))
		default:
			r.warn(c, "has no effect: "+f.note)
		}
	}
}

func (r *reader) poolerEnabled() bool { return !r.noPooler }

func (r *reader) unknownField(p *element, section string) {
	e := model.Errorf(model.CodeInvalid, "is not a known field")
	siblings := slices.Sorted(maps.Keys(schema[section]))
	if suggestion := nearest(p.name, siblings); suggestion != "" {
		r.problem(p, e.WithHint("did you mean %s?", suggestion))
		return
	}
	for _, f := range fields {
		if _, name := splitPath(f.path); name == p.name {
			r.problem(p, e.WithHint("it belongs at %s", f.path))
			return
		}
	}
	if len(siblings) <= 8 {
		e = e.WithHint("valid fields: %s", strings.Join(siblings, ", "))
	}
	r.problem(p, e)
}

func (r *reader) checkRequired() {
	for _, path := range []string{"metadata.name", "spec.numberOfInstances", "spec.postgresql.version"} {
		if _, ok := r.lines[path]; !ok {
			r.file.add(r.lineOf(path), path, model.Errorf(model.CodeInvalid, "is missing").
				WithHint("every cluster needs metadata.name, spec.numberOfInstances and spec.postgresql.version"))
		}
	}
}

// finish checks what more than one field has a part in.
func (r *reader) finish() {
	r.resolveDurability()
	r.checkOwners()
	r.checkTags()
	c := &r.cluster.Spec
	if len(c.HBA) > 0 && len(c.AllowedSources) > 0 {
		r.warn(r.at("spec.allowedSourceRanges"), "has no effect beside spec.patroni.pg_hba, which says it line by line")
	}
	if r.file.options.CheckParameters == nil || c.Version == 0 || len(c.Parameters) == 0 {
		return
	}
	const parent = "spec.postgresql.parameters"
	for _, e := range r.file.options.CheckParameters(c.Version, c.Parameters) {
		path := parent + "." + strings.TrimPrefix(e.Field, parent+".")
		line, ok := r.lines[path]
		if !ok {
			line = r.lineOf(parent)
		}
		r.file.add(line, path, &e)
	}
}

// resolveDurability merges and validates the durability settings. spec.pgctl.durability takes precedence over
// spec.patroni.
func (r *reader) resolveDurability() {
	d := &r.cluster.Spec.Durability
	d.Mode = model.Quorum
	if sync := r.patroni.sync; sync != nil && r.pgctl.mode == nil && !*sync {
		d.Mode = model.Lease
		r.warn(r.at("spec.patroni.synchronous_mode"), "false selects lease mode: replication is asynchronous "+
			"and a failover may lose recent commits; remove the field to use quorum mode, which loses none")
	}
	if r.pgctl.mode != nil {
		d.Mode = *r.pgctl.mode
		if sync := r.patroni.sync; sync != nil && *sync != (d.Mode == model.Quorum) {
			r.warn(r.at("spec.patroni.synchronous_mode"), "has no effect: spec.pgctl.durability.mode is "+string(d.Mode))
		}
	}
	if d.Mode == model.Lease {
		const quorumOnly = "requires quorum mode; replication is asynchronous in lease mode"
		if r.pgctl.nodes != nil {
			r.invalid(r.at("spec.pgctl.durability.syncNodes"), quorumOnly)
		}
		if r.pgctl.strict != nil && *r.pgctl.strict {
			r.invalid(r.at("spec.pgctl.durability.strict"), quorumOnly)
		}
		if r.pgctl.across != nil && *r.pgctl.across {
			r.invalid(r.at("spec.pgctl.durability.acrossDataCenters"), quorumOnly)
		}
		if r.pgctl.fencing != nil && *r.pgctl.fencing {
			r.invalid(r.at("spec.pgctl.durability.readFencing"), "requires quorum mode; in lease mode the primary always needs a lease")
		}
		return
	}
	for _, input := range []durabilityInput{r.patroni, r.pgctl} {
		if input.nodes != nil {
			d.SyncNodes = *input.nodes
		}
		if input.strict != nil {
			d.Strict = *input.strict
		}
	}
	d.AcrossDataCenters, d.ReadFencing = r.pgctl.across != nil && *r.pgctl.across, r.pgctl.fencing != nil && *r.pgctl.fencing
	if d.ReadFencing && r.cluster.Spec.Instances == 1 {
		r.warn(r.at("spec.pgctl.durability.readFencing"), "has no effect with a single instance")
	}
	if d.AcrossDataCenters && d.SyncNodes > 0 {
		r.warn(r.at("spec.pgctl.durability.acrossDataCenters"), "overrides syncNodes: commits wait for half of "+
			"the standbys in other data centers, rounded up; syncNodes applies only if there are none")
	}
	if n := r.cluster.Spec.Instances; d.SyncNodes >= n && n > 1 {
		path := "spec.pgctl.durability.syncNodes"
		if r.pgctl.nodes == nil {
			path = "spec.patroni.synchronous_node_count"
		}
		r.warn(r.at(path), "exceeds the number of standbys: commits wait for all of them")
	}
	if d.MaximumLag > 0 {
		r.warn(r.at("spec.patroni.maximum_lag_on_failover"),
			"has no effect in quorum mode: no failover may lose an acknowledged commit")
	}
	const commit = "synchronous_commit"
	value := strings.ToLower(r.cluster.Spec.Parameters[commit])
	if slices.Contains([]string{"off", "local", "remote_write", "false", "no", "0"}, value) {
		r.warn(r.at("spec.postgresql.parameters."+commit), "lets commits return before a standby has flushed them, "+
			"so a failover may lose them; set it only for sessions, roles or databases that can tolerate this")
	}
}

// checkOwners verifies that every database owner is listed in spec.users.
func (r *reader) checkOwners() {
	users := slices.Sorted(maps.Keys(r.cluster.Spec.Users))
	for _, name := range slices.Sorted(maps.Keys(r.cluster.Spec.Databases)) {
		if len(r.file.problems) >= maxProblems {
			return
		}
		owner := r.cluster.Spec.Databases[name]
		if _, ok := r.cluster.Spec.Users[owner]; ok {
			continue
		}
		e := model.Errorf(model.CodeInvalid, "owner %q is not listed in spec.users", owner)
		if suggestion := nearest(owner, users); suggestion != "" {
			e = e.WithHint("did you mean %s?", suggestion)
		} else {
			e = e.WithHint("add `%s: []` to spec.users", owner)
		}
		path := "spec.databases." + name
		r.file.add(r.lineOf(path), path, e)
	}
}
