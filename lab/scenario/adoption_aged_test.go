package scenario_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

const (
	dataLink = "/var/lib/pgctl/pgdata/shop"
	// formerWAL is where configure_aged in testdata/dba has Patroni keep the WAL, and adoptedWAL is on the same disk.
	formerWAL  = "/pgwal/shop/pg_wal"
	adoptedWAL = "/pgwal/pgctl-wal/"
)

// newAdoptedLab returns a cluster that has a past, that differs from pgctl's habits, and that has been adopted; see
// configure_aged in testdata/dba.
func newAdoptedLab(t *testing.T) *patroniLab {
	requireAdoptionLab(t)
	p := newPatroniLab(t, agedLayout)
	p.dba(p.primary(), "age-app")
	p.switchOverLongAgo()
	p.installPgctl()
	for _, h := range p.lab.Hosts() {
		p.on(h, "systemctl", "restart", "pgctl")
	}

	p.part("adopt", (*patroniLab).adoptAged)
	return p
}

// TestAdoptionOfAgedCluster runs the main paths on an adopted cluster, and then Patroni's on the released one.
func TestAdoptionOfAgedCluster(t *testing.T) {
	p := newAdoptedLab(t)
	p.agedPart("crash after a restart of the daemon", func(p *patroniLab) {
		primary := p.primary()
		p.on(primary, "systemctl", "restart", "pgctl")
		p.underWrites(proxyAddress, func() { p.on(primary, "sh", "-c", `kill -9 "$(head -1 $0/postmaster.pid)"`, dataLink) })
	})
	p.agedPart("power loss", func(p *patroniLab) { p.failOver() })
	p.agedPart("reinit", func(p *patroniLab) {
		standby := p.dba(p.membersExcept(p.primary())[0], "sql", "SHOW cluster_name")
		p.underWrites(proxyAddress, func() { p.mustRun("instance", "reinit", standby, "--yes") })
	})
	p.agedPart("scaling", (*patroniLab).scaleOutAndIn)
	p.agedPart("backup, undo and restore", (*patroniLab).undoAndRestore)

	p.part("release", func(p *patroniLab) {
		p.awaitReleasable()
		if plan := p.output("release", "shop", "--dry-run"); !strings.Contains(plan, "this stays: the data of") {
			p.Errorf("the plan names no leftover:\n%s", plan)
		}
		p.inPlace(p.release)
		p.setBackupPath(patroniDataDir)
		p.wantAged(formerWAL)
	})
	p.part("what has stayed is deleted", (*patroniLab).deleteLeftovers)
	p.part("Patroni fails over, restarts and reinitializes", (*patroniLab).exercisePatroni)
}

// deleteLeftovers checks that those of a released cluster keep their kinds, and that pgctl then holds no WAL.
func (p *patroniLab) deleteLeftovers() {
	var list api.Leftovers
	p.must(harness.DecodeOutput([]byte(p.output("cluster", "leftover", "list", "-o", "json")), &list))
	kinds := map[api.LeftoverKind]bool{}
	for _, leftover := range list.Leftovers {
		kinds[leftover.Kind] = true
		p.mustRun("cluster", "leftover", "delete", leftover.ID, "--yes")
	}
	if !kinds[api.LeftoverReplaced] || !kinds[api.LeftoverReinitialized] || !kinds[api.LeftoverReleased] {
		p.Errorf("got %+v", list.Leftovers)
	}

	for _, h := range p.members {
		if left := p.on(h, "find", adoptedWAL, "-type", "f", "-size", "+1M"); left != "" {
			p.Errorf("%s still has %s", h.Name, left)
		}
	}
	p.wantAged(formerWAL)
}

