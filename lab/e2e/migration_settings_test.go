package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

const xidEpoch = "select txid_current() >> 32"

// sqlAsSuperuser runs statements in the database app of a cluster.
func sqlAsSuperuser(t *testing.T, cluster, sql string) string {
	t.Helper()
	return strings.TrimSpace(mustRun(t, "psql", cluster, "-U", "postgres", "-d", "app", "--", "-XAtqc", sql))
}

func TestImportCarriesLibrariesAndSettings(t *testing.T) {
	rareCase(t, "schemas")

	const name = "lines"
	version := pgtest.WithExtensions(t, 17)
	installVersions(t, version.Bin)
	old := pgtest.Start(t, pgtest.Options{Version: version, TCP: true, Settings: []string{
		"wal_level=logical", "shared_preload_libraries=pg_partman_bgw,pgaudit,pg_cron", "pgaudit.log=role",
		"pg_partman_bgw.dbname=app", "pg_partman_bgw.role=postgres", "pg_partman_bgw.interval=1", "cron.database_name=app",
		"datestyle=German", "standard_conforming_strings=off", "work_mem=5MB",
	}})
	old.SQL(`alter system set app.tenant = 'north'; create database app; \c app
		create extension pg_partman; create extension pg_cron; create extension citext version '1.5';
		create table line (at timestamptz primary key) partition by range (at);
		select create_parent('public.line', 'at', '1 day', p_default_table => false)`)
	old.Stop()
	old.Run("pg_resetwal", "--epoch=6", old.Data)
	old.Start()

	source := fmt.Sprint("postgres://postgres@127.0.0.1:", old.Port)
	wantOutput(t, mustImportLogically(t, name, source, "--instances=1", "--postgres-version=17"),
		"work_mem", "extension app/citext changes from version 1.5 to 1.6")
	awaitReady(t, name, "migration", "cutover")
	mustRun(t, "migration", "cutover", name, "--yes")

	wantOutput(t, sqlAsSuperuser(t, name, "show pgaudit.log; show datestyle; show app.tenant;"+xidEpoch),
		"role\nGerman, DMY\nnorth\n7")
	opened := sqlAsSuperuser(t, name, "select extract(epoch from now())")
	eventually(t, "pg_partman's worker runs", func() (bool, string) {
		ran := sqlAsSuperuser(t, name, "select maintenance_last_run > to_timestamp("+opened+") from part_config")
		return ran == "t", ran
	})
	wantOutput(t, mustFail(t, "", "cluster", "compare", source, name, "--schema-only"),
		"setting work_mem differs", "citext differs in its version")
}

// The import is declared while its source is down, and without the source's time zone.
func TestDeclaredImportWaitsForTheEpoch(t *testing.T) {
	rareCase(t, "import")

	const name = "declared"
	old := pgtest.Start(t, pgtest.Options{TCP: true, Settings: []string{"wal_level=logical", "timezone=Asia/Tokyo"}})
	old.SQL("create role app login; create database app owner app")
	old.Stop()
	text := manifest(name, 1, fmt.Sprintf("pgctl: {import: {host: 127.0.0.1, port: '%d'}}", old.Port))
	mustRun(t, "secret", "set", "standby."+name+".credentials.postgresql.acid.zalan.do", "--team", "acme",
		"username=postgres", "password=none")
	if out, err := runCLI(text, "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatal(out)
	}
	eventually(t, "the status names the cause", func() (bool, string) {
		out, _ := runCLI("", "status", name) // it is not healthy
		return strings.Contains(out, "connection refused"), out
	})

	old.Start()
	awaitReady(t, name, "migration", "cutover")
	wantOutput(t, mustFail(t, "", "migration", "cutover", name, "--yes"), "setting timezone differs")
	apply(t, withParameters(text, "timezone: Asia/Tokyo"))
	awaitReady(t, name, "migration", "cutover")
	mustRun(t, "migration", "cutover", name, "--yes")
	wantOutput(t, sqlAsSuperuser(t, name, xidEpoch), "1")
}

// Two online upgrades in a row, of which the first has an extension in the wrong schema and a value of ALTER SYSTEM.
func TestOnlineUpgradeKeepsStateOutsideTheRows(t *testing.T) {
	rareCase(t, "schemas")

	const name = "events"
	installVersions(t, pgtest.WithExtensions(t, 15).Bin, pgtest.WithExtensions(t, 17).Bin, binOf(t, 18))
	text := manifest(name, 1, "pgctl: {upgrade: {method: logical}}")
	withCron := func(major int) string {
		return withParameters(atVersion(text, major), "shared_preload_libraries: pg_cron, cron.database_name: app")
	}
	apply(t, withCron(15))
	sqlAsSuperuser(t, name, `create extension pg_cron; create extension pg_buffercache; create domain tx as xid8;
		create table outbox (id serial primary key, tx tx default pg_current_xact_id()); insert into outbox default values`)
	sqlAsSuperuser(t, name, "alter system set work_mem = '5MB'")
	sqlAsSuperuser(t, name, "select pg_reload_conf()")

	wantOutput(t, mustFail(t, withCron(17), "apply", "-f", "-", "--yes"), "app/pg_cron", "must be in pg_catalog")
	sqlAsSuperuser(t, name, "drop extension pg_cron")
	wantOutput(t, raiseVersion(t, text, 17),
		"app/pg_buffercache changes from version 1.3 to 1.5", "work_mem is set by ALTER SYSTEM")
	awaitReady(t, name, "upgrade", "cutover")
	wantOutput(t, mustFail(t, "", "upgrade", "cutover", name, "--yes"),
		"library pg_cron is missing", "setting work_mem differs")

	awaitReady(t, name, "upgrade", "cutover")
	const backwards, column = "transaction IDs go backwards", "app/public.outbox.tx"
	wantOutput(t, mustRun(t, "upgrade", "cutover", name, "--accept=work_mem", "--accept=pg_cron", "--yes"),
		backwards, column)
	sqlAsSuperuser(t, name, "insert into outbox default values")
	awaitReady(t, name, "upgrade", "rollback")
	wantOutput(t, mustRun(t, "upgrade", "rollback", name, "--dry-run"), backwards, column)

	mustRun(t, "upgrade", "discard", name, "--confirm", name, "--wait=false")
	awaitMigration(t, name, "the upgrade ends", func(m *model.Migration) bool { return m == nil })
	eventually(t, "the next upgrade begins", func() (bool, string) {
		out, err := runCLI(atVersion(text, 18), "apply", "-f", "-", "--yes", "--wait=false") // once the follower is gone
		return err == nil, out
	})
	awaitReady(t, name, "upgrade", "cutover")
	mustRun(t, "upgrade", "cutover", name, "--yes")
	wantOutput(t, sqlAsSuperuser(t, name, `insert into outbox default values;
		select array_agg(tx::text::bigint >> 32 order by id) from outbox`), "{0,1,2}")
}
