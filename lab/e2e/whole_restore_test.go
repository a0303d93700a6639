package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/s3test"
	"github.com/pgctl/pgctl/model"
)

// mustFallShort runs a command that must exit with 1 because its result is incomplete, and returns its output.
func mustFallShort(t testing.TB, input string, args ...string) string {
	t.Helper()
	out, err := runCLI(input, args...)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
		t.Fatalf("pgctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	wantOutput(t, out, "the result is incomplete")
	return out
}

func newFaultyStory(t *testing.T, name string) (*backupStory, *faultyS3) {
	s3 := startFaultyS3(t)
	mustRun(t, "secret", "set", "s3", "--team", "acme",
		"AWS_ACCESS_KEY_ID="+s3test.AccessID, "AWS_SECRET_ACCESS_KEY="+s3test.AccessKey)
	return newBackupStory(t, name, "15", fmt.Sprintf(
		"repository: 's3://%s/pg', endpoint: '%s', region: us-east-1, credentialsSecret: s3", s3test.Bucket, s3.url)), s3
}

// Clients write until the stop, and the primary changes while the new data is built.
func TestRestoreWithoutTargetKeepsEveryCommit(t *testing.T) {
	rareCase(t, "backup")

	s, s3 := newFaultyStory(t, "whole")
	w := startPatientWriter(t, dsn(t, s.name))
	waitForWrites(t, w)
	s.startHeldRestore(s3)
	_, host := primaryOf(t, s.name)
	killHost(t, host)
	waitForWrites(t, w)
	mustRun(t, "dev", "start", host)
	s.insertUpTo(dsn(t, s.name), 100)
	s3.heal()

	waitForOperation(t, s.name, model.OpRestore, model.OpSucceeded, "accepts writes")
	checkNoDataLoss(t, w)
	waitHealthy(t, s.name, 1)
	waitForResult(t, instanceDSN(t, s.name, standbysOf(t, s.name)[0].Host), countNumbers, "100 up to 100")
}

// The standby goes along to the last commit.
func TestRestoreWithoutTargetNeedsNoCopy(t *testing.T) {
	rareCase(t, "backup")

	s := newBackupStory(t, "along", "15", "repository: "+archiveDir(t))
	w := startPatientWriter(t, dsn(t, s.name))
	waitForWrites(t, w)
	wantOutput(t, s.mustRestoreInPlace(), "replay their last WAL")
	checkNoDataLoss(t, w)
	s.checkStandbysNeededNoCopy(1)
}

// The repository refuses only the WAL that the stop leaves.
func TestRestoreWithoutTargetGivesUpRatherThanLoseCommits(t *testing.T) {
	rareCase(t, "backup")

	s, s3 := newFaultyStory(t, "careful")
	w := startPatientWriter(t, dsn(t, s.name))
	waitForWrites(t, w)
	s3.inject(http.MethodPut, "/0000", func(w http.ResponseWriter, r *http.Request) {
		if detail, _ := tryJSON[api.ClusterDetail]("show", s.name); detail.Cluster.Status.Restore.Stops() {
			refuse(http.StatusForbidden, "AccessDenied")(w, r)
		} else {
			s3.service.ServeHTTP(w, r)
		}
	})

	out, err := s.restoreInPlace()
	if err == nil {
		t.Errorf("the restore has succeeded:\n%s", out)
	}
	wantOutput(t, out, "the last commits would be lost", "starts again with the data that it had")
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
}

// The newest backup lacks the file of a table, and nobody knows. The restore finds that out before the stop.
func TestRestoreWithoutTargetChecksBeforeTheStop(t *testing.T) {
	rareCase(t, "backup")

	s := &backupStory{t: t, name: "early", version: "15", backup: "repository: " + archiveDir(t)}
	apply(t, s.manifest(s.name, 1))
	good := s.waitIdle(s.name, 1).Backups[0].ID
	admin := s.superuser(s.name)
	s.loseFileOfClosedDatabase()
	bad := s.backUp().ID
	execAt(t, admin, "alter database shop allow_connections true")

	started := s.query(admin, "pg_postmaster_start_time()")
	out, _ := s.restoreInPlace("--backup", bad)
	wantOutput(t, out, "of public.numbers in database shop is missing", "nothing was changed")
	s.checkUntouched(started)

	s.mustRestoreInPlace("--backup", good)
	waitForResult(t, s.superuser(s.name)+" dbname=shop", countNumbers, "100 up to 100")
}

func TestKnownDamageNeedsSalvage(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newSingleStory(t, "flawed")
	s.freezeBulk()
	s.damagePage(s.name + "-0")
	mustRun(t, "backup", "scrub", s.name, "--wait=false")
	waitForEvent(t, s.name, s.name+"-0 is damaged")
	id := s.backUp("--full").ID

	for _, command := range [][]string{
		{"clone", s.name, "copy"},
		{"restore", s.name, "--confirm", s.name},
		{"backup", "extract", repository, s.name, t.TempDir()},
	} {
		wantOutput(t, mustFail(t, "", append(command, "--backup", id)...), "was taken of damaged data", "--salvage")
	}
	wantOutput(t, mustRun(t, "clone", s.name, "copy", "--backup", id, "--salvage"), "invalid checksum in page 1")

	out := mustFallShort(t, "", "clone", s.name, "live", "--instance", s.name+"-0")
	wantOutput(t, out, "accepts writes", "has the damage of its source")
}

// The primary of a stopped cluster has crashed, so its last segment is not archived.
func TestUncertainEndOpensAndFails(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newSingleStory(t, "vague")
	s.archiveRows(repository, 10)
	_, host := primaryOf(t, s.name)
	killHost(t, host)
	eventually(t, "the cluster is deleted", func() (bool, string) { // the host may have been the Raft leader
		out, err := runCLI("", "delete", s.name, "--confirm", s.name, "--wait=false")
		return err == nil, out
	})
	mustRun(t, "dev", "start", host)
	waitForOutput(t, []string{"clone", s.name, "copy", "--dry-run"}, "may lack")

	out := mustFallShort(t, s.manifest("copy", 1, "clone: {cluster: "+s.name+"}"), "apply", "-f", "-")
	wantOutput(t, out, "may lack its last commits")
	waitForResult(t, dsn(t, "copy"), countNumbers, "10 up to 10")
	out = mustFallShort(t, "", "operation", "wait", fmt.Sprint(lastOperation(t, "copy", model.OpClone).ID))
	wantOutput(t, out, "accepts writes")
}

func TestExtractionGoesToTheEnd(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newSingleStory(t, "drawn")
	s.commitUpTo(10)
	s.backUp()
	s.archiveRows(repository, 40)

	dir := archiveDir(t)
	mustRun(t, "backup", "extract", repository, s.name, dir+"/all")
	waitForResult(t, startExtracted(t, dir, "all"), countNumbers, "40 up to 40")
	mustRun(t, "backup", "extract", repository, s.name, dir+"/base", "--to-backup-end")
	waitForResult(t, startExtracted(t, dir, "base"), countNumbers, "10 up to 10")
}

func TestExtractionNamesUnloggedTables(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newSingleStory(t, "cached")
	execAt(t, s.superuser(s.name), "create unlogged table cache as select 1")
	s.backUp()
	dir := archiveDir(t)
	wantOutput(t, mustFallShort(t, "", "backup", "extract", repository, s.name, dir+"/short"), "unlogged tables are empty")

	apply(t, strings.Replace(s.manifest(s.name, 1), "pgctl: {", "pgctl: {disposableUnloggedTables: true, ", 1))
	mustRun(t, "backup", "extract", repository, s.name, dir+"/whole", "--backup", s.backUp().ID)
}

func TestUndoAttachesAPartition(t *testing.T) {
	rareCase(t, "undo")

	s, _ := newSingleStory(t, "parted")
	admin := s.superuser(s.name)
	execAt(t, admin, `create table sale (n int) partition by range (n);
		create table sale_1 partition of sale for values from (1) to (101);
		create table sale_2 partition of sale default; insert into sale select generate_series(1, 200);
		create table fed (n int); create publication feed for table fed`, "drop table sale_1", "drop table fed")

	mustRun(t, "undo", s.name, findChange(t, s.name, api.DropTable, "public.sale_1").ID)
	waitForResult(t, admin, "select count(*) from sale", "200")
	out := mustFallShort(t, "", "undo", s.name, findChange(t, s.name, api.DropTable, "public.fed").ID)
	wantOutput(t, out, "restored table public.fed", "left out: publication table")
}
