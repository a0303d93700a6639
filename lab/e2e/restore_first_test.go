package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/s3test"
	"github.com/pgctl/pgctl/model"
)

// checkStandbysNeededNoCopy checks that the standbys of the only restore so far follow the primary as they were built.
func (s *backupStory) checkStandbysNeededNoCopy(standbys int) {
	s.t.Helper()
	waitHealthy(s.t, s.name, standbys)

	if countEvents(s.t, s.name, model.EventStandbyRestored) != standbys {
		s.t.Errorf("a standby was copied:\n%s", mustRun(s.t, "events", s.name))
	}
	for _, standby := range standbysOf(s.t, s.name) {
		dir := filepath.Dir(dataDirOf(s.t, s.name, standby.Name))
		log, err := os.ReadFile(filepath.Join(dir, "log/postgresql.log"))
		_, notBuilt := os.Stat(filepath.Join(dir, "build.json"))
		if notBuilt != nil || bytes.Count(log, []byte("starting PostgreSQL")) != 1 {
			s.t.Errorf("%s was replaced, rewound or restarted: %v, %v\n%s", standby.Name, err, notBuilt, log)
		}
	}
}

// checkUntouched checks that a restore has ended without a stop of the primary, and has left no files.
func (s *backupStory) checkUntouched(started string) {
	s.t.Helper()
	if now := s.query(dsn(s.t, s.name), "pg_postmaster_start_time()"); now != started {
		s.t.Errorf("the primary was restarted at %s", now)
	}
	eventually(s.t, "the builds are removed", func() (bool, string) {
		left := instanceFiles(s.t, s.name, "*/pgdata.new")
		return left == 0 && scratchProcesses() == nil, fmt.Sprint(left, scratchProcesses())
	})
}

// startHeldRestore starts a restore in place that makes no progress until s3 is healed.
func (s *backupStory) startHeldRestore(s3 *faultyS3, args ...string) {
	s.t.Helper()
	var held atomic.Bool
	s3.duringRestores(func(w http.ResponseWriter, r *http.Request) {
		if f := s3.fault.Load(); f != nil {
			held.Store(true)
			<-f.ended
		}
		s3.service.ServeHTTP(w, r)
	})
	mustRun(s.t, append([]string{"restore", s.name, "--confirm", s.name, "--wait=false"}, args...)...)
	eventually(s.t, "the restore reads the backup", func() (bool, string) { return held.Load(), "it has not begun" })
}

// The cluster commits and fails over while its next data is built. The target precedes a switchover, so the archive
// would lead a standby past it, and the cluster's limits are below those of a temporary server.
func TestClusterServesDuringRestoreInPlace(t *testing.T) {
	rareCase(t, "backup")

	s3 := startFaultyS3(t)
	mustRun(t, "secret", "set", "s3", "--team", "acme",
		"AWS_ACCESS_KEY_ID="+s3test.AccessID, "AWS_SECRET_ACCESS_KEY="+s3test.AccessKey)
	s := &backupStory{t: t, name: "serving", version: installNewest(t), backup: fmt.Sprintf(
		"repository: 's3://%s/pg', endpoint: '%s', region: us-east-1, credentialsSecret: s3", s3test.Bucket, s3.url)}
	apply(t, withParameters(s.manifest(s.name, 3), "max_connections: 40"))
	s.waitIdle(s.name, 1)
	apply(t, withParameters(s.manifest(s.name, 3), "max_connections: 40, max_prepared_transactions: 3"))
	target := dsn(t, s.name)
	execAt(t, target, "begin", "create table prepared ()", "prepare transaction 'p'", "commit prepared 'p'")
	s.insertUpTo(target, 100)
	point := s.query(target, "clock_timestamp()")
	s.insertUpTo(target, 150)
	mustRun(t, "switchover", s.name, "--yes")
	waitHealthy(t, s.name, 2)

	started := s.query(target, "pg_postmaster_start_time()")
	s.startHeldRestore(s3, "--to-time", point)
	cancelActive(t, s.name, model.OpRestore)
	s.checkUntouched(started)
	s3.heal()

	w := startWriter(t, s.name)
	s.startHeldRestore(s3, "--to-time", point)
	primary, _ := primaryOf(t, s.name)
	killPostmaster(t, s.name, primary)
	waitForWrites(t, w)
	s.insertUpTo(target, 170)
	meanwhile := s.query(target, "clock_timestamp()")
	s3.heal()
	waitForOperation(t, s.name, model.OpRestore, model.OpSucceeded, "accepts writes")
	waitForResult(t, target, countNumbers, "100 up to 100")
	s.checkStandbysNeededNoCopy(2)

	s.insertUpTo(target, 110)
	mustRun(t, "backup", "scrub", s.name)
	mustRun(t, "switchover", s.name, "--yes")
	waitForResult(t, target, countNumbers, "110 up to 110")

	mustRun(t, "clone", s.name, "meanwhile", "--to-time", meanwhile)
	waitForResult(t, dsn(t, "meanwhile"), countNumbers, "170 up to 170")
	s.mustRestoreInPlace("--revert")
	checkNoDataLoss(t, w)
}

