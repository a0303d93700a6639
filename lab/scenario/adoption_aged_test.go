package scenario_test

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

// TestAdoptionOfAgedCluster adopts a cluster that has a past, and that differs from pgctl's habits; see configure_aged
// in testdata/dba. It judges from outside.
func TestAdoptionOfAgedCluster(t *testing.T) {
	requireAdoptionLab(t)
	p := newPatroniLab(t, agedLayout)
	p.switchOverLongAgo()
	p.installPgctl()

	p.part("adopt", (*patroniLab).adoptAsPlanned)
	p.part("crash after a restart of the daemon", func(p *patroniLab) {
		primary := p.primary()
		p.on(primary, "systemctl", "restart", "pgctl")
		p.underWrites(proxyAddress, func() {
			p.on(primary, "sh", "-c", `kill -9 "$(head -1 /var/lib/pgctl/pgdata/shop/postmaster.pid)"`)
		})
		p.wantPgctl()
	})
	p.part("release", func(p *patroniLab) {
		release := []string{"release", "shop", "--yes"}
		p.poll(patience, "a release to be possible", func() error { return p.attempt(append(release, "--dry-run")) })
		p.inPlace(func() { p.mustRun(release...) })
		p.wantPatroni()
	})
	p.part("data below /home", (*patroniLab).adoptFromHome)
}

// switchOverLongAgo leaves the cluster on a new timeline, whose first WAL no member has any more.
func (p *patroniLab) switchOverLongAgo() {
	before := p.awaitPatroni()
	p.dba(before.leader.host, "patronictl", "switchover", "--force", "--candidate", before.sync.name)
	p.awaitSQL(before.sync.host, replicationQuery, "2|t")
	primary := p.awaitPatroni().leader.host
	first := p.dba(primary, "sql", "SELECT pg_walfile_name(pg_current_wal_lsn())")

	const write = `SELECT pg_logical_emit_message(true, 'age', ''), pg_switch_wal(),
		pg_replication_slot_advance('receiver', pg_current_wal_lsn()) FROM generate_series(1, 3)`
	remaining := "SELECT count(*) FROM pg_ls_waldir() WHERE length(name) = 24 AND name <= '" + first + "'"
	for slices.ContainsFunc(p.members, func(h hosts.Host) bool { return p.dba(h, "sql", remaining) != "0" }) {
		p.dba(primary, "sql", write)
		for _, h := range append([]hosts.Host{primary}, p.membersExcept(primary)...) {
			p.dba(h, "sql", "CHECKPOINT")
		}
	}
	p.awaitPatroni()
}

func (p *patroniLab) adoptAsPlanned() {
	var plan api.AdoptionPlan
	p.must(harness.DecodeOutput([]byte(p.output(append(p.adoptCommand("--dry-run"), "-o", "json")...)), &plan))
	before := map[string]map[string]string{}
	for _, h := range p.members {
		before[h.Name] = p.appearance(h)
	}

	primary := p.primary()
	p.inPlace(func() {
		p.Log(p.mustRun(p.adoptCommand("--yes")...))
		const archived = `SELECT coalesce(max(last_archived_wal), 'nothing') FROM pg_stat_archiver
			WHERE last_archived_time > pg_postmaster_start_time()`
		p.on(primary, "test", "-f", path.Join(patroniDataDir, "../wal_archive", p.dba(primary, "sql", archived)))
		p.wantPgctl()
	})

	for _, h := range p.members {
		after := p.appearance(h)
		for _, subject := range slices.Sorted(maps.Keys(before[h.Name])) {
			isAnnounced := slices.ContainsFunc(plan.Changes, func(c api.AdoptionChange) bool {
				return c.Subject == subject && slices.Contains(c.Hosts, h.Name)
			})
			if was := before[h.Name][subject]; after[subject] != was && !isAnnounced {
				p.Errorf("%s on %s has changed from %q to %q without a word", subject, h.Name, was, after[subject])
			}
		}
	}
}

// appearance returns what the command of that name in testdata/dba prints, by subject.
func (p *patroniLab) appearance(h hosts.Host) map[string]string {
	values := map[string]string{}
	for line := range strings.Lines(p.dba(h, "appearance")) {
		subject, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "|")
		values[subject] = value
	}
	return values
}

// adoptFromHome wants a refusal while the daemon's sandbox hides the data, and a remedy that works.
func (p *patroniLab) adoptFromHome() {
	const dir = "/home/postgres/main"
	p.dba(p.spare, "start-default-cluster", "--datadir", dir)
	p.on(p.spare, "sh", "-ec", `mkdir /srv/pool; printf '\n[pools]\nroot = "/srv/pool"\n' >>/etc/pgctl/pgctl.toml
		systemctl restart pgctl`)

	command := p.adoptDirectoryCommand("main", dir)
	p.poll(patience, "the refusal", func() error {
		err := p.attempt(command)
		if err == nil {
			p.Fatal("the adoption has begun")
		}
		if strings.Contains(err.Error(), "cannot use "+dir) {
			return nil
		}
		return err
	})

	p.on(p.spare, "sh", "-ec", `mkdir -p $0; printf '[Service]\nProtectHome=no\n' >$0/home.conf
		systemctl daemon-reload; systemctl restart pgctl`, "/etc/systemd/system/pgctl.service.d")
	p.keeps("identity", []hosts.Host{p.spare}, func() {
		p.underWrites(postgresAt(p.spare), func() {
			p.poll(patience, "the adoption", func() error { return p.attempt(command) })
		})
	})
}
