package changes

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/wal"
)

// server is a PostgreSQL that keeps all its WAL.
type server struct {
	*testing.T
	pg *pgtest.Server
}

func (s server) sql(script string) string {
	s.Helper()
	return s.pg.SQL(script)
}

func (s server) flushed() model.LSN {
	lsn, _ := model.ParseLSN(s.sql("select pg_current_wal_flush_lsn()"))
	return lsn
}

func startServer(t *testing.T, version model.PostgresVersion) server {
	settings := []string{"wal_keep_size=1GB", "max_prepared_transactions=2", "allow_in_place_tablespaces=on"}
	return server{t, pgtest.Start(t, pgtest.Options{Version: version, Settings: settings})}
}

// backUp returns a job that reads from a new base backup on.
func (s server) backUp(name string) *job {
	s.pg.Run("pg_basebackup", "-D", name, "-X", "none", "-c", "fast", "--no-sync", "--no-manifest")
	label, _ := os.ReadFile(filepath.Join(s.pg.Dir, name, "backup_label"))
	b := model.BaseBackup{ID: name, End: s.flushed()}
	b.Start, _ = model.ParseLSN(strings.Fields(string(label))[3])
	history := model.TimelineHistory{{Timeline: 1, End: archive.OpenEnded}}
	j := &job{Request: Request{Backups: []model.BaseBackup{b}, History: history, CacheDir: s.TempDir()}}
	store := withLocal{archive.Dir(s.TempDir()), s.pg.Data + "/pg_wal"}
	j.wal = archive.WAL{Store: store, History: history, SegmentSize: 1 << 20}
	j.readBackup = func(_ context.Context, _ string, want func(string) bool) (map[string][]byte, error) {
		root := os.DirFS(filepath.Join(s.pg.Dir, name))
		files := map[string][]byte{}
		return files, fs.WalkDir(root, ".", func(path string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() && want(path) {
				files[path], err = fs.ReadFile(root, path)
			}
			return err
		})
	}
	return j
}

// list returns all changes so far, oldest first.
func (s server) list(j *job) (lines []string) {
	s.Helper()
	j.Flushed = s.flushed()
	j.deadline = math.MaxInt64
	result := j.collect(s.Context())
	if result.Unread != 0 || result.Problems != nil {
		s.Fatalf("%+v", result)
	}
	for _, c := range slices.Backward(result.Changes) {
		if time.Since(c.Time).Abs() > time.Hour {
			s.Errorf("%+v has a wrong time", c)
		}
		lines = append(lines, strings.TrimSuffix(fmt.Sprint(c.Kind, " ", c.Database, " ", c.Describe(), " ", c.Rows), " 0"))
	}
	return lines
}

// beforeBackup leaves outdated rows in the catalogs, a moved pg_class, and a transaction that ends later.
const beforeBackup = `create database shop; \c shop
	create table old_name as select generate_series(1, 500) n; alter table old_name rename to early;
	begin; alter table early rename to aborted; rollback;
	create table pending (); create schema s; create table s.t (n int);
	create table tree (n int) partition by list (n); create table leaf partition of tree default;
	vacuum full pg_inherits;
	\c template1
	vacuum full pg_class, pg_namespace;
	\c shop
	begin; drop table pending; prepare transaction 'p'`

