package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
)

// The playground's hosts share a file system, so each copy must keep its tablespace apart from the primary's.
func TestTablespaceIsCopiedAndPurged(t *testing.T) {
	rareCase(t, "clusters")

	location := testbed.dir + "/quick"
	if err := os.Mkdir(location, 0o777); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(location, 0o777); err != nil { // PostgreSQL may run as another user
		t.Fatal(err)
	}
	location += "/space"
	yard := func(instances int) string {
		return strings.Replace(manifest("yard", instances), "{app: []}", "{app: [SUPERUSER]}", 1)
	}
	apply(t, yard(1))
	execOnPrimary(t, "yard", "COPY (SELECT LIMIT 0) TO PROGRAM 'mkdir "+location+"'",
		"CREATE TABLESPACE quick LOCATION '"+location+"'", "CREATE TABLE box TABLESPACE quick AS SELECT 7 AS n")
	apply(t, yard(2))
	mustRun(t, "instance", "reinit", "yard-1", "--yes")
	waitForEvent(t, "yard", "is kept in", location+"/pgctl-")
	waitForResult(t, instanceDSN(t, "yard", hostOf(t, "yard", "yard-1")), "SELECT n FROM box", "7")
	if n := countFiles(t, location+"/pgctl-*/PG_15_*"); n != 2 {
		t.Errorf("%d copies of the tablespace, want the standby's old and new one", n)
	}
	purgeCluster(t, "yard")
	eventually(t, "the tablespace is deleted", func() (bool, string) {
		entries, err := os.ReadDir(location)
		return err == nil && len(entries) == 0, fmt.Sprint(entries, err)
	})
}

// A tablespace goes through an upgrade that fails late, one that succeeds, and its rollback.
func TestMajorUpgradeOfTablespace(t *testing.T) {
	rareCase(t, "upgrade")

	b := installBreakpoints(t)
	location := archiveDir(t) + "/space"
	s := &backupStory{t: t, name: "lot"}
	expectCopies := func(old, upgraded int) {
		t.Helper()
		eventually(t, fmt.Sprint(old, " old and ", upgraded, " upgraded copies"), func() (bool, string) {
			count := func(name string) int { return countFiles(t, location+name) + countFiles(t, location+"/*"+name) }
			found, _ := filepath.Glob(location + "/*/*")
			return count("/PG_16_*") == old && count("/PG_18_*") == upgraded, fmt.Sprint(found)
		})
	}
	expectBox := func(version string) {
		t.Helper()
		waitHealthy(t, s.name, 1)
		for _, instance := range []string{"lot-0", "lot-1"} {
			target := instanceDSN(t, s.name, hostOf(t, s.name, instance))
			waitForResult(t, target, majorVersion, version)
			waitForResult(t, target, "select sum(n) from box", "55")
		}
	}
	apply(t, atVersion(manifest(s.name, 1), 16))
	for _, sql := range []string{
		"copy (select) to program 'mkdir " + location + "'", "create tablespace quick location '" + location + "'",
		"create table box tablespace quick as select generate_series(1, 10) n; grant select on box to app",
	} {
		s.exec(s.superuser(s.name), sql)
	}
	text := manifest(s.name, 2)
	apply(t, atVersion(text, 16))
	waitHealthy(t, s.name, 1)

	b.set("pg_upgrade.real.after.fail")
	raiseVersion(t, text, 18)
	awaitUpgrade(t, s.name, model.UpgradeFailed)
	b.clear("pg_upgrade.real.after.fail")
	waitForResult(t, dsn(t, s.name), "select sum(n) from box", "55")
	expectCopies(2, 0)

	mustRun(t, "upgrade", "retry", s.name, "--timeout=200s")
	expectBox("18")
	expectCopies(1, 2) // the primary's old files were linked
	mustRun(t, "upgrade", "rollback", s.name, "--confirm", s.name, "--timeout=100s")
	apply(t, atVersion(text, 16))
	expectBox("16")
	purgeCluster(t, s.name)
	expectCopies(0, 0)
}

// A standby cannot replay into a full tablespace, and a primary fails the statement. Neither needs a command.
func TestFullTablespace(t *testing.T) {
	rareCase(t, "hosts")

	location := mountDisk(t, filepath.Join(testbed.dir, "quick")) + "/space"
	yard := func(instances int) string {
		return strings.Replace(manifest("yard", instances), "{app: []}", "{app: [SUPERUSER]}", 1)
	}
	apply(t, yard(1))
	execOnPrimary(t, "yard", "COPY (SELECT LIMIT 0) TO PROGRAM 'mkdir "+location+"'",
		"CREATE TABLESPACE quick LOCATION '"+location+"'", "CREATE TABLE box (n int) TABLESPACE quick")
	apply(t, yard(2))
	waitHealthy(t, "yard", 1)

	host := hostOf(t, "yard", "yard-1")
	primary := dsn(t, "yard")
	standby := instanceDSN(t, "yard", host)
	own, _ := filepath.Glob(location + "/pgctl-*")
	if len(own) != 1 {
		t.Fatalf("the standby's tablespace is in %v", own)
	}
	name, _ := filepath.Rel(filepath.Join(testbed.dir, host), own[0])
	dir, _ := mountTmpfs(t, host, name, 8)
	killPostmaster(t, "yard", "yard-1") // it has the former files open
	startAndCatchUp(t, host)
	waitForResult(t, standby, "SELECT count(*)::text FROM box", "0")
	waitHealthy(t, "yard", 1)
	epoch := readStatus(t, "yard").Epoch

	fillDisk(t, dir+"/filler")
	const insert = "INSERT INTO box SELECT generate_series(1, 1000)"
	execOnPrimary(t, "yard", "SET synchronous_commit = local", insert)
	eventually(t, "status names the standby's disk", func() (bool, string) {
		problems := readStatus(t, "yard").Problems
		named := len(problems) > 0 && problems[0].Code == "standby-disk-full" && strings.Contains(problems[0].Hint, dir)
		return named, toJSON(problems)
	})
	if err := os.Remove(dir + "/filler"); err != nil {
		t.Fatal(err)
	}
	waitForResult(t, standby, "SELECT count(*)::text FROM box", "1000")

	fillDisk(t, location+"/filler")
	conn, err := pgx.Connect(t.Context(), primary)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(t.Context()) }()
	if _, err := conn.Exec(t.Context(), insert); !strings.Contains(fmt.Sprint(err), "No space left on device") {
		t.Errorf("on the primary's full disk, the insert ended with %v", err)
	}
	execOnPrimary(t, "yard", "SELECT FROM box", "CHECKPOINT")
	waitForOutput(t, []string{"status", "yard"}, "disk "+filepath.Dir(location)+" on", "100% full")
	if err := os.Remove(location + "/filler"); err != nil {
		t.Fatal(err)
	}
	execOnPrimary(t, "yard", insert)
	if now := readStatus(t, "yard").Epoch; now != epoch {
		t.Errorf("the epoch went from %d to %d", epoch, now)
	}
}

// mountDisk mounts a small file system that every user can write to on the new directory dir, and returns dir.
func mountDisk(t *testing.T, dir string) string {
	t.Helper()
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=16m,mode=777"); err != nil {
		t.Skipf("needs permission to mount: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}
