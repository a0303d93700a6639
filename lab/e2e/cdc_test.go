package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/model"
)

// publisher is a cluster whose table numbers has consumers.
type publisher struct {
	*backupStory
	bin, manifest string
	rows          int
}

func newPublisher(t *testing.T, major, instances int, extra ...string) *publisher {
	return newPublisherAtLevel(t, major, "logical", instances, extra...)
}

func newPublisherAtLevel(t *testing.T, major int, walLevel string, instances int, extra ...string) *publisher {
	p := &publisher{backupStory: &backupStory{t: t, name: "feed"}, bin: "/usr/lib/postgresql/15/bin"}
	if major != 15 {
		p.bin = binOf(t, major)
		for _, host := range []string{"dev-1", "dev-2", "dev-3", "dev-4"} {
			reconfigure(t, host, map[string]string{
				"postgres_paths = .*": fmt.Sprintf(`postgres_paths = ["/usr/lib/postgresql/15/bin", %q]`, p.bin),
			})
		}
		eventually(t, "all hosts have the version", func() (bool, string) {
			hosts := toJSON(getJSON[[]api.HostDetail](t, "host", "list"))
			return strings.Count(hosts, strconv.Quote(p.bin)) == len(playgroundHosts), hosts
		})
		waitForHosts(t)
	}
	p.manifest = strings.NewReplacer("app: []", "app: [replication]", `{version: "15"}`,
		fmt.Sprintf(`{version: "%d", parameters: {wal_level: %s}}`, major, walLevel)).
		Replace(manifest(p.name, instances, extra...))
	apply(t, p.manifest)
	p.awaitHealthy(instances - 1)
	p.exec(dsn(t, p.name), "create table numbers (n int primary key); create table junk (x text)")
	p.exec(p.superuser(p.name), "create publication feed for table numbers, junk")
	return p
}

// write commits 100 more rows.
func (p *publisher) write() {
	p.rows += 100
	p.exec(dsn(p.t, p.name),
		fmt.Sprintf("insert into numbers select generate_series(%d, %d) on conflict do nothing", p.rows-99, p.rows))
}

// subscribe creates the cluster sink with a subscription, whose slot is sub.
func (p *publisher) subscribe(instances int, options string, extra ...string) {
	apply(p.t, manifest("sink", instances, extra...))
	waitHealthy(p.t, "sink", instances-1)
	p.exec(dsn(p.t, "sink"), "create table numbers (n int primary key); create table junk (x text)")
	source := strings.TrimSpace(mustRun(p.t, "dsn", p.name, "--bulk", "--format", "keywords", "--user", "app")) +
		" password=" + strings.TrimSpace(mustRun(p.t, "role", "password", p.name, "app"))
	p.exec(p.superuser("sink"), fmt.Sprintf("create subscription sub connection $$%s$$ publication feed with (%s)",
		source, options))
	waitForResult(p.t, p.superuser("sink"), "select count(*) from pg_subscription_rel where srsubstate = 'r'", "2")
}

func (p *publisher) awaitSubscriber() {
	p.t.Helper()
	waitForResult(p.t, dsn(p.t, "sink"), countNumbers, fmt.Sprintf("%d up to %[1]d", p.rows))
}

func (p *publisher) awaitSubscriberError() {
	p.t.Helper()
	eventually(p.t, "the subscriber gets an error", func() (bool, string) {
		out := mustRun(p.t, "logs", "sink")
		return strings.Contains(out, `replication slot "sub" does not exist`), out
	})
}

// receive runs pg_recvlogical on a new slot, and returns a function that waits until it has all rows.
func (p *publisher) receive(slot string) (await func()) {
	p.exec(dsn(p.t, p.name), "select pg_create_logical_replication_slot('"+slot+"', 'test_decoding')")
	r := startReceiver(p.t, p.bin, dsn(p.t, p.name), slot)
	return func() { p.awaitReceiver(r) }
}

