package e2e

import (
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/model"
)

// onlineUpgrade is a cluster that goes to PostgreSQL 18, or from there to 19, under a writer.
type onlineUpgrade struct {
	*backupStory
	from, to         int
	text             string // its manifest
	follower, direct string
	w                *writer.Writer
}

func pooledDSN(t testing.TB, cluster, driver string) string {
	t.Helper()
	u, err := url.Parse(getJSON[api.DSN](t, "dsn", cluster, "--driver", driver, "--pooler", "--via", "hosts").DSN)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword("app", strings.TrimSpace(mustRun(t, "role", "password", cluster, "app")))
	return u.String()
}

// newOnlineUpgrade creates the cluster. extension continues the map spec.pgctl.
func newOnlineUpgrade(t *testing.T, from, instances int, extension string, extra ...string) *onlineUpgrade {
	u := &onlineUpgrade{backupStory: &backupStory{t: t, name: "live"}, from: from, follower: model.FollowerOf("live")}
	u.to = max(18, from+1)
	installVersions(t, binOf(t, u.to), binOf(t, from))
	const method = "upgrade: {method: logical}"
	u.text = manifest(u.name, instances,
		append(extra, "enableConnectionPooler: true", "pgctl: {"+method+extension+"}")...)
	apply(t, strings.Replace(atVersion(u.text, from), method, "upgrade: {method: pg_upgrade}", 1))
	u.direct = dsn(t, u.name)
	u.insertUpTo(u.direct, 100)
	u.exec(u.direct, "create table keyless as select 1 n; create sequence ticket")
	u.w = startWriterAt(t, pooledDSN(t, u.name, "pgx"))
	waitForWrites(t, u.w)
	return u
}

func (u *onlineUpgrade) begin() {
	u.t.Helper()
	wantOutput(u.t, raiseVersion(u.t, u.text, u.to), "runs beside the old one as "+u.follower)
}

func migrationOf(t testing.TB, cluster string) *model.Migration {
	t.Helper()
	return readDetail(t, cluster).Cluster.Status.Migration
}

func awaitMigration(t testing.TB, cluster, what string, ok func(*model.Migration) bool) {
	t.Helper()
	eventually(t, what, func() (bool, string) {
		m := migrationOf(t, cluster)
		return ok(m), toJSON(m)
	})
}

// awaitsCutover reports whether pgctl apply has taken an online upgrade as far as it gets without a person.
func awaitsCutover(out string, err error) bool {
	return isPending(err) && strings.Contains(out, "waits for its cutover")
}

// awaitReady waits until the command of a cutover or a rollback would be accepted.
func awaitReady(t testing.TB, cluster string, command ...string) {
	t.Helper()
	awaitMigration(t, cluster, "the copy begins", func(m *model.Migration) bool {
		return !m.In(model.MigrationCopying) || m.Copies > 0
	})
	awaitMigration(t, cluster, "the copy ends", func(m *model.Migration) bool { return !m.In(model.MigrationCopying) })
	eventually(t, "a cutover would be accepted", func() (bool, string) {
		out, err := runCLI("", append(command, cluster, "--dry-run")...)
		return err == nil, out
	})
}

func (u *onlineUpgrade) cutOver(flags ...string) {
	u.t.Helper()
	awaitReady(u.t, u.name, "upgrade", "cutover")
	mustRun(u.t, append([]string{"upgrade", "cutover", u.name, "--yes"}, flags...)...)
	wantOutput(u.t, mustRun(u.t, "upgrade", "cutover", u.name), "has been cut over already")
	u.expectVersion(u.to)
}

func (u *onlineUpgrade) rollBack() {
	u.t.Helper()
	awaitReady(u.t, u.name, "upgrade", "rollback")
	wantOutput(u.t, mustRun(u.t, "upgrade", "rollback", u.name, "--confirm", u.name),
		"keeping every commit")
	u.expectVersion(u.from)
}

