package manifest

import (
	"cmp"
	"regexp"
	"strconv"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pooler"
)

const (
	poolerPath  = "spec.connectionPooler"
	noHugePages = "PgBouncer uses no huge pages"

	// poolerExtensionPath has what the operator's CRD does not admit in poolerPath.
	poolerExtensionPath = "spec.pgctl.connectionPooler"
)

// defaultPooler holds the operator's defaults (connection_pooler_* in its configuration), apart from the schema.
var defaultPooler = model.Pooler{
	Instances:        2,
	Mode:             model.PoolTransaction,
	User:             "pooler",
	Schema:           model.LookupSchema,
	MaxDBConnections: model.DefaultDBConnections,
}

var (
	// poolerNamePattern admits only names that need no escaping in PgBouncer's files.
	poolerNamePattern  = lazyregexp.New(`^[a-z_][a-z0-9_]{0,62}$`)
	reservedPoolerName = regexp.MustCompile(`^(pg_.*|pgctl|pgctl_.*|postgres|pgbouncer|public|all|none)$`)
)

// poolerSection covers PgBouncer.
var poolerSection = section{
	fields: []field{
		use("spec.enableConnectionPooler", func(r *reader, p *element) {
			r.cluster.Spec.Pooler.Primary, _ = r.boolean(p)
		}, boolean("Run PgBouncer for the primary")),
		use("spec.enableReplicaConnectionPooler", func(r *reader, p *element) {
			r.cluster.Spec.Pooler.Replica, _ = r.boolean(p)
		}, boolean("Run PgBouncer for the standbys")),
		{path: poolerPath, treatment: object},
		use(poolerPath+".numberOfInstances", func(r *reader, p *element) {
			between(1, 9)(r, p, &r.cluster.Spec.Pooler.Instances)
		}, integer("Number of PgBouncer processes; default 2")),
		use(poolerPath+".mode", (*reader).poolMode, text("", string(model.PoolTransaction), string(model.PoolSession))),
		use(poolerPath+".user", func(r *reader, p *element) {
			r.poolerName(p, &r.cluster.Spec.Pooler.User)
		}, text("Role with which PgBouncer looks up passwords; default pooler")),
		use(poolerPath+".schema", func(r *reader, p *element) {
			r.poolerName(p, &r.cluster.Spec.Pooler.Schema)
		}, text("Schema of the lookup function; by default one that dumps leave out")),
		use(poolerPath+".maxDBConnections", func(r *reader, p *element) {
			between(1, 100_000)(r, p, &r.cluster.Spec.Pooler.MaxDBConnections)
		}, integer("Server connections per database, for all processes together; by default up to 60, as far as they fit")),
		{path: poolerPath + ".dockerImage", treatment: ignored, note: "the hosts' PgBouncer package is used"},
		{path: poolerPath + ".resources", treatment: object},
		{path: poolerPath + ".resources.requests", treatment: object},
		use(poolerPath+".resources.requests.cpu", func(r *reader, p *element) {
			r.cpu(p, &r.cluster.Spec.Pooler.Resources.CPURequest)
		}, scalar("CPU weight under contention, such as 500m")),
		{path: poolerPath + ".resources.requests.memory", treatment: ignored, note: "pgctl reserves no memory for poolers"},
		{path: poolerPath + ".resources.limits", treatment: object},
		use(poolerPath+".resources.limits.cpu", func(r *reader, p *element) {
			r.cpu(p, &r.cluster.Spec.Pooler.Resources.CPULimit)
		}, scalar("CPU limit, such as 1")),
		{path: poolerPath + ".resources.requests.hugepages-2Mi", treatment: ignored, note: noHugePages},
		{path: poolerPath + ".resources.requests.hugepages-1Gi", treatment: ignored, note: noHugePages},
		{path: poolerPath + ".resources.limits.hugepages-2Mi", treatment: ignored, note: noHugePages},
		{path: poolerPath + ".resources.limits.hugepages-1Gi", treatment: ignored, note: noHugePages},
		use(poolerPath+".resources.limits.memory", (*reader).poolerMemory, scalar("Memory limit, such as 100Mi")),
		{path: poolerExtensionPath, treatment: object},
		bind(poolerExtensionPath+".parameters", func(s *spec) *map[string]string { return &s.Pooler.Parameters },
			(*reader).poolerParameters, mapOf(scalar(""), "Parameters of PgBouncer, such as query_wait_timeout")).
			causes(EffectEndpoints, "reloads PgBouncer; its clients stay connected"),
	},
	check:  (*reader).checkPooler,
	encode: encodePooler,
	diff:   diffPooler,
}

