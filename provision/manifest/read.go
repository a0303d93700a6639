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
	lines    map[string]int  // path → line, of everything read
	noPooler bool            // enableConnectionPooler: false, which switches a described pooler off
	patroni  durabilityInput // what patroni.synchronous_* say
	pgctl    durabilityInput // what spec.pgctl.durability says
}

// durabilityInput is what one of the two places that may speak of it says; nil is nothing.
type durabilityInput struct {
	sync            *bool // patroni's synchronous_mode
	mode            *model.Mode
	nodes           *int
	strict          *bool
	across, fencing *bool // ours only
}

func (r *reader) problem(p *element, e *model.Error) { r.file.add(p.line, p.path(), e) }

func (r *reader) invalid(p *element, format string, args ...any) {
	r.problem(p, model.Errorf(model.CodeInvalid, format, args...))
}

func (r *reader) warn(p *element, message string) {
	r.warnings = append(r.warnings, Warning{Path: p.path(), Line: p.line, Message: message})
}

// lineOf is where a path stands, or else the nearest thing above it.
func (r *reader) lineOf(path string) int {
	for {
		line, ok := r.lines[path]
		if ok || path == "" {
			return line
		}
		path, _ = splitPath(path)
	}
}

// at is a place that was read before.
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

// checkHeader says whether the document is a declaration of a cluster at all: if not, one problem is enough.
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
			WithHint("keep objects of other kinds in other files"))
	}
}

// object reads the fields of a section as the table says.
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
		case isNull(c.node): // as Kubernetes has it: the same as not there
			delete(r.lines, c.path())
		case f.treatment == object:
			r.object(c, f.path)
		case f.treatment == used:
			f.read(r, c)
		case !isSet(c.node) && !f.evenEmpty:
		case f.treatment == refused && (f.applies == nil || f.applies(r)):
			r.problem(c, model.Errorf(model.CodeRefused, "is not supported: %s", f.note).
				WithHint("remove it to go on without"))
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
		e = e.WithHint("known here: %s", strings.Join(siblings, ", "))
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

// resolveDurability joins what patroni.synchronous_* and spec.pgctl.durability say; ours wins.
func (r *reader) resolveDurability() {
	d := &r.cluster.Spec.Durability
	d.Mode = model.Quorum
	if sync := r.patroni.sync; sync != nil && r.pgctl.mode == nil && !*sync {
		d.Mode = model.Lease
		r.warn(r.at("spec.patroni.synchronous_mode"), "false means lease mode: commits wait for no standby, and a "+
			"failover may lose the last of them; remove the line for quorum mode, which loses none")
	}
	if r.pgctl.mode != nil {
		d.Mode = *r.pgctl.mode
		if sync := r.patroni.sync; sync != nil && *sync != (d.Mode == model.Quorum) {
			r.warn(r.at("spec.patroni.synchronous_mode"), "has no effect: spec.pgctl.durability.mode says "+string(d.Mode))
		}
	}
	if d.Mode == model.Lease {
		const quorumOnly = "is for quorum mode only; in lease mode commits wait for nobody"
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
			r.invalid(r.at("spec.pgctl.durability.readFencing"), "is for quorum mode only; in lease mode a leader always serves by a lease")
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
		r.warn(r.at("spec.pgctl.durability.readFencing"), "has no effect with one instance: nobody else could have newer data")
	}
	if d.AcrossDataCenters && d.SyncNodes > 0 {
		r.warn(r.at("spec.pgctl.durability.acrossDataCenters"), "decides how many are waited for: half of the standbys in other data "+
			"centers, rounded up; syncNodes counts only when there are none")
	}
	if n := r.cluster.Spec.Instances; d.SyncNodes >= n && n > 1 {
		path := "spec.pgctl.durability.syncNodes"
		if r.pgctl.nodes == nil {
			path = "spec.patroni.synchronous_node_count"
		}
		r.warn(r.at(path), "is more than the standbys there are: commits wait for all of them")
	}
	if d.MaximumLag > 0 {
		r.warn(r.at("spec.patroni.maximum_lag_on_failover"),
			"has no effect in quorum mode: no failover may lose an acknowledged commit")
	}
	const commit = "synchronous_commit"
	if slices.Contains([]string{"off", "local", "remote_write", "false", "no", "0"}, strings.ToLower(r.cluster.Spec.Parameters[commit])) {
		r.warn(r.at("spec.postgresql.parameters."+commit), "lets commits return before a standby has them on disk: a failover may lose the "+
			"last ones; set it for the sessions, roles or databases that can afford it")
	}
}

// checkOwners checks that the owners of databases are there to own them.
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
		e := model.Errorf(model.CodeInvalid, "its owner %q is not among spec.users", owner)
		if suggestion := nearest(owner, users); suggestion != "" {
			e = e.WithHint("did you mean %s?", suggestion)
		} else {
			e = e.WithHint("add it there: %s: []", owner)
		}
		path := "spec.databases." + name
		r.file.add(r.lineOf(path), path, e)
	}
}
