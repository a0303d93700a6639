package preflight

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// maxLag, in bytes of WAL, is what a standby can catch up on without noticeably prolonging the pause of writes.
const maxLag = 16 << 20

func (j *judgement) checkHost(m *member) {
	h := &m.host
	if h.Witness || h.Drained {
		j.refuse("host %s is a witness or drained, so it takes no instances", h.Name)
	}
	if slices.ContainsFunc(j.members, func(other *member) bool { return other != m && other.host.Name == h.Name }) {
		j.refuse("host %s has several members, but pgctl runs one instance of a cluster per host", h.Name)
	}

	major := m.Directory.Major
	if major < config.OldestMajor {
		j.refuse("it runs PostgreSQL %d, and pgctl needs %d or later; see pgctl migration import --logical",
			major, config.OldestMajor)
	} else if _, installed := h.Installation(major); !installed {
		j.refuse("pgctl finds no installation of PostgreSQL %d on %s", major, h.Name)
	}
}

func (j *judgement) checkDirectory(m *member) {
	d := &m.Directory
	if d.OfPgctl {
		j.refuse("%s on %s already belongs to pgctl; if it is a restored copy, remove its %s",
			d.Path, m.host.Name, control.MarkerName)
	}

	for _, path := range m.Barred {
		j.refuse("the daemon on %s cannot use %s; move that, or run systemctl edit pgctl there, relax ProtectHome or "+
			"ProtectSystem, and restart the daemon", m.host.Name, path)
	}
	for _, path := range append([]string{d.WAL}, m.Server.Tablespaces...) {
		if isWithin(path, "/home") || isWithin(path, "/root") { // see ProtectHome in systemd.Run
			j.refuse("%s on %s is in a home directory, which backups and rewinds cannot enter; move it", path, m.host.Name)
		}
	}
	for _, path := range d.Mounts {
		j.refuse("%s on %s is a mount point, so the data directory cannot be renamed; mount the disk elsewhere, and keep "+
			"the data in a subdirectory of it", path, m.host.Name)
	}
	for _, path := range d.FrailLinks {
		j.refuse("the link %s on %s would not survive a rename; it must be absolute, and lead out of the data directory",
			path, m.host.Name)
	}
}

// choosePool returns a pool into which every data directory can be renamed.
func (j *judgement) choosePool() string {
	var places []string
	for _, m := range j.members {
		if n := slices.IndexFunc(m.Directory.Pools, j.fitsPool); n >= 0 {
			return m.Directory.Pools[n]
		}
		places = append(places, m.host.Name+":"+m.Directory.Path)
	}

	j.refuse("no storage pool is on the same mount as each of %s; add a directory there as a pool, with one name on "+
		"all these hosts", strings.Join(places, ", "))
	return ""
}

func (j *judgement) fitsPool(pool string) bool {
	return !slices.ContainsFunc(j.members, func(m *member) bool {
		return !slices.Contains(m.Directory.Pools, m.host.PoolFor(pool))
	})
}

func (j *judgement) checkPlain(m *member) {
	d := &m.Directory
	if d.Standby || m.Server.InRecovery {
		j.refuse("%s is a standby; adopt its primary, or promote it first", m)
	}
	if d.OfPatroni && !d.Restored {
		j.refuse("%s belongs to a Patroni that is not running, and another member may be the primary; start it and use "+
			"--patroni, or remove patroni.dynamic.json if it is gone for good", d.Path)
	}
}