// newTightStory returns a cluster in the given data centers with a backup of about 200 MB, and a time at which it had
// 100 numbers.
func newTightStory(t *testing.T, instances int, dataCenters string) (s *backupStory, point string) {
	waitForHosts(t)
	s = &backupStory{t: t, name: "tight"}
	apply(t, manifest(s.name, instances, fmt.Sprintf(
		"pgctl: {placement: {dataCenters: [%s]}, backup: {repository: %s, schedule: %s}}",
		dataCenters, archiveDir(t), distantSchedule)))
	s.waitIdle(s.name, 1)

	target := dsn(t, s.name)
	execAt(t, target, "create table item (n int) with (fillfactor = 10)",
		"insert into item select generate_series(1, 500000)", "vacuum freeze analyze item")
	mustRun(t, "backup", "create", s.name)
	s.insertUpTo(target, 100)
	point = s.query(target, "clock_timestamp()")
	s.insertUpTo(target, 150)
	return s, point
}

// With reflinks, a database is restored beside itself on a disk that has no room for a second copy.
func TestRestoreInPlaceSharesBlocks(t *testing.T) {
	rareCase(t, "backup")

	mountXFS(t, "dev-2", 700<<20)
	s, point := newTightStory(t, 1, "b")
	eventually(t, "the WAL of the load has been removed", func() (bool, string) {
		out, err := runCLI("", "restore", s.name, "--to-time", point, "--dry-run")
		return err == nil, out
	})

	s.mustRestoreInPlace("--to-time", point)
	waitForResult(t, dsn(t, s.name), countNumbers, "100 up to 100")
	waitForResult(t, dsn(t, s.name), "select count(*) from item", "500000")
}

