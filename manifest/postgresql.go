package manifest

import (
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// postgresSection covers the PostgreSQL version and parameters.
var postgresSection = section{
	fields: []field{
		{path: "spec.postgresql", treatment: object},
		use("spec.postgresql.version", (*reader).version, scalar("Major version: "+strings.Join(versions, ", "))),
		use("spec.postgresql.parameters", (*reader).parameters, mapOf(scalar(""), "PostgreSQL configuration parameters")),
	},
	check:  (*reader).checkParameters,
	encode: encodePostgres,
	diff:   diffPostgres,
}

// versions lists the supported PostgreSQL major versions.
var versions = []string{"15", "16", "17", "18", "19"}

func (r *reader) version(p *element) {
	s, ok := r.scalar(p)
	if !ok {
		return
	}

	if i := slices.Index(versions, s); i >= 0 {
		r.cluster.Spec.Version = 15 + i
		return
	}
	// The plan decides whether the installation allows a newer one.
	if major, err := strconv.ParseUint(s, 10, 8); err == nil && major > config.NewestMajor {
		r.cluster.Spec.Version = int(major)
		r.warn(p, "PostgreSQL "+s+" has not been tested with this pgctl; failovers and backups may not work")
		return
	}

	e := model.Errorf(model.CodeInvalid, "PostgreSQL %s is not supported", truncate(s)).
		WithHint("supported versions: %s", strings.Join(versions, ", "))
	if major, _, minor := strings.Cut(s, "."); minor && slices.Contains(versions, major) {
		e = e.WithHint("specify only the major version, %q; the host's packages determine the minor version", major)
	}
	r.problem(p, e)
}

func (r *reader) defaultVersion() {
	if _, declared := r.lines["spec.postgresql.version"]; !declared && r.file.options.DefaultVersion != nil {
		r.cluster.Spec.Version = r.file.options.DefaultVersion(&r.cluster)
	}
}

func (r *reader) parameters(p *element) {
	for _, c := range r.mapping(p) {
		if isNull(c.node) {
			r.problem(c, model.Errorf(model.CodeInvalid, "has no value").
				WithHint(`use "" for an empty value, or remove the parameter`))
			continue
		}
		s, ok := r.scalar(c)
		if !ok || !r.matches(c, c.name, parameterNames) {
			continue
		}

		adjusted := config.Adjust(c.name, s)
		if adjusted.Warning != "" {
			r.warn(c, adjusted.Warning)
		}
		if adjusted.Drop {
			continue
		}

		if err := config.CheckValue(strings.ToLower(c.name), adjusted.Value); err != nil {
			r.problem(c, model.AsError(err))
			continue
		}
		put(&r.cluster.Spec.Parameters, c.name, adjusted.Value)
	}
}

// checkParameters runs Options.CheckParameters and adds line numbers to its errors.
func (r *reader) checkParameters() {
	c := &r.cluster.Spec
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

func encodePostgres(e *encoder, c *model.Cluster) {
	if c.Spec.Version != 0 {
		e.set("spec.postgresql.version", strconv.Itoa(c.Spec.Version))
	}
	e.setOptional("spec.postgresql.parameters", c.ExplicitParameters())
}

func diffPostgres(d *differ, old, new *model.Cluster) {
	from := old.Spec.Version
	to := new.Spec.Version
	change := EffectUpgrade
	reason := ""
	if to < from {
		change = EffectRefused
		reason = "major version downgrades are not possible; create a new cluster and migrate the data"
	}
	d.value("spec.postgresql.version", strconv.Itoa(from), strconv.Itoa(to), change, reason)

	effect := func(name, _, _ string) (Effect, string) {
		if d.restarts == nil || d.restarts(old.Spec.Version, name) {
			return EffectRestart, ""
		}
		return EffectReload, ""
	}
	d.entries("spec.postgresql.parameters", old.Spec.Parameters, new.Spec.Parameters, effect)
}
