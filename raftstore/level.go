package raftstore

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Level is the feature level of this binary: the commands, fields and rows that it understands. When adding one that
// other daemons must not ignore, raise Level and return it from the command's minLevel method. Apply refuses such a
// command until every host has that level, since an older server would halt and an older agent would ignore the spec.
const Level = 3

// leveled is implemented by commands that may require a feature level.
type leveled interface {
	minLevel() int
}

// levelProofs adds the verdicts on packs, hidden damage, salvage, and restores that are built beside their cluster.
const levelProofs = 2

// levelSchemas adds the differences between a copy and its source, their acceptance, restore times, and
// monthly and yearly backups.
const levelSchemas = 3

func levelIf(used bool, level int) int {
	if used {
		return level
	}
	return 0
}

func (VacateStandby) minLevel() int { return levelProofs }

func (ReleaseStandby) minLevel() int { return levelSchemas }

func (c ReplaceData) minLevel() int { return levelIf(c.LacksStandbys, levelProofs) }

func (c SetUpgrade) minLevel() int {
	return levelIf(len(c.Upgrade.Report.Findings()) > 0, levelSchemas)
}

func (c PutHost) minLevel() int {
	if len(c.Host.ForeignPorts) > 0 {
		return levelSchemas
	}
	lacksLZ4 := func(v model.PostgresVersion) bool { return v.LacksLZ4 }
	return levelIf(c.Host.Witness || slices.ContainsFunc(c.Host.Postgres, lacksLZ4), levelSchemas)
}

// AllHaveLZ4 reports whether every host with a major version of PostgreSQL can replay WAL that is compressed with LZ4.
// Any of them may get a standby, a clone or a restore. Hosts of an earlier level do not say.
func (s *State) AllHaveLZ4(major int) bool {
	for h := range s.Hosts() {
		if v, _ := h.Installation(major); v.LacksLZ4 || h.Level < levelSchemas {
			return false
		}
	}
	return true
}

func (c RecordScrub) minLevel() int { return levelIf(c.Hidden, levelProofs) }

// keepsExistingSetup reports whether s has a team's archive command or a field for existing logins.
func keepsExistingSetup(s *model.ClusterSpec) bool {
	return s.ArchiveCommand != "" || len(s.Ident) > 0 || s.LDAPSecret != "" || s.TLS.CRLFile != "" ||
		s.HasHostCertificates()
}

func (c PutCluster) minLevel() int {
	if s := &c.Cluster.Spec; s.ChoosesPorts() || len(s.ListenAddresses) > 0 || len(s.SocketDirs) > 0 {
		return levelSchemas
	}
	if keepsExistingSetup(&c.Cluster.Spec) {
		return levelSchemas
	}
	for _, name := range model.RepositoryNames() {
		if b := c.Cluster.Spec.Backup.Of(name); b.KeepMonthly != 0 || b.KeepYearly != 0 || b.MaxRestoreTime != 0 {
			return levelSchemas
		}
	}
	if c.Cluster.Spec.Placement.PrimaryDataCenter != "" || len(c.Cluster.Spec.Pooler.Parameters) > 0 {
		return levelSchemas
	}
	return levelIf(c.Cluster.Spec.Clone.Salvage, levelProofs)
}

func (c SetMigration) minLevel() int {
	return levelIf(c.Migration.Rehearsal != nil || len(c.Migration.Cutover.Accept) > 0, levelSchemas)
}

func (c SetBackups) minLevel() int {
	if c.State.Timing != (model.RestoreTiming{}) || c.State.Written != (model.WALTally{}) {
		return levelSchemas
	}
	return max(levelIf(!reflect.ValueOf(c.State.Files).IsZero(), levelProofs), levelOfBackups(c.State.Backups))
}

func (c UpdateSeries) minLevel() int {
	return max(levelIf(!reflect.ValueOf(c.Entry.Files).IsZero(), levelProofs), levelOfBackups(c.Entry.Backups))
}

func levelOfBackups(all []model.BaseBackup) int {
	return levelIf(slices.ContainsFunc(all, func(b model.BaseBackup) bool { return b.Read > 0 }), levelSchemas)
}

func (c StartOperation) minLevel() int {
	object := c.Operation.Object
	return levelIf(object != nil && object.Origin.Clone.Salvage, levelProofs)
}

func (c SetRestore) minLevel() int {
	r := c.Restore
	return levelIf(r != nil && r.Origin != nil && (len(r.Builds) > 0 || r.Origin.Clone.Salvage), levelProofs)
}

// Supports reports whether all hosts have the feature level that cmd requires.
func (s *State) Supports(cmd Command) bool { return s.checkLevel([]Command{cmd}) == nil }

// checkLevel returns an error if any host lacks the feature level that cmds require.
func (s *State) checkLevel(cmds []Command) error {
	need := 0
	for _, c := range cmds {
		if l, ok := c.(leveled); ok {
			need = max(need, l.minLevel())
		}
	}

	for h := range s.Hosts() {
		if h.Level < need {
			return model.Errorf(model.CodeUnavailable, "%s runs pgctl %s, which does not support this change",
				h.Name, h.Version).WithHint("finish the upgrade first, or remove the host if it is permanently lost")
		}
	}
	return nil
}

// unmarshalFunc is json.Unmarshal or unmarshalStrict.
type unmarshalFunc func(text []byte, into any) error

// unmarshalStrict is like json.Unmarshal, but returns a newerVersionError for unknown fields.
func unmarshalStrict(text []byte, into any) error {
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	err := strict.Decode(into)
	if err == nil {
		return nil
	}
	if field, unknown := strings.CutPrefix(err.Error(), "json: unknown field "); unknown {
		return newerVersionError("field %.40s", field)
	}
	return err
}
