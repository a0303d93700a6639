package preflight

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/source"
)

// notableWAL is how many bytes an unused slot may retain without a mention.
const notableWAL = 1 << 30

// warnAboutChanges names what depends on the present owner.
func (j *judgement) warnAboutChanges() {
	primary := j.primary()
	j.warn("%s and the server log move into pgctl's storage pool; update what names their paths, such as backup jobs",
		primary.Directory.Path)
	if strings.Contains(j.Cluster.Spec.ArchiveCommand, "pgbackrest") {
		j.warn("pgBackRest goes on archiving, but its backups need pg1-path=/var/lib/pgctl/pgdata/%s "+
			"(with the default data_dir)", j.Cluster.Name)
	}
	if j.Cluster.Spec.ArchiveCommand != "" {
		j.warn("the archive command cannot be tried beforehand; if it works today, the adoption waits until it has " +
			"archived a file")
	}
	if owner := j.Plan.Owner.Members[0]; primary.Patroni == nil && owner.Unit == "" && owner.OtherUnits == nil {
		j.warn("no systemd service was found for the server; disable whatever starts it at boot")
	}

	for _, m := range j.members {
		if m.Directory.WAL != "" {
			j.warn("WAL stays in %s only until an instance is rebuilt, restored or upgraded; to keep it on that disk, add a "+
				"storage pool there, and name it in spec.pgctl.volume.wal after the adoption", m.Directory.WAL)
		}
		for _, s := range m.Server.Senders {
			if !slices.ContainsFunc(j.members, func(m *member) bool { return m.Patroni != nil && m.Patroni.Name == s.Name }) {
				j.warn("standby %q of %s is not adopted: it streams as long as pg_hba admits it, but pgctl neither "+
					"promotes it nor keeps others from doing so", s.Name, m)
			}
		}
		if m.Patroni != nil {
			j.warnAboutPatroni(m)
		}
	}
}

func (j *judgement) warnAboutPatroni(m *member) {
	p := m.Patroni
	j.warn("the members' keys in the DCS will expire, so patronictl will list none; keep the other keys")
	j.warn("in pg_stat_replication, standbys will be named pgctl.INSTANCE.INCARNATION@EPOCH, and their slots " +
		"pgctl_INCARNATION; update the checks and dashboards that know them by name")
	if p.Callbacks || len(p.Config.PostgreSQL.Callbacks) > 0 {
		j.warn("Patroni's callbacks, pre_promote and before_stop will no longer run; see pgctl's webhooks and virtual IPs")
	}
	if p.API.TLS {
		j.warn("pgctl serves Patroni's health checks without TLS, so checks that use it (HAProxy's check-ssl) will fail")
	}
	if _, port := p.API.Endpoint(); port != j.Cluster.Spec.PatroniPort {
		j.warn("the health checks of %s will no longer be on port %d", m, port)
	}

	for _, c := range m.Companions {
		if c.VirtualIP != "" {
			j.warn("vip-manager will be stopped; %s becomes a virtual IP of pgctl", c.VirtualIP)
		} else {
			j.warn("confd on %s will be stopped, so the files that it writes, such as HAProxy's, stay as they are", m.host.Name)
		}
	}
	for _, program := range m.Strangers {
		j.warn("a %s on %s is ignored, since it runs neither as root nor as postgres_user; if it follows this cluster, "+
			"stop it yourself and declare its address, if any, as a virtual IP", program, m.host.Name)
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
