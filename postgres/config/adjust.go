package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The spellings of a Boolean that manifests use.
var (
	onValues  = []string{"on", "true", "yes", "1"}
	offValues = []string{"off", "false", "no", "0"}
)

// IsOn reports whether the value of a Boolean parameter is one of the usual spellings of true.
func IsOn(value string) bool {
	return slices.Contains(onValues, strings.ToLower(strings.TrimSpace(value)))
}

// IsOff is like IsOn for false.
func IsOff(value string) bool {
	return slices.Contains(offValues, strings.ToLower(strings.TrimSpace(value)))
}

// redundant lists, for Guarded parameters, the values that ask for what pgctl does anyway.
var redundant = map[string][]string{
	"password_encryption":           {"scram-sha-256"},
	"ssl":                           onValues,
	"fsync":                         onValues,
	"full_page_writes":              onValues,
	"wal_log_hints":                 onValues,
	"hot_standby":                   onValues,
	"update_process_title":          onValues,
	"data_sync_retry":               offValues,
	"restart_after_crash":           offValues,
	"db_user_namespace":             offValues,
	"allow_alter_system":            offValues,
	"lc_messages":                   {"c"},
	"recovery_target_timeline":      {"latest"},
	"recovery_min_apply_delay":      {"0"},
	"idle_replication_slot_timeout": {"0"},
	"archive_command":               {"", "true", "/bin/true", "/usr/bin/true", ":"},
	"archive_library":               {""},
	"archive_cleanup_command":       {""},
	"recovery_end_command":          {""},
	"restore_command":               {""},
}

// ignorable lists the Guarded parameters for which pgctl's own value costs no data, access or safety.
var ignorable = []string{
	"password_encryption", "wal_log_hints", "hot_standby", "update_process_title", "restart_after_crash",
	"full_page_writes", "lc_messages", "archive_mode", "wal_keep_size",
	"sync_replication_slots", "allow_alter_system", "listen_addresses", "port", "unix_socket_directories",
	"cluster_name", "external_pid_file", "logging_collector", "log_directory", "log_filename", "log_rotation_age",
	"log_truncate_on_rotation",
}

// removed maps parameters that older manifests still set to the PostgreSQL version that removed them.
var removed = map[string]int{
	"wal_keep_segments":                 13,
	"operator_precedence_warning":       14,
	"vacuum_cleanup_index_scale_factor": 14,
	"stats_temp_directory":              15,
}

// Adjustment is how a user parameter is taken.
type Adjustment struct {
	Drop    bool   // the parameter is left out
	Value   string // the value to use otherwise
	Warning string // empty if the user gets what they asked for
}

// Adjust makes a user parameter acceptable where that does no harm: it drops parameters that pgctl's own settings can
// stand in for, and raises limits that leave pgctl no room. Anything else is returned unchanged, to be validated.
func Adjust(name, value string) Adjustment {
	name = strings.ToLower(name)
	plain := strings.ToLower(strings.TrimSpace(value))
	n, err := strconv.ParseInt(plain, 0, 64)
	minimum, limited := minimums[name]

	switch {
	case slices.Contains(redundant[name], plain):
		return Adjustment{Drop: true}
	case slices.Contains(ignorable, name):
		return Adjustment{Drop: true, Warning: "has no effect: managed by pgctl: " + GuardedReason(name)}
	case removed[name] != 0:
		return Adjustment{Drop: true, Warning: fmt.Sprintf("has no effect: PostgreSQL %d removed it", removed[name])}
	case limited && err == nil && n >= 0 && n < minimum:
		return Adjustment{
			Value:   strconv.FormatInt(minimum, 10),
			Warning: fmt.Sprintf("is raised from %d to %d, which leaves room for pgctl and the standbys", n, minimum),
		}
	}
	return Adjustment{Value: value}
}
