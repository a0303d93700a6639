package manifest

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/node/model"
	"go.yaml.in/yaml/v3"
)

// versions lists the supported PostgreSQL major versions.
var versions = []string{"15", "16", "17", "18"}

// maxMetadata limits the labels, and separately the annotations, in bytes. Both are stored in the replicated
// state.
const maxMetadata = 64 << 10

func (r *reader) name(p *element) {
	if s, ok := r.text(p); ok && r.matches(p, s, clusterNames) {
		r.cluster.Name = s
	}
}

func (r *reader) namespace(p *element) {
	if s, ok := r.text(p); ok && r.matches(p, s, dnsLabels) {
		r.cluster.Namespace = s
	}
}

func (r *reader) team(p *element) {
	if s, ok := r.scalar(p); ok && r.matches(p, s, plainNames) {
		r.cluster.Team = s
	}
}

func (r *reader) labels(p *element) { r.cluster.Labels = r.metadata(p) }

// lastApplied is the annotation in which kubectl stores a copy of the manifest. It is dropped.
const lastApplied = "kubectl.kubernetes.io/last-applied-configuration"

func (r *reader) annotations(p *element) {
	m := r.metadata(p)
	delete(m, lastApplied)
	if len(m) > 0 {
		r.cluster.Annotations = m
	}
}

// metadata reads labels or annotations. Values may span several lines.
func (r *reader) metadata(p *element) map[string]string {
	size := 0
	var m map[string]string
	for _, c := range r.mapping(p) {
		if c.node.Kind != yaml.ScalarNode || isNull(c.node) || c.node.ShortTag() == "!!binary" {
			r.wrongType(c, "a string or a number")
			continue
		}
		if c.name == "" || strings.ContainsFunc(c.name, isControl) || strings.ContainsRune(c.node.Value, 0) {
			r.invalid(c, "must have a non-empty name and no control characters")
			continue
		}
		if c.name != lastApplied {
			size += len(c.name) + len(c.node.Value)
		}
		put(&m, c.name, c.node.Value)
	}
	if size > maxMetadata {
		r.invalid(p, "totals %d bytes; the maximum is %d", size, maxMetadata)
	}
	return m
}

// put sets a map entry, allocating the map if needed, so that maps without entries stay nil.
func put[V any](m *map[string]V, key string, value V) {
	if *m == nil {
		*m = map[string]V{}
	}
	(*m)[key] = value
}

func (r *reader) instances(p *element) {
	if n, ok := r.integer(p, 0, 9); ok {
		r.cluster.Spec.Instances = int(n)
	}
}

func (r *reader) version(p *element) {
	s, ok := r.scalar(p)
	if !ok {
		return
	}
	if i := slices.Index(versions, s); i >= 0 {
		r.cluster.Spec.Version = 15 + i
		return
	}
	e := model.Errorf(model.CodeInvalid, "PostgreSQL %s is not supported", truncate(s)).
		WithHint("supported versions: %s", strings.Join(versions, ", "))
	if major, _, minor := strings.Cut(s, "."); minor && slices.Contains(versions, major) {
		e = e.WithHint("specify only the major version, %q; the host's packages determine the minor version", major)
	}
	r.problem(p, e)
}

func (r *reader) parameters(p *element) {
	for _, c := range r.mapping(p) {
		if isNull(c.node) {
			r.problem(c, model.Errorf(model.CodeInvalid, "has no value").WithHint(`use "" for an empty value, or remove the parameter`))
			continue
		}
		if s, ok := r.scalar(c); ok && r.matches(c, c.name, parameterNames) {
			put(&r.cluster.Spec.Parameters, c.name, s)
		}
	}
}

// initdbOptions lists the initdb options that a manifest may set. pgctl controls the rest, such as paths,
// authentication and syncing.
var initdbOptions = []string{
	"builtin-locale", "encoding", "icu-locale", "icu-rules", "lc-collate", "lc-ctype", "lc-monetary",
	"lc-numeric", "lc-time", "locale", "locale-provider", "text-search-config", "wal-segsize",
}

