package config

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

// The major versions of PostgreSQL that pgctl runs.
const (
	OldestMajor = 15
	NewestMajor = 18
)

// FailoverSlots is the first major version whose standbys can have copies of logical slots.
const FailoverSlots = 17

// defaults are good for a small machine; the user's parameters go before them.
var defaults = map[string]string{
	"shared_buffers":                 "128MB",
	"max_connections":                "100",
	"superuser_reserved_connections": "5",
	"max_wal_senders":                "20",
	"max_replication_slots":          "20",
	"wal_level":                      "replica",
	"timezone":                       "UTC",
	"log_timezone":                   "UTC",
	"default_text_search_config":     "pg_catalog.english",
	"log_line_prefix":                "%m [%p] %q%u@%d %a ",
	"log_lock_waits":                 "on",
	"log_checkpoints":                "on",
	"checkpoint_completion_target":   "0.9",
}

// Header is how a rendered postgresql.conf begins.
const Header = "# Written by pgctl, from the cluster's manifest and state; changes here are overwritten.\n"

// Render makes the three files. It fails when a parameter or a pg_hba line of the user is refused.
func Render(s Settings) (Files, error) {
	if s.Major < OldestMajor || s.Major > NewestMajor {
		return Files{}, model.Errorf(model.CodeInvalid, "PostgreSQL %d is not supported", s.Major).At("version").
			WithHint("supported are %d to %d", OldestMajor, NewestMajor)
	}
	values, err := s.parameters()
	if err != nil {
		return Files{}, err
	}
	hba, err := s.hba()
	if err != nil {
		return Files{}, err
	}
	f := Files{HBA: hba, Ident: s.ident()}
	var b strings.Builder
	b.WriteString(Header)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		fmt.Fprintf(&b, "%s = %s\n", name, quote(values[name]))
	}
	f.Conf = b.String()
	f.Conf += checksumLine + quote(f.Checksum()) + "\n"
	return f, nil
}

// parameters merges the defaults, the user's and ours, later ones winning.
func (s Settings) parameters() (map[string]string, error) {
	values := maps.Clone(defaults)
	if s.Archive {
		values["archive_timeout"] = "5min" // a segment that is not full is archived then
	}
	if s.PrimaryConninfo != "" {
		// The first segment of a new timeline is made anew, and until that is done a new leader's members have not
		// proven themselves: filling it with zeros first takes a tenth of a second where disks are rented.
		values["wal_init_zero"] = "off"
	}
	if s.Segment > 16 { // as initdb does: the server's own defaults are too small for it to start
		values["min_wal_size"], values["max_wal_size"] = fmt.Sprintf("%dMB", 5*s.Segment), fmt.Sprintf("%dMB", 64*s.Segment)
	}
	for name, value := range s.Parameters {
		name = strings.ToLower(name)
		if err := checkValue(name, value); err != nil {
			return nil, err
		}
		values[name] = value
	}
	for _, name := range NotLower {
		value, set := values[name]
		n, err := strconv.ParseInt(strings.TrimSpace(or(value, strconv.Itoa(builtinLimits[name]))), 0, 32)
		if err == nil && (set || int(n) < s.AtLeast[name]) { // what is no plain number was for the server to judge
			values[name] = strconv.Itoa(max(int(n), s.AtLeast[name]))
		}
	}
	maps.Copy(values, s.managedSettings())
	maps.Copy(values, logSettings(values["log_destination"]))
	if !s.Open {
		// pg_rewind reads a former leader's log from the last checkpoint that both have, and the one at its shutdown, or
		// after its recovery, removes what lies before. About so much can lie between two. Servers that are open keep
		// less: it copies all log that its source has.
		values["wal_keep_size"] = or(values["max_wal_size"], "1GB")
	}
	if s.Major >= FailoverSlots {
		maps.Copy(values, s.slotSettings(values["wal_level"]))
	}
	return values, nil
}

// slotSettings are the settings about logical slots that survive a failover. The leader gives out by them only what all
// members of its rule have: whoever leads next has it, too. What copies them must not run when its server is promoted:
// before 17.10 and 18.4 that waits for an answer of the lost leader. Nor while wal_level is lower, or older minor versions
// shut down.
func (s Settings) slotSettings(level string) map[string]string {
	slots := map[string]string{"sync_replication_slots": "off", "synchronized_standby_slots": memberSlots(s.SyncNames)}
	if s.CopySlots && strings.EqualFold(level, "logical") {
		slots["hot_standby_feedback"] = "on" // or the leader removes what the copies need
		if s.Open && s.PrimaryConninfo != "" {
			slots["sync_replication_slots"] = "on"
		}
	}
	return slots
}

// logSettings adds what the user wants of the server's messages to the one file that pgctl reads. Other formats come from a
// process of the server's own, which then writes that file, too, and others of its name beside it.
func logSettings(wanted string) map[string]string {
	to, collected := []string{"stderr"}, false
	for one := range strings.SplitSeq(strings.ToLower(wanted), ",") {
		if one = strings.TrimSpace(one); one != "" && !slices.Contains(to, one) {
			to = append(to, one)
		}
		collected = collected || one == "csvlog" || one == "jsonlog"
	}
	if !collected {
		return map[string]string{"log_destination": strings.Join(to, ","), "logging_collector": "off"}
	}
	return map[string]string{
		"log_destination": strings.Join(to, ","), "logging_collector": "on",
		"log_directory": "../log", "log_filename": "postgresql.log",
		"log_rotation_age": "0", "log_rotation_size": "0", "log_truncate_on_rotation": "off",
	}
}

// builtinLimits are those of NotLower which defaults does not set; without one it is 0.
var builtinLimits = map[string]int{"max_worker_processes": 8, "max_locks_per_transaction": 64}

func (s Settings) managedSettings() map[string]string {
	open, archives := "off", "off" // without an archive a server would keep all its WAL for ever
	if s.Open {
		open = "on"
	}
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
		"ssl_ca_file":   s.TLS.CA,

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

		"max_slot_wal_keep_size":       or(s.SlotWALKeep, "4GB"),
		"wal_keep_size":                "128MB",
		"wal_retrieve_retry_interval":  "100ms",
		"wal_receiver_status_interval": "1s",
		"wal_receiver_timeout":         "5s",
		"wal_sender_timeout":           "5s",

		"lc_messages": "C",
	}
	if s.ReplayDelay > 0 {
		managed["recovery_min_apply_delay"] = strconv.FormatInt(s.ReplayDelay.Milliseconds(), 10) + "ms"
	}
	if s.Hurry { // a promotion waits until this time is over since the upstream ended
		managed["wal_retrieve_retry_interval"] = "10ms"
	}
	if s.ReplayNow {
		managed["max_standby_streaming_delay"], managed["max_standby_archive_delay"] = "0", "0"
	}
	if s.Major >= 17 {
		managed["allow_alter_system"] = "off"
	}
	if s.Major >= 18 {
		managed["idle_replication_slot_timeout"] = "0"
	}
	return managed
}

func or(value, fallback string) string {
	if value == "" {
		return fallback
	}
	return value
}

var escaper = strings.NewReplacer(`\`, `\\`, `'`, `''`, "\n", `\n`, "\r", `\r`, "\t", `\t`)

// Line is a setting as it stands in postgresql.conf.
func Line(name, value string) string { return name + " = " + quote(value) + "\n" }

// quote writes a value as the lexer of configuration files reads it.
func quote(value string) string { return "'" + escaper.Replace(value) + "'" }
