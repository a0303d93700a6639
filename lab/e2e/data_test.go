package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/writer"
)

// A standby whose required WAL has been removed is reinitialized automatically. Its old data is kept, and an
// event gives the reason.
func TestStaleStandbyIsReinitialized(t *testing.T) {
	rareCase(t, "ha")

	w, offline := createStaleStandby(t, "belated")
	waitForEvent(t, "belated", offline.Name,
		"cannot use the data directory of incarnation "+string(offline.Incarnation), "required WAL has been removed")
	waitHealthy(t, "belated", 1)
	for _, i := range getJSON[api.ClusterDetail](t, "show", "belated").Instances {
		if i.Name == offline.Name && i.Incarnation == offline.Incarnation {
			t.Errorf("%s still has its old incarnation", i.Name)
		}
	}
	kept := filepath.Join(testbed.dir, offline.Host, "data/instances", offline.Name,
		string(offline.Incarnation)+".*/pgdata/PG_VERSION")
	if countFiles(t, kept) != 1 {
		t.Errorf("the old data is not kept: %s", kept)
	}
	checkNoDataLoss(t, w)
	purgeCluster(t, "belated")
}

// With an archive, a stale standby restores the missing WAL and keeps its data directory.
func TestStandbyCatchesUpFromArchive(t *testing.T) {
	rareCase(t, "ha")

	w, offline := createStaleStandby(t, "archived", "pgctl: {backup: {repository: "+archiveDir(t)+"}}")
	waitHealthy(t, "archived", 1)
	for _, i := range getJSON[api.ClusterDetail](t, "show", "archived").Instances {
		if i.Name == offline.Name && i.Incarnation != offline.Incarnation {
			t.Errorf("%s was reinitialized", i.Name)
		}
	}
	checkNoDataLoss(t, w)
	purgeCluster(t, "archived")
}

// createStaleStandby creates a cluster whose standby returns after the primary has removed the WAL it needs.
func createStaleStandby(t *testing.T, cluster string, spec ...string) (w *writer.Writer, offline api.InstanceDetail) {
	t.Helper()
	apply(t, manifest(cluster, 2, spec...))
	waitHealthy(t, cluster, 1)
	w = startWriter(t, cluster)
	waitForWrites(t, w)
	primary, _ := primaryOf(t, cluster)
	for _, i := range getJSON[api.ClusterDetail](t, "show", cluster).Instances {
		if i.Name != primary {
			offline = i
		}
	}
	killHost(t, offline.Host)
	waitForWrites(t, w)
	removeRequiredWAL(t, cluster, primary, offline)
	mustRun(t, "dev", "start", offline.Host)
	return w, offline
}

// removeRequiredWAL makes the primary remove the WAL retained by an offline standby's slot, as a full disk
// would.
func removeRequiredWAL(t *testing.T, cluster, primary string, offline api.InstanceDetail) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	conn := connectAsAgent(t, cluster, primary)
	oldest := func() (name string) {
		sql := "select min(name) from pg_ls_waldir() where name ~ '^[0-9A-F]{24}$'"
		if err := conn.QueryRow(ctx, sql).Scan(&name); err != nil {
			t.Fatal(err)
		}
		return name
	}
	// The agent recreates the slot and 128 MB of WAL are always kept, so drop it repeatedly. A WAL sender
	// that has not noticed the disconnect may still hold the slot.
	drop := fmt.Sprintf(`select case when active_pid is null then pg_drop_replication_slot(slot_name)::text
			else pg_terminate_backend(active_pid)::text end
		from pg_replication_slots where slot_name = '%s'`, offline.Incarnation.Slot())
	var needs string
	if err := conn.QueryRow(ctx, "select pg_walfile_name(pg_current_wal_lsn())").Scan(&needs); err != nil {
		t.Fatal(err)
	}
	for n := 0; oldest() <= needs; n++ {
		if n > 60 {
			t.Fatalf("WAL segment %s was not removed", needs)
		}
		for _, sql := range []string{"select pg_current_xact_id()", "select pg_switch_wal()", drop, "checkpoint"} {
			if _, err := conn.Exec(ctx, sql); err != nil {
				t.Fatalf("%s: %v", sql, err)
			}
		}
	}
}

// A standby's data directory is replaced between two polls of its agent, first with an older copy and then
// with another cluster's data. Each time it is set aside, an event gives the reason, and the standby is
// reinitialized.
func TestReplacedDataDirectory(t *testing.T) {
	rareCase(t, "ha")

	apply(t, manifest("swapped", 2))
	waitHealthy(t, "swapped", 1)
	w := startWriter(t, "swapped")
	dir := tamperWithStandby(t, "swapped", "cp -a pgdata older && rm -f position.json")
	waitForWrites(t, w)
	for range 3 { // the recorded position lags by one poll, so the first two may not be ahead of the copy
		eventually(t, "the WAL position is recorded", func() (bool, string) {
			return countFiles(t, dir+"/position.json") == 1, "not yet"
		})
		if err := os.Rename(dir+"/position.json", dir+"/noted"); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ script, reason string }{
		{"mv noted position.json && mv pgdata newer && mv older pgdata", "was replaced with an older copy"},
		{"dd if=/dev/zero of=pgdata/global/pg_control bs=8 count=1 conv=notrunc", "system identifier is 0"},
	} {
		dir = tamperWithStandby(t, "swapped", c.script)
		waitForEvent(t, "swapped", c.reason)
		waitForEvent(t, "swapped", "is kept in "+dir)
		waitHealthy(t, "swapped", 1)
	}
	checkNoDataLoss(t, w)
	purgeCluster(t, "swapped")
}

// tamperWithStandby runs a script in a standby's incarnation directory while PostgreSQL is stopped and the
// daemon is suspended. It returns the directory.
func tamperWithStandby(t *testing.T, cluster, script string) string {
	t.Helper()
	primary, _ := primaryOf(t, cluster)
	all := getJSON[api.ClusterDetail](t, "show", cluster).Instances
	standby := all[slices.IndexFunc(all, func(i api.InstanceDetail) bool { return i.Name != primary })]
	dir := filepath.Join(testbed.dir, standby.Host, "data/instances", standby.Name, string(standby.Incarnation))
	defer freeze(t, standby.Host)()
	stopPostgres(t, dir)
	eventually(t, "PostgreSQL has stopped", func() (bool, string) {
		return countFiles(t, dir+"/pgdata/postmaster.pid") == 0, "still running"
	})
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return dir
}