// TestAdoptionAndUpgrades upgrades an adopted cluster with pg_upgrade, goes back, and upgrades it online.
func TestAdoptionAndUpgrades(t *testing.T) {
	p := newAdoptedLab(t)
	p.upgrades = true
	newer := strings.Replace(p.output("show", "shop", "--manifest"), `version: "17"`, `version: "18"`, 1)

	p.agedPart("pg_upgrade", func(p *patroniLab) {
		p.underWrites(proxyAddress, func() {
			p.beginUpgrade(newer)
			p.mustRun("upgrade", "retry", "shop", "--accept-losses", "--yes", "--wait=false") // the physical slot
			p.awaitUpgrade("18")
		})
	})
	p.agedPart("rollback", func(p *patroniLab) {
		p.mustRun("upgrade", "rollback", "shop", "--confirm", "shop", "--wait=false")
		p.awaitUpgrade("17")
	})
	p.part("online", func(p *patroniLab) {
		p.underWrites(proxyAddress, func() {
			p.beginUpgrade(strings.Replace(newer, "  pgctl:\n", "  pgctl:\n    upgrade: {method: logical}\n", 1))
			p.poll(patience, "a note on the tablespace", func() error {
				if got := p.output("upgrade", "show", "shop"); !strings.Contains(got, "go to the default one: far") {
					return fmt.Errorf("got %s", got)
				}
				return nil
			})
			p.poll(2*patience, "the cutover", func() error { return p.attempt([]string{"upgrade", "cutover", "shop", "--yes"}) })
		})
		p.awaitUpgrade("18")
		p.wantPgctl()
		p.wantAgedWithTableIn("base", adoptedWAL)
	})
}

// agedPart is a part after which pgctl must run the cluster with all that it has come with.
func (p *patroniLab) agedPart(name string, test func(*patroniLab)) {
	p.part(name, func(p *patroniLab) {
		test(p)
		p.wantPgctl()
		p.wantAged(adoptedWAL)
	})
}

// wantAged checks the WAL disk, the tablespace, the certificate, the logins and the team's archive.
func (p *patroniLab) wantAged(wal string) {
	p.Helper()
	p.wantAgedWithTableIn("pg_tblspc", wal)
}

