package e2e

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func requireLibrary(t *testing.T, name string) {
	t.Helper()
	if _, err := os.Stat(debianBin + "../lib/" + name + ".so"); err != nil {
		t.Skip("requires " + name + "; see scripts/install-test-deps")
	}
}

// withParameters adds parameters to a manifest of any version.
func withParameters(manifest, parameters string) string {
	return strings.Replace(manifest, "postgresql: {", "postgresql: {parameters: {"+parameters+"}, ", 1)
}

// keywordsOf returns a libpq connection string of the cluster's superuser for the database app.
func keywordsOf(t *testing.T, cluster string) string {
	t.Helper()
	return strings.TrimSpace(mustRun(t, "dsn", cluster, "--bulk", "--format", "keywords", "--user", "postgres")) +
		" password=" + strings.TrimSpace(mustRun(t, "role", "password", cluster, "postgres"))
}

func (s *backupStory) expect(cluster, sql, want string) {
	s.t.Helper()
	if got := s.query(s.superuser(cluster), sql); got != want {
		s.t.Errorf("%s on %s = %q, want %q", sql, cluster, got, want)
	}
}

// addDemandingData writes what PostgreSQL cannot recover with its default settings; see checkDemandingData.
func (s *backupStory) addDemandingData() {
	s.t.Helper()
	for n := range 11 {
		execAt(s.t, s.superuser(s.name),
			fmt.Sprintf("create subscription s%d connection 'host=/nonexistent' publication p with (connect = off)", n))
	}
	execAt(s.t, s.superuser(s.name), "create table stamped as select 1 n",
		"select pg_replication_origin_advance(roname, '0/10') from pg_replication_origin")
}

func (s *backupStory) checkDemandingData(cluster string) {
	s.t.Helper()
	s.expect(cluster, "select count(*) from pg_replication_origin_status", "11")
	s.expect(cluster, "select pg_xact_commit_timestamp(xmin) is not null from stamped", "true")
}

// A restored copy has all of its source's data, and runs none of its jobs until its manifest says so.
func TestRestoredCopyRunsNoJobs(t *testing.T) {
	rareCase(t, "backup")

	requireLibrary(t, "pg_cron")
	const (
		name       = "copy"
		parameters = "shared_preload_libraries: pg_cron, cron.database_name: app, cron.use_background_workers: 'on', " +
			"cron.max_running_jobs: 2, track_commit_timestamp: 'on'"
		launchers = "select count(*) from pg_stat_activity where backend_type = 'pg_cron launcher'"
		beats     = "select count(*) from beat"
	)
	s := &backupStory{t: t, name: "scheduled", version: "15", backup: "repository: " + archiveDir(t)}
	apply(t, withParameters(s.manifest(s.name, 1), parameters))
	s.waitIdle(s.name, 1)
	s.addDemandingData()
	execAt(t, s.superuser(s.name), "create extension pg_cron", "create table beat ()",
		"select cron.schedule('own', '@reboot', 'insert into beat default values')",
		"select cron.schedule('other', '0 0 30 2 *', 'select')", "update cron.job set nodename = 'x' where jobname = 'other'")
	waitForResult(t, s.superuser(s.name), "select count(*) from cron.job", "2")
	wantOutput(t, mustRun(t, "restore", s.name, "--dry-run"), "resume the background workers of pg_cron")
	wantOutput(t, mustRun(t, "clone", s.name, name),
		"workers of pg_cron are stopped", "set spec.pgctl.extensionWorkers to running")
	s.checkDemandingData(name)
	s.expect(name, launchers, "0")
	s.expect(name, "select string_agg(jobname, ',') from cron.job where nodeport::text = current_setting('port')", "own")
	before := s.query(s.superuser(name), beats)

	// A manifest that knows nothing of the copy's origin starts nothing, nor does a new primary.
	plain := withParameters(s.manifest(name, 2), parameters)
	apply(t, plain)
	waitHealthy(t, name, 1)
	mustRun(t, "switchover", name, "--yes")
	waitHealthy(t, name, 1)
	s.expect(name, launchers, "0")
	s.expect(name, beats, before)
	wantOutput(t, mustRun(t, "status", name), "workers of pg_cron are stopped")

	apply(t, strings.Replace(plain, "pgctl: {", "pgctl: {extensionWorkers: running, ", 1))
	waitHealthy(t, name, 1)
	waitForResult(t, s.superuser(name), "select count(*) > "+before+" from beat", "true")
	if notes := getJSON[api.StatusResponse](t, "status", name).Notes; len(notes) > 0 {
		t.Errorf("notes after the workers have started: %q", notes)
	}

	apply(t, strings.Replace(plain, "pgctl: {", "pgctl: {extensionWorkers: stopped, ", 1))
	waitForSetting(t, name, "max_worker_processes", "0")
	mustRun(t, "backup", "verify", s.name)
}

