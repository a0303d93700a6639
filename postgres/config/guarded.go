package config

import (
	"maps"
	"slices"
	"strings"
)

// HotStandbyLimits lists the parameters that must be at least as high on a hot standby as on its primary.
// They are raised on the standbys first and lowered on the primary first.
var HotStandbyLimits = []string{
	"max_connections", "max_worker_processes", "max_wal_senders",
	"max_prepared_transactions", LocksLimit,
}

// LocksLimit is the one of the HotStandbyLimits whose default is left to the server, and depends on its version.
const LocksLimit = "max_locks_per_transaction"

// Guarded maps each parameter that users may not set to the reason. GuardedReason also covers name prefixes.
var Guarded = map[string]string{
	"synchronous_standby_names":     "derived from the sync rule; set synchronous_node_count instead",
	"primary_conninfo":              "depends on the current primary",
	"primary_slot_name":             "depends on the current primary",
	"restore_command":               "standbys must restore only WAL of the cluster's timeline history",
	"archive_mode":                  "set spec.pgctl.backup instead",
	"archive_command":               "set spec.pgctl.backup or spec.pgctl.archiveCommand instead",
	"archive_library":               "set spec.pgctl.backup instead",
	"archive_cleanup_command":       "a standby must not remove WAL from the shared archive",
	"recovery_end_command":          "it would delay promotion",
	"recovery_min_apply_delay":      "delayed standbys cannot be promoted; set a delay in spec.pgctl.instances",
	"promote_trigger_file":          "promotion must go through a failover or switchover",
	"restart_after_crash":           "a crashed primary must confirm that it still holds the leader lock",
	"fsync":                         "acknowledged commits would be lost",
	"full_page_writes":              "a power loss would corrupt data",
	"data_sync_retry":               "retrying a failed fsync can lose data",
	"wal_log_hints":                 "required by pg_rewind",
	"hot_standby":                   "standbys are monitored through SQL sessions",
	"listen_addresses":              "use spec.pgctl.listenAddresses",
	"port":                          "use spec.pgctl.port",
	"unix_socket_directories":       "use spec.pgctl.socketDirectories",
	"update_process_title":          "process titles show the progress of recovery",
	"cluster_name":                  "set to the instance name",
	"data_directory":                "derived from the instance's incarnation",
	"config_file":                   "the file is generated",
	"hba_file":                      "the file is generated; use the manifest's pg_hba list",
	"ident_file":                    "the file is generated",
	"external_pid_file":             "the postmaster is located through its data directory",
	"allow_alter_system":            "ALTER SYSTEM could override managed parameters",
	"password_encryption":           "sessions authenticate with SCRAM",
	"db_user_namespace":             "it would rename pgctl's own roles",
	"wal_keep_size":                 "derived from max_wal_size",
	"idle_replication_slot_timeout": "slots must retain WAL for disconnected members",
	"sync_replication_slots":        "depends on the instance's role",
	"include":                       "included files could override managed parameters",
	"include_dir":                   "included files could override managed parameters",
	"include_if_exists":             "included files could override managed parameters",
	"synchronized_standby_slots":    "derived from the sync rule",
	"logging_collector":             "derived from log_destination",
	"log_directory":                 "the agent reads the PostgreSQL log from a fixed path",
	"log_filename":                  "the agent reads the PostgreSQL log from a fixed path",
	"log_rotation_age":              "the agent rotates the PostgreSQL log",
	"log_truncate_on_rotation":      "the agent rotates the PostgreSQL log",
	"lc_messages":                   "the agent parses English log messages",
}

var guardedPrefixes = map[string]string{
	"ssl":             "pgctl issues the certificates",
	"recovery_target": "point-in-time recovery creates a new cluster",
	"pgctl.":          "the prefix is reserved",
}

// tlsPolicy lists the exceptions to the prefix ssl. They do not affect members, which use TLS 1.3.
var tlsPolicy = []string{"ssl_min_protocol_version", "ssl_ciphers", "ssl_prefer_server_ciphers"}

// manifestOnly lists the parameters that users may set in the manifest but not with ALTER SYSTEM, because
// pgctl overrides or checks their values, or must change them across members in a certain order.
var manifestOnly = slices.Concat([]string{"log_destination", "max_slot_wal_keep_size"}, HotStandbyLimits, tlsPolicy,
	slices.Collect(maps.Keys(receiverSettings)))

// IsManaged reports whether a parameter (in lower case) must be kept out of postgresql.auto.conf.
func IsManaged(name string) bool {
	return slices.Contains(manifestOnly, name) || GuardedReason(name) != ""
}

// ManagedNames returns the names for which IsManaged is true, except those matched by prefix.
func ManagedNames() []string { return slices.Concat(manifestOnly, slices.Collect(maps.Keys(Guarded))) }

// GuardedReason returns why users may not set a parameter (in lower case), or "" if they may.
func GuardedReason(name string) string {
	if reason, ok := Guarded[name]; ok {
		return reason
	}
	if slices.Contains(tlsPolicy, name) {
		return ""
	}
	for prefix, reason := range guardedPrefixes {
		if strings.HasPrefix(name, prefix) {
			return reason
		}
	}
	return ""
}