func (r *reader) initdb(p *element) {
	for _, c := range r.mapping(p) {
		s, ok := r.scalar(c)
		switch {
		case !ok:
		case c.name == "data-checksums":
			if !slices.Contains([]string{"true", "on", ""}, strings.ToLower(s)) {
				r.problem(c, model.Errorf(model.CodeRefused, "cannot be disabled").
					WithHint("pgctl always enables data checksums; remove the option"))
			}
		case slices.Contains(initdbOptions, c.name) && s != "":
			put(&r.cluster.Spec.InitDB, c.name, s)
		case s == "":
			r.invalid(c, "needs a value")
		default:
			e := model.Errorf(model.CodeRefused, "is not a supported initdb option").
				WithHint("supported options: data-checksums, %s", strings.Join(initdbOptions, ", "))
			if suggestion := nearest(c.name, initdbOptions); suggestion != "" {
				e = e.WithHint("did you mean %s?", suggestion)
			}
			r.problem(c, e)
		}
	}
}

func (r *reader) maximumLag(p *element) {
	if n, ok := r.integer(p, 0, 1<<50); ok {
		r.cluster.Spec.Durability.MaximumLag = n
	}
}

func (r *reader) volumeSize(p *element) {
	s, ok := r.scalar(p)
	if !ok {
		return
	}
	if _, ok := parseSize(s); !ok {
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a size", truncate(s)).
			WithHint("use a value such as 10Gi or 500M"))
		return
	}
	r.cluster.Spec.VolumeSize = s
}

func (r *reader) storageClass(p *element) {
	s, ok := r.scalar(p)
	if ok && !model.PoolPattern.MatchString(s) {
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a valid storage pool name", truncate(s)).WithHint("use 1 to 63 lower-case letters, digits, dots and dashes"))
		return
	}
	r.cluster.Spec.Pool = s
}

// userFlags lists the supported role attributes. Each can be negated with the prefix NO.
var userFlags = []string{"SUPERUSER", "INHERIT", "LOGIN", "CREATEROLE", "CREATEDB", "REPLICATION", "BYPASSRLS"}

func (r *reader) users(p *element) {
	for _, c := range r.mapping(p) {
		if r.matches(c, c.name, roleNames) {
			r.rejectReserved(c, reservedRole(c.name))
		}
		var flags []string
		if !isNull(c.node) {
			flags = r.flags(c)
		}
		put(&r.cluster.Spec.Users, c.name, flags)
	}
}

// flags reads the attributes of one role and normalizes them: upper case, sorted, without duplicates.
func (r *reader) flags(p *element) []string {
	all := slices.Clone(userFlags)
	for _, f := range userFlags {
		all = append(all, "NO"+f)
	}
	var flags []string
	for _, c := range r.list(p) {
		s, ok := r.text(c)
		flag := strings.ToUpper(s)
		switch {
		case !ok || slices.Contains(flags, flag):
		case !slices.Contains(all, flag):
			e := model.Errorf(model.CodeInvalid, "%q is not a role attribute", truncate(s)).
				WithHint("valid attributes: %s, each optionally prefixed with NO", strings.Join(userFlags, ", "))
			if suggestion := nearest(s, all); suggestion != "" {
				e = e.WithHint("did you mean %s?", suggestion)
			}
			r.problem(c, e)
		case slices.Contains(flags, "NO"+flag) || slices.Contains(flags, strings.TrimPrefix(flag, "NO")):
			r.invalid(c, "%s conflicts with another attribute of this role", flag)
		default:
			flags = append(flags, flag)
		}
	}
	slices.Sort(flags)
	return flags
}

func (r *reader) databases(p *element) {
	for _, c := range r.mapping(p) {
		if r.matches(c, c.name, databaseNames) {
			r.rejectReserved(c, reservedDatabase(c.name))
		}
		owner, ok := r.text(c)
		if ok && owner == "" {
			r.invalid(c, "needs an owner from spec.users")
		} else if ok {
			put(&r.cluster.Spec.Databases, c.name, owner)
		}
	}
}

func (r *reader) rejectReserved(p *element, reason string) {
	if reason != "" {
		r.problem(p, model.Errorf(model.CodeRefused, "%q is reserved", truncate(p.name)).WithHint("%s", reason))
	}
}