func (p *publisher) awaitReceiver(r *receiver) {
	p.t.Helper()
	eventually(p.t, "pg_recvlogical has all rows", func() (bool, string) {
		n := len(r.rows("numbers"))
		return n == p.rows, fmt.Sprint(n, " of ", p.rows)
	})
}

// receiver is a pg_recvlogical that reads a slot with the plugin test_decoding.
type receiver struct {
	file string
	stop func()
}

// startReceiver runs pg_recvlogical until stop is called or the test ends. The program repeats every connection but its
// first, which can time out on a busy machine, so it is started again if it exits.
func startReceiver(t testing.TB, bin, dsn, slot string) *receiver {
	r := &receiver{file: filepath.Join(t.TempDir(), "changes")}
	r.start(t, bin, dsn, slot)
	return r
}

// start appends to what r has received so far. It must not be running.
func (r *receiver) start(t testing.TB, bin, dsn, slot string) {
	ctx, cancel := context.WithCancel(t.Context())

	var running sync.WaitGroup
	running.Go(func() {
		for {
			cmd := exec.CommandContext(ctx, filepath.Join(bin, "pg_recvlogical"), "--dbname", dsn,
				"--slot", slot, "--start", "--fsync-interval=1", "--status-interval=1", "--file", r.file)
			output, err := cmd.CombinedOutput()

			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
				t.Logf("pg_recvlogical has exited: %v\n%s", err, output)
			}
		}
	})

	r.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(r.stop)
}

// rows returns the values of the column n in the inserts into a table that have arrived.
func (r *receiver) rows(table string) map[int]bool {
	text, _ := os.ReadFile(r.file) // it does not exist at first
	seen := map[int]bool{}
	for _, m := range regexp.MustCompile(table+`: INSERT: n\[integer\]:(\d+)\n`).FindAllSubmatch(text, -1) {
		n, _ := strconv.Atoi(string(m[1]))
		seen[n] = true
	}
	return seen
}

// awaitCopies waits until each of a number of slots is protected on all standbys, and the cluster is healthy.
func (p *publisher) awaitCopies(slots, standbys int) {
	p.t.Helper()
	eventually(p.t, "the slots are protected", func() (bool, string) {
		all := getJSON[[]api.SlotStatus](p.t, "cluster", "slot", "list", p.name)
		protected := len(all) == slots
		for _, s := range all {
			protected = protected && len(s.ProtectedOn) == standbys
		}
		return protected, toJSON(all)
	})
	p.awaitHealthy(standbys)
}

func (p *publisher) awaitHealthy(standbys int) {
	p.t.Helper()
	if strings.Contains(p.manifest, "mode: lease") {
		standbys = 0 // none is synchronous
	}
	waitHealthy(p.t, p.name, standbys)
}

func (p *publisher) awaitStatus(texts ...string) {
	p.t.Helper()
	eventually(p.t, fmt.Sprint("the status has ", texts), func() (bool, string) {
		out, _ := runCLI("", "status", p.name)
		return containsAll(out, texts), out
	})
}

// getAhead returns the primary's host once the subscriber has got WAL that no standby has. If unreported is set,
// no heartbeat has told of it either.
func (p *publisher) getAhead(kB int, unreported bool) (host string) {
	_, host = primaryOf(p.t, p.name)
	admin := p.superuser(p.name)
	sink := dsn(p.t, "sink")
	senders, err := queryText(p.t, admin, `select string_agg(active_pid::text, ' ') from pg_replication_slots
		where slot_type = 'physical'`)
	if err != nil {
		p.t.Fatal(err)
	}
	if unreported {
		killDaemon(p.t, host)
	}
	for sender := range strings.FieldsSeq(senders) {
		pid, _ := strconv.Atoi(sender)
		signal(p.t, pid, syscall.SIGSTOP)
	}
	p.exec(admin, fmt.Sprintf(`set synchronous_commit = local; insert into junk values ('phantom');
		create table unseen as select repeat('x', 1000) from generate_series(1, %d)`, kB))
	waitForResult(p.t, sink, "select count(*) - (select count(*) from pg_subscription) from junk", "0")
	return host
}

