package scenario_test

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

const (
	adoptionGuide = "docs/migrating.md"

	timelineQuery = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)"
	// replicationQuery returns the number of standbys, and whether commits wait for one.
	replicationQuery = "SELECT count(*), bool_or(sync_state IN ('sync', 'quorum')) FROM pg_stat_replication " +
		"WHERE state = 'streaming' AND pid IN (SELECT pid FROM pg_stat_activity WHERE datid IS NULL)"
)

// requireAdoptionLab skips the test unless PGCTL_LAB is adoption or all.
func requireAdoptionLab(t *testing.T) {
	t.Helper()
	if os.Getenv("PGCTL_LAB") != "adoption" {
		requireFullLab(t)
	}
	requireLab(t)
}

// TestAdoptionAndRelease takes a synchronous cluster from Patroni and gives it back, with a failover under each owner.
// Neither HAProxy nor pgBackRest is told.
func TestAdoptionAndRelease(t *testing.T) {
	requireAdoptionLab(t)
	for _, layout := range []patroniLayout{debianLayout, upstreamLayout} {
		t.Run(string(layout), func(t *testing.T) { newPatroniLab(t, layout).thereAndBack() })
	}
}

func (p *patroniLab) thereAndBack() {
	p.undisturbed(p.installPgctl)
	p.part("dry run", func(p *patroniLab) { p.undisturbed(p.checkPlan) })
	marks := []mark{p.mark("before the adoption")}

	p.part("adopt", func(p *patroniLab) { p.inPlace(p.adopt) })
	p.part("Patroni is started again", (*patroniLab).startPatroniAgain)
	marks = append(marks, p.mark("after the adoption"))
	p.part("failover by pgctl", func(p *patroniLab) {
		p.failOver()
		p.wantPgctl()
	})
	marks = append(marks, p.mark("after the failover by pgctl"))

	p.part("release", func(p *patroniLab) { p.inPlace(p.release) })
	p.removePgctl()
	marks = append(marks, p.mark("after the release"))
	p.part("failover by Patroni", func(p *patroniLab) { p.failOver() })
	marks = append(marks, p.mark("after the failover by Patroni"))

	p.part("pgBackRest restores", func(p *patroniLab) {
		p.dba(p.primary(), "pgbackrest", "check") // archives the last mark
		for _, m := range marks {
			if got := p.dba(p.spare, "last-mark-at", m.time); got != m.name {
				p.Errorf("a restore to %s ends with %q, want %q", m.time, got, m.name)
			}
		}
	})
}

// undisturbed checks that an action changes no member and interrupts no session.
func (p *patroniLab) undisturbed(action func()) {
	p.Helper()
	conn, err := p.connect(p.Context(), p.primary())
	p.must(err)
	defer conn.Close(p.Context())

	p.keeps("state", p.members, func() { p.underWrites(proxyAddress, action) })
	p.must(conn.Ping(p.Context()))
	p.wantPatroni()
}

func (p *patroniLab) checkPlan() {
	plan := p.runAsShown(adoptionGuide, p.adoptCommand("--dry-run")...)
	for _, want := range []string{"numberOfInstances: 3", "work_mem", "archive-push", "receiver"} {
		if !strings.Contains(plan, want) {
			p.Errorf("the plan lacks %q", want)
		}
	}
	if p.layout == debianLayout && !strings.Contains(plan, "checksums") {
		p.Error("the plan does not say that checksums are off")
	}
	if strings.Contains(plan, "super-secret") || strings.Contains(plan, "rep-pass") {
		p.Error("the plan shows a password")
	}
}

// mark is a row in the table marks, and a time at which it was the newest.
type mark struct{ name, time string }

func (p *patroniLab) mark(name string) mark {
	primary := p.primary()
	p.dba(primary, "sql", "INSERT INTO marks (name) VALUES ('"+name+"')", "app")
	now := p.dba(primary, "sql", "INSERT INTO marks (name) VALUES ('too late') RETURNING now()", "app")
	return mark{name, now}
}

func (p *patroniLab) adoptCommand(flag string) []string {
	return []string{"adopt", "shop", "--patroni", patroniAt(p.members[0]), "--team", "acme", flag}
}

func (p *patroniLab) adopt() {
	p.runAsShown(adoptionGuide, p.adoptCommand("--yes")...)
	p.wantPgctl()
}

