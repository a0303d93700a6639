package e2e

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// allow19 lets manifests name PostgreSQL 19 and returns its bin directory, or skips the test.
func allow19(t *testing.T) string {
	t.Helper()
	bin := binOf(t, 19)
	mustRun(t, "settings", "set", "allow_untested_major_versions", "true")
	return bin
}

func newStoryOn19(t *testing.T) *backupStory {
	t.Helper()
	installVersions(t, allow19(t))
	return newBackupStory(t, "new", "19", "repository: "+archiveDir(t))
}

// The cluster is healthy after a switchover, with no restart. Its backups pass a drill, and can be restored to a time
// that follows a checkpoint.
func TestSwitchoverAndRestoreOn19(t *testing.T) {
	s := newStoryOn19(t)
	w := startWriter(t, s.name)
	for range 2 {
		mustRun(t, "switchover", s.name, "--wait")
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
	mustRun(t, "backup", "verify", s.name, "--wait")
	s.waitIdle(s.name, 1)
	s.mustRestoreInPlace("--to-time", target)
	waitForResult(t, dsn(t, s.name), countNumbers, "100 up to 100")
	waitHealthy(t, s.name, 1)
}

// A former primary returns deleted rows in a database that was created with the default strategy, but not in one that
// pgctl has created or restored.
func TestDeletedRowsOn19(t *testing.T) {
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
	mustRun(t, "restore", s.name, "--database", "declared", "--wait")
	waitHealthy(t, s.name, 1)
	mustRun(t, "switchover", s.name, "--wait")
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
	installVersions(t, allow19(t), binOf(t, 18))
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
	wantOutput(t, mustFail(t, atVersion(text, 19), "apply", "-f", "-", "--yes", "--wait", "--timeout=100s"),
		"half as many locks", "known bug of PostgreSQL 19.", "the rehearsal on", "btree_gist")
	execAt(t, s.superuser(s.name), "drop table nets")
	mustRun(t, "major-upgrade", "retry", s.name, "--wait", "--timeout=200s")
	awaitUpgrade(t, s.name, model.UpgradeCompleted)
	waitForResult(t, dsn(t, s.name), majorVersion, "19")
	waitHealthy(t, s.name, 1)
	mustRun(t, "switchover", s.name, "--wait")
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
}

func TestSubscriptionSurvivesOn19(t *testing.T) {
	allow19(t)
	testSubscriptionSurvives(t, 19)
}
