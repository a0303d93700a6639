package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// With a second synchronous standby, a restore rewrites the files of the first, and still opens with a standby.
func TestRestoreInPlaceRewritesAStandby(t *testing.T) {
	rareCase(t, "backup")

	s := &backupStory{t: t, name: "large", version: "15", backup: "repository: " + archiveDir(t)}
	apply(t, s.manifest(s.name, 3))
	waitHealthy(t, s.name, 2)
	s.waitIdle(s.name, 1)
	target := dsn(t, s.name)
	s.exec(target, "create table sparse with (fillfactor = 10) as "+
		"select n, repeat('x', 500) from generate_series(1, 66000) n")
	table := s.query(target, "pg_relation_filepath('sparse')")
	s.backUp()
	point := formatTarget(s.commitUpTo(100))
	s.insertUpTo(target, 110)
	waitHealthy(t, s.name, 2)

	// A failure leaves the primary serving, and the standby is copied again.
	started := s.query(target, "pg_postmaster_start_time()")
	w := startWriter(t, s.name)
	mustRun(t, "restore", s.name, "--to-time", point, "--confirm", s.name, "--wait=false")
	eventually(t, "the standby has left", func() (bool, string) {
		return instanceFiles(t, s.name, "*.diverged-*") > 0, "it has its data"
	})
	mustRun(t, "restore", s.name, "--revert", "--confirm", s.name)
	waitHealthy(t, s.name, 2)
	waitForResult(t, target, "select pg_postmaster_start_time()::text", started)

	before, err := os.Stat(filepath.Join(dataDirOf(t, s.name, "large-1"), table))
	if err != nil {
		t.Fatal(err)
	}
	wantOutput(t, s.mustRestoreInPlace("--to-time", point), "rewrite the data of standby large-1", "large-1 is primary")
	if rule := s.query(target, "current_setting('synchronous_standby_names')"); rule == "" {
		t.Error("the restored cluster has opened without a synchronous standby")
	}
	if after, _ := os.Stat(filepath.Join(dataDirOf(t, s.name, "large-1"), table)); !os.SameFile(before, after) {
		t.Error("the table was copied")
	}
	waitForResult(t, target, countNumbers, "100 up to 100")
	waitHealthy(t, s.name, 2)

	s.mustRestoreInPlace("--revert")
	checkNoDataLoss(t, w)
	waitHealthy(t, s.name, 2)
	waitForResult(t, target, countNumbers, "110 up to 110")
	eventually(t, "nothing is left of the standby's former data", func() (bool, string) {
		return instanceFiles(t, s.name, "*.diverged-*") == 0, "it is still there"
	})
}

// The successor cannot open without the standby that the restore has taken, and the restore cannot end without it.
func TestFailoverEndsARestoreThatHasItsStandby(t *testing.T) {
	rareCase(t, "backup")

	s, s3 := newFaultyStory(t, "needed")
	apply(t, s.manifest(s.name, 3))
	waitHealthy(t, s.name, 2)
	s.waitIdle(s.name, 1)
	w := startWriter(t, s.name)
	waitForWrites(t, w)

	_, host := primaryOf(t, s.name)
	s3.duringRestores(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	mustRun(t, "restore", s.name, "--use-standby", "--confirm", s.name, "--wait=false")
	eventually(t, "the rewrite has begun", func() (bool, string) {
		return instanceFiles(t, s.name, "*/pgdata.new") > 0, "there is no such directory"
	})
	killHost(t, host)

	waitForOperation(t, s.name, model.OpRestore, model.OpFailed, "no primary is open")
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
}
