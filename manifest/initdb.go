package manifest

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// initdbSection covers the options of initdb.
var initdbSection = section{
	fields: []field{
		bind("spec.patroni.initdb", func(s *spec) *map[string]string { return &s.InitDB },
			(*reader).initdb, mapOf(scalar(""), "Options of initdb, without leading dashes; immutable")).
			causes(EffectRefused, "initdb options cannot be changed; create a new cluster and migrate the data"),
	},
}

// initdbOptions lists the initdb options that a manifest may set. pgctl controls the rest, such as paths,
// authentication and syncing.
var initdbOptions = []string{
	"builtin-locale", "encoding", "icu-locale", "icu-rules", "lc-collate", "lc-ctype", "lc-monetary",
	"lc-numeric", "lc-time", "locale", "locale-provider", "text-search-config", "wal-segsize",
}

// ignoredInitdbOptions has the options that make no difference to the data, with what applies instead.
var ignoredInitdbOptions = map[string]string{
	"auth":               generatedHBA,
	"auth-host":          generatedHBA,
	"auth-local":         generatedHBA,
	"set":                "declare the parameter in spec.postgresql.parameters",
	"lc-messages":        "pgctl reads messages in English",
	"debug":              ownInitdb,
	"no-clean":           ownInitdb,
	"no-instructions":    ownInitdb,
	"no-sync":            ownInitdb,
	"sync-method":        ownInitdb,
	"allow-group-access": "pgctl sets the permissions of the data directory",
}

const (
	generatedHBA = "pg_hba.conf is generated; see spec.patroni.pg_hba"
	ownInitdb    = "pgctl decides how initdb runs"
)

func (r *reader) initdb(p *element, into *map[string]string) {
	for _, c := range r.mapping(p) {
		s, ok := r.scalar(c)
		switch {
		case !ok:
		case c.name == "data-checksums":
			if !slices.Contains([]string{"true", "on", ""}, strings.ToLower(s)) {
				r.problem(c, model.Errorf(model.CodeRefused, "cannot be disabled").
					WithHint("pgctl always enables data checksums; remove the option"))
			}
		case ignoredInitdbOptions[c.name] != "":
			r.warn(c, "has no effect: "+ignoredInitdbOptions[c.name])
		case c.name == "username" && s == config.DefaultSuperuser:
		case slices.Contains(initdbOptions, c.name) && s != "":
			put(into, c.name, s)
		case s == "":
			r.invalid(c, "needs a value")
		default:
			e := model.Errorf(model.CodeRefused, "is not a supported initdb option").
				WithHint("supported options: data-checksums, %s", strings.Join(initdbOptions, ", "))
			r.problem(c, suggest(e, c.name, initdbOptions))
		}
	}
}
