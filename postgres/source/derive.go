package source

import (
	"maps"
	"slices"
	"strconv"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// InitDBOptions returns what placement and the WAL settings must know about the data. initdb itself never runs.
func (s *Description) InitDBOptions() map[string]string {
	options := map[string]string{"wal-segsize": strconv.FormatInt(s.SegmentBytes>>20, 10)}
	for _, d := range s.Databases {
		if d.Collate != "C" && d.Collate != "POSIX" && options["locale"] == "" {
			options["locale"] = d.Collate
			options["encoding"] = d.Encoding
		}
	}
	return options
}

// Parameters returns the Settings that a manifest can have, and the sorted names of the others: those that pgctl
// manages, and those that may hold a secret.
func (s *Description) Parameters() (kept map[string]string, managed, secret []string) {
	kept = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(s.Settings)) {
		switch value := s.Settings[name]; {
		case config.Forbidden(name, value):
			managed = append(managed, name)
		case redact.Parameter(name, value) != value:
			secret = append(secret, name)
		default:
			kept[name] = value
		}
	}
	return kept, managed, secret
}

// Obstacles returns what keeps pgctl from taking over the data in any way.
func (s *Description) Obstacles() (obstacles []string) {
	if s.HasRole && !s.RoleIsUsable {
		obstacles = append(obstacles, "it has a role "+config.AgentRole+" that is not a superuser with LOGIN; rename it")
	}
	for _, d := range s.Databases {
		if d.Error != "" {
			obstacles = append(obstacles, "database "+d.Name+" cannot be examined: "+d.Error)
		}
	}
	return obstacles
}

// MissingOn returns what the databases need and a host lacks, such as "extension postgis" or "locale de_DE.UTF-8".
func (s *Description) MissingOn(h *model.Host) (missing []string) {
	for _, d := range s.Databases {
		for _, name := range h.MissingExtensions(s.Version/10000, d.Extensions) {
			missing = append(missing, "extension "+name)
		}
		for _, name := range d.locales() {
			if h.Locales != nil && !h.HasLocale(name) {
				missing = append(missing, "locale "+name)
			}
		}
	}
	return missing
}

// locales returns those of the C library that the database needs.
func (d *Database) locales() []string {
	locales := []string{d.Collate, d.CType}
	for _, c := range d.Collations {
		if c.Provider == "c" {
			locales = append(locales, c.Locale)
		}
	}
	return locales
}
