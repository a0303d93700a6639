package imports

import (
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/postgres/compare"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/logical"
)

// destination is where a logical import goes.
type destination struct {
	installation
	major   int
	hosts   []model.Host
	skipped []string // extensions
}

// hostWithout returns a host that lacks the library or locale that a parameter names, or "".
func (d destination) hostWithout(name, value string) string {
	spec := model.ClusterSpec{Version: d.major, Parameters: map[string]string{name: value}}
	for _, h := range d.hosts {
		if len(placement.Unmet(spec, &h)) > 0 {
			return h.Name
		}
	}
	return ""
}

// carrySettings returns the parameters with which the cluster behaves like the source, and names all that stay behind.
func (f *findings) carrySettings(source compare.Settings, to destination) map[string]string {
	if !source.Complete {
		f.warn("only a superuser can list custom parameters, so any of the server are neither copied nor compared")
	}
	parameters, lostLibraries := f.carryLibraries(source, to)

	var tuning []string
	for _, s := range source.Sorted() {
		switch {
		case s.Name == config.OutputPlugins && !s.Default && !s.Unknown: // any manifest may have it
			parameters[s.Name] = s.Value
		case s.Class == compare.Local, s.ListsLibraries() && !s.Unknown:
		case s.Class == compare.Tuning && !isNeededLimit(s):
			if !s.Default && !s.Unknown && !compare.SameValue(s.Name, s.Value, config.Value(nil, s.Name)) {
				tuning = append(tuning, s.Name)
			}
		case isImplied(s):
		default:
			if reason := to.objection(s, lostLibraries); reason != "" {
				f.warn("parameter %s is not copied: %s", s.Name, reason)
			} else {
				parameters[s.Name] = s.Value
			}
		}
	}

	tuning = slices.DeleteFunc(tuning, func(name string) bool { return name == "wal_level" }) // see addReplication
	if len(tuning) > 0 {
		f.warn("these parameters for tuning and logging are not copied: %s", strings.Join(tuning, ", "))
	}
	if cron := source.ByName["cron.use_background_workers"]; cron.Value == "off" && !cron.BelongsTo(lostLibraries) {
		f.warn("the jobs of pg_cron log in without a password, which fails by default; set %s to on, "+
			"or the cutover will wait", cron.Name)
	}
	return parameters
}

// isNeededLimit reports whether s gives room that the schema or the workers of libraries may depend on.
func isNeededLimit(s compare.Setting) bool {
	own, _ := config.Limit(nil, s.Name)
	n, _ := strconv.Atoi(s.Value)
	return (s.Name == config.LocksLimit || s.Name == "max_worker_processes") && n > own
}

// isImplied reports whether the cluster gets the value without being told.
func isImplied(s compare.Setting) bool {
	if own := config.Value(nil, s.Name); own != "" {
		return !s.Unknown && compare.SameValue(s.Name, s.Value, own)
	}
	return !s.Unknown && s.Default
}

// objection returns why the manifest cannot have a setting, or "".
func (d destination) objection(s compare.Setting, lostLibraries []string) string {
	switch {
	case s.Unknown:
		return "a default of the role or database hides the server's value"
	case s.BelongsTo(lostLibraries):
		return "its library is not preloaded"
	case redact.Parameter(s.Name, s.Value) != s.Value:
		return "it may hold a secret; add it to the manifest if it is needed"
	case config.Forbidden(s.Name, s.Value), !strings.Contains(s.Name, ".") && !slices.Contains(d.Parameters, s.Name):
		return "a manifest for PostgreSQL " + strconv.Itoa(d.major) + " cannot set it"
	}

	if host := d.hostWithout(s.Name, s.Value); host != "" {
		return "locale " + s.Value + " is not installed on " + host
	}
	return ""
}

// carryLibraries returns the parameters that preload those libraries of the source that the hosts have, and the others.
func (f *findings) carryLibraries(source compare.Settings, to destination) (lists map[string]string, lost []string) {
	all := source.Sorted()
	if _, visible := source.ByName[compare.SharedLibraries]; !visible {
		f.warn("without pg_read_all_settings, preloaded libraries are only inferred from the parameters that the role sees")
		all = append(all, inferLibraries(all))
	}

	lists = map[string]string{}
	for _, s := range all {
		if !s.ListsLibraries() || s.Default || s.Unknown {
			continue
		}

		var kept []string
		for _, library := range s.Libraries() {
			if reason := to.libraryObjection(s.Name, library); reason != "" {
				f.warn("library %s of %s is not preloaded: %s", library, s.Name, reason)
				lost = append(lost, library)
			} else {
				kept = append(kept, library)
			}
		}
		if len(kept) > 0 {
			lists[s.Name] = strings.Join(kept, ",")
		}
	}
	return lists, lost
}

// libraryObjection returns why the manifest cannot have a library in a list, or "".
func (d destination) libraryObjection(list, library string) string {
	if logical.IsLibraryOf(library, d.skipped) {
		return "its extension is left out"
	}
	if list == "local_preload_libraries" { // if one were missing, every login would fail
		return "pgctl cannot tell whether the hosts have it in $libdir/plugins"
	}
	if host := d.hostWithout(list, library); host != "" {
		return "it is not installed for PostgreSQL " + strconv.Itoa(d.major) + " on " + host
	}
	return ""
}

// inferLibraries takes the prefixes of sorted settings for the libraries that have defined them.
func inferLibraries(sorted []compare.Setting) compare.Setting {
	var prefixes []string
	for _, s := range sorted {
		if prefix, _, qualified := strings.Cut(s.Name, "."); qualified {
			prefixes = append(prefixes, prefix)
		}
	}
	return compare.Setting{Name: compare.SharedLibraries, Value: strings.Join(slices.Compact(prefixes), ",")}
}