func (r *reader) poolMode(p *element) {
	switch s, ok := r.text(p); {
	case !ok:
	case s != string(model.PoolTransaction) && s != string(model.PoolSession):
		r.invalid(p, "must be transaction or session, not %q", truncate(s))
	default:
		r.cluster.Spec.Pooler.Mode = model.PoolMode(s)
	}
}

func (r *reader) poolerParameters(p *element, into *map[string]string) {
	for _, c := range r.mapping(p) {
		value, ok := r.scalar(c)
		if !ok {
			continue
		}
		if problem := pooler.CheckParameter(c.name, value); problem != nil {
			r.problem(c, problem)
			continue
		}
		put(into, c.name, value)
	}
}

// poolerName reads the name of the pooler's role or schema.
func (r *reader) poolerName(p *element, into *string) {
	s, ok := r.text(p)
	if !ok {
		return
	}
	if !poolerNamePattern.MatchString(s) || reservedPoolerName.MatchString(s) {
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is invalid or reserved", truncate(s)).
			WithHint("use up to 63 lowercase letters, digits and underscores, such as pooler"))
		return
	}
	*into = s
}

func (r *reader) poolerMemory(p *element) {
	s, ok := r.scalar(p)
	if !ok {
		return
	}

	n, ok := model.ParseSize(s)
	if !ok || n < 16<<20 || n >= 1<<62 {
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a size of at least 16Mi", truncate(s)).
			WithHint("use a value such as 100Mi"))
		return
	}
	r.cluster.Spec.Pooler.Resources.MemoryLimit = int64(n)
}

// checkPooler applies the defaults. As in the operator, the section alone enables the primary's pooler.
func (r *reader) checkPooler() {
	spec := &r.cluster.Spec
	p := &spec.Pooler
	_, hasSection := r.lines[poolerPath]
	if _, hasSwitch := r.lines["spec.enableConnectionPooler"]; hasSection && !hasSwitch {
		p.Primary = true
	}
	if !p.Enabled() {
		if len(p.Parameters) > 0 {
			r.warn(r.at(poolerExtensionPath), "has no effect without spec.enableConnectionPooler")
		}
		*p = model.Pooler{}
		if hasSection {
			r.warn(r.at(poolerPath), "has no effect: spec.enableConnectionPooler is false")
		}
		return
	}

	if p.Instances > spec.Instances && spec.Instances > 0 {
		r.warn(r.at(poolerPath+".numberOfInstances"), "exceeds spec.numberOfInstances; one pooler runs per instance")
	}
	p.Instances = cmp.Or(p.Instances, defaultPooler.Instances)
	p.Mode = cmp.Or(p.Mode, defaultPooler.Mode)
	p.User = cmp.Or(p.User, defaultPooler.User)
	p.Schema = cmp.Or(p.Schema, defaultPooler.Schema)
	p.DeclaresDefault = p.MaxDBConnections == model.DefaultDBConnections
	p.MaxDBConnections = cmp.Or(p.MaxDBConnections, defaultPooler.MaxDBConnections)

	if _, taken := spec.Roles()[p.User]; taken {
		r.problem(r.at(poolerPath+".user"), model.Errorf(model.CodeInvalid, "role %s is also in spec.users", p.User).
			WithHint("the pooler's role can read password hashes; give it another name"))
	}
	if p.Schema != model.LookupSchema {
		r.warn(r.at(poolerPath+".schema"), "will be in every dump, which an owner can then restore only with "+
			"--exclude-schema "+p.Schema+"; without this field, dumps have nothing of pgctl")
	}
	if len(spec.HBA) > 0 {
		r.warn(r.at("spec.patroni.pg_hba"), "must admit pooled connections from the cluster's hosts; "+
			"the pooler itself admits the clients in spec.allowedSourceRanges")
	}
	if len(spec.HBA) > 0 && len(spec.SourceRanges) == 0 {
		r.warn(r.at("spec.allowedSourceRanges"), "is empty, so the pooler rejects clients on other hosts")
	}
}

