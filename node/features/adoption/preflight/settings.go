package preflight

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// value returns what the configuration gives a parameter, and whether the server has that parameter.
func (s *server) value(name string) (value string, known bool) {
	if value, isSet := s.Settings[name]; isSet {
		return value, true
	}
	value, known = s.Defaults[name]
	return value, known
}

func (j *judgement) deriveParameters() {
	kept, _, secret := j.primary().Server.Parameters()
	j.Cluster.Spec.Parameters = kept
	for _, name := range secret {
		j.cannotKeep("parameter %s may hold a secret and is not copied; set it for a database or role instead", name)
	}

	j.keepDefaults()
	j.deriveLimits()
}

// keepDefaults declares PostgreSQL's defaults where pgctl only prefers another value.
func (j *judgement) keepDefaults() {
	primary := &j.primary().Server
	for _, name := range config.Preferences() {
		value, known := primary.value(name)
		if known && !config.Forbidden(name, value) && !isUsual(name, value) {
			j.Cluster.Spec.Parameters[name] = value
		}
	}
}

// isUsual reports whether every instance has that value unless its manifest sets another.
func isUsual(name, value string) bool {
	return !slices.Contains(config.HostDependent, name) && value == config.Value(nil, name)
}

// deriveLimits makes room for pgctl's slots.
func (j *judgement) deriveLimits() {
	const (
		least = 10 // that a manifest can have
		spare = 4  // for base backups, and an instance that is being replaced
	)
	primary := &j.primary().Server
	parameters := j.Cluster.Spec.Parameters

	needed := max(least, len(primary.Slots)+len(j.members)+spare)
	for _, name := range []string{"max_replication_slots", "max_wal_senders"} {
		parameters[name] = strconv.Itoa(max(needed, primary.number(name)))
	}

	// Patroni drops the slot of a lost member, whereas pgctl bounds it. It can rebuild a standby whose slot has been
	// invalidated by that, but no other consumer.
	if primary.number("max_slot_wal_keep_size") < 0 && len(j.consumerSlots()) > 0 {
		parameters["max_slot_wal_keep_size"] = "-1"
	}
}

// Values that only an instance knows.
const (
	chosenByPgctl = "(chosen by pgctl)"
	ownCommand    = "(pgctl's own)"
)

// predictSettings returns the parameters that the files of an open instance of c will set.
func predictSettings(c *model.Cluster, m *member, instance string) (map[string]string, error) {
	spec := &c.Spec
	s := config.Settings{
		Major:      spec.Version,
		Instance:   instance,
		Port:       spec.Port,
		SocketDir:  strings.Join(append([]string{m.SocketDir}, spec.SocketDirs...), ","),
		Parameters: spec.Parameters,
		Open:       true,
		Standby:    m.Server.InRecovery,
		Archive:    spec.ArchiveMode(),

		SlotWALKeep:    chosenByPgctl,
		ArchiveCommand: spec.ArchiveCommand,
		ReplayDelay:    spec.Tags[instance].Delay,
	}
	s.WALSegmentMB, _ = strconv.Atoi(spec.InitDB["wal-segsize"]) // 0 stands for the default
	if s.Standby {
		s.PrimaryConninfo = chosenByPgctl
	}
	if spec.Acks() > 0 || s.Standby {
		s.SyncNames = chosenByPgctl
	}
	if spec.ArchivesWAL() {
		s.ArchiveCommand = cmp.Or(spec.ArchiveCommand, ownCommand)
		s.ArchiveTimeout = strconv.Itoa(int(spec.Backup.ArchiveTimeout().Seconds())) + "s"
	}
	if spec.ArchivesWAL() && s.Standby {
		s.RestoreCommand = ownCommand
	}

	values, err := s.Values()
	if err != nil {
		return nil, err
	}
	for _, name := range config.HostDependent {
		if !slices.Contains(model.ChangedParameters(nil, spec.Parameters), name) {
			values[name] = chosenByPgctl
		}
	}
	return values, nil
}

// uncomparedSettings name files that are copied or replaced, or the upstream. The addresses are compared as a set.
var uncomparedSettings = []string{
	"data_directory", "config_file", "hba_file", "ident_file", "ssl_cert_file", "ssl_key_file", "ssl_ca_file",
	"ssl_crl_file", "primary_conninfo", "primary_slot_name", "listen_addresses",
}

// compareSettings adds a change for each parameter that will have another value on a member.
func (c *changes) compareSettings(m *member, predicted map[string]string) {
	names := maps.Clone(predicted)
	maps.Copy(names, m.Server.Settings)

	for _, name := range slices.Sorted(maps.Keys(names)) {
		if slices.Contains(uncomparedSettings, name) || strings.HasPrefix(name, "pgctl.") ||
			strings.HasPrefix(name, "recovery_target") {
			continue
		}

		before, _ := m.Server.value(name)
		after, isSet := predicted[name]
		if !isSet {
			after = m.Server.Defaults[name]
		}
		if !isSameValue(before, after) {
			c.add(m, name, showValue(name, before), showValue(name, after))
		}
	}
}

func isSameValue(a, b string) bool {
	return strings.EqualFold(a, b) || (config.IsOn(a) && config.IsOn(b)) || (config.IsOff(a) && config.IsOff(b))
}

func showValue(name, value string) string {
	switch {
	case name == "password_encryption": // only sounds secret
		return value
	case strings.HasSuffix(name, "_command"):
		value = redact.Command(value)
	}
	return redact.Parameter(name, value)
}
