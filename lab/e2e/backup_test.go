package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/s3test"
)

// Numbered rows are written through two failovers, and the table is dropped. Restores to three points in time must
// find exactly the rows of those times.
func TestPointInTimeRestore(t *testing.T) {
	mainPath(t, "backup")

	s := newBackupStory(t, "pitr", "15", "repository: "+archiveDir(t))
	s.writeThroughFailovers()
	s.checkRestores()
	mustRun(t, "backup", "verify", s.name)
	purgeCluster(t, s.name)
}

// A target outside the recovery window is refused, and a drill finds a gap in the archive.
func TestRestoreRefusalsAndFailedDrill(t *testing.T) {
	rareCase(t, "backup")

	repository := archiveDir(t)
	s := newBackupStory(t, "pitr", "15", "repository: "+repository)
	s.writeThroughFailovers()
	s.checkRefusals()
	s.checkDrillFindsDamage(repository)
	purgeCluster(t, s.name)
}

// TestPointInTimeRestoreMatrix repeats the story with the other repositories and versions, and adds a total loss.
func TestPointInTimeRestoreMatrix(t *testing.T) {
	rareCase(t, "backup")

	newest := installNewest(t)
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	mustRun(t, "secret", "set", "backups", "--team", "acme", "AGE_SECRET_KEY="+key.String(),
		"AWS_ACCESS_KEY_ID="+s3test.AccessID, "AWS_SECRET_ACCESS_KEY="+s3test.AccessKey)
	s3 := "repository: 's3://" + s3test.Bucket + "/pg', endpoint: '" + s3test.Start(t) +
		"', credentialsSecret: backups, encryptionSecret: backups"
	for _, c := range [][3]string{
		{"s3-newest", newest, s3}, {"s3-oldest", "15", s3}, {"dir-newest", newest, "repository: " + archiveDir(t)},
	} {
		t.Run(c[0], func(t *testing.T) {
			s := newBackupStory(t, c[0], c[1], c[2])
			s.writeThroughFailovers()
			s.checkRestores()
			mustRun(t, "backup", "verify", s.name)
			s.waitIdle(s.name, 2)
			mustRun(t, "backup", "create", s.name, "--logical")
			s.checkTotalLoss()
		})
	}
}

type backupStory struct {
	t                     *testing.T
	name, version, backup string
	points                []string // points[i] is a time at which the table had the rows 1 to 100*(i+1)
	lsn                   string   // a position at points[1]
}

func newBackupStory(t *testing.T, name, version, backup string) *backupStory {
	t.Helper()
	s := &backupStory{t: t, name: name, version: version, backup: backup}
	apply(t, s.manifest(name, 2))
	waitHealthy(t, name, 1)
	s.waitIdle(name, 1)
	return s
}

// distantSchedule is a quoted cron expression that is not due during the tests, whatever the time of day.
var distantSchedule = fmt.Sprintf("'0 %d * * *'", time.Now().UTC().Add(12*time.Hour).Hour())

func (s *backupStory) manifest(name string, instances int, extra ...string) string {
	backup := "pgctl: {backup: {" + s.backup + ", keep: 2, schedule: " + distantSchedule + "}}"
	text := manifest(name, instances, append(extra, backup)...)
	return strings.Replace(text, `version: "15"`, `version: "`+s.version+`"`, 1)
}

// waitIdle waits until a cluster has the given number of backups and no work on them.
func (s *backupStory) waitIdle(name string, backups int) (out api.Backups) {
	s.t.Helper()
	eventually(s.t, fmt.Sprint(name, " has ", backups, " backups"), func() (bool, string) {
		out = readBackups(s.t, name)
		return len(out.Backups) == backups && out.Operations == nil, fmt.Sprintf("%+v", out)
	})
	return out
}

// exec runs a statement that is safe to repeat until it succeeds.
func (s *backupStory) exec(target, sql string) {
	s.t.Helper()
	eventually(s.t, sql, func() (bool, string) {
		conn, err := pgx.Connect(s.t.Context(), target)
		if err == nil {
			_, err = conn.Exec(s.t.Context(), sql)
			_ = conn.Close(s.t.Context())
		}
		return err == nil, fmt.Sprint(err)
	})
}

