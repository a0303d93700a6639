package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// DefaultMaxSlots is max_replication_slots unless the spec sets it.
const DefaultMaxSlots = 20

// The range of tested PostgreSQL major versions. Older ones are refused.
const (
	OldestMajor = 15
	NewestMajor = 19
)

// FailoverSlotsMajor is the first major version that can synchronize logical slots to standbys.
const FailoverSlotsMajor = 17

// Values that a cluster gets if its manifest has none. The plan of a new cluster shows them.
const (
	InitLocale           = "C.UTF-8" // available on every host
	DefaultSharedBuffers = "128MB"
)

// defaults suit a small host. User parameters override them.
var defaults = map[string]string{
	"shared_buffers":                 DefaultSharedBuffers,
	"max_connections":                "100",
	"superuser_reserved_connections": "5",
	"max_wal_senders":                "20",
	"max_worker_processes":           "8", // explicit, because a limit that leaves the file counts as lowered
	"max_replication_slots":          strconv.Itoa(DefaultMaxSlots),
	"wal_level":                      "replica",
	"timezone":                       "UTC",
	"log_timezone":                   "UTC",
	"default_text_search_config":     "pg_catalog.english",
	"log_line_prefix":                "%m [%p] %q%u@%d %a ",
	"log_lock_waits":                 "on",
	"log_checkpoints":                "on",
	"checkpoint_completion_target":   "0.9",
}

// situational lists the parameters that users may set, and that pgctl otherwise derives from an instance's disks, role
// or state. Those of replication and archiving are left out.
var situational = []string{
	"autovacuum_naptime", "default_transaction_read_only", "max_wal_size", "min_wal_size", "temp_file_limit",
	"wal_init_zero", "wal_recycle",
}

// HostDependent lists the parameters whose default pgctl derives from the disks and the programs of a host, although
// its work does not depend on them.
var HostDependent = []string{"max_wal_size", "shared_preload_libraries", "temp_file_limit", "wal_compression"}

// Preferences returns the names of the parameters for which pgctl has a default of its own.
func Preferences() []string { return slices.Concat(slices.Sorted(maps.Keys(defaults)), HostDependent) }

// IsOwnChoice reports whether an instance can have this value of a parameter although its manifest does not set it.
func IsOwnChoice(name, value string) bool {
	own, hasDefault := defaults[name]
	return (hasDefault && value == own) || slices.Contains(situational, name) ||
		(name == "wal_compression" && value == "lz4")
}

// Header is the first line of a generated postgresql.conf.
const Header = "# Written by pgctl, from the cluster's manifest and state; changes here are overwritten.\n"

// Render generates the configuration files. It returns model.CodeInvalid for an unsupported version or an
// invalid parameter, address or pg_hba.conf line.
func Render(s Settings) (Files, error) {
	if s.Major < OldestMajor {
		return Files{}, model.Errorf(model.CodeInvalid, "PostgreSQL %d is not supported", s.Major).At("version").
			WithHint("supported versions are %d to %d", OldestMajor, NewestMajor)
	}

	values, err := s.Values()
	if err != nil {
		return Files{}, err
	}
	rules, err := s.hba()
	if err != nil {
		return Files{}, err
	}
	ident, err := s.ident()
	if err != nil {
		return Files{}, err
	}

	var b strings.Builder
	b.WriteString(Header)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		fmt.Fprintf(&b, "%s = %s\n", name, quote(values[name]))
	}

	f := Files{Conf: b.String(), HBA: rules, Ident: ident, Declared: model.ChangedParameters(nil, s.Parameters)}
	f.Conf += checksumLine + quote(f.Checksum()) + "\n"
	return f, nil
}