const strictlySynchronous = "patroni: {synchronous_mode: true, synchronous_mode_strict: true}"

func TestSlotsSurvive(t *testing.T) {
	mainPath(t, "logical")

	testSlotsSurvive(t, 15)
}

func TestSlotsSurviveOn16(t *testing.T) {
	rareCase(t, "logical")

	testSlotsSurvive(t, 16)
}

func TestSlotsSurviveOn17(t *testing.T) {
	rareCase(t, "logical")

	testSlotsSurvive(t, 17)
}

func TestSlotsSurviveOn18(t *testing.T) {
	rareCase(t, "logical")

	testSlotsSurvive(t, 18)
}

// A subscription and pg_recvlogical miss no change, although they are ahead of the standbys when the primary dies.
func testSlotsSurvive(t *testing.T, major int) {
	p := newPublisher(t, major, 3, strictlySynchronous)
	awaitReceiver := p.receive("recv")
	p.subscribe(1, "enabled", "pgctl: {placement: {dataCenters: [c]}}")
	_, sinkHost := primaryOf(t, "sink")
	step := func(change func()) {
		t.Helper()
		p.awaitCopies(2, 2)
		p.write()
		change()
		p.write()
		p.awaitSubscriber()
		awaitReceiver()
	}
	step(func() {
		primary, _ := primaryOf(t, p.name)
		for _, i := range getJSON[api.ClusterDetail](t, "show", p.name).Instances {
			if i.Name != primary && i.Host != sinkHost {
				mustRun(t, "switchover", p.name, "--to", i.Name, "--yes")
				break
			}
		}
	})
	if out := mustRun(t, "logs", p.name); strings.Contains(out, "skips WAL") {
		t.Errorf("a switchover has skipped WAL:\n%s", out)
	}
	var lost string
	step(func() {
		lost = p.getAhead(1000, false)
		mustRun(t, "dev", "kill", lost)
	})
	p.expect(p.name, "select count(*) from junk", "0")
	p.expect("sink", "select count(*) from junk", "1") // it keeps the commit that the failover has discarded
	mustRun(t, "dev", "start", lost)
	if major == 15 { // the rest is the same on all versions, and takes too long for make test
		p.awaitCopies(2, 2)
		return
	}
	step(func() { mustRun(t, "restart", p.name, "--yes") })
	step(func() {
		standby := getJSON[[]api.SlotStatus](t, "cluster", "slot", "list", p.name)[0].ProtectedOn[0]
		mustRun(t, "instance", "reinit", standby, "--yes")
		p.awaitCopies(2, 2)
		mustRun(t, "switchover", p.name, "--to", standby, "--yes")
	})
	p.exec(p.superuser("sink"), "drop subscription sub")
	p.awaitCopies(1, 2)
	for _, standby := range getJSON[[]api.SlotStatus](t, "cluster", "slot", "list", p.name)[0].ProtectedOn {
		sockets, port := socketOf(t, p.name, standby)
		waitForResult(t, "user=pgctl dbname=app host="+sockets+" port="+port,
			"select string_agg(slot_name, ' ') from pg_replication_slots where slot_type = 'logical'", "recv")
	}
}

// In lease mode a failover can discard acknowledged rows, but consumers miss none of those that remain or follow.
func TestSlotsInLeaseMode(t *testing.T) {
	rareCase(t, "logical")

	p := newPublisher(t, 15, 2, "pgctl: {durability: {mode: lease}, placement: {dataCenters: [a, b]}}")
	awaitReceiver := p.receive("recv")
	p.subscribe(1, "enabled", "pgctl: {placement: {dataCenters: [c]}}")
	p.awaitCopies(2, 1)
	p.write()
	mustRun(t, "switchover", p.name, "--yes")
	p.awaitCopies(2, 1)
	p.awaitSubscriber()
	lost := p.getAhead(100, false)
	mustRun(t, "dev", "kill", lost)
	p.write()
	p.awaitSubscriber()
	awaitReceiver()
	mustRun(t, "dev", "start", lost)
	p.awaitCopies(2, 1)
}

