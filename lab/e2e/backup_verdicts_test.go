package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// newSingleStory creates a cluster of one instance that keeps one backup, in a directory.
func newSingleStory(t *testing.T, name string) (s *backupStory, repository string) {
	t.Helper()
	repository = archiveDir(t)
	s = &backupStory{t: t, name: name, version: "15", backup: "maxDataLoss: 5s, repository: " + repository}
	apply(t, strings.Replace(s.manifest(name, 1), "keep: 2", "keep: 1", 1))
	s.waitIdle(name, 1)
	return s, repository
}

// backUp takes a backup, and returns it.
func (s *backupStory) backUp(flags ...string) model.BaseBackup {
	s.t.Helper()
	mustRun(s.t, append([]string{"backup", "create", s.name}, flags...)...)
	all := s.backups().Backups
	return all[len(all)-1]
}

// archiveRows inserts rows, and returns the file in the repository that has their commit.
func (s *backupStory) archiveRows(repository string, n int) (file string) {
	s.t.Helper()
	s.commitUpTo(n)
	segment := switchSegment(s.t, s.name, s.name+"-0")
	eventually(s.t, segment+" is archived", func() (bool, string) {
		found, _ := filepath.Glob(filepath.Join(repository, s.name, "*", segment[:8], segment))
		file = strings.Join(found, "")
		return file != "", "it is not there"
	})
	return file
}

func (s *backupStory) awaitPurge() {
	s.t.Helper()
	eventually(s.t, s.name+" is purged", func() (bool, string) {
		list := s.backups()
		return len(list.Earlier) > 0 && list.Earlier[0].Purged, toJSON(list)
	})
}

// disorderIndex creates the table word with an index that fails pg_amcheck.
func (s *backupStory) disorderIndex() {
	const define = "create or replace function rank(n int) returns int immutable language plpgsql as "
	admin := s.superuser(s.name)
	s.exec(admin, define+`'begin return n; end'; create function compare(a int, b int) returns int immutable
		language plpgsql as 'begin return btint4cmp(public.rank(a), public.rank(b)); end';
		create operator class ranked for type int using btree as operator 1 <, operator 2 <=, operator 3 =,
			operator 4 >=, operator 5 >, function 1 compare(int, int);
		create table word as select generate_series(1, 100) n; create index on word (n ranked);`+
		define+"'begin return -n; end'")
}

// An index is out of order while a backup is taken. After its drill, that backup counts for nothing.
func TestBackupThatFailsItsDrill(t *testing.T) {
	rareCase(t, "backup")

	repository := archiveDir(t)
	s := newBackupStory(t, "judged", "15", "maxDataLoss: 5s, repository: "+repository)
	s.commitUpTo(10)
	proven := s.backups().Backups[0].ID
	mustRun(t, "backup", "verify", s.name)
	s.backUp()
	wantOutput(t, mustFail(t, "", "backup", "delete", s.name, proven, "--confirm", s.name), "that has passed a drill")

	s.disorderIndex()
	s.awaitRestorable(time.Now(), 1)
	bad := s.backUp()
	moment := s.commitUpTo(20)
	wantOutput(t, mustFail(t, "", "backup", "verify", s.name, bad.ID), "was found bad")
	wantOutput(t, mustRun(t, "backup", "list", s.name), "proven at ", "bad: pg_amcheck")
	s.exec(s.superuser(s.name), "drop table if exists word")

	var next model.BaseBackup
	eventually(t, "another backup follows", func() (bool, string) {
		list := s.backups()
		next = list.Backups[len(list.Backups)-1]
		return next.ID > bad.ID && list.Operations == nil, toJSON(list)
	})
	if next.Instance == bad.Instance || next.Stored < bad.Stored {
		t.Errorf("after %+v comes %+v", bad, next)
	}

	// The backup between the two is from the same instance as the bad one.
	target := moment.Format(time.RFC3339Nano)
	wantOutput(t, mustRun(t, "clone", s.name, "copy", "--to-time", target, "--dry-run"), "backup "+proven)
	wantOutput(t, mustRun(t, "backup", "extract", repository, s.name, t.TempDir(), "--to-time", target),
		"extracted backup "+proven, "backup "+bad.ID+" is bad")

	s.backUp()
	if list := s.waitIdle(s.name, 3); list.Backups[0].ID != proven || !list.Verdicts[proven].Proven() {
		t.Errorf("the last proven backup is not kept: %s", toJSON(list))
	}
	waitForOutput(t, []string{"status", s.name}, "backup "+proven+" and the later WAL are held", "passed a drill")
	mustRun(t, "backup", "verify", s.name)
	s.backUp()
	if list := s.waitIdle(s.name, 2); list.Holds != nil {
		t.Errorf("after a later backup is proven: %s", toJSON(list))
	}
}