// Values returns the parameters of postgresql.conf by name: defaults, user parameters and managed settings, in
// increasing order of precedence. It returns model.CodeInvalid for an invalid user parameter.
func (s Settings) Values() (map[string]string, error) {
	values := maps.Clone(defaults)
	values["max_slot_wal_keep_size"] = cmp.Or(s.SlotWALKeep, "4GB")
	if s.Shortage.KeepUnarchived {
		values["max_slot_wal_keep_size"] = "-1"
	}
	if s.Statements && !slices.Contains(model.ChangedParameters(nil, s.Parameters), "shared_preload_libraries") {
		// Utility statements are kept with their constants, such as passwords.
		values["shared_preload_libraries"] = "pg_stat_statements"
		values["pg_stat_statements.track_utility"] = "off"
	}
	if s.LZ4 { // with wal_log_hints, even the first read of a page on a new primary can log its image
		values["wal_compression"] = "lz4"
	}
	if s.Archive {
		values["archive_timeout"] = cmp.Or(s.ArchiveTimeout, "5min")
	}
	if s.PrimaryConninfo != "" {
		// After a failover, a standby cannot acknowledge commits until it has created the first segment of
		// the new timeline. Zero-filling that segment takes about 100 ms on cloud disks.
		values["wal_init_zero"] = "off"
	}
	if s.WALSegmentMB > 16 { // as initdb does: PostgreSQL would not start with the built-in defaults
		values["min_wal_size"] = fmt.Sprintf("%dMB", 5*s.WALSegmentMB)
		values["max_wal_size"] = fmt.Sprintf("%dMB", 64*s.WALSegmentMB)
	}

	for name, value := range s.RaiseLimits(s.Parameters) {
		name = strings.ToLower(name)
		if err := CheckValue(name, value); err != nil {
			return nil, err
		}
		values[name] = value
	}
	defaultOrigins(s.Major, values)
	s.fitDisks(values)

	maps.Copy(values, s.managedSettings())
	maps.Copy(values, s.Shortage.settings())
	maps.Copy(values, logSettings(values["log_destination"]))
	if !s.Open {
		// pg_rewind reads a former primary's WAL from the last common checkpoint, but a shutdown or
		// end-of-recovery checkpoint would remove that WAL. Checkpoints are at most about max_wal_size apart.
		// Open instances keep less, because pg_rewind copies all WAL of its source.
		values["wal_keep_size"] = cmp.Or(values["max_wal_size"], "1GB")
	}
	holdsWorkers := !s.Open || (s.Shortage.RefuseWrites && !s.Standby) // they ignore default_transaction_read_only
	if holdsWorkers && s.PrimaryConninfo == "" && s.ClosedLibraries != "" {
		// A subscription's worker that starts confirms the local commits to its publisher, even if no standby has them.
		// No setting stops the workers without a restart, so they are denied the library with which they connect.
		values["dynamic_library_path"] = s.ClosedLibraries + ":" + cmp.Or(values["dynamic_library_path"], "$libdir")
		if !s.Standby && !s.Open {
			values["wal_retrieve_retry_interval"] = "1s" // also that of their attempts, each of which logs an error
		}
	}

	if s.fenced() { // pg_hba.conf does not stop background workers, such as the jobs of pg_cron
		values[FenceSetting] = string(s.Migration.Fence)
		values["default_transaction_read_only"] = "on"
	}
	if s.HurryVacuum { // no ID is freed before the last database is done, and only autovacuum gets into template0
		values["autovacuum_naptime"] = "2s"
	}
	if s.SlotCopies {
		values["hot_standby_feedback"] = "on" // keeps the catalog rows that they need
	}
	if s.Major >= FailoverSlotsMajor {
		maps.Copy(values, s.slotSettings(values))
	}
	return values, nil
}

// slotSettings returns the settings for logical failover slots. The primary sends logical consumers only
// changes that all members of the sync rule have, so the next primary has them too.
//
// The slot sync worker must be off during promotion: before 17.10 and 18.4, promotion waits while the worker
// waits for the lost primary. It must also be off unless logical slots are permitted, or older minor versions shut
// down.
func (s Settings) slotSettings(values map[string]string) map[string]string {
	slots := map[string]string{"sync_replication_slots": "off", "synchronized_standby_slots": memberSlots(s.SyncNames)}
	if s.SyncSlots && PermitsLogicalSlots(s.Major, values) {
		slots["hot_standby_feedback"] = "on" // keeps the catalog rows that synchronized slots need
		if s.Open && s.PrimaryConninfo != "" {
			slots["sync_replication_slots"] = "on"
		}
	}
	return slots
}