// unlessDefault returns the zero value in place of a default, which Encode then omits.
func unlessDefault[T comparable](value, byDefault T) (zero T) {
	if value == byDefault {
		return zero
	}
	return value
}

func encodePooler(e *encoder, c *model.Cluster) {
	p := c.Spec.Pooler
	if !p.Enabled() {
		return
	}

	e.set("spec.enableConnectionPooler", p.Primary)
	e.setOptional("spec.enableReplicaConnectionPooler", p.Replica)
	e.setOptional(poolerPath+".numberOfInstances", unlessDefault(p.Instances, defaultPooler.Instances))
	e.setOptional(poolerPath+".mode", unlessDefault(p.Mode, defaultPooler.Mode))
	e.setOptional(poolerPath+".user", unlessDefault(p.User, defaultPooler.User))
	e.setOptional(poolerPath+".schema", unlessDefault(p.Schema, defaultPooler.Schema))
	e.setOptional(poolerPath+".maxDBConnections", p.DeclaredLimit())
	e.setOptional(poolerPath+".resources.requests.cpu", formatCPU(p.Resources.CPURequest))
	e.setOptional(poolerPath+".resources.limits.cpu", formatCPU(p.Resources.CPULimit))
	e.setOptional(poolerPath+".resources.limits.memory", formatMemory(p.Resources.MemoryLimit))
}

func diffPooler(d *differ, old, new *model.Cluster) {
	from := old.Spec.Pooler
	to := new.Spec.Pooler
	toggle := func(path string, from, to bool) {
		effect := EffectEndpoints
		reason := "starts PgBouncer on a port of its own"
		if !to {
			effect = EffectDisconnect
			reason = "stops PgBouncer"
		}
		d.value(path, trueOrEmpty(from), trueOrEmpty(to), effect, reason)
	}
	toggle("spec.enableConnectionPooler", from.Primary, to.Primary)
	toggle("spec.enableReplicaConnectionPooler", from.Replica, to.Replica)

	if !to.Enabled() {
		return
	}
	if !from.Enabled() {
		from = defaultPooler
	}

	effect := EffectEndpoints
	if to.Instances < from.Instances {
		effect = EffectDisconnect
	}
	d.value(poolerPath+".numberOfInstances", strconv.Itoa(from.Instances), strconv.Itoa(to.Instances), effect,
		"changes the list of pooler addresses")

	value := func(name, from, to string) { d.value(poolerPath+"."+name, from, to, EffectEndpoints, "") }
	value("mode", string(from.Mode), string(to.Mode))
	value("user", from.User, to.User)
	value("schema", from.Schema, to.Schema)
	value("maxDBConnections", formatPoolLimit(from), formatPoolLimit(to))
	value("resources.requests.cpu", formatCPU(from.Resources.CPURequest), formatCPU(to.Resources.CPURequest))
	value("resources.limits.cpu", formatCPU(from.Resources.CPULimit), formatCPU(to.Resources.CPULimit))
	value("resources.limits.memory", formatMemory(from.Resources.MemoryLimit), formatMemory(to.Resources.MemoryLimit))
}

func formatPoolLimit(p model.Pooler) string {
	if p.DeclaredLimit() == 0 {
		return ""
	}
	return strconv.Itoa(p.DeclaredLimit())
}

func trueOrEmpty(set bool) string {
	if set {
		return "true"
	}
	return ""
}