const takeInserts = "select count(*) from pg_logical_slot_get_changes('idle', null, null) where data like '%INSERT%'"

// The consumer of a failover slot is paused, so PostgreSQL cannot synchronize the slot to a standby that lacks it.
func TestSlotOfPausedConsumer(t *testing.T) {
	rareCase(t, "logical")

	p := newPublisher(t, 17, 2, "patroni: {slots: {idle: {type: logical, database: app, plugin: test_decoding}}}")
	eventually(t, "the slot is protected", func() (bool, string) {
		primary, _ := primaryOf(t, p.name)
		logStandbySnapshot(t, p.name, primary)
		_, err := queryText(t, dsn(t, p.name), takeInserts)
		out := mustRun(t, "cluster", "slot", "list", p.name, "-o", "json")
		return strings.Contains(out, "protectedOn"), fmt.Sprint(err, out)
	})
	p.write()
	for range 2 {
		mustRun(t, "switchover", p.name, "--yes")
		p.awaitCopies(1, 1)
	}
	waitForResult(t, dsn(t, p.name), strings.Replace(takeInserts, "_get_", "_peek_", 1), "100")

	mustRun(t, "instance", "reinit", "feed-1", "--yes")
	p.awaitStatus("degraded", "idle is unprotected", "when the consumer has advanced")
	wantOutput(t, mustFail(t, "", "switchover", p.name, "--yes"), "would lose logical slot idle", "--allow-slot-loss")
	mustRun(t, "restart", p.name, "--yes") // in place
	p.awaitStatus("idle is unprotected")
	mustRun(t, "switchover", p.name, "--allow-slot-loss", "--yes")
	p.awaitStatus("idle is lost", "switchover feed --to feed-0")
	mustRun(t, "switchover", p.name, "--to", "feed-0", "--yes")
	waitForResult(t, dsn(t, p.name), takeInserts, "100")
	eventually(t, "the slot no longer counts as lost", func() (bool, string) {
		slot := getJSON[[]api.SlotStatus](t, "cluster", "slot", "list", p.name)[0]
		return slot.Gap == "" && slot.State == model.SlotUsable, toJSON(slot)
	})
}

// A restore moves the WAL backwards, so a subscriber would skip new rows if its slot were created again.
func TestSlotStaysLostAfterRestore(t *testing.T) {
	rareCase(t, "logical")

	p := newPublisher(t, 15, 1, "patroni: {slots: {sub: {type: logical, database: app, plugin: pgoutput}}}",
		"pgctl: {backup: {repository: "+archiveDir(t)+"}}")
	p.awaitCopies(1, 0)
	p.subscribe(1, "create_slot = false")
	mustRun(t, "backup", "create", p.name)
	p.write()
	lsn, _ := queryText(t, p.superuser(p.name), "select pg_current_wal_lsn()")
	p.exec(dsn(t, p.name), "insert into junk select repeat('x', 1000) from generate_series(1, 30000)")
	waitForResult(t, dsn(t, "sink"), "select count(*) from junk", "30000")
	wantOutput(t, mustRun(t, "restore", p.name, "--to-lsn", lsn, "--dry-run"), "logical slot sub may be lost")
	mustRun(t, "restore", p.name, "--to-lsn", lsn, "--confirm", p.name)
	p.awaitStatus("degraded", "sub is lost", "cluster slot forget feed sub")
	p.awaitSubscriberError()
	mustChange(t, "cluster", "slot", "forget", p.name, "sub") // without resynchronizing the subscriber
	p.awaitStatus("degraded", "may have missed changes", "while the WAL ended")
}