// expectVersion checks that the address and password of the cluster lead to a version, and that the other one admits no
// writer.
func (u *onlineUpgrade) expectVersion(major int) {
	u.t.Helper()
	waitForResult(u.t, u.direct, majorVersion, strconv.Itoa(major))
	waitForWrites(u.t, u.w)
	for _, address := range addressesOf(u.t, u.follower) {
		other := parseURL(u.t, u.direct)
		other.Host = address
		other.RawQuery = "connect_timeout=2"
		if standby, _ := queryText(u.t, other.String(), "pg_is_in_recovery()"); standby == "false" {
			u.t.Fatalf("the primary of %s admits clients", u.follower)
		}
	}
}

func (u *onlineUpgrade) discard() {
	u.t.Helper()
	mustRun(u.t, "upgrade", "discard", u.name, "--confirm", u.name)
	awaitMigration(u.t, u.name, "the upgrade ends", func(m *model.Migration) bool { return m == nil })
	waitForResult(u.t, u.superuser(u.name), countLeftovers, "0")
	// The primary samples its slots once a second. Until then, a switchover is refused for fear of losing them.
	eventually(u.t, "the primary reports no slots", func() (bool, string) {
		detail := readDetail(u.t, u.name)
		for _, i := range detail.Instances {
			if i.Name == detail.OpenPrimary() {
				return len(i.Live.LogicalSlots) == 0, fmt.Sprint(i.Live.LogicalSlots)
			}
		}
		return false, "no primary is open"
	})
	eventually(u.t, "the other version is deleted", func() (bool, string) {
		n := instanceFiles(u.t, u.name, "????????/pgdata")
		return n == len(addressesOf(u.t, u.name)), fmt.Sprint(n, " data directories")
	})
}

const countLeftovers = `select count(*) from (select slot_name from pg_replication_slots
	union all select pubname from pg_publication union all select subname from pg_subscription
	union all select rolname from pg_roles) x (name) where name ~ '^pgctl_(link|migration|feed)'`

// 15 goes to 18 and back. No client of the pooler sees an error, and each period stays restorable.
func TestOnlineUpgrade(t *testing.T) {
	mainPath(t, "upgrade")

	u := newOnlineUpgrade(t, 15, 2, ", backup: {repository: "+archiveDir(t)+", schedule: "+distantSchedule+"}")
	checkNoDataLoss(t, u.w)
	u.w = startPatientWriter(t, pooledDSN(t, u.name, "pgx"))
	u.begin()
	awaitReady(t, u.name, "upgrade", "cutover")
	wantOutput(t, mustRun(t, "psql", u.follower, "--", "-Atc", countNumbers, "-c", majorVersion), "100 up to 100\n18")
	wantOutput(t, mustRun(t, "cluster", "compare", u.name, u.follower, "--schema-only"), "are the same")
	wantOutput(t, mustFail(t, "", "delete", u.follower, "--confirm", u.follower), "belongs to the upgrade")
	wantOutput(t, mustFail(t, "", "restore", u.name, "--confirm", u.name), "during its online upgrade")
	u.exec(u.direct, "update keyless set n = nextval('ticket') + 1")
	before := formatTarget(u.commitUpTo(110))
	failed := u.w.Report().Unknown

	u.cutOver("--checksums")
	u.exec(u.direct, "update keyless set n = n + nextval('ticket')")
	u.exec(u.direct, "create table late as select 1 n")
	during := formatTarget(u.commitUpTo(120))
	u.rollBack()
	waitForResult(t, u.direct, "select n + nextval('ticket') from keyless", "7")
	waitForResult(t, u.direct, "select n from late", "1")
	waitForResult(t, u.direct, countNumbers, "120 up to 120")
	if n := u.w.Report().Unknown - failed; n > 0 {
		t.Errorf("%d transactions through the pooler have failed: %v", n, u.w.Failure())
	}
	u.exec(u.direct, "truncate late")
	if listed := getJSON[api.DataChanges](t, "undo", u.name).Changes; len(listed) != 1 {
		t.Errorf("want only the user's truncation, and none of pgctl's copies: %s", toJSON(listed))
	}
	u.commitUpTo(130)
	u.discard()
	checkNoDataLoss(t, u.w)
	u.expectCopy(before, 110)
	u.expectCopy(during, 120)
}

// The same on the other versions and in lease mode, with switchovers on both sides, and ending on the new version.
func TestOnlineUpgradeFrom16InLeaseMode(t *testing.T) {
	rareCase(t, "upgrade")

	testOnlineUpgradeToTheEnd(newOnlineUpgrade(t, 16, 2, ", durability: {mode: lease}"))
}