func (s *backupStory) query(target, sql string) (text string) {
	s.t.Helper()
	eventually(s.t, sql, func() (ok bool, detail string) {
		var err error
		text, err = queryText(s.t, target, sql)
		return err == nil, fmt.Sprint(err)
	})
	return text
}

func (s *backupStory) superuser(cluster string) string {
	s.t.Helper()
	primary, _ := primaryOf(s.t, cluster)
	sockets, port := socketOf(s.t, cluster, primary)
	return "host=" + sockets + " port=" + port + " user=pgctl dbname=app"
}

func (s *backupStory) writeThroughFailovers() {
	t := s.t
	target := dsn(s.t, s.name)
	insert := func(upTo int) {
		s.exec(target, fmt.Sprintf("insert into numbers select generate_series(1, %d) on conflict do nothing", upTo))
	}
	s.exec(target, "create table if not exists numbers (n int primary key)")
	s.exec(s.superuser(s.name),
		"create subscription feed connection 'host=/nonexistent' publication p with (connect = off)")
	for i := range 3 {
		insert(100 * (i + 1))
		s.points = append(s.points, s.query(target, "clock_timestamp()"))
		if i == 1 {
			s.lsn = s.query(target, "pg_current_wal_lsn()")
		}
		insert(100*(i+1) + 50)
		if i == 2 {
			break
		}
		primary, host := primaryOf(t, s.name)
		if i == 1 {
			mustRun(t, "backup", "create", s.name)
			if s.waitIdle(s.name, 2).Backups[1].Instance == primary {
				t.Errorf("the backup was taken from the primary, %s", primary)
			}
		}
		killHost(t, host)
		insert(100*(i+1) + 60)
		mustRun(t, "dev", "start", host)
		waitHealthy(t, s.name, 1)
	}
	s.exec(target, "drop table if exists numbers; create table if not exists last as select 'after the drop' as t")
}

const countNumbers = "select count(*) || ' up to ' || max(n) from numbers"

// restore returns the DSN of a new cluster. With one instance it is done sooner.
func (s *backupStory) restore(name, clone string) string {
	s.t.Helper()
	apply(s.t, s.manifest(name, 1, "clone: {cluster: "+s.name+clone+"}"))
	return dsn(s.t, name)
}

func (s *backupStory) checkRestores() {
	t := s.t
	// The first point precedes both failovers, so recovery ends on an ancestor of its target timeline.
	first := s.name + "-first"
	out := mustRun(t, "clone", s.name, first, "--to-time", s.points[0], "--same-spec", "--timeout", waitTimeout.String())
	if !containsAll(out, []string{"+ data: backup ", "on timeline 1, last commit at "}) {
		t.Errorf("the output lacks the plan or the point that was reached:\n%s", out)
	}
	waitForResult(t, dsn(t, first), countNumbers, "100 up to 100")
	s.checkIndependent(first)
	for i, clone := range []string{
		", lsn: " + s.lsn, ", timestamp: '" + strings.Replace(s.points[2], " ", "T", 1) + ":00'",
	} {
		name := fmt.Sprint(s.name, "-at", i)
		waitForResult(t, s.restore(name, clone), countNumbers, fmt.Sprintf("%d00 up to %[1]d00", i+2))
		purgeCluster(t, name)
	}
}

// checkIndependent checks that a clone is a cluster of its own, and removes it.
func (s *backupStory) checkIndependent(clone string) {
	t := s.t
	if mustRun(t, "role", "password", clone, "app") == mustRun(t, "role", "password", s.name, "app") {
		t.Error("the clone has the password of its source")
	}
	waitForResult(t, s.superuser(clone), "select subslotname is null and not subenabled from pg_subscription", "true")
	s.waitIdle(clone, 1)
	waitHealthy(t, clone, 1)
	mustRun(t, "switchover", clone, "--yes")
	s.exec(dsn(t, clone), "insert into numbers values (1000) on conflict do nothing")
	// Without a target, a restore has everything that was committed before it was requested.
	again := clone + "-again"
	apply(t, s.manifest(again, 1, "clone: {cluster: "+clone+"}"))
	waitForResult(t, dsn(t, again), countNumbers, "101 up to 1000")
	purgeCluster(t, again)
	purgeCluster(t, clone)
}

