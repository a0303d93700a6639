package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func newStoryOn19(t *testing.T) *backupStory {
	t.Helper()
	installVersions(t, binOf(t, 19))
	return newBackupStory(t, "new", "19", "repository: "+archiveDir(t))
}

// The cluster is healthy after a switchover, with no restart. Its backups pass a drill, and can be restored to a time
// that follows a checkpoint.
func TestSwitchoverAndRestoreOn19(t *testing.T) {
	rareCase(t, "backup")

	s := newStoryOn19(t)
	w := startWriter(t, s.name)
	for range 2 {
		mustRun(t, "switchover", s.name, "--yes")
		waitHealthy(t, s.name, 1) // which it is not while a restart is pending
		waitForWrites(t, w)
	}
	checkNoDataLoss(t, w)
	if events := mustRun(t, "events", s.name); strings.Contains(events, "require a restart") {
		t.Errorf("an instance was restarted:\n%s", events)
	}
	s.exec(s.superuser(s.name), "checkpoint")
	target := formatTarget(s.commitUpTo(100))
	s.commitUpTo(200)
	mustRun(t, "backup", "verify", s.name)
	s.waitIdle(s.name, 1)
	s.mustRestoreInPlace("--to-time", target)
	waitForResult(t, dsn(t, s.name), countNumbers, "100 up to 100")
	waitHealthy(t, s.name, 1)
}

// A former primary returns deleted rows in a database that was created with the default strategy, but not in one that
// pgctl has created or restored.
func TestDeletedRowsOn19(t *testing.T) {
	rareCase(t, "undo")

	s := newStoryOn19(t)
	former := s.superuser(s.name) + " dbname="
	execAt(t, former+"template1", "create extension pg_visibility",
		"create table seed (n int primary key) with (autovacuum_enabled = off)",
		"insert into seed select generate_series(1, 1000)", "vacuum freeze seed")
	text := strings.Replace(s.manifest(s.name, 2), "{app: app}", "{app: app, declared: app}", 1)
	const warning = "known bug of PostgreSQL 19."
	wantOutput(t, raiseVersion(t, text, 19), warning)
	waitHealthy(t, s.name, 1)
	wantOutput(t, mustRun(t, "status", s.name), warning)
	waitForResult(t, former+"declared", "select count(*) from seed", "1000")
	execAt(t, former+"postgres", "create database plain")
	mustRun(t, "undo", s.name, "--database", "declared")
	waitHealthy(t, s.name, 1)
	mustRun(t, "switchover", s.name, "--yes")
	waitHealthy(t, s.name, 1)

	const (
		indexOnly = " options='-c enable_seqscan=off -c enable_bitmapscan=off'"
		stale     = `select count(*) > 0 from pg_class, pg_visibility(oid)
			where relkind = 'r' and all_visible and not pd_all_visible`
	)
	for database, want := range map[string][2]string{
		"declared": {"500", "false"}, "declared_restored": {"500", "false"},
		"plain": {"1000", "true"}, // once this is no longer so, set model.StaleVisibilityMaps.Fixed
	} {
		execAt(t, s.superuser(s.name)+" dbname="+database, "delete from seed where n % 2 = 0", "create table replayed ()")
		waitForResult(t, former+database, "select count(*) from replayed", "0")
		got := [2]string{s.query(former+database+indexOnly, "select count(n) from seed"), s.query(former+database, stale)}
		if got != want {
			t.Errorf("rows, and whether there are stale bits, in %s: got %v, want %v", database, got, want)
		}
	}
}

// The plan or the rehearsal finds what 19 no longer has.
func TestMajorUpgradeTo19(t *testing.T) {
	rareCase(t, "upgrade")

	installVersions(t, binOf(t, 19), binOf(t, 18))
	s := &backupStory{t: t, name: "raised"}
	text := withParameters(manifest(s.name, 2), "max_locks_per_transaction: 100")
	apply(t, atVersion(text, 18))
	for name, value := range map[string]string{"io_workers": "2", "escape_string_warning": "'off'"} {
		removed := atVersion(withParameters(manifest(s.name, 2), name+": "+value), 19)
		wantOutput(t, mustFail(t, removed, "apply", "-f", "-", "--dry-run"), name, "unrecognized")
	}
	execAt(t, s.superuser(s.name), "create extension btree_gist", "create table nets (a inet)",
		"create index on nets using gist (a)")
	w := startWriter(t, s.name)
	wantOutput(t, mustFail(t, atVersion(text, 19), "apply", "-f", "-", "--yes", "--timeout=100s"),
		"half as many locks", "known bug of PostgreSQL 19.", "the rehearsal on", "btree_gist")
	execAt(t, s.superuser(s.name), "drop table nets")
	mustRun(t, "upgrade", "retry", s.name, "--timeout=200s")
	awaitUpgrade(t, s.name, model.UpgradeCompleted)
	waitForResult(t, dsn(t, s.name), majorVersion, "19")
	waitHealthy(t, s.name, 1)
	mustRun(t, "switchover", s.name, "--yes")
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
}