func (p *patroniLab) release() {
	p.runAsShown(adoptionGuide, "release", "shop", "--yes")
	p.wantPatroni()
}

// inPlace checks that a change of owner copies and promotes nothing, and keeps what clients rely on. It returns the
// pause of writes.
func (p *patroniLab) inPlace(change func()) (pause time.Duration) {
	p.Helper()
	primary := p.primary()
	timeline := p.dba(primary, "sql", timelineQuery)
	certificate := p.certificate(primary)

	p.keeps("identity", p.members, func() { pause = p.underWrites(proxyAddress, change).LongestGap })
	if got := p.dba(primary, "sql", timelineQuery); got != timeline {
		p.Errorf("the timeline has changed from %s to %s", timeline, got)
	}
	hasOwn := p.layout == debianLayout || p.layout == agedLayout
	if hasOwn && !bytes.Equal(certificate, p.certificate(primary)) {
		p.Error("the server's certificate has changed")
	}
	p.awaitSQL(primary, "SELECT slot_name FROM pg_replication_slots WHERE NOT active", "receiver")
	return pause
}

// certificate returns that of PostgreSQL on h, or nil if it does not use TLS.
func (p *patroniLab) certificate(h hosts.Host) []byte {
	conn, err := p.connect(p.Context(), h)
	p.must(err)
	defer conn.Close(p.Context())

	if secure, ok := conn.Conn().(*tls.Conn); ok {
		return secure.ConnectionState().PeerCertificates[0].Raw
	}
	return nil
}

// wantPgctl checks that pgctl alone runs the cluster, and waits until it replicates synchronously.
func (p *patroniLab) wantPgctl() {
	p.Helper()
	p.awaitSQL(p.primary(), replicationQuery, "2|t")
	for _, h := range p.members {
		if _, err := p.try(h, dbaPath, "systemctl", "is-active"); err == nil {
			p.Errorf("Patroni runs on %s", h.Name)
		}
		p.on(h, "test", "!", "-e", patroniDataDir+"/PG_VERSION")
	}
}

// wantPatroni checks that Patroni alone runs the cluster, and waits until it is healthy.
func (p *patroniLab) wantPatroni() {
	p.Helper()
	p.awaitPatroni()
	for _, h := range p.members {
		p.dba(h, "systemctl", "is-active")
		p.awaitSQL(h, "SHOW data_directory", patroniDataDir)
		p.awaitSQL(h, "SELECT slot_name FROM pg_replication_slots WHERE slot_name ~ 'pgctl'", "")
	}
	if p.isListed() {
		p.Error("pgctl lists the cluster")
	}
}

func (p *patroniLab) isListed() bool {
	return strings.Contains(p.output("list", "-o", "json"), `"shop"`)
}

func (p *patroniLab) removePgctl() {
	for _, h := range p.lab.Hosts() {
		p.on(h, "sh", "-ec", `systemctl disable --now pgctl pgctl-guard; rm -r /etc/pgctl "$(command -v pgctl)"`)
	}
}

// startPatroniAgain does what configuration management would, and then runs Patroni without its unit.
func (p *patroniLab) startPatroniAgain() {
	p.inPlace(func() {
		for _, h := range p.members {
			p.dba(h, "systemctl", "enable", "--now")
			p.dba(h, "force-patroni")
		}
		for _, h := range p.members {
			p.poll(patience, "Patroni to find no data on "+h.Name, func() error {
				_, err := p.try(h, "journalctl", "-u", "forced-patroni", "--grep", "PAUSE: running with empty data")
				return err
			})
			p.on(h, "systemctl", "stop", "forced-patroni")
		}
		p.wantPgctl()
	})
}

// TestAdoptionKeepsLogicalSlot has a consumer that is away from before the adoption until after the release.
func TestAdoptionKeepsLogicalSlot(t *testing.T) {
	requireAdoptionLab(t)
	p := newPatroniLab(t, upstreamLayout)
	const slot = `{"slots": {"changes": {"type": "logical", "database": "app", "plugin": "test_decoding"}}}`
	p.must(p.callPatroni(p.primary(), http.MethodPatch, "/config", slot, nil))
	p.installPgctl()
	for _, h := range p.members {
		p.awaitSQL(h, "SELECT slot_name FROM pg_replication_slots WHERE database = 'app'", "changes")
	}
	p.awaitPatroni()

	p.mark("step 1")
	p.adopt()
	p.mark("step 2")
	p.failOver()
	p.wantPgctl()
	p.mark("step 3")
	p.release()
	p.mark("step 4")

	const consume = `SELECT string_agg(substring(data FROM 'step (.)'), '')
		FROM pg_logical_slot_get_changes('changes', NULL, NULL)`
	if got := p.dba(p.primary(), "sql", consume, "app"); got != "1234" {
		t.Errorf("the consumer has received the steps %q, want 1234", got)
	}
}