func (r *reader) allowedSources(p *element) {
	for _, c := range r.list(p) {
		s, ok := r.text(c)
		if !ok {
			continue
		}
		prefix, err := netip.ParsePrefix(s)
		if err != nil {
			e := model.Errorf(model.CodeInvalid, "%q is not a network", truncate(s)).
				WithHint("use CIDR notation, such as 10.1.0.0/16 or fd00::/8")
			if addr, err := netip.ParseAddr(s); err == nil && addr.Zone() == "" {
				e = e.WithHint("use %s for a single address", netip.PrefixFrom(addr, addr.BitLen()))
			}
			r.problem(c, e)
			continue
		}
		if masked := prefix.Masked(); masked != prefix {
			r.warn(c, "has host bits set and is treated as "+masked.String())
		}
		network := prefix.Masked().String()
		if sources := &r.cluster.Spec.AllowedSources; !slices.Contains(*sources, network) {
			*sources = append(*sources, network)
		}
	}
}

// env refuses the Spilo variables that configure archiving, backups or cloning. Other variables only cause a
// warning.
func (r *reader) env(p *element) {
	for _, c := range r.list(p) {
		at, name := c, ""
		if c.node.Kind == yaml.MappingNode {
			for _, v := range r.mapping(c) {
				if v.name == "name" && v.node.Kind == yaml.ScalarNode {
					at, name = v, v.node.Value
				}
			}
		}
		for _, prefix := range []string{"WAL", "AWS_", "USE_WALG", "BACKUP_", "CLONE_", "STANDBY_"} {
			if strings.HasPrefix(name, prefix) {
				r.problem(at, model.Errorf(model.CodeRefused, "%s is not supported yet", truncate(name)).
					WithHint("pgctl would not set up archiving or backups from it; remove the variable to continue"))
				break
			}
		}
	}
	r.warn(p, "has no effect: pgctl does not use Spilo")
}

func (r *reader) dataCenters(p *element) {
	for _, c := range r.list(p) {
		if s, ok := r.text(c); ok && r.matches(c, s, plainNames) {
			list := &r.cluster.Spec.Placement.DataCenters
			*list = append(*list, s)
		}
	}
}

func (r *reader) hostLabels(p *element) {
	for _, c := range r.mapping(p) {
		if s, ok := r.scalar(c); ok && r.matches(c, c.name, labelNames) {
			put(&r.cluster.Spec.Placement.HostLabels, c.name, s)
		}
	}
}

func (r *reader) archiveDir(p *element) {
	if s, ok := r.text(p); ok && r.matches(p, s, dirNames) {
		r.cluster.Spec.Archive.Dir = s
	}
}

func (r *reader) synchronousMode(p *element)   { set(&r.patroni.sync, p, r.boolean) }
func (r *reader) synchronousStrict(p *element) { set(&r.patroni.strict, p, r.boolean) }
func (r *reader) synchronousCount(p *element)  { set(&r.patroni.nodes, p, r.standbyCount) }
func (r *reader) syncNodes(p *element)         { set(&r.pgctl.nodes, p, r.standbyCount) }
func (r *reader) strict(p *element)            { set(&r.pgctl.strict, p, r.boolean) }
func (r *reader) acrossDataCenters(p *element) { set(&r.pgctl.across, p, r.boolean) }
func (r *reader) readFencing(p *element)       { set(&r.pgctl.fencing, p, r.boolean) }
func (r *reader) mode(p *element)              { set(&r.pgctl.mode, p, r.modeName) }

func set[V any](to **V, p *element, read func(*element) (V, bool)) {
	if v, ok := read(p); ok {
		*to = &v
	}
}

func (r *reader) standbyCount(p *element) (int, bool) {
	n, ok := r.integer(p, 1, 8)
	return int(n), ok
}

var modes = map[string]model.Mode{string(model.Quorum): model.Quorum, string(model.Lease): model.Lease}

func (r *reader) modeName(p *element) (model.Mode, bool) {
	s, ok := r.text(p)
	if !ok {
		return "", false
	}
	mode, known := modes[s]
	if !known {
		r.invalid(p, "must be %s, not %q", strings.Join(slices.Sorted(maps.Keys(modes)), " or "), truncate(s))
	}
	return mode, known
}