// 19 has dropped MULE_INTERNAL. The upgrade names such a database before it changes anything.
func TestUpgradeOfMuleInternalTo19(t *testing.T) {
	rareCase(t, "upgrade")

	installVersions(t, binOf(t, 19), binOf(t, 18))
	s := &backupStory{t: t, name: "mule"}
	text := manifest(s.name, 1)
	apply(t, atVersion(text, 18))
	s.exec(s.superuser(s.name), "create database emacs template template0 encoding 'MULE_INTERNAL' locale 'C'")
	out := mustFail(t, atVersion(text, 19), "apply", "-f", "-", "--yes", "--timeout=100s")
	wantOutput(t, out, "MULE_INTERNAL", "database emacs", "the data is unchanged")
	waitForResult(t, dsn(t, s.name), majorVersion, "18")
}

func TestOnlineUpgradeTo19(t *testing.T) {
	rareCase(t, "upgrade")

	testOnlineUpgradeToTheEnd(newOnlineUpgrade(t, 18, 2, ""))
}

func TestLogicalImportAndReturnOn19(t *testing.T) {
	rareCase(t, "import")

	testLogicalImportAndReturn(t, 19)
}

func TestSubscriptionSurvivesOn19(t *testing.T) {
	rareCase(t, "logical")

	testSubscriptionSurvives(t, 19)
}

func TestSubscriptionThroughUpgradeTo19(t *testing.T) {
	rareCase(t, "logical")

	testSubscriptionThroughUpgrade(t, 18, 19)
}

func TestSlotsSurviveOn19(t *testing.T) {
	rareCase(t, "logical")

	testSlotsSurvive(t, 19)
}

// 19 turns on logical decoding for as long as it has a logical slot. Slots with and without failover must survive, and
// stay dropped although a standby was away at the time.
func TestSlotsWithWALLevelReplicaOn19(t *testing.T) {
	rareCase(t, "logical")

	p := newPublisherAtLevel(t, 19, "replica", 3, strictlySynchronous)
	const levels = "current_setting('wal_level') || ' ' || current_setting('effective_wal_level')"
	var receivers []*receiver
	create := func() {
		waitForResult(t, dsn(t, p.name), levels, "replica replica")
		for _, name := range []string{"copied", "synced"} {
			p.exec(dsn(t, p.name), fmt.Sprintf(
				"select pg_create_logical_replication_slot('%s', 'test_decoding', failover => %t)", name, name == "synced"))
			receivers = append(receivers, startReceiver(t, p.bin, dsn(t, p.name), name))
		}
	}
	step := func(change func()) {
		t.Helper()
		p.write()
		p.awaitCopies(2, 2)
		change()
		p.write()
		for _, r := range receivers {
			p.awaitReceiver(r)
		}
		waitForResult(t, dsn(t, p.name), levels, "replica logical")
	}

	create()
	p.awaitCopies(2, 2)
	primary, _ := primaryOf(t, p.name)
	away := slices.DeleteFunc(getJSON[api.ClusterDetail](t, "show", p.name).Instances,
		func(i api.InstanceDetail) bool { return i.Name == primary })[0]
	killHost(t, away.Host)
	for _, r := range receivers {
		r.stop()
	}
	p.exec(p.superuser(p.name), "select pg_drop_replication_slot(slot_name) from pg_replication_slots where database > ''")
	waitForResult(t, dsn(t, p.name), levels, "replica replica")
	mustRun(t, "dev", "start", away.Host)
	sockets, port := socketOf(t, p.name, away.Name)
	// The synchronized copy stays if the standby replays the end of decoding before its worker has dropped it.
	waitForResult(t, "user=pgctl dbname=app host="+sockets+" port="+port, "current_setting('hot_standby_feedback')", "off")
	p.awaitCopies(0, 2)
	mustRun(t, "switchover", p.name, "--to", away.Name, "--yes")
	waitForResult(t, dsn(t, p.name), "select count(database) from pg_replication_slots", "0")
	p.awaitCopies(0, 2)

	receivers = nil
	create()
	step(func() { mustRun(t, "switchover", p.name, "--yes") })
	_, lost := primaryOf(t, p.name)
	step(func() { killHost(t, lost) })
	mustRun(t, "dev", "start", lost)
	step(func() { mustRun(t, "restart", p.name, "--yes") })
}
