package config

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// dataParameters are those without which PostgreSQL cannot replay, read or keep some data. None can hold a secret.
var dataParameters = []string{
	"shared_preload_libraries", "dynamic_library_path", "extension_control_path", // for WAL records and access methods
	"track_commit_timestamp", // one start without it discards all commit timestamps
	"wal_level", "max_replication_slots", "max_active_replication_origins", "max_prepared_transactions",
	"max_locks_per_transaction", "max_stack_depth", "allow_in_place_tablespaces",
}

// originsMajor is the first major version in which max_replication_slots no longer limits replication origins.
const originsMajor = 18

// replayRoom is the least number of prepared transactions and replication origins that recovery has room for. The WAL
// may stem from a time when the limits were higher, and pg_control does not record the second.
const replayRoom = 1000

// DataParameters returns those of the user's parameters that a Sandbox takes, except for the settings of extensions,
// which may be secret.
func DataParameters(parameters map[string]string) map[string]string {
	data := map[string]string{}
	for name, value := range parameters {
		name = strings.ToLower(name)
		if slices.Contains(dataParameters, name) {
			data[name] = value
		}
	}
	return data
}

// Sandbox describes a server that pgctl starts for its own purposes: recovery, a drill, or pg_upgrade.
type Sandbox struct {
	Major      int
	Parameters map[string]string // of the cluster whose data it is
	// Replayed has the HotStandbyLimits in pg_control if the server replays WAL. Otherwise it is nil, and the server has
	// no more room than the cluster, so that a rehearsal fails where the cluster would.
	Replayed map[string]int
}

// Settings returns all that the data needs, together with NoWriters.
func (s Sandbox) Settings() map[string]string {
	values := DataParameters(s.Parameters)
	for name, value := range s.Parameters {
		name = strings.ToLower(name)
		if strings.Contains(name, ".") && GuardedReason(name) == "" {
			values[name] = value
		}
	}
	values["max_replication_slots"] = Value(values, "max_replication_slots")
	defaultOrigins(s.Major, values)

	if s.Replayed != nil {
		least := map[string]int{
			"max_prepared_transactions": max(s.Replayed["max_prepared_transactions"], replayRoom),
			"max_locks_per_transaction": s.Replayed["max_locks_per_transaction"],
			"max_replication_slots":     replayRoom,
		}
		if s.Major >= originsMajor {
			least["max_active_replication_origins"] = replayRoom
		}
		for name, n := range least {
			if declared, _ := Limit(values, name); max(declared, n) > 0 { // else the server's default applies
				values[name] = strconv.Itoa(max(declared, n))
			}
		}
	}

	maps.Copy(values, NoWriters(s.Major))
	return values
}

// NoWriters returns the settings with which a server changes no data by itself and is reached only through its socket.
// Single-user mode needs none of them.
func NoWriters(major int) map[string]string {
	values := map[string]string{
		"listen_addresses":                "",
		"autovacuum":                      "off",
		"max_logical_replication_workers": "0",
		"max_worker_processes":            "0", // libraries are still loaded; PostgreSQL logs that their workers find no room
	}
	if major >= 17 {
		values["event_triggers"] = "off" // a login would fire them
	}
	return values
}

// defaultOrigins gives subscriptions the room that they have in earlier versions, so that an upgrade keeps them.
func defaultOrigins(major int, values map[string]string) {
	if _, declared := values["max_active_replication_origins"]; !declared && major >= originsMajor {
		values["max_active_replication_origins"] = values["max_replication_slots"]
	}
}

// WithoutWorkers returns the user's parameters with no room for background workers. It does not modify parameters.
func WithoutWorkers(parameters map[string]string) map[string]string {
	rest := map[string]string{"max_worker_processes": "0"}
	for name, value := range parameters {
		// pg_cron would refuse any number of jobs, since it must be below max_worker_processes.
		if !strings.EqualFold(name, "max_worker_processes") && !strings.EqualFold(name, "cron.max_running_jobs") {
			rest[name] = value
		}
	}
	return rest
}

var unescaper = strings.NewReplacer(`\\`, `\`, `''`, `'`, `\n`, "\n", `\r`, "\r", `\t`, "\t")

// ParseLines returns the settings in those lines of a postgresql.conf that Line could have written.
func ParseLines(conf string) map[string]string {
	values := map[string]string{}
	for line := range strings.Lines(conf) {
		name, quoted, _ := strings.Cut(line, " = '")
		value := unescaper.Replace(strings.TrimSuffix(quoted, "'\n"))
		if name != "" && !strings.ContainsAny(name, "# \t") && Line(name, value) == line {
			values[name] = value
		}
	}
	return values
}
