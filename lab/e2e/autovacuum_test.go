package e2e

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

// A table that is migrated just before its primary changes is analyzed and vacuumed all the same. So it is after a
// power loss, on a primary that has the counters of its last term, and on a single instance.
func TestAutovacuumCarriesOn(t *testing.T) {
	rareCase(t, "ha")

	on := func(cluster string) string {
		instance, _ := primaryOf(t, cluster)
		sockets, port := socketOf(t, cluster, instance)
		return "host=" + sockets + " port=" + port + " user=pgctl dbname=app"
	}
	migrate := func(cluster, state string) { // uncounted, or the old primary's autovacuum might be faster
		execAt(t, on(cluster), "set track_counts = off; update orders set state = '"+state+"'")
	}
	awaitCaughtUp := func(cluster, state string) {
		t.Helper()
		waitForResult(t, on(cluster), `select most_common_vals::text || (relallvisible = relpages)
			from pg_stats, pg_class where tablename = 'orders' and attname = 'state' and relname = 'orders'`,
			"{"+state+"}true")
	}

	apply(t, manifest("shop", 3))
	apply(t, manifest("single", 1))
	for cluster, standbys := range map[string]int{"shop": 2, "single": 0} {
		waitHealthy(t, cluster, standbys)
		execAt(t, on(cluster), "set track_counts = off",
			"create table orders as select i, 'done' state from generate_series(1, 50000) i", "vacuum analyze orders",
			"create table manual with (autovacuum_enabled = off) as table orders")
	}

	first, _ := primaryOf(t, "shop")
	migrate("shop", "new")
	mustRun(t, "switchover", "shop", "--yes")
	awaitCaughtUp("shop", "new")
	waitForEventKind(t, model.EventAutovacuumRecounted, "shop-")
	wantOutput(t, mustRun(t, "cluster", "advise", "shop", "-o", "json"), "the dead rows of 1 of them are unknown")
	if n := countEvents(t, "single", model.EventAutovacuumRecounting); n > 0 {
		t.Error("a new cluster was recounted")
	}

	for _, cluster := range []string{"single", "shop"} {
		migrate(cluster, "paid")
		_, host := primaryOf(t, cluster)
		killHost(t, host)
		mustRun(t, "dev", "start", host)
		waitForResult(t, dsn(t, cluster), "select pg_is_in_recovery()", "false")
		waitHealthy(t, "single", 0)
		waitHealthy(t, "shop", 2)
	}
	if instance, _ := primaryOf(t, "shop"); instance != first {
		mustRun(t, "switchover", "shop", "--to", first, "--yes")
	}
	awaitCaughtUp("shop", "paid")
	awaitCaughtUp("single", "paid")
}

// A restore has no counters at all. An upgrade analyzes the tables itself, and leaves only the inserts uncounted.
func TestAutovacuumCarriesOnWithReplacedData(t *testing.T) {
	rareCase(t, "upgrade")

	installForUpgrade(t, binOf(t, 18))
	load := func(cluster string) {
		sockets, port := socketOf(t, cluster, cluster+"-0")
		execAt(t, "host="+sockets+" port="+port+" user=pgctl dbname=app", "set track_counts = off",
			"create table orders as select generate_series(1, 9000) i")
	}

	restored := newBackupStory(t, "restored", "15", "repository: "+archiveDir(t))
	load(restored.name)
	point := restored.query(dsn(t, restored.name), "clock_timestamp()")
	restored.insertUpTo(dsn(t, restored.name), 1)
	restored.mustRestoreInPlace("--to-time", point)

	text := manifest("raised", 1)
	apply(t, atVersion(text, 16))
	load("raised")
	raiseVersion(t, text, 18)
	awaitUpgrade(t, "raised", model.UpgradeCompleted)

	token := createToken(t, "scraper", "--team", "acme")
	for _, cluster := range []string{restored.name, "raised"} {
		waitForEvent(t, cluster, "has rebuilt autovacuum's counters")
		waitForResult(t, dsn(t, cluster),
			"select analyze_count || ' ' || vacuum_count from pg_stat_user_tables where relname = 'orders'", "1 1")
		_, host := primaryOf(t, cluster)
		wantOutput(t, requestWithToken(t, host, token, "GET", "/metrics"), `recount_tables_total{cluster="`+cluster)
	}
}
