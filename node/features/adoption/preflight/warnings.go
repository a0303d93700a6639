package preflight

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/source"
)

// notableWAL is how many bytes an unused slot may retain without a mention.
const notableWAL = 1 << 30

// warnAboutChanges names what needs the team's attention, beyond Result.Changes.
func (j *judgement) warnAboutChanges() {
	primary := j.primary()
	if strings.Contains(j.Cluster.Spec.ArchiveCommand, "pgbackrest") {
		j.warn("pgBackRest goes on archiving, but its backups need pg1-path=%s",
			instance.DataLink(primary.DataDir, &j.Cluster))
	}
	if spec := &j.Cluster.Spec; spec.HasFloor() {
		j.warn("%s; %s: false lets them go on with one copy", spec.WithoutStandbys(), model.StrictField)
	}
	if owner := j.Plan.Owner.Members[0]; primary.Patroni == nil && owner.Unit == "" && owner.OtherUnits == nil {
		j.warn("no systemd service was found for the server; disable whatever starts it at boot")
	}

	for _, m := range j.members {
		for _, s := range m.Server.Senders {
			if !slices.ContainsFunc(j.members, func(m *member) bool { return m.Patroni != nil && m.Patroni.Name == s.Name }) {
				j.warn("standby %q of %s is not adopted: it streams as long as pg_hba admits it, but pgctl neither "+
					"promotes it nor keeps others from doing so", s.Name, m)
			}
		}
		for _, program := range m.Strangers {
			j.warn("a %s on %s is ignored, since it runs neither as root nor as postgres_user; if it follows this cluster, "+
				"stop it yourself and declare its address, if any, as a virtual IP", program, m.host.Name)
		}
	}
}

// warnAboutDependents names the units that the adoption interrupts.
func (j *judgement) warnAboutDependents() {
	for _, m := range j.members {
		if len(m.Dependents) > 0 {
			j.warn("systemd stops %s on %s together with %s; pgctl starts them again, but a unit with BindsTo= or "+
				"Requisite= on it stays stopped until you remove that line", strings.Join(m.Dependents, ", "),
				m.host.Name, m.Unit.Name)
		}
	}
}

// listRisks names what is wrong today, with or without pgctl.
func (j *judgement) listRisks() {
	primary := &j.primary().Server
	j.listCommitRisks()
	if !primary.isOn("data_checksums") {
		j.risk("there are no data checksums, so damaged pages go unnoticed; pg_checksums enables them offline")
	}

	discards := primary.Current["archive_library"] == "" &&
		config.Adjust("archive_command", primary.Current["archive_command"]).Drop
	if primary.Current["archive_mode"] == "off" || discards {
		j.risk("WAL is not archived, so there is no archive for point-in-time recovery")
	} else if primary.ArchiveFails {
		j.risk("the archive is failing: recent commits cannot be restored, and WAL accumulates on the primary")
	}

	sortsAlike := func(a, b source.Database) bool { return slices.Equal(a.Collations, b.Collations) }
	for _, m := range j.members {
		for _, setting := range []string{"fsync", "full_page_writes"} {
			if !m.Server.isOn(setting) {
				j.risk("%s is off, so a power loss can corrupt the data; pgctl turns it on", setting)
			}
		}
		for _, s := range m.Server.Slots {
			if !s.Active && s.Retained > notableWAL {
				j.risk("the inactive slot %s of %s retains %s of WAL", s.Name, m, model.FormatBytes(s.Retained))
			}
		}
		if !slices.EqualFunc(m.Server.Databases, primary.Databases, sortsAlike) {
			j.risk("%s has other collation versions than the primary, so its indexes on text may miss rows", m)
		}
	}
}

func (j *judgement) listCommitRisks() {
	primary := j.primary()
	if value := primary.Server.Settings["synchronous_commit"]; value != "" && value != "remote_apply" &&
		!config.IsOn(value) {
		j.risk("synchronous_commit is %s, so commits are acknowledged before a standby has flushed them", value)
	}
	if len(j.members) == 1 {
		j.risk("there is no other member to fail over to")
		return
	}

	var synchronous, remote, synchronousRemote bool
	for _, m := range j.members[1:] {
		s, _ := j.senderTo(m)
		elsewhere := m.host.DataCenter != primary.host.DataCenter
		synchronous = synchronous || s.Sync
		remote = remote || elsewhere
		synchronousRemote = synchronousRemote || (s.Sync && elsewhere)
	}

	switch c := &primary.Patroni.Config; {
	case !c.isSynchronous():
		j.risk("synchronous_mode is off, so a failover can lose acknowledged commits")
	case !synchronous:
		j.risk("no standby is synchronous at present, so Patroni would not fail over")
	case remote && !synchronousRemote:
		j.risk("all synchronous standbys are in the primary's data center, whose loss can lose acknowledged commits")
	}
}
