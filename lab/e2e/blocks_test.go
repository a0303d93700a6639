package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/s3test"
	"github.com/pgctl/pgctl/model"
)

func dataDirOf(t testing.TB, cluster, instance string) string {
	for _, i := range getJSON[api.ClusterDetail](t, "show", cluster).Instances {
		if i.Name == instance {
			return filepath.Join(testbed.dir, i.Host, "data/instances", i.Name, string(i.Incarnation), "pgdata")
		}
	}
	t.Fatalf("%s has no instance %s", cluster, instance)
	return ""
}

// fillTable creates the table bulk with about the given number of MB, which compress to half.
func (s *backupStory) fillTable(target string, megabytes int) {
	s.exec(target, fmt.Sprintf(`create table if not exists bulk with (autovacuum_enabled = off) as
		select n, (select string_agg(md5(n || ' ' || i), '') from generate_series(1, 30) i) from generate_series(1, %d) n`,
		1000*megabytes))
}

// damagePage changes a byte in the second page of bulk on an instance's disk.
func (s *backupStory) damagePage(instance string) {
	sockets, port := socketOf(s.t, s.name, instance)
	target := "host=" + sockets + " port=" + port + " user=pgctl dbname=app"
	s.query(target, "select count(*) from bulk") // sets the hint bits, which would have the page written again
	s.exec(target, "checkpoint")
	file := dataDirOf(s.t, s.name, instance) + "/" + s.query(target, "pg_relation_filepath('bulk')")
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt([]byte("!"), 8192+5000)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// A page is damaged on the primary's disk while clients write. With no command, the cluster switches over and repairs
// the instance, fetching little. A backup then finds damage in a standby.
func TestDamagedPageIsRepaired(t *testing.T) {
	mainPath(t, "backup")

	s := newBackupStory(t, "rot", "15", "repository: "+archiveDir(t))
	target := dsn(t, s.name)
	s.fillTable(target, 10)
	const digest = "select md5(string_agg(string_agg, '' order by n)) from bulk"
	want := s.query(target, digest)
	w := startWriter(t, s.name)
	wantOutput(t, mustRun(t, "backup", "scrub", s.name), "found no damage")
	damaged, _ := primaryOf(t, s.name)
	s.damagePage(damaged)
	mustRun(t, "system", "setting", "set", "scrub.interval", "2s")
	waitForEvent(t, s.name, damaged+" is damaged", "page 1 of base/")
	mustRun(t, "system", "setting", "set", "scrub.interval", "off")
	waitForEvent(t, s.name, damaged+" has fetched", "had the rest already")
	waitHealthy(t, s.name, 1)
	if primary, _ := primaryOf(t, s.name); primary == damaged || instanceFiles(t, s.name, "*.diverged-*/pgdata") != 1 {
		t.Errorf("the primary is %s, or the damaged files are not kept", primary)
	}
	mustRun(t, "backup", "scrub", s.name)

	mustRun(t, "cluster", "pause", s.name)
	s.exec(s.superuser(s.name), "vacuum freeze bulk")
	s.exec(s.superuser(s.name), "checkpoint")
	s.exec(target, "create table if not exists replayed as select 1")
	sockets, port := socketOf(t, s.name, damaged)
	standby := "host=" + sockets + " port=" + port + " user=pgctl dbname=app"
	waitForResult(t, standby, "select count(*) from replayed", "1")
	s.damagePage(damaged)
	mustRun(t, "backup", "create", s.name)
	if b := s.waitIdle(s.name, 2).Backups[1]; b.Instance == damaged || b.Damage != "" {
		t.Errorf("the backup after one that has found damage: %+v", b)
	}
	wantOutput(t, mustFail(t, "", "backup", "scrub", s.name), damaged+" is damaged")
	mustRun(t, "cluster", "resume", s.name)
	eventually(t, "the standby is repaired", func() (bool, string) {
		return instanceFiles(t, s.name, "*.diverged-*/pgdata") == 2, "its directory has not been replaced"
	})
	waitHealthy(t, s.name, 1)
	waitForResult(t, standby, digest, want)
	checkNoDataLoss(t, w)
	purgeCluster(t, s.name)
}

// These operations change pages without giving them a new LSN. After each, a backup must have the source's files.
func TestBackupsMatchTheirSource(t *testing.T) {
	rareCase(t, "backup")

	for _, version := range []string{"15", installNewest(t)} {
		repository := archiveDir(t)
		location := archiveDir(t) + "/space"
		s := &backupStory{t: t, name: "exact" + version, version: version, backup: "repository: " + repository}
		apply(t, strings.Replace(s.manifest(s.name, 1), `"`+version+`"`, `"`+version+`", parameters: {autovacuum: "off"}`, 1))
		s.waitIdle(s.name, 1)
		target := s.superuser(s.name)
		// pgctl creates this extension in the background. After a backup, that would extend the catalogs on disk.
		waitForResult(t, target+" dbname=postgres", `select count(*)::text from pg_available_extensions
			where name = 'pg_stat_statements' and installed_version is null`, "0")
		for _, step := range []string{
			"copy (select) to program 'mkdir " + location + "'; create tablespace space location '" + location + "'",
			"create table points as select point(n, n) p from generate_series(1, 50000) n; vacuum points",
			"create index on points using gist (p)",
			"copy points from program 'seq -f \"(%g,1)\" 100000'",
			"select count(*) from points; vacuum points",
			"delete from points where p[0] < 500",
			"create database copied strategy file_copy",
			"alter database copied set tablespace space",
			"drop database copied; truncate points",
		} {
			for sql := range strings.SplitSeq(step, "; ") {
				s.exec(target, sql)
			}
			mustRun(t, "backup", "create", s.name)
			extracted := filepath.Join(t.TempDir(), "data")
			mustRun(t, "backup", "extract", repository, s.name, extracted)
			if err := compareRelations(dataDirOf(t, s.name, s.name+"-0"), extracted); err != nil {
				t.Errorf("PostgreSQL %s, after %s: %v", version, step, err)
			}
		}
		mustRun(t, "backup", "verify", s.name)
		mustRun(t, "backup", "scrub", s.name)
		purgeCluster(t, s.name)
	}
}

// compareRelations returns an error unless two data directories have the same files of relations.
func compareRelations(a, b string) (err error) {
	relation := regexp.MustCompile(`/\d+(_vm|_fsm)?$`)
	for _, dirs := range [][2]string{{a, b}, {b, a}} {
		for _, pattern := range []string{"base/*/*", "global/*", "pg_tblspc/*/PG_*/*/*"} {
			names, _ := fs.Glob(os.DirFS(dirs[0]), pattern)
			for _, name := range names {
				want, _ := os.ReadFile(filepath.Join(dirs[0], name))
				got, readErr := os.ReadFile(filepath.Join(dirs[1], name))
				if relation.MatchString(name) && ((readErr != nil && len(want) > 0) || !bytes.Equal(got, want)) {
					err = errors.Join(err, fmt.Errorf("%s differs", name))
				}
			}
		}
	}
	return err
}

// A daemon is killed when its backup has stored 90%. A restore in place, and the copy of its standby, then find
// most of their blocks in the old data.
func TestCopiesKeepWhatTheyHave(t *testing.T) {
	rareCase(t, "backup")

	const megabytes = 300
	s3 := startFaultyS3(t)
	mustRun(t, "secret", "set", "s3", "--team", "acme",
		"AWS_ACCESS_KEY_ID="+s3test.AccessID, "AWS_SECRET_ACCESS_KEY="+s3test.AccessKey)
	s := newBackupStory(t, "resumed", "15",
		fmt.Sprintf("repository: 's3://%s/pg', endpoint: '%s', credentialsSecret: s3", s3test.Bucket, s3.url))
	target := dsn(t, s.name)
	s.fillTable(target, megabytes)
	s.exec(target, "vacuum freeze bulk")
	s.exec(s.superuser(s.name), "checkpoint")
	mustRun(t, "backup", "create", s.name, "--full")
	before := s.waitIdle(s.name, 2)
	whole := before.Backups[1].Stored

	var sent atomic.Int64
	s3.inject("PUT", "/packs-", func(w http.ResponseWriter, r *http.Request) {
		if sent.Add(r.ContentLength) > whole*9/10 {
			<-s3.fault.Load().ended
		}
		s3.service.ServeHTTP(w, r)
	})
	mustRun(t, "backup", "create", s.name, "--full", "--wait=false")
	eventually(t, "90% are stored", func() (bool, string) { return sent.Load() > whole*9/10, fmt.Sprint(sent.Load()) })
	restartDaemonOf(t, hostOf(t, s.name, s.backups().Operations[0].Instance))
	s3.heal()
	s.awaitBackupAfter(before)
	rest := s.backups().Backups[1].Stored
	if t.Logf("the second attempt has stored %d%%", 100*rest/whole); rest > whole/4 {
		t.Error("the backup has not resumed")
	}

	s.insertUpTo(target, 100)
	s.mustRestoreInPlace()
	waitHealthy(t, s.name, 1)
	waitForEvent(t, s.name, s.name+"-1 has fetched")
	s.waitIdle(s.name, 1)
	s.mustRestoreInPlace() // the first one had a standby's pages, which differ from a primary's
	waitForEvent(t, s.name, s.name+"-0 has fetched")
	waitForResult(t, target, countNumbers, "100 up to 100")

	wrong := strings.Replace(s.manifest(s.name, 2), "s3://"+s3test.Bucket, "s3://missing", 1)
	wantOutput(t, mustFail(t, wrong, "apply", "-f", "-", "--yes"), "has failed its test")
	waitForOperation(t, s.name, model.OpBackup, model.OpSucceeded, "created backup")
	purgeCluster(t, s.name)
}

func TestKeptBackupOutlivesItsWindow(t *testing.T) {
	rareCase(t, "backup")

	repository := archiveDir(t)
	s := newBackupStory(t, "kept", "15", "repository: "+repository)
	target := dsn(t, s.name)
	s.insertUpTo(target, 100)
	mustRun(t, "switchover", s.name, "--yes")
	mustRun(t, "backup", "create", s.name, "--no-expiry")
	kept := s.waitIdle(s.name, 2).Backups[1].ID
	for n := range 4 {
		s.insertUpTo(target, 200+n)
		s.exec(s.superuser(s.name), "checkpoint")
		mustRun(t, "backup", "create", s.name, "--full")
	}
	now := s.waitIdle(s.name, 3)
	if b := now.Backups[0]; b.ID != kept || !b.Detached || len(now.Windows) != 1 || now.Windows[0].Start.LSN <= b.End {
		t.Errorf("after four more backups: %+v", now)
	}
	mustRun(t, "backup", "verify", s.name, kept)
	wantOutput(t, mustRun(t, "clone", s.name, "old", "--backup", kept), "as of its end")
	waitForResult(t, dsn(t, "old"), countNumbers, "100 up to 100")
	waitHealthy(t, s.name, 1)
	mustChange(t, "backup", "delete", s.name, kept, "--confirm", s.name)
	if n := countFiles(t, filepath.Join(repository, s.name, "*", "*-"+kept)); n > 0 {
		t.Errorf("%d directories of the deleted backup are left", n)
	}
	purgeCluster(t, "old")
	purgeCluster(t, s.name)
}

// A query meets a damaged page before any scrub does. The instance is repaired from the other standby, not the primary.
func TestDamageFoundByQueryIsRepaired(t *testing.T) {
	rareCase(t, "backup")

	s := &backupStory{t: t, name: "worn"}
	apply(t, manifest(s.name, 3))
	waitHealthy(t, s.name, 2)
	s.fillTable(dsn(t, s.name), 10)
	damaged := standbysOf(t, s.name)[0]
	standby := instanceDSN(t, s.name, damaged.Host)
	s.exec(s.superuser(s.name), "checkpoint")
	s.exec(dsn(t, s.name), "create table if not exists replayed as select 1")
	waitForResult(t, standby, "select count(*) from replayed", "1")
	s.damagePage(damaged.Name)
	mustRun(t, "restart", damaged.Name, "--yes") // empties its buffers
	eventually(t, "a query fails", func() (bool, string) {
		_, err := queryText(t, standby, "select count(*) from bulk")
		return err != nil && strings.Contains(err.Error(), "invalid page"), fmt.Sprint(err)
	})
	waitForEvent(t, s.name, damaged.Name+" is damaged: PostgreSQL has read a page")
	waitForEvent(t, s.name, damaged.Name+" has fetched", "from a standby")
	waitForResult(t, standby, "select count(*) from bulk", "10000")
	waitHealthy(t, s.name, 2)
}

// The pack has passed its reading back, and the samples of a large S3 repository would not find it.
func TestDamageThatADrillFindsIsRepaired(t *testing.T) {
	rareCase(t, "backup")

	s3 := startFaultyS3(t)
	mustRun(t, "secret", "set", "s3", "--team", "acme",
		"AWS_ACCESS_KEY_ID="+s3test.AccessID, "AWS_SECRET_ACCESS_KEY="+s3test.AccessKey)
	s := newBackupStory(t, "drilled", "15", fmt.Sprintf(
		"repository: 's3://%s/pg', endpoint: '%s', region: us-east-1, credentialsSecret: s3", s3test.Bucket, s3.url))
	first := s.backups().Backups[0].ID
	waitForOutput(t, []string{"backup", "list", s.name}, "all files were read back")
	s3.inject(http.MethodGet, "packs-"+first+"/000001", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", "Mon, 01 Jan 2024 00:00:00 GMT")
		_, _ = io.WriteString(w, "rubbish")
	})
	wantOutput(t, mustRun(t, "backup", "verify", s.name), "replaced by intact copies")
	waitForEvent(t, s.name, "repaired 1 damaged")
	s.commitUpTo(10)
	mustRun(t, "clone", s.name, "copy", "--backup", first)
	waitForResult(t, dsn(t, "copy"), countNumbers, "10 up to 10")
}