func (p *patroniLab) wantAgedWithTableIn(directory, wal string) {
	p.Helper()
	for _, h := range p.members {
		p.awaitSQL(h, "SELECT rolpassword ~ '^md5' FROM pg_authid WHERE rolname = 'legacy'", "t")
		got := p.dba(h, "inspect-aged")
		want := fmt.Sprintf("postgres\n1000|%s\nCN = %s\nlegacy\n%s", directory, h.Name, wal)
		if !strings.HasPrefix(got, want) {
			p.Errorf("%s has\n%s\nwant\n%s", h.Name, got, want)
		}
	}
	p.dba(p.primary(), "pgbackrest", "check")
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

func (p *patroniLab) adoptAged() {
	p.awaitDryRun("")
	for _, address := range proxyPorts {
		p.awaitLogin(address)
	}

	plan := p.changesAsPlanned(func() {
		p.inPlace(func() {
			p.Log(p.mustRun(p.adoptCommand("--yes")...))
			p.wantPgctl()
		})
	})
	for check, address := range proxyPorts {
		isDark := func(c api.AdoptionChange) bool { return c.Subject == "servers that pass "+check }
		if !slices.ContainsFunc(plan.Changes, isDark) {
			p.awaitLogin(address)
		}
	}

	p.setBackupPath(dataLink)
	p.wantAged(adoptedWAL)
}

func (p *patroniLab) awaitLogin(address string) {
	p.Helper()
	config, err := pgconn.ParseConfig(appDSN(address) + "?connect_timeout=2")
	p.must(err)
	config.DialFunc = p.Dial
	p.poll(patience, "a server at "+address, func() error {
		conn, err := pgconn.ConnectConfig(p.Context(), config)
		if err != nil {
			return err
		}
		return conn.Close(p.Context())
	})
}

// setBackupPath tells pgBackRest where the data is.
func (p *patroniLab) setBackupPath(dir string) {
	for _, h := range p.lab.Hosts() {
		p.on(h, "sed", "-i", "s|^pg1-path=.*|pg1-path="+dir+"|", "/etc/pgbackrest.conf")
		p.must(p.lab.Sync(h))
	}
}

// changesAsPlanned checks with other tools than pgctl's that an adoption changes only what its plan names.
func (p *patroniLab) changesAsPlanned(adopt func()) (plan api.AdoptionPlan) {
	p.must(harness.DecodeOutput([]byte(p.output(append(p.adoptCommand("--dry-run"), "-o", "json")...)), &plan))
	before := map[string]map[string]string{}
	for _, h := range p.members {
		before[h.Name] = p.appearance(h)
	}

	adopt()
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
	return plan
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

func (p *patroniLab) scaleOutAndIn() {
	three := p.output("show", "shop", "--manifest")
	four := strings.Replace(three, "numberOfInstances: 3", "numberOfInstances: 4", 1)
	p.underWrites(proxyAddress, func() {
		p.mustRun("apply", "-f", p.write("shop.yaml", four), "--yes", "--wait")
		withSpare := *p
		withSpare.members = p.lab.Hosts()
		withSpare.wantAged(adoptedWAL)

		p.mustRun("apply", "-f", p.write("shop.yaml", three), "--yes", "--wait")
	})
}

func (p *patroniLab) undoAndRestore() {
	primary := p.primary()
	p.dba(primary, "pgbackrest", "backup")
	p.mustRun("backup", "create", "shop")
	kept := p.mark("before the drop")
	p.dba(primary, "sql", "DROP TABLE far", "app")

	p.Log(p.mustRun("undo", "shop", "--database", "app", "--table", "public.far", "--to-time", asRFC3339(kept.time)))
	p.wantAged(adoptedWAL)

	out := p.mustRun("restore", "shop", "--to-time", asRFC3339(kept.time), "--confirm", "shop")
	if !strings.Contains(out, "the client of physical slot receiver") {
		p.Errorf("the plan of the restore omits the streaming client:\n%s", out)
	}
	if got := p.dba(p.primary(), "sql", "SELECT name FROM marks ORDER BY n DESC LIMIT 1", "app"); got != kept.name {
		p.Errorf("the restored data ends with %q, want %q", got, kept.name)
	}
}

// asRFC3339 converts PostgreSQL's text of a time in UTC.
func asRFC3339(text string) string { return strings.NewReplacer(" ", "T", "+00", "Z").Replace(text) }

func (p *patroniLab) exercisePatroni() {
	p.failOver()
	roles := p.awaitPatroni()
	p.underWrites(proxyAddress, func() {
		p.dba(roles.leader.host, "patronictl", "restart", "--force", "shop")
		roles = p.awaitPatroni()
		p.dba(roles.leader.host, "patronictl", "reinit", "--force", "--wait", "shop", roles.async.name)
	})
	p.wantPatroni()
	p.wantAged(formerWAL)
}

// beginUpgrade applies a manifest whose plan must name the team's archive and the way back.
func (p *patroniLab) beginUpgrade(manifest string) {
	out, _ := p.run("apply", "-f", p.write("shop.yaml", manifest), "--yes") // it ends when the upgrade needs a person
	p.Log(out)
	for _, want := range []string{"stanza-upgrade", "back to Patroni"} {
		if !strings.Contains(out, want) {
			p.Errorf("the plan lacks %q", want)
		}
	}
}

// awaitUpgrade does what the plan has said once the cluster has a major version.
func (p *patroniLab) awaitUpgrade(major string) {
	for _, h := range p.members {
		p.poll(2*patience, fmt.Sprintf("PostgreSQL %s on %s", major, h.Name), func() error {
			got, err := p.try(h, dbaPath, "sql", "SELECT current_setting('server_version_num')::int / 10000")
			if err == nil && got != major {
				status, _ := p.run("status", "shop") // it fails unless the cluster is healthy
				return fmt.Errorf("got %s; %s", got, status)
			}
			return err
		})
	}
	p.dba(p.primary(), "pgbackrest", "stanza-upgrade")
}