func TestOnlineUpgradeFrom17(t *testing.T) {
	rareCase(t, "upgrade")

	testOnlineUpgradeToTheEnd(newOnlineUpgrade(t, 17, 3, ", instances: {live-2: {noFailover: true}}"))
}

// pg_upgrade cannot take Debian's 15.20 to 18.6.
func TestOnlineUpgradeFromLatest15(t *testing.T) {
	rareCase(t, "upgrade")

	bin := os.Getenv("PGCTL_TEST_LATEST_15")
	if bin == "" {
		t.Skip("requires the bin directory of PostgreSQL 15.20 or later in PGCTL_TEST_LATEST_15")
	}
	t.Setenv("PGCTL_TEST_POSTGRES", bin+":"+binOf(t, 18))
	u := newOnlineUpgrade(t, 15, 2, "")
	waitForResult(t, u.direct, "current_setting('server_version_num')::int >= 150020", "true")
	testOnlineUpgradeToTheEnd(u)
}

func testOnlineUpgradeToTheEnd(u *onlineUpgrade) {
	t := u.t
	tagged := storedCluster(u.t, u.name).Spec.Tags["live-2"]
	u.begin()
	awaitReady(t, u.name, "upgrade", "cutover")
	link := migrationOf(t, u.name).Link
	for _, cluster := range []string{u.follower, u.name} {
		eventually(t, "a switchover of "+cluster, func() (bool, string) {
			out, err := runCLI("", "switchover", cluster, "--yes") // refused until the slots are protected
			return err == nil, out
		})
	}
	mustRun(t, "role", "rotate", u.name, "postgres", "--yes")
	if awaitReady(t, u.name, "upgrade", "cutover"); migrationOf(t, u.name).Link != link {
		t.Error("a switchover has started the copy again")
	}
	u.cutOver("--checksums")
	u.rollBack()
	u.cutOver()
	u.discard()
	apply(t, atVersion(u.text, u.to))
	if tags := storedCluster(t, u.name).Spec.Tags; tags["live-52"].NoFailover != tagged.NoFailover {
		t.Errorf("the tags have not passed to the new instances: %v", tags)
	}
	mustRun(t, "psql", u.name, "-U", "postgres", "--", "-c", "select")
	mustRun(t, "switchover", u.name, "--yes")
	waitForWrites(t, u.w)
	checkNoDataLoss(t, u.w)
	purgeCluster(t, u.name)
	waitRemoved(t, u.name)
}

// crash kills the host of a cluster's primary until the writer has made progress.
func (u *onlineUpgrade) crash(cluster string) {
	u.t.Helper()
	primary, host := primaryOf(u.t, cluster)
	killHost(u.t, host)
	eventually(u.t, cluster+" fails over", func() (bool, string) {
		next, _ := primaryOf(u.t, cluster)
		return next != "" && next != primary, next
	})
	waitForWrites(u.t, u.w)
	mustRun(u.t, "dev", "start", host)
	waitForHosts(u.t)
}

// stickCutover starts a cutover that stays fenced until the returned session on the follower is closed.
func (u *onlineUpgrade) stickCutover() (blocker *pgx.Conn, result <-chan string) {
	u.t.Helper()
	awaitReady(u.t, u.name, "upgrade", "cutover")
	blocker, err := pgx.Connect(u.t.Context(), u.superuser(u.follower))
	if err != nil {
		u.t.Fatal(err)
	}
	mustExec(u.t, blocker, "begin; select pg_current_xact_id()") // holds up the creation of a slot
	done := make(chan string, 1)
	go func() {
		out, _ := runCLI("", "upgrade", "cutover", u.name, "--yes")
		done <- out
	}()
	awaitMigration(u.t, u.name, "the fence", func(m *model.Migration) bool { return m.In(model.MigrationFenced) })
	return blocker, done
}

