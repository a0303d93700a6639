package preflight

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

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
	for _, name := range config.Preferences() {
		value, known := j.primary().Appearance.Setting(name)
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
func predictSettings(c *model.Cluster, m *member, instance string, hasLogicalSlots bool) (map[string]string, error) {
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
		Statements: true,

		SlotWALKeep:    chosenByPgctl,
		ArchiveCommand: spec.ArchiveCommand,
		ReplayDelay:    spec.Tags[instance].Delay,
	}
	s.WALSegmentMB, _ = strconv.Atoi(spec.InitDB["wal-segsize"]) // 0 stands for the default
	if s.Standby {
		s.PrimaryConninfo = chosenByPgctl
		s.SlotCopies = hasLogicalSlots
		s.SyncSlots = hasLogicalSlots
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
	declared := model.ChangedParameters(nil, spec.Parameters)
	for _, name := range config.HostDependent {
		if !slices.Contains(declared, name) {
			values[name] = chosenByPgctl
		}
	}
	if values["max_wal_size"] == chosenByPgctl && !slices.Contains(declared, "min_wal_size") {
		values["min_wal_size"] = chosenByPgctl
	}
	if spec.Version >= config.FailoverSlotsMajor && spec.Acks() > 0 && !s.Standby {
		values["synchronized_standby_slots"] = chosenByPgctl
	}
	return values, nil
}