func (s *backupStory) checkRefusals() {
	t := s.t
	if getJSON[api.ChangeResult](t, "backup", "delete", s.name, "nothing").Changed {
		t.Error("deleting a backup that does not exist has changed something")
	}

	for want, args := range map[string][]string{
		"precedes the recovery window": {"clone", s.name, "x", "--to-time", "2020-01-01T00:00:00Z"},
		"is in the future":             {"clone", s.name, "x", "--to-time", "2999-01-01T00:00:00Z"},
		"not a time with a zone":       {"clone", s.name, "x", "--to-time", "2026-12-25 14:30"},
		"has no backup nothing":        {"backup", "verify", s.name, "nothing"},
		"beyond the archived WAL":      {"clone", s.name, "late", "--to-lsn", "FF/0", "--timeout=5m"},
	} {
		if out := mustFail(t, "", args...); !strings.Contains(out, want) {
			t.Errorf("pgctl %v does not say %q:\n%s", args, want, out)
		}
	}
	purgeCluster(t, "late")
}

// checkDrillFindsDamage also checks that the next backup expires the oldest one, with its WAL.
func (s *backupStory) checkDrillFindsDamage(repository string) {
	t := s.t
	segments, _ := filepath.Glob(filepath.Join(repository, s.name, "*/0000000?/0000000?0*"))
	before := s.waitIdle(s.name, 2).Backups
	if err := os.Rename(segments[len(segments)-2], segments[0]+"-away"); err != nil {
		t.Fatal(err)
	}
	out := mustFail(t, "", "backup", "verify", s.name, before[1].ID)
	if !strings.Contains(out, "gap in the WAL archive") {
		t.Errorf("a drill across a gap:\n%s", out)
	}
	if out, _ := runCLI("", "status", s.name); !strings.Contains(out, "the last restore drill has failed") {
		t.Errorf("status after a failed drill:\n%s", out)
	}
	if err := os.Rename(segments[0]+"-away", segments[len(segments)-2]); err != nil {
		t.Fatal(err)
	}
	var now api.Backups // a routine check may have come upon the gap, and started the backup
	eventually(t, "the archive has no gap", func() (bool, string) {
		now = s.backups()
		return now.Gaps == nil && now.Operations == nil, fmt.Sprintf("%+v", now)
	})
	if now.Backups[len(now.Backups)-1].ID == before[1].ID {
		mustRun(t, "backup", "create", s.name)
	}
	if after := s.waitIdle(s.name, 2).Backups; after[0].ID != before[1].ID || countFiles(t, segments[0]) != 0 {
		t.Errorf("the oldest backup or its WAL has not expired: %+v", after)
	}
	mustRun(t, "backup", "verify", s.name, before[1].ID)
	if out := mustRun(t, "status", s.name); !strings.Contains(out, "last verified") {
		t.Errorf("status after a drill:\n%s", out)
	}
}

// checkTotalLoss restores a cluster that the installation does not know, from the repository and its key.
func (s *backupStory) checkTotalLoss() {
	t := s.t
	purgeCluster(t, s.name)
	eventually(t, s.name+" is purged", func() (bool, string) {
		out, err := runCLI("", "show", s.name)
		return err != nil && strings.Contains(out, "there is no cluster"), out
	})
	waitForResult(t, s.restore(s.name, ""), "select t from last", "after the drop")
	s.waitIdle(s.name, 1)
	purgeCluster(t, s.name)
}

