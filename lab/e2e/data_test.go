package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/node/api"
)

// A standby was away for so long that its slot was lost and its leader let go of the log that it needs: it is
// copied anew by itself, its old data is kept, and people are told why.
func TestStaleStandbyIsReinitialized(t *testing.T) {
	w, offline := createStaleStandby(t, "belated")
	waitForEvent(t, "belated", offline.Name, "cannot use the data directory of incarnation "+string(offline.Incarnation), "required WAL has been removed")
	waitHealthy(t, "belated", 1)
	for _, i := range getJSON[api.ClusterDetail](t, "show", "belated").Instances {
		if i.Name == offline.Name && i.Incarnation == offline.Incarnation {
			t.Errorf("%s has its former life", i.Name)
		}
	}
	kept := filepath.Join(testbed.dir, offline.Host, "data/instances", offline.Name, string(offline.Incarnation)+".*/pgdata/PG_VERSION")
	if countFiles(t, kept) != 1 {
		t.Errorf("the old data is not kept: %s", kept)
	}
	checkNoDataLoss(t, w)
	purgeCluster(t, "belated")
}

// With an archive it gets from there what the leader has let go of, and goes on with its data.
func TestStandbyCatchesUpFromArchive(t *testing.T) {
	w, offline := createStaleStandby(t, "archived", "pgctl: {archive: {folder: "+archiveDir(t)+"}}")
	waitHealthy(t, "archived", 1)
	for _, i := range getJSON[api.ClusterDetail](t, "show", "archived").Instances {
		if i.Name == offline.Name && i.Incarnation != offline.Incarnation {
			t.Errorf("%s was copied anew", i.Name)
		}
	}
	checkNoDataLoss(t, w)
	purgeCluster(t, "archived")
}

// createStaleStandby makes a cluster whose standby comes back when its leader has let go of the log that it needs.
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

// removeRequiredWAL makes a leader remove the log that a member's slot kept, as a disk that becomes full does.
func removeRequiredWAL(t *testing.T, cluster, primary string, offline api.InstanceDetail) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	conn := connectAsAgent(t, cluster, primary)
	oldest := func() (name string) {
		if err := conn.QueryRow(ctx, "select min(name) from pg_ls_waldir() where name ~ '^[0-9A-F]{24}$'").Scan(&name); err != nil {
			t.Fatal(err)
		}
		return name
	}
	// It is made anew each time, keeping what is there then; 128 MB are kept in any case.
	drop := fmt.Sprintf(`select case when active_pid is null then pg_drop_replication_slot(slot_name)::text else pg_terminate_backend(active_pid)::text end
		from pg_replication_slots where slot_name = '%s'`, offline.Incarnation.Slot()) // its sender may not know yet that nobody listens
	var needs string
	if err := conn.QueryRow(ctx, "select pg_walfile_name(pg_current_wal_lsn())").Scan(&needs); err != nil {
		t.Fatal(err)
	}
	for n := 0; oldest() <= needs; n++ {
		if n > 60 {
			t.Fatalf("the log in %s is still there", needs)
		}
		for _, sql := range []string{"select pg_current_xact_id()", "select pg_switch_wal()", drop, "checkpoint"} {
			if _, err := conn.Exec(ctx, sql); err != nil {
				t.Fatalf("%s: %v", sql, err)
			}
		}
	}
}

// Somebody puts other data in the place of a standby's, so quickly that its agent never sees the place empty: an older state of it,
// and then another cluster's. Each is kept aside, people are told why, and the standby is copied anew.
func TestReplacedDataDirectory(t *testing.T) {
	apply(t, manifest("swapped", 2))
	waitHealthy(t, "swapped", 1)
	w := startWriter(t, "swapped")
	dir := tamperWithStandby(t, "swapped", "cp -a pgdata older && rm -f position.json")
	waitForWrites(t, w)
	for range 3 { // each note is of the look before: two may be of what the copy has
		eventually(t, "its position is noted", func() (bool, string) { return countFiles(t, dir+"/position.json") == 1, "not yet" })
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

// tamperWithStandby runs a script in the folder of a cluster's standby, which it returns, while the server is down and its agent does not look.
func tamperWithStandby(t *testing.T, cluster, script string) string {
	t.Helper()
	primary, _ := primaryOf(t, cluster)
	all := getJSON[api.ClusterDetail](t, "show", cluster).Instances
	standby := all[slices.IndexFunc(all, func(i api.InstanceDetail) bool { return i.Name != primary })]
	dir := filepath.Join(testbed.dir, standby.Host, "data/instances", standby.Name, string(standby.Incarnation))
	defer freeze(t, standby.Host)()
	stopPostgres(t, dir)
	eventually(t, "it has stopped", func() (bool, string) { return countFiles(t, dir+"/pgdata/postmaster.pid") == 0, "it runs" })
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return dir
}
