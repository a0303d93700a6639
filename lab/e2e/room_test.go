package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

const (
	noSpace    = "not enough disk space"
	jobStopped = noSpace + ": stopped"
)

// sparseTable takes 36 MiB for 100,000 rows, and a sixth of that in the WAL.
const sparseTable = "create table item with (fillfactor = 10) as select generate_series(1, %d) n"

// tightManifest declares a cluster in the data center a, which has dev-1 and dev-4, or b, which has dev-2.
func tightManifest(name string, instances int, dataCenters, repository string) string {
	section := fmt.Sprintf("pgctl: {placement: {dataCenters: [%s]}, backup: {repository: %s, schedule: %s}}",
		dataCenters, repository, distantSchedule)
	return withParameters(manifest(name, instances, section), "max_wal_size: 64MB, min_wal_size: 32MB")
}

// insertUntilStopped keeps extending a table in one session, and fails the test if a single statement does.
func insertUntilStopped(t *testing.T, target string) (stop func()) {
	t.Helper()
	execAt(t, target, "create table entry (t text)")
	conn, err := pgx.Connect(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var done sync.WaitGroup
	done.Go(func() {
		defer conn.Close(t.Context())
		for clock.Sleep(ctx, 10*time.Millisecond) == nil {
			if _, err := conn.Exec(t.Context(), "insert into entry values (repeat('x', 1900))"); err != nil {
				t.Errorf("a client has failed: %v", err)
				return
			}
		}
	})
	return func() {
		cancel()
		done.Wait()
	}
}

// The backup is small, and the WAL after it creates more data than the disk has room for.
func TestJobsYieldToClients(t *testing.T) {
	rareCase(t, "backup")

	dir, _ := mountTmpfs(t, "dev-2", "data/instances", 700)
	mustRun(t, "dev", "start", "dev-2")
	waitForHosts(t)
	repository := archiveDir(t)
	s := &backupStory{t: t, name: "loaded"}
	apply(t, tightManifest(s.name, 1, "b", repository))
	s.waitIdle(s.name, 1)
	s.exec(dsn(t, s.name), fmt.Sprintf(sparseTable, 800_000))
	s.archiveRows(repository, 10)
	moment := s.commitUpTo(20).Format(time.RFC3339Nano)

	defer insertUntilStopped(t, dsn(t, s.name))()
	wantOutput(t, mustFail(t, "", "backup", "verify", s.name), jobStopped)
	wantOutput(t, mustFail(t, "", "undo", s.name, "--database", "app", "--to-time", moment), jobStopped)
	mustRun(t, "clone", s.name, "copy", "--wait=false")
	waitForEvent(t, "copy", jobStopped)
	if n := instanceFiles(t, s.name, "*/*/pgdata") + instanceFiles(t, "copy", "*/pgdata.new"); n > 0 {
		t.Errorf("%d jobs have left their files", n)
	}
	if list := s.backups(); list.Backups[0].Verdict().Bad() {
		t.Errorf("a lack of room has made the backup bad: %s", toJSON(list))
	}

	s.backUp()
	extracted := filepath.Join(dir, "extracted")
	wantOutput(t, mustFail(t, "", "backup", "extract", repository, s.name, extracted), noSpace, "are needed")
	if left, _ := os.ReadDir(extracted); len(left) > 0 {
		t.Errorf("the extraction has left %v", left)
	}
}

func TestDrillReplaysMoreWALThanItHasRoomFor(t *testing.T) {
	rareCase(t, "backup")

	mountTmpfs(t, "dev-2", "data/instances", 450)
	mustRun(t, "dev", "start", "dev-2")
	waitForHosts(t)
	repository := archiveDir(t)
	s := &backupStory{t: t, name: "chatty"}
	apply(t, tightManifest(s.name, 1, "b", repository))
	s.waitIdle(s.name, 1)
	admin := s.superuser(s.name)
	for n := range 20 {
		execAt(t, admin, "select pg_logical_emit_message(true, '', repeat('x', 1000000)) from generate_series(1, 16)",
			"checkpoint")
		s.archiveRows(repository, n+1)
	}

	defer insertUntilStopped(t, dsn(t, s.name))()
	mustRun(t, "backup", "verify", s.name)
}

func TestDrillMovesToHostWithRoom(t *testing.T) {
	rareCase(t, "backup")

	dir, _ := mountTmpfs(t, "dev-2", "data/instances", 400)
	mustRun(t, "dev", "start", "dev-2")
	waitForHosts(t)
	s := &backupStory{t: t, name: "moving"}
	apply(t, tightManifest(s.name, 2, "a, b", archiveDir(t)))
	s.waitIdle(s.name, 1)
	if _, host := primaryOf(t, s.name); host == "dev-2" {
		mustRun(t, "switchover", s.name, "--yes")
	}
	waitHealthy(t, s.name, 1)
	if err := occupy(filepath.Join(dir, "filler"), 75<<20); err != nil {
		t.Fatal(err)
	}

	mustRun(t, "backup", "verify", s.name)
	waitForEvent(t, s.name, "moves to another instance", noSpace)
	primary, _ := primaryOf(t, s.name)
	if op := lastOperation(t, s.name, model.OpDrill); op.Instance != primary {
		t.Errorf("the drill did not end on %s: %s", primary, toJSON(op))
	}
}

// The disk has no room for a second copy unless that shares the blocks of the first.
func TestRestoreAndRepairCountReflinks(t *testing.T) {
	rareCase(t, "backup")

	mountOver(t, "dev-2", "data/instances", "-o", "loop", newXFSImage(t, 700<<20))
	mustRun(t, "dev", "start", "dev-2")
	waitForHosts(t)
	repository := archiveDir(t)
	s := &backupStory{t: t, name: "tight"}
	apply(t, tightManifest(s.name, 1, "b", repository))
	s.waitIdle(s.name, 1)
	s.fillTable(dsn(t, s.name), 1)
	execAt(t, dsn(t, s.name), fmt.Sprintf(sparseTable, 500_000), "vacuum freeze analyze")
	s.backUp()
	moment := s.commitUpTo(10)
	s.exec(dsn(t, s.name), "delete from item where n < 100")
	wantOutput(t, mustFail(t, "", "backup", "verify", s.name), noSpace)

	s.mustRestoreInPlace("--to-time", moment.Format(time.RFC3339Nano))
	s.expect(s.name, "select count(*) from item", "500000")

	apply(t, tightManifest(s.name, 2, "a, b", repository))
	waitHealthy(t, s.name, 1)
	damaged, _ := primaryOf(t, s.name)
	s.damagePage(damaged)
	_, _ = runCLI("", "backup", "scrub", s.name, "--wait=false") // the repair may already have begun
	eventually(t, "the instance is repaired", func() (bool, string) {
		return instanceFiles(t, s.name, "*.diverged-*/pgdata") == 1, toJSON(readStatus(t, s.name))
	})
	waitForResult(t, instanceDSN(t, s.name, "dev-2"), "select count(*) from bulk", "1000")
}