// A restore must bring a tablespace back without touching the source's files, which are on the same machine.
func TestRestoreTablespace(t *testing.T) {
	rareCase(t, "backup")

	s := &backupStory{t: t, name: "spaced", version: "15", backup: "repository: " + archiveDir(t)}
	apply(t, s.manifest(s.name, 1))
	s.waitIdle(s.name, 1)
	checkSwitchedSegment(t, s.name)
	location := filepath.Join(archiveDir(t), "space")
	s.exec(s.superuser(s.name), "copy (select limit 0) to program 'mkdir -p "+location+"'")
	s.exec(s.superuser(s.name), "create tablespace space owner app location '"+location+"'")
	s.exec(dsn(t, s.name), "create table numbers tablespace space as select generate_series(1, 100) as n")
	s.exec(dsn(t, s.name), "create unlogged table scratch (n int) tablespace space")
	check := func(name string) {
		clone := s.restore(name, "")
		s.exec(clone, "delete from numbers where n > 10; insert into scratch values (1)")
		s.exec(s.superuser(name), "checkpoint")
		waitForResult(t, clone, countNumbers, "10 up to 10")
		waitForResult(t, dsn(t, s.name), countNumbers, "100 up to 100")
		if countFiles(t, location+"/pgctl-*/PG_15_*") != 1 || countFiles(t, location+"/PG_15_*") != 1 ||
			instanceFiles(t, name, "*/pgdata/pg_tblspc/*") != 1 {
			t.Errorf("%s does not have a tablespace directory of its own", name)
		}
		purgeCluster(t, name)
		waitRemoved(t, name)
	}
	check("from-wal")
	mustRun(t, "backup", "verify", s.name)
	mustRun(t, "backup", "create", s.name)
	check("from-backup")
	purgeCluster(t, s.name)
}

// checkSwitchedSegment archives a real segment twice, as a primary and its successor do if the first dies before it has
// streamed the padding after a switch record. Only that padding may differ.
func checkSwitchedSegment(t *testing.T, cluster string) {
	t.Helper()
	if _, err := queryText(t, dsn(t, cluster), "pg_current_xact_id()"); err != nil {
		t.Fatal(err)
	}
	name := switchSegment(t, cluster, cluster+"-0")
	found, _ := filepath.Glob(testbed.dir + "/*/data/instances/" + cluster + "-0/*/pgdata/pg_wal/" + name)
	content, err := os.ReadFile(found[0])
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, c := range []struct {
		offset int
		same   bool
	}{{len(content) - 1, true}, {len(content) - 9000, true}, {44, false}} {
		content[c.offset]++
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := runCLI("", "wal", "push", "--to", dir+"/a/b", filepath.Join(dir, name)); (err == nil) != c.same {
			t.Errorf("archiving a copy that differs at offset %d: %v %s", c.offset, err, out)
		}
	}
}

func requireAgeAndZstd(t *testing.T) {
	t.Helper()
	if exec.Command("sh", "-c", "age --version && zstd -V").Run() != nil {
		t.Skip("age and zstd are not installed; make test installs them")
	}
}

// The documented recipe must restore an encrypted repository across a timeline switch with tar, zstd and age alone.
func TestRestoreWithoutPgctl(t *testing.T) {
	rareCase(t, "backup")

	requireAgeAndZstd(t)
	dir := archiveDir(t)
	repository := archiveDir(t)
	if out, err := exec.Command("age-keygen", "-o", dir+"/key").CombinedOutput(); err != nil {
		t.Fatalf("age-keygen: %v %s", err, out)
	}
	mustRun(t, "secret", "set", "plain-key", "--team", "acme", "--from-file", "AGE_SECRET_KEY="+dir+"/key")
	s := newBackupStory(t, "plain", "15", "encryptionSecret: plain-key, repository: "+repository)
	mustRun(t, "switchover", s.name, "--yes")
	s.exec(dsn(t, s.name), "create table if not exists numbers as select generate_series(1, 100) as n")
	primary, _ := primaryOf(t, s.name)
	last := switchSegment(t, s.name, primary)
	eventually(t, "the last segment is archived", func() (bool, string) {
		return countFiles(t, filepath.Join(repository, "plain/*", last[:8], last)) == 1, last + " is not there"
	})
	purgeCluster(t, s.name)
	extract := []string{"backup", "extract", repository, s.name, dir + "/data", "--all-wal"}
	wantOutput(t, mustFail(t, "", extract...), "encrypted with another key")
	mustRun(t, append(extract, "--backup-key-file", dir+"/key")...)
	wantOutput(t, mustFail(t, "", append(extract, "--backup-key-file", dir+"/key")...), "is not empty")
	waitForResult(t, startExtracted(t, dir, "data"), countNumbers, "100 up to 100")
}