// Without room, nothing stops. In the place of the standby, the restore succeeds, and can be undone.
func TestRestoreInPlaceWithoutRoom(t *testing.T) {
	rareCase(t, "backup")

	for _, host := range []string{"dev-2", "dev-3"} {
		mountTmpfs(t, host, "data/instances", 580)
		mustRun(t, "dev", "start", host)
	}
	s, point := newTightStory(t, 2, "b, c")
	target := dsn(t, s.name)
	started := s.query(target, "pg_postmaster_start_time()")
	wantOutput(t, mustFail(t, "", "restore", s.name, "--to-time", point, "--confirm", s.name),
		"not enough disk space", "add --use-standby")
	s.checkUntouched(started)

	w := startWriter(t, s.name)
	wantOutput(t, s.mustRestoreInPlace("--to-time", point, "--use-standby"),
		"rewrite the data of standby tight-1", "commits are on one disk", "tight-1 is primary")
	waitForResult(t, target, countNumbers, "100 up to 100")
	waitForResult(t, target, "select count(*) from item", "500000")
	s.insertUpTo(target, 110)

	s.mustRestoreInPlace("--revert")
	checkNoDataLoss(t, w)
	kept, _ := filepath.Glob(testbed.dir + "/*/data/instances/tight-?/*.replaced")
	for _, dir := range kept {
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
	waitHealthy(t, s.name, 1)
}

// The only standby's host is lost. The restored primary opens without it, as the old one has run.
func TestRestoreInPlaceWithoutStandby(t *testing.T) {
	rareCase(t, "backup")

	s := newBackupStory(t, "alone", "15", "repository: "+archiveDir(t))
	target := dsn(t, s.name)
	host := standbysOf(t, s.name)[0].Host
	killHost(t, host)
	s.insertUpTo(target, 100)
	point := s.query(target, "clock_timestamp()")
	s.insertUpTo(target, 150)

	wantOutput(t, s.mustRestoreInPlace("--to-time", point), "commits are on one disk", host+" answers")
	s.insertUpTo(target, 110)
	mustRun(t, "dev", "start", host)
	waitHealthy(t, s.name, 1)
	mustRun(t, "switchover", s.name, "--yes")
	waitForResult(t, target, countNumbers, "110 up to 110")
}

// The result of the primary's build is lost, so that is restored again after the stop. The standby can still follow it.
func TestRestoreInPlaceLosesBuildOfPrimary(t *testing.T) {
	rareCase(t, "backup")

	s := newBackupStory(t, "redone", "15", "repository: "+archiveDir(t))
	target := dsn(t, s.name)
	s.insertUpTo(target, 100)
	point := s.query(target, "clock_timestamp()")
	s.insertUpTo(target, 150)
	primary, _ := primaryOf(t, s.name)
	standby := standbysOf(t, s.name)[0].Host

	mustRun(t, "restore", s.name, "--to-time", point, "--confirm", s.name, "--wait=false")
	killDaemon(t, standby)
	eventually(t, "only the standby's build is missing", func() (bool, string) {
		step := lastOperation(t, s.name, model.OpRestore).Step
		return strings.Contains(step, standby), step
	})
	logs, _ := filepath.Glob(testbed.dir + "/*/data/instances/" + primary + "/*/job.log")
	if len(logs) != 1 || os.Remove(logs[0]) != nil {
		t.Fatalf("failed to remove %v", logs)
	}

	mustRun(t, "dev", "start", standby)
	waitForOperation(t, s.name, model.OpRestore, model.OpSucceeded, "accepts writes")
	waitForResult(t, target, countNumbers, "100 up to 100")
	s.checkStandbysNeededNoCopy(1)
}

// A primary that was declared dead archives its waiting WAL when its host returns.
func TestReplacedPrimaryArchivesOnItsReturn(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newSingleStory(t, "late")
	s.commitUpTo(10)
	s.backUp()
	primary, host := primaryOf(t, s.name)
	archiver := s.query(s.superuser(s.name), "select pid from pg_stat_activity where backend_type = 'archiver'")
	pid, _ := strconv.Atoi(archiver) // signal refuses 0
	signal(t, pid, syscall.SIGSTOP)
	s.insertUpTo(dsn(t, s.name), 20)
	last := switchSegment(t, s.name, primary)
	killHost(t, host)

	eventually(t, "the cluster is restored", func() (bool, string) { // the host may have been the Raft leader
		out, err := s.restoreInPlace("--old-primary-is-dead")
		return err != nil && containsAll(out, []string{"accepts writes", "may lack its last commits"}), out
	})
	mustRun(t, "dev", "start", host)
	eventually(t, "the segment is archived", func() (bool, string) {
		earlier := s.backups().Earlier
		if len(earlier) == 0 {
			return false, "the host has not caught up"
		}
		original := filepath.Join(repository, s.name, earlier[0].UID)
		return countFiles(t, filepath.Join(original, last[:8], last)) == 1, last + " is not there"
	})
}
