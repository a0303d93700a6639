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
func TestStandbyIsTooOld(t *testing.T) {
	w, away := tooOld(t, "belated")
	said(t, "belated", away.Name, "cannot use the data directory of incarnation "+string(away.Incarnation), "required WAL has been removed")
	well(t, "belated", 1)
	for _, i := range get[api.ClusterDetail](t, "show", "belated").Instances {
		if i.Name == away.Name && i.Incarnation == away.Incarnation {
			t.Errorf("%s has its former life", i.Name)
		}
	}
	kept := filepath.Join(world.dir, away.Host, "data/instances", away.Name, string(away.Incarnation)+".*/pgdata/PG_VERSION")
	if matches(t, kept) != 1 {
		t.Errorf("the old data is not kept: %s", kept)
	}
	nothingLost(t, w)
	remove(t, "belated")
}

// With an archive it gets from there what the leader has let go of, and goes on with its data.
func TestStandbyCatchesUpFromTheArchive(t *testing.T) {
	w, away := tooOld(t, "archived", "pgctl: {archive: {folder: "+archiveDir(t)+"}}")
	well(t, "archived", 1)
	for _, i := range get[api.ClusterDetail](t, "show", "archived").Instances {
		if i.Name == away.Name && i.Incarnation != away.Incarnation {
			t.Errorf("%s was copied anew", i.Name)
		}
	}
	nothingLost(t, w)
	remove(t, "archived")
}

// tooOld makes a cluster whose standby comes back when its leader has let go of the log that it needs.
func tooOld(t *testing.T, cluster string, spec ...string) (w *writer.Writer, away api.InstanceDetail) {
	t.Helper()
	apply(t, manifest(cluster, 2, spec...))
	well(t, cluster, 1)
	w = write(t, cluster)
	more(t, w)
	leads, _ := leader(t, cluster)
	for _, i := range get[api.ClusterDetail](t, "show", cluster).Instances {
		if i.Name != leads {
			away = i
		}
	}
	kill(t, away.Host)
	more(t, w)
	letGo(t, cluster, leads, away)
	do(t, "dev", "start", away.Host)
	return w, away
}

// letGo makes a leader remove the log that a member's slot kept, as a disk that becomes full does.
func letGo(t *testing.T, cluster, leads string, away api.InstanceDetail) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	conn := asAgent(t, cluster, leads)
	oldest := func() (name string) {
		if err := conn.QueryRow(ctx, "select min(name) from pg_ls_waldir() where name ~ '^[0-9A-F]{24}$'").Scan(&name); err != nil {
			t.Fatal(err)
		}
		return name
	}
	// It is made anew each time, keeping what is there then; 128 MB are kept in any case.
	drop := fmt.Sprintf(`select case when active_pid is null then pg_drop_replication_slot(slot_name)::text else pg_terminate_backend(active_pid)::text end
		from pg_replication_slots where slot_name = '%s'`, away.Incarnation.Slot()) // its sender may not know yet that nobody listens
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
func TestOtherDataComesBack(t *testing.T) {
	apply(t, manifest("swapped", 2))
	well(t, "swapped", 1)
	w := write(t, "swapped")
	folder := meddle(t, "swapped", "cp -a pgdata older && rm -f position.json")
	more(t, w)
	for range 3 { // each note is of the look before: two may be of what the copy has
		eventually(t, "its position is noted", func() (bool, string) { return matches(t, folder+"/position.json") == 1, "not yet" })
		if err := os.Rename(folder+"/position.json", folder+"/noted"); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ script, why string }{
		{"mv noted position.json && mv pgdata newer && mv older pgdata", "was replaced with an older copy"},
		{"dd if=/dev/zero of=pgdata/global/pg_control bs=8 count=1 conv=notrunc", "system identifier is 0"},
	} {
		folder = meddle(t, "swapped", c.script)
		said(t, "swapped", c.why)
		said(t, "swapped", "is kept in "+folder)
		well(t, "swapped", 1)
	}
	nothingLost(t, w)
	remove(t, "swapped")
}

// meddle runs a script in the folder of a cluster's standby, which it returns, while the server is down and its agent does not look.
func meddle(t *testing.T, cluster, script string) string {
	t.Helper()
	leads, _ := leader(t, cluster)
	all := get[api.ClusterDetail](t, "show", cluster).Instances
	standby := all[slices.IndexFunc(all, func(i api.InstanceDetail) bool { return i.Name != leads })]
	folder := filepath.Join(world.dir, standby.Host, "data/instances", standby.Name, string(standby.Incarnation))
	defer freeze(t, standby.Host)()
	stopByHand(t, folder)
	eventually(t, "it has stopped", func() (bool, string) { return matches(t, folder+"/pgdata/postmaster.pid") == 0, "it runs" })
	hand := exec.Command("sh", "-c", script)
	hand.Dir = folder
	if out, err := hand.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return folder
}
