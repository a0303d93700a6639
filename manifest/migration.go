package manifest

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

const upgradeMethodPath = "spec.pgctl.upgrade.method"

// migrationSection covers logical imports and online upgrades. model.Cluster.CheckMigration restricts their changes.
var migrationSection = section{
	fields: []field{
		{path: model.ImportField, treatment: object},
		bind(model.ImportField+".host", func(s *spec) *string { return &s.Import.Hosts }, (*reader).standbyText,
			scalar("Server to copy and follow by logical replication, or a comma-separated list with one primary")).
			causes(EffectNone, ""),
		bind(model.ImportField+".port", func(s *spec) *string { return &s.Import.Ports }, (*reader).standbyText,
			scalar("Its port, or one for each host")).causes(EffectNone, ""),
		bind(model.ImportField+".databases", func(s *spec) *[]string { return &s.Import.Databases }, (*reader).texts,
			listOf(text(""), "Databases to import; by default all")).causes(EffectNone, ""),
		bind(model.ImportField+".skipExtensions", func(s *spec) *[]string { return &s.Import.SkipExtensions },
			(*reader).texts, listOf(text(""), "Extensions to leave out")).causes(EffectNone, "applies to the next copy"),
		{path: "spec.pgctl.upgrade", treatment: object},
		bindAs(upgradeMethodPath, func(s *spec) *bool { return &s.OnlineUpgrade }, (*reader).upgradeMethod,
			formatUpgradeMethod,
			text("How the cluster gets a higher major version", "pg_upgrade", "logical")).causes(EffectNone, ""),
	},
	check: (*reader).checkMigration,
}

func (r *reader) texts(p *element, into *[]string) {
	for _, c := range r.list(p) {
		s, ok := r.text(c)
		switch {
		case !ok:
		case s == "" || len(s) > 63 || slices.Contains(*into, s):
			r.invalid(c, "must be a distinct name of 1 to 63 bytes")
		default:
			*into = append(*into, s)
		}
	}
}

func (r *reader) upgradeMethod(p *element, online *bool) {
	s, ok := r.text(p)
	*online = s == "logical"
	if ok && !*online && s != "pg_upgrade" {
		r.invalid(p, "must be pg_upgrade or logical")
	}
}

func formatUpgradeMethod(online bool) string {
	if online {
		return "logical"
	}
	return "" // the default
}

func (r *reader) checkMigration() {
	s := &r.cluster.Spec
	if _, present := r.lines[model.ImportField]; present {
		_, err := s.Import.Source().Addresses()
		if e, ok := errors.AsType[*model.Error](err); ok {
			r.invalid(r.at(model.ImportField+"."+strings.TrimPrefix(e.Field, "spec.standby.standby_")), "%s", e.Message)
		}
	}

	isLevel := func(name string) bool { return strings.EqualFold(name, "wal_level") }
	switch {
	case !s.OnlineUpgrade || config.LogicalDecodingEnabled(s.Parameters):
	case slices.ContainsFunc(slices.Collect(maps.Keys(s.Parameters)), isLevel):
		r.invalid(r.at(upgradeMethodPath), "logical needs wal_level: logical in spec.postgresql.parameters")
	default:
		put(&s.Parameters, "wal_level", "logical")
	}
}