// logSettings adds the user's log_destination to stderr, which pgctl reads. csvlog and jsonlog need the
// logging collector, which is then pointed at the same file and writes the other formats next to it.
func logSettings(wanted string) map[string]string {
	to := []string{"stderr"}
	collected := false
	for one := range strings.SplitSeq(strings.ToLower(wanted), ",") {
		one = strings.TrimSpace(one)
		if one != "" && !slices.Contains(to, one) {
			to = append(to, one)
		}
		collected = collected || one == "csvlog" || one == "jsonlog"
	}

	if !collected {
		return map[string]string{"log_destination": strings.Join(to, ","), "logging_collector": "off"}
	}
	return map[string]string{
		"log_destination":          strings.Join(to, ","),
		"logging_collector":        "on",
		"log_directory":            "../log",
		"log_filename":             "postgresql.log",
		"log_rotation_age":         "0",
		"log_rotation_size":        "0",
		"log_truncate_on_rotation": "off",
	}
}

// receiverSettings make a standby notice a dead upstream and reconnect quickly. They are not set on an open primary,
// where they would apply to users' subscriptions. wal_sender_timeout is set per connection; see Conninfo.
var receiverSettings = map[string]string{
	"wal_retrieve_retry_interval":  "100ms",
	"wal_receiver_status_interval": "1s",
	"wal_receiver_timeout":         "5s",
}

func (s Settings) managedSettings() map[string]string {
	open := "off"
	if s.Open {
		open = "on"
	}
	archives := "off" // archive_mode without an archive would retain WAL forever
	if s.Archive {
		archives = "on"
	}

	managed := map[string]string{
		OpenSetting: open,

		"cluster_name":            s.Instance,
		"listen_addresses":        s.Listen,
		"port":                    strconv.Itoa(s.Port),
		"unix_socket_directories": s.SocketDir,

		"ssl":           "on",
		"ssl_cert_file": s.TLS.Cert,
		"ssl_key_file":  s.TLS.Key,
		"ssl_ca_file":   cmp.Or(s.TLS.ClientCA, s.TLS.CA),

		"synchronous_standby_names": s.SyncNames,
		"primary_conninfo":          s.PrimaryConninfo,
		"primary_slot_name":         s.PrimarySlot,
		"restore_command":           s.RestoreCommand,
		"recovery_target_timeline":  "latest",
		"archive_mode":              archives,
		"archive_command":           s.ArchiveCommand,

		"restart_after_crash":  "off",
		"fsync":                "on",
		"full_page_writes":     "on",
		"data_sync_retry":      "off",
		"wal_log_hints":        "on",
		"update_process_title": "on",
		"hot_standby":          "on",
		"password_encryption":  "scram-sha-256",

		"wal_keep_size": "128MB",

		"lc_messages": "C",
	}

	if s.Standby || !s.Open {
		maps.Copy(managed, receiverSettings)
	}
	if s.TLS.CRL != "" {
		managed["ssl_crl_file"] = s.TLS.CRL
	}
	if s.KeepsWAL {
		managed["wal_recycle"] = "off"
	}
	if s.ReplayDelay > 0 {
		managed["recovery_min_apply_delay"] = strconv.FormatInt(s.ReplayDelay.Milliseconds(), 10) + "ms"
	}
	if s.PollInterval > 0 {
		managed["wal_retrieve_retry_interval"] = fmt.Sprintf("%.0fs", s.PollInterval.Seconds())
	}
	if s.FastPromotion { // promotion waits out this interval after the upstream disconnects
		managed["wal_retrieve_retry_interval"] = "10ms"
	}
	if s.ReplayNow {
		managed["max_standby_streaming_delay"] = "0"
		managed["max_standby_archive_delay"] = "0"
	}

	if s.Major >= 17 {
		managed["allow_alter_system"] = "off"
	}
	if s.Major >= 18 {
		managed["idle_replication_slot_timeout"] = "0"
	}
	return managed
}

var escaper = strings.NewReplacer(`\`, `\\`, `'`, `''`, "\n", `\n`, "\r", `\r`, "\t", `\t`)

// Line formats a setting as a line of postgresql.conf.
func Line(name, value string) string { return name + " = " + quote(value) + "\n" }

// quote returns value as a postgresql.conf string literal.
func quote(value string) string { return "'" + escaper.Replace(value) + "'" }

// ShellCommand quotes args for the shell and escapes PostgreSQL's % placeholders.
func ShellCommand(args ...string) string {
	for i, arg := range args {
		args[i] = "'" + strings.NewReplacer("'", `'\''`, "%", "%%").Replace(arg) + "'"
	}
	return strings.Join(args, " ")
}