// Each step is a psql script in the database shop, with the changes that it makes.
var steps = [][]string{
	{"commit prepared 'p'", "drop-table shop public.pending"},
	{"delete from early where n <= 200", "delete shop public.early 200"},
	{"update early set n = -n", "update shop public.early 300"},
	{"delete from early where n >= -299"},
	{"begin; delete from early; truncate early; drop table early; drop schema s cascade; rollback"},
	{"create temp table t as select generate_series(1, 500); delete from t; truncate t; drop table t; discard all"},
	{`create index i on early (n); cluster early using i; vacuum full early; alter table early alter n type bigint;
		alter table early set unlogged; alter table early set logged; reindex table early;
		create tablespace space location ''; alter table early set tablespace space`},
	{"create materialized view m as table early; refresh materialized view m; drop materialized view m"},
	{"begin; create table new as select generate_series(1, 500); delete from new; truncate new; drop table new; commit"},
	{"begin; savepoint a; truncate early; rollback to a; savepoint b; drop table early; rollback to b; commit"},
	{
		`do $$ declare i int; begin for i in select n from early limit 150 loop
			begin delete from early where n = i; exception when others then end; end loop; end $$`,
		"delete shop public.early 150",
	},
	{"begin; truncate early; alter table early alter n type int; commit", "truncate shop public.early"},
	{
		`checkpoint; alter table early rename to "Größe 1"; alter schema public rename to "A.b";
		begin; alter table "A.b"."Größe 1" rename to unseen; drop table "A.b".unseen; commit;
		alter schema "A.b" rename to public`, `drop-table shop "A.b"."Größe 1"`,
	},
	{
		"create table again (); drop table again; create table again (); truncate again; drop table again",
		"drop-table shop public.again", "truncate shop public.again", "drop-table shop public.again",
	},
	{
		`create table p (n int) partition by range (n); create table q partition of p default partition by hash (n);
		create table p1 partition of p for values from (1) to (61); create index on p (n);
		create table q0 partition of q for values with (modulus 2, remainder 0);
		create table q1 partition of q for values with (modulus 2, remainder 1);
		insert into p select generate_series(1, 180); delete from p`, "delete shop public.p 180",
	},
	{"insert into p select generate_series(1, 180); update p set n = n where n > 60", "update shop public.q 120"},
	{"vacuum full pg_inherits; update p set n = 181 - n", "update shop public.p 180"},
	{"truncate p", "truncate shop public.p"},
	{"truncate q", "truncate shop public.q"},
	{"truncate p1, q0", "truncate shop public.q0", "truncate shop public.p1"},
	{"drop table q0, q1", "drop-table shop public.q1", "drop-table shop public.q0"},
	{"alter table p detach partition p1; drop table p", "drop-table shop public.p"},
	{
		"create table heir () inherits (p1); truncate only p1; truncate p1; drop table p1 cascade",
		"truncate shop public.p1", "truncate shop public.p1", "drop-table shop public.p1",
	},
	{"truncate tree", "truncate shop public.tree"},
	{
		"vacuum full; insert into s.t select generate_series(1, 100); alter table s.t rename to u; delete from s.u",
		"delete shop s.u 100",
	},
	{"set wal_compression = pglz; checkpoint; truncate s.u", "truncate shop s.u"},
	{"set wal_compression = lz4; checkpoint; truncate s.u", "truncate shop s.u"},
	{"set wal_compression = zstd; checkpoint; truncate s.u", "truncate shop s.u"},
	{
		`\c postgres
		create database logged template shop; create database copied template shop strategy file_copy;
		create database fresh; alter database copied rename to moved;
		\c logged
		drop table s.u;
		\c moved
		drop schema s cascade;
		\c fresh
		create table f (); drop table f;
		\c postgres
		drop database moved`,
		"drop-table logged s.u", "drop-table moved s.u", "drop-schema moved s", "drop-table fresh public.f",
		"drop-database moved moved",
	},
	{"begin; drop table s.u; prepare transaction 'q'; rollback prepared 'q'"},
	{"begin; insert into s.u select generate_series(1, 50000); delete from s.u; prepare transaction 'r'"},
	{"select pg_switch_wal(); commit prepared 'r'", "delete shop s.u 50000"},
}

func TestChangesAreNamed(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		t.Run(version.Version, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, version)
			s.sql(beforeBackup)
			j := s.backUp("backup")
			want := []string(nil)
			methods := s.sql("select enumvals from pg_settings where name = 'wal_compression'")
			for _, step := range steps {
				if m := regexp.MustCompile(`wal_compression = (\w+)`).FindStringSubmatch(step[0]); m != nil &&
					!strings.Contains(methods, m[1]) {
					t.Logf("this PostgreSQL lacks %s", m[1])
					continue
				}
				s.sql("\\c shop\n" + step[0])
				if got := s.list(j); len(got) < len(want) || !slices.Equal(got[len(want):], step[1:]) {
					t.Fatalf("%s\ngot %q\nwant %q", step[0], got, append(want, step[1:]...))
				}
				want = append(want, step[1:]...)
			}
			if err := os.Truncate(filepath.Join(j.CacheDir, "backup"), 100); err != nil {
				t.Fatal(err)
			}
			if got := s.list(j); !slices.Equal(got, want) {
				t.Errorf("without the cache: got %q\nwant %q", got, want)
			}
		})
	}
}