// The old version's data still has the slot, and its WAL ends before the position that the subscriber has reached.
func TestRollbackFailsTheSubscriber(t *testing.T) {
	rareCase(t, "logical")

	newBin := binOf(t, 18)
	p := newPublisher(t, 17, 1)
	installVersions(t, p.bin, newBin)
	p.awaitHealthy(0)
	p.subscribe(1, "synchronous_commit = on")
	p.awaitCopies(1, 0)

	apply(t, strings.Replace(p.manifest, `"17"`, `"18"`, 1))
	awaitUpgrade(t, p.name, model.UpgradeCompleted)
	p.write()
	p.awaitSubscriber()

	wantOutput(t, mustRun(t, "upgrade", "rollback", p.name, "--dry-run"), "logical slot sub may be lost")
	mustRun(t, "upgrade", "rollback", p.name, "--confirm", p.name)
	p.write()
	p.awaitSubscriberError()
	p.awaitStatus("degraded", "sub is lost", "cluster slot forget feed sub")

	// A new slot of that name works, even before the loss is acknowledged.
	for _, sql := range []string{
		"alter subscription sub disable", "alter subscription sub set (slot_name = none)", "drop subscription sub",
	} {
		p.exec(p.superuser("sink"), sql)
	}
	p.exec(dsn(t, "sink"), "drop table numbers, junk")
	p.subscribe(1, "synchronous_commit = on")
	p.awaitStatus("created again")
	mustRun(t, "restart", p.name, "--yes")
	p.write()
	waitForResult(t, dsn(t, "sink"), countNumbers, "200 up to 300")
}

// A subscriber has read nothing from restored data that lacks its slot, so an undo lets it continue.
func TestUndoReturnsTheSlot(t *testing.T) {
	rareCase(t, "logical")

	p := newPublisher(t, 15, 1, "pgctl: {backup: {repository: "+archiveDir(t)+"}}")
	p.subscribe(1, "synchronous_commit = on")
	p.awaitCopies(1, 0)
	mustRun(t, "backup", "create", p.name)
	p.write()
	mustRun(t, "restore", p.name, "--confirm", p.name)
	p.awaitSubscriberError()

	mustRun(t, "restore", p.name, "--revert", "--confirm", p.name)
	p.write()
	p.awaitSubscriber()
}

// The worker of a subscription waits for a standby when its primary is closed. The next one must not confirm that row.
func TestClosedSubscriberConfirmsNothing(t *testing.T) {
	rareCase(t, "logical")

	source := startDebianServer(t)
	s := &backupStory{t: t, name: "sink"}
	source.stop("fast")
	source.options += " -c wal_level=logical"
	source.start()
	source.exec("create table numbers (n int primary key)", "create publication feed for table numbers")
	apply(t, manifest(s.name, 3, "pgctl: {placement: {dataCenters: [a, b, c]}}"))
	waitHealthy(t, s.name, 2)
	admin := s.superuser(s.name)
	target := dsn(t, s.name)
	s.exec(target, "create table numbers (n int primary key)")
	admin += " options=-crole=postgres" // the sessions of pgctl's own role are never terminated
	s.exec(admin, "create subscription feed connection $$"+superuserAt(source.address())+
		"$$ publication feed with (synchronous_commit = on)")
	waitForResult(t, admin, "select count(*) from pg_subscription_rel where srsubstate = 'r'", "1")
	primary, host := primaryOf(t, s.name)
	log := filepath.Join(dataDirOf(t, s.name, primary), "../log/postgresql.log")
	earlier, _ := os.ReadFile(log)
	others := slices.DeleteFunc(slices.Clone(playgroundHosts), func(other string) bool { return other == host })
	for _, other := range others {
		mustRun(t, "dev", "kill", other)
	}
	for n := range 20 {
		source.exec(fmt.Sprintf("insert into numbers values (%d)", n+1))
	}
	eventually(t, "another worker has started", func() (bool, string) {
		text, _ := os.ReadFile(log)
		_, after, _ := strings.Cut(string(text[len(earlier):]), "replication worker due to administrator command")
		return strings.Contains(after, "has started") || strings.Contains(after, "libpqwalreceiver"), lastLines(after, 10)
	})
	time.Sleep(time.Second) // for a confirmation to arrive
	mustRun(t, "dev", "kill", host)
	for _, other := range others {
		mustRun(t, "dev", "start", other)
	}
	waitForResult(t, target, countNumbers, "20 up to 20")
}

