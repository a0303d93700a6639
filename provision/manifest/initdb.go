package manifest

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// initdbSection covers the options of initdb.
var initdbSection = section{
	fields: []field{
		{path: "spec.patroni.initdb", treatment: used, read: (*reader).initdb},
	},
	encode: encodeInitDB,
	diff:   diffInitDB,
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
		case c.name == "auth" || c.name == "auth-host" || c.name == "auth-local":
			r.warn(c, "has no effect: pg_hba.conf is generated; see spec.patroni.pg_hba")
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

func encodeInitDB(e *encoder, c *model.Cluster) {
	e.setOptional("spec.patroni.initdb", c.Spec.InitDB)
}

func diffInitDB(d *differ, old, new *model.Cluster) {
	d.entries("spec.patroni.initdb", old.Spec.InitDB, new.Spec.InitDB,
		fixedEffect(EffectRefused, "initdb options cannot be changed; create a new cluster and migrate the data"))
}