func TestRewritesAreNoAccidents(t *testing.T) {
	testscope.RareCase(t)
	s := server{t, pgtest.Start(t, pgtest.Options{
		Version:  pgtest.WithExtensions(t, 17, "pg_repack", "pg_squeeze"),
		Settings: []string{"wal_keep_size=1GB", "wal_level=logical", "shared_preload_libraries=pg_squeeze"},
	})}
	s.sql(`select 'alter role postgres set output_plugin_libraries = pg_squeeze' from pg_settings
		where name = 'output_plugin_libraries' \gexec`) // only recent minor versions have it
	// The event trigger stands for clients, whose changes pg_repack logs and then deletes from its log.
	s.sql(`create extension pg_repack; create extension pg_squeeze;
		create table orders (n serial primary key, note text); insert into orders select from generate_series(1, 1000);
		create function write() returns event_trigger language plpgsql
			as 'begin insert into public.orders select from generate_series(1, 200); end';
		create event trigger clients on ddl_command_end when tag in ('CREATE INDEX') execute function write()`)
	j := s.backUp("backup")

	const fileSQL = "select pg_relation_filenode('orders')"
	for tool, rewrite := range map[string]func(){
		"pg_repack":  func() { s.pg.Run("pg_repack", "--table=orders") },
		"pg_squeeze": func() { s.sql("select squeeze.squeeze_table('public', 'orders')") },
	} {
		file := s.sql(fileSQL)
		rewrite()
		if got := s.list(j); got != nil || s.sql(fileSQL) == file {
			t.Errorf("%s has made file %s of %s, and the changes %q", tool, s.sql(fileSQL), file, got)
		}
	}

	s.sql("begin; truncate orders; cluster orders using orders_pkey; commit; drop table orders")
	want := []string{"truncate postgres public.orders", "drop-table postgres public.orders"}
	if got := s.list(j); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestTrimmingKeepsDropsAndLargeChanges(t *testing.T) {
	var p period
	p.add([]api.DataChange{{Kind: api.DropTable}, {Kind: api.DeleteRows, Rows: 5000}, {ID: "oldest", Rows: 100}})
	p.add(slices.Repeat([]api.DataChange{{Rows: 100}}, maxCached-2))
	if !p.Trimmed || len(p.Changes) != maxCached || p.Changes[1].Rows != 5000 || p.Changes[2].ID != "" {
		t.Errorf("%d changes remain, beginning with %+v", len(p.Changes), p.Changes[:3])
	}
}

func TestOwnWorkIsNotListed(t *testing.T) {
	s := startServer(t, pgtest.Versions(t)[0])
	s.sql("create table earlier (); create table copied (); create table later ()")
	j := s.backUp("backup")
	s.sql("truncate earlier")
	following := model.UnusedPeriod{After: model.RecoveryPoint{Time: time.Now()}}
	s.sql("truncate copied")
	following.Until = time.Now()
	s.sql("truncate later")

	const staging = StagingPrefix + "1"
	s.sql("create database " + staging)
	s.pg.SQL("drop schema public", "--dbname="+staging)
	s.sql("drop database " + staging)

	j.Unused = []model.UnusedPeriod{following}
	want := []string{"truncate postgres public.earlier", "truncate postgres public.later"}
	if got := s.list(j); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestChangeIsFoundByID(t *testing.T) {
	s := startServer(t, pgtest.Versions(t)[0])
	s.sql("create table a (); create table b (); create table c ();")
	j := s.backUp("backup")
	s.sql("drop table a, b;")
	s.sql("drop table c;")
	all := s.list(j)
	if len(all) != 3 {
		t.Fatalf("got %q", all)
	}

	j.ID = j.collect(t.Context()).Changes[1].ID
	j.Backups = append(j.Backups, model.BaseBackup{ID: "later, and unreadable", End: s.flushed()})
	if got := s.list(j); !slices.Equal(got, all[:2]) {
		t.Errorf("got %q, want %q", got, all[:2])
	}
}

func TestQuery(t *testing.T) {
	change := api.DataChange{Kind: api.Truncate, Object: `sales."Orders"`, Parents: []string{"a.up"}}
	change.Children = []string{"a.down"}
	for table, want := range map[string]bool{
		"": true, "Orders": true, `"Orders"`: true, "sales.Orders": true, "ders": false, "public.Orders": false,
		"up": true, "a.down": true,
	} {
		if got := (Query{Table: table}).matches(change); got != want {
			t.Errorf("%q matches: %v", table, got)
		}
	}
}

// A cluster's superusers control its WAL and its pages.
func FuzzCatalogs(f *testing.F) {
	f.Add(bytes.Repeat([]byte{1, 0}, 64), uint16(wal.HeapUpdate))
	f.Add(bytes.Repeat([]byte{40, 0x80, 0x40, 1}, 64), uint16(wal.HeapInsert))
	f.Fuzz(func(_ *testing.T, data []byte, kind uint16) {
		s := newState()
		s.Names.PersistenceAt = 118
		s.Names.loadFile("global/pg_filenode.map", data)
		s.Names.loadFile("base/5/1259", append(bytes.Clone(data), make([]byte, pgdata.PageSize)...))
		s.redo(&catalogRecord{xid: 7, kind: wal.Kind(kind), data: data, blocks: []catalogBlock{
			{file: fileID{5, pgClass}, data: data},
		}})
		s.open(7).Deleted[fileID{5, firstUserOID}] = api.ManyRows
		s.end(wal.Outcome{XID: 7, Committed: true})
	})
}