// TestAdoptionWithVIPManager has clients at a virtual IP. Under pgctl, the team changes a parameter that ALTER SYSTEM
// had set, adds a pooler, and gives pgBackRest the new path.
func TestAdoptionWithVIPManager(t *testing.T) {
	const virtualIP = "10.77.1.50"
	requireAdoptionLab(t)
	p := newPatroniLab(t, vipLayout)
	for _, h := range p.members {
		p.dba(h, "sql", "ALTER SYSTEM SET work_mem = '9MB'")
		p.dba(h, "sql", "SELECT pg_reload_conf()")
		p.dba(h, "start-vip-manager", virtualIP)
	}
	p.installPgctl()

	p.underWrites(virtualIP+":5432", p.adopt)
	edited := strings.Replace(p.output("show", "shop", "--manifest"), "work_mem: 9MB", "work_mem: 11MB", 1)
	p.mustRun("apply", "-f", p.write("shop.yaml", edited+"  enableConnectionPooler: true\n"))
	p.setBackupPath(dataLink)
	p.dba(p.primary(), "pgbackrest", "backup")
	p.underWrites(virtualIP+":5432", func() { p.mustRun("switchover", "shop", "--yes") })
	p.wantPgctl()

	p.underWrites(virtualIP+":5432", p.release)
	primary := p.primary()
	p.awaitSQL(primary, "SHOW work_mem", "11MB")
	p.awaitSQL(primary, "SELECT rolname FROM pg_roles WHERE rolname ~ '^pgctl'", "")
	segment := p.dba(primary, "sql", "SELECT pg_walfile_name(pg_switch_wal())")
	p.awaitSQL(primary, "SELECT last_archived_wal FROM pg_stat_archiver", segment)
}

// TestAdoptionWithoutPatroni adopts Debian's default cluster, a restore by pgBackRest and an asynchronous cluster, and
// leaves them as plain PostgreSQL. All of them have port 5432.
func TestAdoptionWithoutPatroni(t *testing.T) {
	requireAdoptionLab(t)
	p := newPatroniLab(t, upstreamLayout)
	p.dba(p.spare, "start-default-cluster")
	started := p.dba(p.spare, "sql", "SELECT pg_postmaster_start_time()")
	p.installPgctl()
	p.awaitSQL(p.spare, "SELECT pg_postmaster_start_time()", started)

	p.mark("in the archive")
	p.dba(p.primary(), "pgbackrest", "check")
	p.part("asynchronous cluster", (*patroniLab).adoptAsynchronous)
	p.part("slow shutdown", (*patroniLab).adoptWithSlowShutdown)
	p.part("default cluster", (*patroniLab).adoptDefaultCluster)
	p.part("restored directory", (*patroniLab).adoptRestore)
	p.part("plain release", (*patroniLab).releasePlain)
}

func (p *patroniLab) adoptAsynchronous() {
	primary := p.primary()
	p.must(p.callPatroni(primary, http.MethodPatch, "/config", `{"synchronous_mode": false}`, nil))
	p.awaitSQL(primary, replicationQuery, "2|f")

	p.inPlace(func() {
		if out := p.mustRun(p.adoptCommand("--yes")...); !strings.Contains(out, "lease") {
			p.Errorf("the output does not mention lease mode:\n%s", out)
		}
	})
	p.awaitSQL(primary, replicationQuery, "2|f")
}

func (p *patroniLab) adoptDirectoryCommand(name, dir string) []string {
	return []string{"adopt", name, "--host", p.spare.Name, "--data-dir", dir, "--team", "acme", "--yes"}
}