// The old primary has written more after its last heartbeat than the new one skips. One consumer returns at once,
// one when the WAL has passed its position, and one never, so that only the old primary can tell.
func TestSlotGapIsReported(t *testing.T) {
	rareCase(t, "logical")

	p := newPublisher(t, 15, 3, strictlySynchronous)
	p.subscribe(1, "enabled", "pgctl: {placement: {dataCenters: [c]}}")
	sink := p.superuser("sink")
	p.exec(p.superuser(p.name), "create publication late for table junk")
	p.exec(p.superuser(p.name), "select pg_create_logical_replication_slot('absent', 'pgoutput')")
	p.exec(sink, "create subscription late connection $$"+p.query(sink, "select subconninfo from pg_subscription")+
		"$$ publication late with (copy_data = false)")
	p.awaitCopies(3, 2)
	lost := p.getAhead(30_000, true)
	p.exec(sink, "alter subscription late disable")
	mustRun(t, "dev", "kill", lost)
	p.write()
	p.awaitStatus("degraded", "sub is lost")
	p.awaitSubscriberError()

	p.exec(dsn(t, p.name), "create table if not exists more as select repeat('x', 1000) from generate_series(1, 40000)")
	p.exec(sink, "alter subscription late enable")
	p.awaitStatus("late may have missed changes", "but writes resumed at")
	t.Run("console", func(t *testing.T) {
		b := browser.Start(t)
		b.Open(startCLI(t, "ui", "--no-browser")())
		b.Await(`find("tr", "feed")`)
		b.Eval(`location.hash = "/clusters/feed"`)
		b.Await(`/absent.*Protected.*late.*May have a gap.*sub.*Lost/s.test(find(".card", "Logical replication")?.innerText)`)
		b.Eval(`find(".card", "Logical replication").scrollIntoView({block: "center"})`)
		b.Screenshot("slots")
	})

	mustRun(t, "dev", "start", lost)
	p.awaitStatus("sub is lost", "absent may have missed changes")
}

// The recovered cluster has the address and passwords of the lost one, so consumers would find an empty slot.
func TestSlotStaysLostAfterTotalLoss(t *testing.T) {
	rareCase(t, "logical", ownPlayground)

	requireAgeAndZstd(t)
	lost := usePlayground(t, "lost")
	p := newPublisher(t, 15, 1, "patroni: {slots: {idle: {type: logical, database: app, plugin: test_decoding}}}")
	p.waitIdle(p.name, 1)
	mustRun(t, "role", "rotate", p.name, "app", "--yes")
	kit := writeKit(t)
	awaitSnapshot(t, lost.dir+"/backups", lost.dir+"/snapshot.key", mustRun(t, "role", "password", p.name, "app"))
	loseAllHosts(t)

	usePlayground(t, "new", "--no-backups")
	wantOutput(t, mustRun(t, kit...), "logical slot idle is lost")
	p.awaitStatus("degraded", "idle is lost")
	p.waitIdle(p.name, 1)
	p.expect(p.name, "select count(*) from pg_replication_slots where slot_name = 'idle'", "0")
	p.exec(dsn(t, p.name), "select pg_create_logical_replication_slot('idle', 'test_decoding')")
	p.awaitStatus("degraded", "lost and created again")
	mustChange(t, "cluster", "slot", "forget", p.name, "idle")
	p.awaitCopies(1, 0)
}
