package model

import (
	"path"
	"slices"
	"strings"
)

// ExtensionWorkers tells whether preloaded libraries may start background workers, such as the launcher of pg_cron.
type ExtensionWorkers string

// Values of ExtensionWorkers. A plan turns WorkersRunning into the empty value, so that a spec which is derived from a
// stored one never carries the permission over to a copy.
const (
	WorkersRunning ExtensionWorkers = "running"
	WorkersStopped ExtensionWorkers = "stopped"
)

// ExtensionWorkersField is the manifest field of ClusterSpec.ExtensionWorkers.
const ExtensionWorkersField = "spec.pgctl.extensionWorkers"

// passiveLibraries are known to start no worker that changes data or reaches another system.
var passiveLibraries = []string{
	"auth_delay", "auto_explain", "passwordcheck", "pg_hint_plan", "pg_prewarm", "pg_stat_kcache", "pg_stat_statements",
	"pgaudit", "pgextwlist", "plpgsql", "set_user", "vector",
}

// WorkerLibraries returns the libraries in shared_preload_libraries that may have background workers: all but those
// that are known not to.
func (s ClusterSpec) WorkerLibraries() (libraries []string) {
	for name, value := range s.Parameters {
		if !strings.EqualFold(name, "shared_preload_libraries") {
			continue
		}
		for entry := range strings.SplitSeq(value, ",") {
			entry = strings.Trim(strings.TrimSpace(entry), `"`)
			library := strings.TrimSuffix(path.Base(entry), ".so")
			if entry != "" && !slices.Contains(passiveLibraries, library) {
				libraries = append(libraries, library)
			}
		}
	}

	slices.Sort(libraries)
	return slices.Compact(libraries)
}

// StoppedLibraries returns the libraries whose workers must not run. If there are any, the instances have no background
// workers at all, since PostgreSQL has no switch for those of one library.
func (s ClusterSpec) StoppedLibraries() []string {
	if s.ExtensionWorkers != WorkersStopped {
		return nil
	}
	return s.WorkerLibraries()
}