// The index is out of order as it would be after a change of the C library, which only the second drill can assume.
func TestDrillWithOtherCollationVersions(t *testing.T) {
	rareCase(t, "backup")

	s := newBackupStory(t, "collated", "15", "repository: "+archiveDir(t))
	const define = "create or replace function rank(n int) returns int immutable language plpgsql as "
	admin := s.superuser(s.name)
	s.exec(admin, define+`'begin return n; end'; create function compare(a int, b int) returns int immutable
		language plpgsql as 'begin return btint4cmp(public.rank(a), public.rank(b)); end';
		create operator class ranked for type int using btree as operator 1 <, operator 2 <=, operator 3 =,
			operator 4 >=, operator 5 >, function 1 compare(int, int);
		create table word as select generate_series(1, 100) n; create index on word (n ranked);`+
		define+"'begin return -n; end'")
	mustRun(t, "backup", "create", s.name)
	wantOutput(t, mustFail(t, "", "backup", "verify", s.name), "item order invariant violated")

	holder, err := pgx.Connect(t.Context(), strings.Replace(admin, "dbname=app", "dbname=postgres", 1))
	if err != nil {
		t.Fatal(err)
	}
	defer holder.Close(t.Context())
	mustExec(t, holder, "begin; lock pg_collation in share mode") // keeps the primary from refreshing the versions
	s.exec(admin, "update pg_database set datcollversion = '1.0' where datname = 'app'")
	mustRun(t, "backup", "create", s.name)
	wantOutput(t, mustRun(t, "backup", "verify", s.name), "only the tables have passed pg_amcheck")
}