// A host is lost in each phase, the schema changes, and the way back meets a conflict.
func TestOnlineUpgradeFaults(t *testing.T) {
	rareCase(t, "upgrade")

	u := newOnlineUpgrade(t, 16, 3, "")
	u.fillTable(u.direct, 50)
	u.begin()
	awaitMigration(t, u.name, "the copy begins", func(m *model.Migration) bool { return m.Link != 0 })
	u.crash(u.name)
	awaitReady(t, u.name, "upgrade", "cutover")
	retry := func() { // also resets the count of automatic copies
		var out string
		var err error
		// After a fault, an automatic copy can begin at any moment: before the plan, or between it and the request.
		eventually(t, "no copy runs", func() (bool, string) {
			out, err = runCLI("", "upgrade", "retry", u.name, "--timeout=100s")
			return !strings.Contains(out, "being copied already") && !strings.Contains(out, "has changed since the plan"), out
		})
		if err != nil {
			t.Fatalf("pgctl upgrade retry: %v\n%s", err, out)
		}
	}

	retry()
	u.exec(u.direct, "create table late as select 1 n")
	waitForResult(t, u.superuser(u.follower), "select n from late", "1")
	awaitReady(t, u.name, "upgrade", "cutover")
	u.separatePrimaries()
	awaitReady(t, u.name, "upgrade", "cutover")
	u.crash(u.follower)
	waitForEvent(t, u.name, "will be copied again", "has failed over")

	for fault, strike := range map[string]func(host string){
		"a cancellation": func(string) { cancelActive(t, u.name, model.OpCutover) },
		"a lost host":    func(string) { u.crash(u.name) },
		"a lost daemon": func(host string) {
			killDaemon(t, host)
			waitForResult(t, u.direct, majorVersion, "16")
			mustRun(t, "dev", "start", host)
		},
	} {
		t.Log(time.Now().Format(time.TimeOnly), fault, "while fenced")
		retry()
		_, host := primaryOf(t, u.name)
		blocker, result := u.stickCutover()
		strike(host)
		wantOutput(t, <-result, "pgctl: the cutover of")
		_ = blocker.Close(t.Context()) // its host may be gone
		u.expectVersion(16)
	}

	retry()
	u.cutOver("--checksums")
	waitForResult(t, u.direct, "select n from late", "1")
	awaitReady(t, u.name, "upgrade", "rollback")
	u.exec(u.superuser(u.follower), "begin read write; insert into numbers values (500); commit")
	u.exec(u.direct, "insert into numbers values (500)")
	u.awaitProblem("migration-stalled")
	mustFail(t, "", "upgrade", "rollback", u.name, "--confirm", u.name)
	u.crash(u.follower)
	u.awaitProblem("migration-failed")
	u.exec(u.direct, "create table later as select 2 n")
	retry()
	u.rollBack()
	waitForResult(t, u.direct, "select n from later", "2")
	checkNoDataLoss(t, u.w)
}

// The host of the new primary is lost just after the store has exchanged the versions.
func TestOnlineUpgradeLosesHostInExchange(t *testing.T) {
	rareCase(t, "upgrade")

	u := newOnlineUpgrade(t, 17, 3, "")
	u.begin()
	awaitReady(t, u.name, "upgrade", "cutover")
	u.separatePrimaries()
	_, host := primaryOf(t, u.follower)
	blocker, result := u.stickCutover()
	killDaemon(t, host) // its instances stay on their old ports
	_ = blocker.Close(t.Context())
	awaitMigration(t, u.name, "the exchange", func(m *model.Migration) bool { return !m.CutsOver() })
	u.expectVersion(map[bool]int{false: 17, true: 18}[migrationOf(t, u.name).Reversed])
	mustRun(t, "dev", "start", host)
	t.Log(lastLines(<-result, 2))
	eventually(t, "all instances stream", func() (bool, string) {
		all := slices.Concat(standbysOf(t, u.name), standbysOf(t, u.follower))
		return !slices.ContainsFunc(all, func(i api.InstanceDetail) bool { return i.Live == nil || !i.Live.Streaming }),
			toJSON(all)
	})
	checkNoDataLoss(t, u.w)
}

// separatePrimaries lets the loss of a host strike only one version.
func (u *onlineUpgrade) separatePrimaries() {
	t := u.t
	eventually(t, "the primaries are on different hosts", func() (bool, string) {
		_, old := primaryOf(t, u.name)
		if _, next := primaryOf(t, u.follower); next != old {
			return true, ""
		}
		out, _ := runCLI("", "switchover", u.follower, "--yes")
		return false, out
	})
}