// A copy that has failed for good holds nothing, and one that is running only its backup.
func TestRestoreHoldsOnlyItsBackup(t *testing.T) {
	rareCase(t, "backup")

	s, _ := newSingleStory(t, "hoard")
	mask := func(sql string) string {
		file := filepath.Join(t.TempDir(), "mask.sql")
		if err := os.WriteFile(file, []byte(sql), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	wantOutput(t, mustFail(t, "", "clone", s.name, "failed", "--mask", mask("table renamed;")),
		"the mask has failed")
	if list := s.backups(); list.Backups[0].Verdict().Bad() {
		t.Errorf("a mask has made the backup bad: %s", toJSON(list))
	}
	held := s.backUp().ID
	s.waitIdle(s.name, 1)

	mustRun(t, "clone", s.name, "slow", "--mask", mask("select pg_sleep(3600);"), "--wait=false")
	s.backUp()
	s.backUp()
	if list := s.waitIdle(s.name, 2); list.Backups[0].ID != held {
		t.Errorf("during a restore of %s: %s", held, toJSON(list))
	}
	for _, args := range [][]string{{"status", s.name}, {"backup", "list", s.name}} {
		waitForOutput(t, args, "backup "+held+" and the later WAL are held", "slow is being restored")
	}

	mustRun(t, "delete", "slow", "--confirm", "slow", "--keep", "0", "--wait=false")
	s.awaitStatus("the hold has ended", func(status api.ClusterStatus) bool { return status.Notes == nil })
	s.backUp()
	s.waitIdle(s.name, 1)
}

// The only backup after a gap has a damaged page.
func TestRestoreTakesDamagedBackupAfterGap(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newWindowStory(t, "scar", 1)
	s.fillTable(dsn(t, s.name), 1)
	s.exec(dsn(t, s.name), "vacuum freeze bulk")
	s.backUp()
	s.damagePage(s.name + "-0")
	lost := s.archiveRows(repository, 10)
	s.archiveRows(repository, 20)
	if err := os.Remove(lost); err != nil {
		t.Fatal(err)
	}

	var newest model.BaseBackup
	// Only a full check finds the loss of a verified file, and the next is due after 20 times the duration of the last.
	eventuallyWithin(t, 3*waitTimeout, "a backup follows the gap", func() (bool, string) {
		list := s.backups()
		newest = list.Backups[len(list.Backups)-1]
		return newest.Damage != "" && len(list.Gaps) == 1, toJSON(list)
	})
	wantOutput(t, mustFail(t, "", "clone", s.name, "copy"), "backup "+newest.ID, "--salvage")
	wantOutput(t, mustRun(t, "clone", s.name, "copy", "--salvage", "--wait=false"),
		"backup "+newest.ID, "invalid checksum in page 1")
	waitForResult(t, dsn(t, "copy"), countNumbers, "20 up to 20")
	wantOutput(t, mustRun(t, "backup", "extract", repository, s.name, t.TempDir(), "--all-wal", "--salvage"),
		"extracted backup "+newest.ID, "invalid checksum in page 1")
}

// WAL reaches only the second repository, and the host is lost before the store hears of that.
func TestRestoreReadsWALOfBothRepositories(t *testing.T) {
	rareCase(t, "backup")

	first, second := archiveDir(t), archiveDir(t)
	s := &backupStory{t: t, name: "pair", version: "15"}
	s.backup = fmt.Sprintf("repository: %s, second: {repository: %s}", first, second)
	apply(t, s.manifest(s.name, 1))
	s.awaitBoth(time.Time{})
	s.archiveRows(first, 10)

	_, host := primaryOf(t, s.name)
	setMode(t, first, 0)
	s.archiveRows(second, 20)
	killHost(t, host)
	setMode(t, first, 0o777|os.ModeSticky)
	eventually(t, "a deletion would give up the last WAL", func() (bool, string) {
		out, _ := runCLI("", "delete", s.name, "--keep", "0s") // without a confirmation, it only warns
		return strings.Contains(out, "host "+host+" is unreachable"), out
	})
	eventually(t, "the cluster is deleted", func() (bool, string) {
		out, err := runCLI("", "delete", s.name, "--confirm", s.name, "--keep", "0s", "--discard-wal", "--wait=false")
		return err == nil, out
	})
	s.awaitPurge()

	mustFallShort(t, "", "clone", s.name, "copy") // nobody knows that the last segment was empty
	waitForResult(t, dsn(t, "copy"), countNumbers, "20 up to 20")
}

// Nothing checks the backups of a purged cluster, so only the restore can find that a pack is cut.
func TestDamageThatARestoreFindsIsRemembered(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newWindowStory(t, "cut", 1)
	s.fillTable(dsn(t, s.name), 1)
	s.commitUpTo(10)
	spoiled := s.backUp().ID
	purgeCluster(t, s.name)
	s.awaitPurge()
	packs, _ := filepath.Glob(filepath.Join(repository, s.name, "*", "packs-"+spoiled, "*"))
	for _, pack := range packs {
		if err := os.Truncate(pack, 10); err != nil {
			t.Fatal(err)
		}
	}

	wantOutput(t, mustRun(t, "clone", s.name, "copy"), "backup "+spoiled+" was found bad")
	waitForResult(t, dsn(t, "copy"), countNumbers, "10 up to 10")
	waitForOutput(t, []string{"backup", "list", s.name}, "bad: packs-"+spoiled)
	if plan := mustRun(t, "clone", s.name, "again", "--dry-run"); strings.Contains(plan, spoiled) {
		t.Errorf("the next restore plans with the bad backup:\n%s", plan)
	}
}

// The error names the last commit before a gap, and that time gets exactly its rows, from the backup that fits.
func TestExtractUpToGap(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newWindowStory(t, "holed", 1)
	early := s.commitUpTo(10).Format(time.RFC3339Nano)
	s.commitUpTo(15)
	s.backUp()
	location := filepath.Join(archiveDir(t), "space")
	s.exec(s.superuser(s.name), "copy (select limit 0) to program 'mkdir -p "+location+"'")
	s.exec(s.superuser(s.name), "create tablespace space owner app location '"+location+"'")
	s.exec(dsn(t, s.name), "alter table numbers set tablespace space")
	s.archiveRows(repository, 20)
	lost := s.archiveRows(repository, 30)
	s.archiveRows(repository, 40)

	dir := archiveDir(t)
	copied := filepath.Join(dir, "repository")
	if out, err := exec.Command("cp", "-a", repository, copied).CombinedOutput(); err != nil {
		t.Logf("cp: %v %s", err, out) // a temporary file may have gone
	}
	if err := os.Remove(strings.Replace(lost, repository, copied, 1)); err != nil {
		t.Fatal(err)
	}

	extract := []string{"backup", "extract", copied, s.name}
	out := mustFail(t, "", append(extract, dir+"/all", "--all-wal")...)
	hint := regexp.MustCompile(`(?s)gap in the WAL.*the last commit before.*--to-time (\S+)`).FindStringSubmatch(out)
	if hint == nil {
		t.Fatalf("extracting across a gap:\n%s", out)
	}
	for name, c := range map[string][2]string{"last": {hint[1], "20 up to 20"}, "early": {early, "10 up to 10"}} {
		mustRun(t, slices.Concat(extract, []string{dir + "/" + name, "--to-time", c[0]})...)
		waitForResult(t, startExtracted(t, dir, name), countNumbers, c[1])
	}
}

// startExtracted starts PostgreSQL 15 on the data directory name in dir, and returns a DSN of the database app.
func startExtracted(t *testing.T, dir, name string) string {
	t.Helper()
	pgCtl := func(action string) error {
		script := `[ "$(id -u)" != 0 ] || { chown -R postgres $0 && as="runuser -u postgres --"; }
			$as /usr/lib/postgresql/15/bin/pg_ctl -D $0 -l $0/log ` + action
		cmd := exec.Command("sh", "-c", script, name)
		cmd.Dir = dir
		return cmd.Run()
	}
	if err := pgCtl("start"); err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, name, "log"))
		t.Fatalf("%v\n%s", err, log)
	}
	t.Cleanup(func() { _ = pgCtl("stop -m immediate") })
	return "host=" + filepath.Join(dir, name) + " port=5432 user=pgctl dbname=app"
}
