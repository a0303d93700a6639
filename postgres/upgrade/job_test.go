package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/system/userfs"
)

const requestVariable = "PGCTL_TEST_REHEARSAL"

// TestMain also serves as the child job, since pg_upgrade does not run as root.
func TestMain(m *testing.M) {
	var request Request
	if json.Unmarshal([]byte(os.Getenv(requestVariable)), &request) != nil {
		os.Exit(m.Run())
	}

	var result outcome
	copyFiles := func(_ context.Context, r Request, dir string, _ func(Update)) error {
		return os.CopyFS(dir, os.DirFS(r.OldData))
	}
	if err := Run(context.Background(), request, copyFiles, func(u Update) { result.Update = u }); err != nil {
		result.Error = err.Error()
	}
	_ = json.NewEncoder(os.Stdout).Encode(result)
}

type outcome struct {
	Update
	Error string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rehearse also returns the upgraded data directory.
func rehearse(t *testing.T, s *pgtest.Server, to model.PostgresVersion) (result outcome, newData string) {
	t.Helper()
	s.Stop()
	defer s.Start()

	request, err := json.Marshal(Request{
		Action: Rehearse, OldBin: s.Version.Bin, NewBin: to.Bin, Superuser: s.Superuser, OldData: s.Data,
	})
	must(t, err)
	child := pgtest.Command(t, "/proc/self/exe")
	child.Env = append(child.Env, requestVariable+"="+string(request), "PGCLIENTENCODING=SQL_ASCII")
	child.Dir = pgtest.TempDir(t)
	pgtest.Chown(t, child.Dir)
	must(t, json.Unmarshal([]byte(pgtest.Output(t, child)), &result))
	return result, filepath.Join(child.Dir, "pgdata.new")
}

func mustPass(t *testing.T, s *pgtest.Server, to model.PostgresVersion) (newData string) {
	t.Helper()
	result, newData := rehearse(t, s, to)
	if result.Error != "" || len(result.Differences) > 0 {
		t.Fatalf("the rehearsal for %d: %+v", to.Major, result)
	}
	return newData
}

func connectTo(s *pgtest.Server) Connect {
	return func(ctx context.Context, database string) (*pgx.Conn, error) {
		settings, err := pgx.ParseConfig(s.DSN() + " dbname=" + database)
		if err != nil {
			return nil, err
		}
		return session.Open(ctx, settings, session.Job())
	}
}

// switchTo restarts s on the result of a rehearsal.
func switchTo(s *pgtest.Server, version model.PostgresVersion, data string) {
	s.Stop()
	s.Version = version
	s.Data = data
	s.Start()
}

func start15(t *testing.T) *pgtest.Server {
	t.Helper()
	if pgtest.Oldest(t).Major != 15 || pgtest.Newest(t).Major < 18 {
		t.Skip("requires PostgreSQL 15 and 18")
	}
	return pgtest.Start(t, pgtest.Options{})
}

func hazards(t *testing.T, s *pgtest.Server, to int) []model.Difference {
	t.Helper()
	report, err := Inspect(t.Context(), connectTo(s), userfs.Own, &model.Upgrade{From: s.Version.Major, To: to}, nil)
	must(t, err)
	return report.Hazards
}

func wantNames(t *testing.T, all []model.Difference, want ...string) {
	t.Helper()
	if !slices.EqualFunc(all, want, func(d model.Difference, name string) bool { return d.Name() == name }) {
		t.Fatalf("got %+v, want %q", all, want)
	}
}

func TestOrdinaryDatabasesNeedNoAcceptance(t *testing.T) {
	s := start15(t)
	objects, err := os.ReadFile("../compare/testdata/objects.sql")
	must(t, err)
	more, err := os.ReadFile("testdata/ordinary.sql")
	must(t, err)
	s.SQL("create role reader;" + string(objects) + string(more))

	for _, to := range pgtest.Versions(t) {
		if to.Major > s.Version.Major {
			wantNames(t, hazards(t, s, to.Major))
			mustPass(t, s, to)
		}
	}
}

func TestRealDatabasesNeedNoAcceptance(t *testing.T) {
	testscope.RareCase(t)
	s := pgtest.Start(t, pgtest.Options{Version: pgtest.WithExtensions(t, 15)})
	s.SQL(`create extension postgis_raster cascade; create extension postgis_topology; create extension pgq;
		create extension pg_partman; select pgq.create_queue('jobs'); create database zabbix`)
	share := pgtest.Real(t, "applications") + "/usr/share/"
	s.SQL(`\i ` + share + "icinga2-ido-pgsql/schema/pgsql.sql")
	s.SQL(`\i ` + share + "roundcube/SQL/postgres.initial.sql")
	s.SQL(pgtest.Output(t, pgtest.Command(t, "zcat", share+"zabbix-server-pgsql/schema.sql.gz")), "zabbix")

	mustPass(t, s, pgtest.WithExtensions(t, 17))
}

// pg_upgrade succeeds with all of these.
func TestRehearsalFindsWhatIsLostOrBroken(t *testing.T) {
	s := start15(t)
	s.SQL(`create role clerk; grant create on schema public to clerk;
		alter role clerk set session_preload_libraries = auto_explain, old_snapshot;
		create function pg_catalog.lost() returns int return 1;
		set role clerk;
		create function checkpoints() returns bigint language sql as 'select checkpoints_req from pg_stat_bgwriter';
		create function base(n int) returns int immutable return n;
		create function derived(n int) returns int immutable language plpgsql as 'begin return base(n); end';
		create table item as select 1 n;
		create index on item (derived(n));

		create function unprivileged() returns bool language sql as $$select current_user = 'clerk'
			or current_setting('server_version') like '15%'$$;
		create domain guarded as int check (unprivileged());
		create function runs_code_when_parsed() returns guarded[] language sql as $$select '{1}'::guarded[]$$;
		set check_function_bodies = off;
		create function broken_before() returns int language sql as 'select n from missing'`)

	result, _ := rehearse(t, s, pgtest.Newest(t))
	if result.Error != "" {
		t.Fatal(result.Error)
	}
	wantNames(t, result.Differences,
		"old_snapshot", "postgres/public.item", "postgres/public.checkpoints()", "postgres/lost()")
}

// The hazards are exactly the tables on which UPDATE fails afterwards.
func TestGeneratedColumnsInReplicaIdentities(t *testing.T) {
	testscope.RareCase(t)
	s := start15(t)
	s.SQL(`create table plain (n int primary key, g int not null generated always as (n) stored);
		create table whole (like plain including all); alter table whole replica identity full;
		create table keyed (like plain including generated, primary key (g));
		create table covered (like plain including generated, primary key (n) include (g));
		create table appended (like keyed including all);
		create table tree (like plain including all) partition by list (n);
		create table leaf partition of tree default; alter table leaf replica identity full;
		create schema other; create table other.keyed (like keyed including all);
		create publication feed for table plain, whole, keyed, covered, tree with (publish_via_partition_root);
		create publication others for tables in schema other;
		create publication inserts for all tables with (publish = 'insert')`)
	wantNames(t, hazards(t, s, 17))
	found := hazards(t, s, 18)

	switchTo(s, pgtest.Newest(t), mustPass(t, s, pgtest.Newest(t)))
	var failing []string
	for table := range strings.FieldsSeq(s.SQL(`select schemaname || '.' || tablename from pg_publication_tables
		where pubname = 'inserts' order by 1`)) {
		if s.Command("psql", "-Xc", "update "+table+" set n = 1").Run() != nil {
			failing = append(failing, "postgres/"+table)
		}
	}
	wantNames(t, found, failing...)
	wantNames(t, found, "postgres/other.keyed", "postgres/public.keyed", "postgres/public.leaf", "postgres/public.whole")
}

func TestDroppedCreatorOfAnExtension(t *testing.T) {
	testscope.RareCase(t)
	s := start15(t)
	oid := s.SQL(`create role importer superuser; create role "The heir"; select 'importer'::regrole::oid;
		set role importer; create extension pg_stat_statements; reset role;
		reassign owned by importer to "The heir"; drop role importer`)
	found := hazards(t, s, 18)
	wantNames(t, found, "postgres/"+oid)

	_, repair, _ := strings.Cut(found[0].Error, "run: ")
	s.SQL(repair)
	wantNames(t, hazards(t, s, 18))
	mustPass(t, s, pgtest.Newest(t))
}

func TestPostGIS(t *testing.T) {
	testscope.RareCase(t)
	s := pgtest.Start(t, pgtest.Options{Version: pgtest.WithExtensions(t, 15, "postgis")})
	to := pgtest.WithExtensions(t, 17, "postgis")
	s.SQL(`create extension postgis;
		create table site as select st_point(n, n) g from generate_series(1, 1000) n; analyze site;
		insert into spatial_ref_sys select 990001, 'own', 1, srtext, proj4text from spatial_ref_sys where srid = 4326;
		create table own (g geography(point, 990001))`)

	// pg_upgrade --check passes, but the table is created before spatial_ref_sys can be read.
	if result, _ := rehearse(t, s, to); !result.Refused || !strings.Contains(result.Error, "spatial_ref_sys") {
		t.Errorf("with an own SRID: %+v", result)
	}

	s.SQL("alter table own alter g type geography")
	switchTo(s, to, mustPass(t, s, to))

	// pg_upgrade of 18 leaves such statistics: they are not missing, but lack the kinds that PostGIS adds.
	s.SQL(`analyze site; update pg_statistic set (stakind1, stakind2, stakind3, stakind4, stakind5) = (0, 0, 0, 0, 0)
		where starelid = 'site'::regclass`)
	const hasExtent = "set client_min_messages = error; select st_estimatedextent('site', 'g') is not null"
	before := s.SQL(hasExtent)
	must(t, Analyze(t.Context(), connectTo(s), 18))
	if after := s.SQL(hasExtent); before != "f" || after != "t" {
		t.Errorf("spatial statistics: %s before ANALYZE, %s after", before, after)
	}
}

func TestLongListsComeInPages(t *testing.T) {
	var all []model.Difference
	var names []string
	for n := range maxDifferences + 1 {
		all = append(all, model.Difference{Object: fmt.Sprint(n)})
		names = append(names, fmt.Sprint(n))
	}

	wantNames(t, nextPage(all, nil)[maxDifferences:], "1-more")
	wantNames(t, nextPage(all, names[:maxDifferences]), names[maxDifferences])
}
