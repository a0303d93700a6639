package placement

import (
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/hba"
)

// RequirementKind tells what a Requirement names.
type RequirementKind string

// Kinds of requirements.
const (
	Locale    RequirementKind = "locale"  // of the C library
	Library   RequirementKind = "library" // in PostgreSQL's $libdir
	Extension RequirementKind = "extension"
	Support   RequirementKind = "PostgreSQL's support for" // an option of the build; only PAM
)

// Requirement is something that a spec needs on every host of the cluster.
type Requirement struct {
	Kind  RequirementKind
	Name  string
	Field string // path of the manifest field that names it
}

// Requirements returns the locales, libraries, extensions and build options that spec needs. It omits libraries outside
// $libdir, which are not in a host's inventory.
func Requirements(spec model.ClusterSpec) []Requirement {
	var all []Requirement
	for _, option := range slices.Sorted(maps.Keys(spec.InitDB)) {
		if option == "locale" || strings.HasPrefix(option, "lc-") {
			all = append(all, Requirement{Locale, spec.InitDB[option], "spec.patroni.initdb." + option})
		}
	}

	searchesElsewhere := slices.ContainsFunc(slices.Collect(maps.Keys(spec.Parameters)), func(name string) bool {
		return strings.EqualFold(name, "dynamic_library_path") && spec.Parameters[name] != "$libdir"
	})
	parameters := spec.SessionDefaults()
	parameters["spec.postgresql.parameters"] = spec.Parameters
	for _, field := range slices.Sorted(maps.Keys(parameters)) {
		all = append(all, parameterRequirements(field, parameters[field], searchesElsewhere)...)
	}

	extensions := map[string]map[string]string{} // by field
	for name, database := range spec.PreparedDatabases {
		extensions["spec.preparedDatabases."+name] = database.Extensions
	}
	for name, options := range spec.DatabaseOptions {
		extensions[model.DatabaseOptionsField+"."+name] = options.Extensions
	}
	for _, field := range slices.Sorted(maps.Keys(extensions)) {
		for _, name := range slices.Sorted(maps.Keys(extensions[field])) {
			all = append(all, Requirement{Extension, name, field + ".extensions." + name})
		}
	}

	for _, name := range slices.Sorted(maps.Keys(spec.Slots)) {
		if slot := spec.Slots[name]; slot.Logical() && !searchesElsewhere {
			all = append(all, Requirement{Library, slot.Plugin, "spec.patroni.slots." + name + ".plugin"})
		}
	}

	if slices.ContainsFunc(spec.UserHBA(), usesPAM) {
		all = append(all, Requirement{Support, "PAM", "spec.patroni.pg_hba"})
	}
	return all
}

// IsLocaleParameter reports whether a parameter names a locale, which Requirements asks of the cluster's hosts.
func IsLocaleParameter(name string) bool {
	return slices.Contains([]string{"lc_monetary", "lc_numeric", "lc_time"}, strings.ToLower(name))
}

func parameterRequirements(parent string, parameters map[string]string, searchesElsewhere bool) (all []Requirement) {
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		value := parameters[name]
		field := parent + "." + name
		switch lower := strings.ToLower(name); {
		case IsLocaleParameter(name):
			if value != "" {
				all = append(all, Requirement{Locale, value, field})
			}
		case lower == "shared_preload_libraries", lower == "session_preload_libraries":
			for library := range strings.SplitSeq(value, ",") {
				library, inLibdir := strings.CutPrefix(strings.Trim(strings.TrimSpace(library), `"`), "$libdir/")
				if library != "" && !strings.Contains(library, "/") && (inLibdir || !searchesElsewhere) {
					all = append(all, Requirement{Library, strings.TrimSuffix(library, ".so"), field})
				}
			}
		}
	}
	return all
}

// Installed returns the libraries or extensions of an installation, whichever r is about. It is nil if unknown.
func (r Requirement) Installed(postgres model.PostgresVersion) []string {
	if r.Kind == Extension {
		return postgres.Extensions
	}
	return postgres.Libraries
}

func usesPAM(hbaLine string) bool {
	rule, err := hba.Parse(hbaLine)
	return err == nil && rule.Method == "pam"
}

// Unmet returns the requirements of spec that host is known to lack. A host without an inventory lacks nothing.
func Unmet(spec model.ClusterSpec, host *model.Host) []Requirement {
	postgres, _ := host.Installation(spec.Version)
	return slices.DeleteFunc(Requirements(spec), func(r Requirement) bool {
		if r.Kind == Support {
			return !postgres.LacksPAM
		}
		if r.Kind == Locale {
			return host.Locales == nil || host.HasLocale(r.Name)
		}
		return r.Installed(postgres) == nil || slices.Contains(r.Installed(postgres), r.Name)
	})
}