// PostgreSQL 18 has a limit of its own for replication origins.
func TestRestoreOfManySubscriptionsOnNewestVersion(t *testing.T) {
	rareCase(t, "backup")

	s := &backupStory{t: t, name: "mart", version: installNewest(t), backup: "repository: " + archiveDir(t)}
	apply(t, withParameters(s.manifest(s.name, 1), "track_commit_timestamp: 'on'"))
	s.waitIdle(s.name, 1)
	s.addDemandingData()
	mustRun(t, "clone", s.name, "copy")
	s.checkDemandingData("copy")
	mustRun(t, "backup", "create", s.name)
	mustRun(t, "backup", "verify", s.name)
}

// pgctl does not know how pglogical keeps its subscriptions, yet a copy of a subscriber leaves their slots alone.
func TestRestoredCopyLeavesSlotOfPglogical(t *testing.T) {
	rareCase(t, "backup")

	requireLibrary(t, "pglogical")
	const parameters = "wal_level: logical, shared_preload_libraries: pglogical, " +
		"output_plugin_libraries: 'pgoutput, pglogical_output'"
	const items = "select count(*) from item"
	s := &backupStory{t: t, name: "subscriber", version: "15", backup: "repository: " + archiveDir(t)}
	for _, name := range []string{"provider", s.name} {
		apply(t, withParameters(s.manifest(name, 1), parameters))
		execAt(t, s.superuser(name), "create extension pglogical", "create table item (n int primary key)",
			fmt.Sprintf("select pglogical.create_node('%s', $$%s$$)", name, keywordsOf(t, name)))
	}
	provider := s.superuser("provider")
	subscriber := s.superuser(s.name)
	execAt(t, provider, "select pglogical.replication_set_add_table('default', 'item')")
	execAt(t, subscriber,
		"select pglogical.create_subscription('feed', $$"+keywordsOf(t, "provider")+"$$, synchronize_data => false)")
	waitForResult(t, subscriber, "select status from pglogical.show_subscription_status()", "replicating")
	s.waitIdle(s.name, 1)
	wantOutput(t, mustRun(t, "clone", s.name, "trial"), "workers of pglogical are stopped")

	execAt(t, subscriber, "select pglogical.alter_subscription_disable('feed', true)")
	execAt(t, provider, "insert into item select generate_series(1, 10)")
	s.expect("trial", "select count(*) from pg_stat_activity where application_name like 'pglogical%'", "0")
	execAt(t, s.superuser("trial"), "select pglogical.alter_subscription_disable('feed')") // its SQL still works
	execAt(t, subscriber, "select pglogical.alter_subscription_enable('feed', true)")
	execAt(t, provider, "insert into item values (99)")
	waitForResult(t, subscriber, items, "11")
	s.expect("trial", items, "0")
}

