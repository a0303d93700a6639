package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
)

func instanceOf(t *testing.T, cluster, name string) api.InstanceDetail {
	t.Helper()
	all := getJSON[api.ClusterDetail](t, "show", cluster).Instances
	return all[slices.IndexFunc(all, func(i api.InstanceDetail) bool { return i.Name == name })]
}

// standbysOf returns the standbys of a healthy cluster.
func standbysOf(t *testing.T, cluster string) []api.InstanceDetail {
	t.Helper()
	primary, _ := primaryOf(t, cluster)
	return slices.DeleteFunc(getJSON[api.ClusterDetail](t, "show", cluster).Instances,
		func(i api.InstanceDetail) bool { return i.Name == primary })
}

func execOn(t *testing.T, cluster, instance string, statements ...string) {
	t.Helper()
	conn := connectAsAgent(t, cluster, instance)
	for _, sql := range statements {
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s on %s: %v", sql, instance, err)
		}
	}
}

// Standbys that went their own way rejoin without a base backup. No step is a subtest, since each needs the last.
func TestStandbysRejoin(t *testing.T) {
	rareCase(t, "ha")

	const cluster = "rejoin"
	apply(t, manifest(cluster, 3, "patroni: {synchronous_mode: true, synchronous_mode_strict: true}"))
	waitHealthy(t, cluster, 2)
	w := startWriter(t, cluster)
	waitForWrites(t, w)
	before := getJSON[api.ClusterDetail](t, "show", cluster).Instances

	// A manual promotion with a commit: the WAL is kept and reported, and the timeline is never allocated.
	stray := standbysOf(t, cluster)[0]
	conn := connectAsAgent(t, cluster, stray.Name)
	killDaemon(t, stray.Host)
	for _, sql := range []string{"select pg_promote()", "set synchronous_commit = local", "create table lost ()"} {
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	mustRun(t, "dev", "start", stray.Host)
	waitForEvent(t, cluster, stray.Name, "had WAL that the primary lacks", "of timeline 2 (1 commit), kept in")
	waitHealthy(t, cluster, 2)
	kept := instanceOf(t, cluster, stray.Name).Live.DivergedWAL
	if kept == nil || countFiles(t, filepath.Join(kept.Dir, "00000002*")) == 0 {
		t.Fatalf("diverged WAL: %+v", kept)
	}
	for _, command := range []string{"status", "show"} {
		if out := mustRun(t, command, cluster); !strings.Contains(out, kept.String()) {
			t.Errorf("%s does not report %s:\n%s", command, kept, out)
		}
	}

	// A switchover while a standby's daemon is down: PostgreSQL follows the old primary onto the new timeline.
	standbys := standbysOf(t, cluster)
	absent := standbys[0]
	target := standbys[1]
	killDaemon(t, absent.Host)
	eventually(t, "the switchover", func() (bool, string) { // the daemon may have been the Raft leader
		out, err := runCLI("", "switchover", cluster, "--to", target.Name, "--yes", "--wait=false")
		return err == nil, out
	})
	conn = connectAsAgent(t, cluster, absent.Name)
	eventually(t, absent.Name+" receives timeline 3", func() (bool, string) {
		var timeline int
		err := conn.QueryRow(t.Context(), "select received_tli from pg_stat_wal_receiver").Scan(&timeline)
		return timeline == 3, fmt.Sprint(timeline, err)
	})
	mustRun(t, "dev", "start", absent.Host)
	waitHealthy(t, cluster, 2)

	// The primary is lost while one standby is paused. The strict cluster needs it, whichever standby is promoted.
	_, host := primaryOf(t, cluster)
	paused := standbysOf(t, cluster)[0]
	execOn(t, cluster, paused.Name, "select pg_wal_replay_pause()")
	waitForEvent(t, cluster, paused.Name, "WAL replay is paused")
	killHost(t, host)
	waitForWrites(t, w)
	if primary, _ := primaryOf(t, cluster); primary != paused.Name { // promotion also ends a pause
		waitForEvent(t, cluster, paused.Name, "resumed the paused WAL replay")
	}
	mustRun(t, "dev", "start", host)
	waitHealthy(t, cluster, 2)

	for _, i := range before {
		if instanceOf(t, cluster, i.Name).Incarnation != i.Incarnation {
			t.Errorf("%s was reinitialized", i.Name)
		}
	}
	checkNoDataLoss(t, w)
	purgeCluster(t, cluster)
}