func (p *patroniLab) adoptDefaultCluster() {
	for _, action := range []func(){
		func() { p.runAsShown(adoptionGuide, p.adoptDirectoryCommand("main", defaultDataDir)...) },
		func() { p.powerCycle(p.spare) },
		func() { p.Log(p.mustRun("release", "main", "--plain", "--yes")) },
		func() { p.powerCycle(p.spare) },
	} {
		p.keeps("identity", []hosts.Host{p.spare}, func() { p.underWrites(postgresAt(p.spare), action) })
	}
}

func (p *patroniLab) adoptRestore() {
	p.on(p.spare, "sh", "-ec", `systemctl stop $(ps -o unit= $(pgrep -ox postgres))`) // frees the port
	dir := p.dba(p.spare, "restore")
	out, err := p.run(p.adoptDirectoryCommand("copy", dir)...)
	if err == nil || !strings.Contains(out, ".pgpass") {
		p.Fatalf("want a request for the superuser's password, got %v:\n%s", err, out)
	}
	p.dba(p.spare, "write-pgpass")
	p.Log(p.mustRun(p.adoptDirectoryCommand("copy", dir)...))
	p.on(p.spare, "test", "!", "-e", dir)

	if got := p.dba(p.spare, "sql", "SELECT name FROM marks WHERE n = 1", "app"); got != "in the archive" {
		p.Errorf("the first mark is %q", got)
	}
	p.underWrites(postgresAt(p.spare), func() {})
	if got := p.on(p.spare, "find", hosts.SharedMount+"/pgbackrest/archive", "-name", "*.history"); got != "" {
		p.Errorf("the copy has written to the archive of its source: %s", got)
	}
}

func (p *patroniLab) releasePlain() {
	primary := p.primary()
	p.keeps("identity", p.members, func() {
		p.underWrites(postgresAt(primary), func() {
			p.Log(p.mustRun("release", "shop", "--plain", "--yes"))
			p.removePgctl()
			for _, h := range append(p.membersExcept(primary), primary) {
				p.powerCycle(h)
			}
			p.awaitSQL(primary, replicationQuery, "2|f")
		})
	})
}

// TestAdoptionPause is make bench NAME=adoption. It prints the pause of writes through HAProxy in ROUNDS adoptions and
// releases of 100 MB and of SIZE_MB, and in a failover by the same Patroni.
func TestAdoptionPause(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "adoption-pause" {
		t.Skip("a benchmark; run make bench NAME=adoption")
	}
	requireLab(t)
	p := newPatroniLab(t, upstreamLayout)
	p.installPgctl()
	size, err := strconv.Atoi(cmp.Or(os.Getenv("SIZE_MB"), "5000"))
	p.must(err)
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("ROUNDS"), "3"))
	p.must(err)

	failover := p.failOver().Seconds()
	small := p.measureAdoptions(100, rounds).Seconds()
	large := p.measureAdoptions(size, rounds).Seconds()
	fmt.Printf("failover by Patroni: %.1f s\n", failover)
	fmt.Printf("adoption of 100 MB: %.1f s, %.2f of the failover (target 0.5)\n", small, small/failover)
	fmt.Printf("adoption of %d MB: %.1f s, %.2f of that of 100 MB (target 1.2)\n", size, large, large/small)
}

// measureAdoptions gives the cluster a table of that size, and returns the median pause of its adoptions.
func (p *patroniLab) measureAdoptions(megabytes, rounds int) time.Duration {
	// One row per page keeps the WAL small enough for the lab's disks.
	const fill = `DROP TABLE IF EXISTS bulk;
		CREATE TABLE bulk WITH (fillfactor = 10) AS SELECT repeat('x', 400) FROM generate_series(1, %d * 128)`
	primary := p.awaitPatroni().leader.host
	p.dba(primary, "sql", fmt.Sprintf(fill, megabytes), "app")
	p.dba(primary, "sql", "VACUUM bulk", "app")
	p.awaitSQL(primary, "SELECT count(*) FROM pg_stat_replication WHERE replay_lsn = pg_current_wal_lsn()", "2")
	p.dba(primary, "pgbackrest", "check")
	p.on(primary, "sync")

	var adoptions []time.Duration
	for range rounds {
		adoption := p.inPlace(p.adopt)
		release := p.inPlace(p.release)
		fmt.Printf("%d MB: adoption %.1f s, release %.1f s\n", megabytes, adoption.Seconds(), release.Seconds())
		adoptions = append(adoptions, adoption)
	}
	slices.Sort(adoptions)
	return adoptions[rounds/2]
}