// The launcher of pg_cron 1.4.2 would not return if closing a primary ended it.
func TestJobsRunAfterFailoverAndReopening(t *testing.T) {
	rareCase(t, "backup")

	requireLibrary(t, "pg_cron")
	s := &backupStory{t: t, name: "scheduled"}
	apply(t, withParameters(manifest(s.name, 3, "pgctl: {placement: {dataCenters: [a, b, c]}}"),
		"shared_preload_libraries: pg_cron, cron.database_name: app, cron.use_background_workers: 'on'"))
	waitHealthy(t, s.name, 2)
	s.exec(dsn(t, s.name), "create table beat ()")
	execAt(t, s.superuser(s.name), "create extension pg_cron",
		"set role postgres; select cron.schedule('* * * * *', 'insert into public.beat default values')")
	_, lost := primaryOf(t, s.name)
	mustRun(t, "dev", "kill", lost)
	target := dsn(t, s.name)
	s.exec(target, "truncate beat")
	_, host := primaryOf(t, s.name)
	others := slices.DeleteFunc(slices.Clone(playgroundHosts), func(h string) bool { return h == host || h == lost })
	for _, other := range others {
		mustRun(t, "dev", "kill", other)
	}
	eventually(t, "the primary is closed", func() (bool, string) {
		out, err := queryText(t, target, "select 1")
		return err != nil, out
	})
	for _, other := range others {
		mustRun(t, "dev", "start", other)
	}
	s.exec(target, "truncate beat")
	time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute))) // when the job is due
	waitForResult(t, target, "select count(*) > 0 from beat", "true")
}

// pg_upgrade starts the old server after it has read the next transaction ID, while the publisher has changes to send.
func TestMajorUpgradeOfSubscriber(t *testing.T) {
	rareCase(t, "upgrade")

	installForUpgrade(t, binOf(t, 18))
	s := &backupStory{t: t, name: "aged"}
	text := manifest("aged", 1)
	apply(t, withParameters(manifest("publisher", 1), "wal_level: logical"))
	apply(t, atVersion(text, 16))
	publisher := s.superuser("publisher")
	execAt(t, publisher, "create table item (n serial primary key)", "create publication feed for table item")
	execAt(t, s.superuser(s.name), "create table item (n int primary key)",
		"create subscription feed connection $$"+keywordsOf(t, "publisher")+"$$ publication feed")
	startCommand(t, exec.CommandContext(t.Context(), debianBin+"psql", keywordsOf(t, "publisher"), "-c",
		"do $$ begin loop insert into item default values; commit; perform pg_sleep(0.005); end loop; end $$"))
	waitForResult(t, s.superuser(s.name), "select count(*) > 100 from item", "true")

	raiseVersion(t, text, 18)
	awaitUpgrade(t, s.name, model.UpgradeHeld)
	wantOutput(t, mustRun(t, "upgrade", "show", s.name), "subscription feed", "empty its tables")
	mustRun(t, "upgrade", "retry", s.name, "--accept-losses", "--timeout=200s")
	s.expect(s.name, majorVersion, "18")
	execAt(t, s.superuser(s.name), "create extension amcheck")
	s.expect(s.name, "select min(msg) from verify_heapam('item')", "")
}

// The same password works on a standby cluster and after its promotion, even if the source has changed it meanwhile.
func TestStandbyOfBackupsKeepsPasswords(t *testing.T) {
	rareCase(t, "backup")

	const name, section = "second", "standby: {cluster: first}"
	s := &backupStory{t: t, name: "first", version: "15", backup: "repository: " + archiveDir(t)}
	apply(t, s.manifest(s.name, 1))
	s.waitIdle(s.name, 1)
	text := strings.Replace(s.manifest(name, 1, section), "users: {app: []}", "users: {app: [], later: []}", 1)
	apply(t, text)
	if out := mustRun(t, "psql", name, "--", "-Atc", "select 'connected'"); strings.TrimSpace(out) != "connected" {
		t.Errorf("pgctl psql: %s", out)
	}
	wantOutput(t, mustFail(t, "", "psql", name, "-U", "later", "--", "-c", "select"), "is a standby cluster")

	mustRun(t, "role", "rotate", s.name, "app", "--yes")
	password := strings.TrimSpace(mustRun(t, "role", "password", s.name, "app"))
	promoted := strings.Replace(text, "  "+section+"\n", "", 1)
	wantOutput(t, mustFail(t, promoted, "apply", "-f", "-"), "(promote)", "those in the source: later\n")
	apply(t, promoted)
	target := parseURL(t, dsn(t, name))
	target.User = url.UserPassword("app", password)
	waitForResult(t, target.String(), "select count(*) from pg_roles where rolname = 'later'", "1")
}