// pg_rewind copies a bad page, as it may copy a torn one. Replay replaces it only in memory, which is no damage.
func TestScrubAfterRewind(t *testing.T) {
	rareCase(t, "backup")

	s, _ := newWindowStory(t, "rewound", 2)
	waitHealthy(t, s.name, 1)
	primary, _ := primaryOf(t, s.name)
	stray := standbysOf(t, s.name)[0]
	target := dsn(t, s.name)
	conn := connectAsAgent(t, s.name, stray.Name)
	killDaemon(t, stray.Host)
	if _, err := conn.Exec(t.Context(), "select pg_promote()"); err != nil {
		t.Fatal(err)
	}
	s.fillTable(target, 1)
	s.damagePage(primary)
	mustRun(t, "dev", "start", stray.Host)
	waitHealthy(t, s.name, 1)
	if out := mustFail(t, "", "backup", "scrub", s.name); strings.Contains(out, stray.Name+" is damaged") {
		t.Fatal(out)
	}
	waitForResult(t, target, "select count(*) from bulk", "1000")
}

// An instance restarts while a slow scrub reads it. The same operation reads it again.
func TestScrubOutlastsRestart(t *testing.T) {
	rareCase(t, "backup")

	const name = "restarted"
	apply(t, manifest(name, 1))
	waitHealthy(t, name, 0)
	mustRun(t, "system", "setting", "set", "scrub.rate", "1M") // about 25 seconds
	defer mustRun(t, "system", "setting", "set", "scrub.rate", "20Mi")
	mustRun(t, "system", "setting", "set", "scrub.interval", "2s")
	defer mustRun(t, "system", "setting", "set", "scrub.interval", "off")
	var id string
	eventually(t, "a scrub is reading", func() (bool, string) {
		all := getJSON[[]model.Operation](t, "operation", "list")
		for _, op := range all {
			if op.Cluster == name && op.Kind == model.OpScrub && op.Phase == model.OpRunning {
				id = fmt.Sprint(op.ID)
			}
		}
		return id != "", toJSON(all)
	})
	mustRun(t, "system", "setting", "set", "scrub.interval", "off")
	mustRun(t, "system", "setting", "set", "scrub.rate", "20Mi") // for the second reading
	mustRun(t, "restart", name, "--yes")
	wantOutput(t, mustRun(t, "operation", "wait", id, operationTimeout), "found no damage")
	purgeCluster(t, name)
}
