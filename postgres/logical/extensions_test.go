package logical

import (
	"fmt"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// newLinkWithExtensions links two servers of one version that have real extensions, and the same further settings.
func newLinkWithExtensions(t *testing.T, major int, schema string, settings ...string) *testLink {
	testscope.RareCase(t)
	version := pgtest.WithExtensions(t, major)
	l := newLink(t, version, "postgres", "")
	l.to.Stop()
	l.to = startServer(t, "to", version)
	l.To = l.to.server("postgres")
	l.tools.Installed = []model.PostgresVersion{version}

	for _, s := range []testServer{l.from, l.to} {
		s.Stop()
		s.Settings = append(s.Settings, settings...)
		s.Start()
	}
	l.from.as("postgres", "alter role app superuser")
	l.from.as("app", schema)
	return l
}

// The scheduler of the source logs a run every second, and the job connects to the port that is stored with it.
func TestJobsOfPgCronMove(t *testing.T) {
	l := newLinkWithExtensions(t, 17, `create extension pg_cron; create table task (id int primary key);
		select cron.schedule('1 seconds', 'delete from task')`, "shared_preload_libraries=pg_cron", "cron.database_name=app")
	l.from.as("app", fmt.Sprintf("update cron.job set nodename = '%s', nodeport = %d", l.to.Dir, l.from.Port))
	l.copy(false)
	eventually.True(t, "the scheduler has read the empty table", func() bool {
		return l.to.SQL(`select count(*) from pg_stat_activity
			where backend_type ~ 'pg_cron' and backend_start < now() - interval '2 s'`) == "1"
	})

	_, err := l.cutOver(CutoverOptions{Accept: []string{cronWorkers}}, func() {}) // this copy trusts its socket
	l.must(err)
	l.to.as("app", "insert into task values (1)")
	eventually.True(t, "the job runs on the copy", func() bool { return l.to.as("app", "table task") == "" })
}

// PostGIS 3.3 refuses to be created while pgaudit logs anything, and postgis_topology resets the search path.
func TestScriptsOfPostGIS(t *testing.T) {
	l := newLinkWithExtensions(t, 15, "set pgaudit.log = none; create extension postgis_topology cascade",
		"shared_preload_libraries=pgaudit", "pgaudit.log=ddl")
	l.copy(false)
	l.wantNoDifferences("the copy")
}

// On a managed service, the extensions belong to a superuser, and the role of the import is none.
func TestExtensionsOfAManagedService(t *testing.T) {
	l := newLinkWithExtensions(t, 17, `set role postgres; create extension postgis; create extension vector;
		create extension pg_partman; grant all on part_config, part_config_sub, spatial_ref_sys to app; reset role;
		alter role app nosuperuser; update spatial_ref_sys set auth_name = 'edited' where srid = 31467;
		create table site (id int primary key, g geography, v vector(1)) partition by range (id);
		select create_parent('public.site', 'id', '10'); insert into site values (1, 'point(1 1)', '[1]')`)
	l.From = l.from.server("app")
	l.Feed = l.From
	l.copy(false)

	l.from.as("app", "insert into site values (25); select run_maintenance()")
	_, err := l.cutOver(CutoverOptions{}, func() {})
	l.must(err)
	l.wantSame("the cutover")
}

// On the way back, the subscriber knows the table as a hypertable, and so intercepts the statements about it.
func TestDDLOfHypertableIsFollowed(t *testing.T) {
	l := newLinkWithExtensions(t, 17, `create extension timescaledb; create table sample (id int primary key);
		create table keyless (id int not null); create table kind (id int primary key);
		select create_hypertable(t, by_range('id', 10)) from unnest('{sample, keyless}'::regclass[]) t;
		insert into sample values (1), (11); insert into keyless values (1), (11)`,
		"shared_preload_libraries=timescaledb", "timescaledb.license=apache", "timescaledb.max_background_workers=1")
	l.copy(false)

	for n := range 2 {
		l.from.as("app", fmt.Sprintf(`alter table sample add c%[1]d int references kind; create index on sample (c%[1]d);
			create index on keyless ((id + %[1]d)); insert into sample values (1%[1]d0); update keyless set id = id + 1`, n))
		l.wantNoDifferences("the DDL")
		l.reverse(func() {})
		l.wantSame("the cutover")
	}
	l.from.as("app", "insert into sample values (2), (200); insert into keyless values (200); drop index sample_c1_idx")
}

// While it runs, pg_repack logs the changes of a table with a trigger that would also fire on a subscriber.
func TestRunningPgRepackIsFollowed(t *testing.T) {
	l := newLinkWithExtensions(t, 17, "create extension pg_repack; create table stock (id int primary key)")
	l.copy(false)

	l.from.as("app", `select create_pktype, create_log, create_trigger, enable_trigger from repack.tables
		where relid = 'stock'::regclass \gexec`)
	for n := range 2 {
		l.from.as("app", fmt.Sprintf("insert into stock values (%d)", n))
		if found := l.rehearse().Differences; len(found) != 1 || found[0].Kind != "trigger" {
			t.Fatalf("want only the trigger to hold up a cutover, got %+v", found)
		}
	}

	l.from.as("app", "select repack.repack_drop('stock'::regclass, 3)")
	l.wantNoDifferences("pg_repack")
	l.wantSame("pg_repack")
}