func (j *judgement) checkPatroni(m *member) {
	p := m.Patroni
	if j.request.Patroni == "" {
		j.refuse("Patroni manages %s; use --patroni http://%s", m.Directory.Path, p.API.Address)
	}
	if p.Status.State != "running" || !m.Directory.ready() {
		j.refuse("%s is down: PostgreSQL is not running on %s", m, m.host.Name)
	}
	if p.Status.Paused || p.Cluster.Paused {
		j.refuse("Patroni is already paused, so someone may be working on the cluster; run patronictl resume")
		j.risk("there is no automatic failover while Patroni is paused")
	}
	if p.Status.ScheduledRestart != nil || p.Cluster.Switchover != nil {
		j.refuse("a restart or switchover is scheduled; wait for it, or cancel it with patronictl flush")
	}

	if p.Citus {
		j.refuse("it is a group of a Citus cluster, which pgctl does not support")
	}
	if p.listed().Role == "standby_leader" {
		j.refuse("it is a standby cluster; promote it first, or see pgctl migration import")
	}
	if p.StuckWatchdog {
		j.refuse("the watchdog of %s cannot be disabled, so pausing Patroni would reset that host", m.host.Name)
	}
	if p.CtlError != "" {
		j.refuse("Patroni cannot be paused from %s: %s", m.host.Name, p.CtlError)
	}
	j.checkUnits(m)
}

func (j *judgement) checkUnits(m *member) {
	const noUnit = "%s on %s is not the main process of a systemd service, so pgctl cannot keep it from starting again"
	if m.Unit.Name == "" {
		j.refuse(noUnit, "Patroni", m.host.Name)
	} else if m.Unit.KillMode != "process" {
		j.refuse("%s on %s has KillMode=%s, so stopping it would kill PostgreSQL; set KillMode=process",
			m.Unit.Name, m.host.Name, m.Unit.KillMode)
	}

	for _, c := range m.Companions {
		if c.Unit == "" {
			j.refuse(noUnit, c.Program, m.host.Name)
		}
	}
}

// checkServers needs all of them to have been examined.
func (j *judgement) checkServers() {
	primary := j.primary()
	for _, obstacle := range primary.Server.Obstacles() {
		j.refuse("%s", obstacle)
	}
	if p := primary.Patroni; p != nil && (p.listed().Role != "leader" || primary.Server.InRecovery) {
		j.refuse("no member was found that is both Patroni's leader and a primary")
		return
	}

	for _, m := range j.members {
		s := &m.Server
		if len(s.PendingRestart) > 0 || (m.Patroni != nil && m.Patroni.Status.PendingRestart) {
			j.refuse("%s has a pending restart for %s; restart it first, so that the adoption changes no parameter",
				m, cmp.Or(strings.Join(s.PendingRestart, ", "), "a parameter of Patroni"))
		} else if len(s.BadLines) > 0 {
			j.refuse("%s has lines that are invalid or need a restart: %s", m, strings.Join(s.BadLines, ", "))
		}
		for _, missing := range primary.Server.MissingOn(&m.host) {
			j.refuse("%s is not installed on %s", missing, m.host.Name)
		}
	}
	for _, m := range j.members[1:] {
		j.checkStandby(m)
	}
}

func (j *judgement) checkStandby(m *member) {
	s := &m.Server
	primary := &j.primary().Server
	upstream, streams := j.senderTo(m)
	lag := upstream.ReplayLag
	if s.number("recovery_min_apply_delay") > 0 {
		lag = upstream.FlushLag
	}

	switch {
	case s.SystemID != primary.SystemID:
		j.refuse("%s has the system identifier %s, but the primary has %s", m, s.SystemID, primary.SystemID)
	case !s.InRecovery:
		j.refuse("%s is a second primary", m)
	case !streams || s.Timeline == 0:
		j.refuse("%s is not streaming", m)
	case s.Timeline != primary.Timeline:
		j.refuse("%s is on timeline %d, but the primary is on %d", m, s.Timeline, primary.Timeline)
	case lag > maxLag:
		j.refuse("%s lags %s behind; wait until it has caught up", m, model.FormatBytes(lag))
	}
	if s.isOn("data_checksums") != primary.isOn("data_checksums") {
		j.refuse("%s and the primary differ in data_checksums, so a rewind could corrupt pages; see pg_checksums", m)
	}
}

// senderTo finds a standby's connection, which Patroni names after the member.
func (j *judgement) senderTo(standby *member) (sender, bool) {
	for _, m := range j.members {
		for _, s := range m.Server.Senders {
			if s.Name == standby.Patroni.Name {
				return s, true
			}
		}
	}
	return sender{}, false
}
