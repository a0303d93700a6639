package compare

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/session"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, s *pgtest.Server) *pgx.Conn {
	t.Helper()
	config, err := pgx.ParseConfig("user=postgres dbname=postgres")
	must(t, err)
	config.Host, config.Port = s.Dir, uint16(s.Port)
	conn, err := session.Open(t.Context(), config, session.Outside("test").With(session.Comparable()))
	must(t, err)
	return conn
}

// contents is everything that the package reads.
type contents struct {
	conn            *pgx.Conn
	shared, catalog Catalog
	digests         map[string]Digest
	sequences       Sequences
	largeObjects    LargeObjects
}

func readContents(t *testing.T, conn *pgx.Conn) (c contents) {
	t.Helper()
	ctx := t.Context()
	c.conn = conn
	tables, err := ReadTables(ctx, conn)
	must(t, err)
	c.digests = map[string]Digest{}
	for _, table := range tables {
		c.digests[table.Name], err = table.Digest(ctx, conn)
		must(t, err)
	}

	c.shared, err = ReadShared(ctx, conn)
	must(t, err)
	c.catalog, err = ReadCatalog(ctx, conn)
	must(t, err)
	c.sequences, err = ReadSequences(ctx, conn)
	must(t, err)
	oids, err := ListLargeObjects(ctx, conn)
	must(t, err)
	c.largeObjects, err = ReadLargeObjects(ctx, conn, oids)
	must(t, err)
	return c
}

func (c contents) describe(other contents) string {
	both, _, err := Respell(context.Background(), [2]*pgx.Conn{c.conn, other.conn}, [2]Catalog{c.catalog, other.catalog})
	if err != nil {
		return err.Error()
	}

	var lines []string
	all := slices.Concat(Catalogs(c.shared, other.shared), Catalogs(both[0], both[1]),
		c.sequences.Differences("postgres", other.sequences))
	for _, d := range slices.DeleteFunc(all, IsNewVersion) {
		lines = append(lines, d.Describe("A", "B"))
	}
	if !maps.Equal(c.digests, other.digests) {
		lines = append(lines, "rows differ")
	}
	if c.largeObjects.Unequal(other.largeObjects) != nil {
		lines = append(lines, "large objects differ")
	}
	return strings.Join(lines, "\n")
}

// A dump into the newest version is equal to its source, until anything is changed.
func TestEveryChangeIsFound(t *testing.T) {
	schema, err := os.ReadFile("testdata/objects.sql")
	must(t, err)
	a := pgtest.Start(t, pgtest.Options{Name: "a"})
	b := pgtest.Start(t, pgtest.Options{Name: "b", Version: pgtest.Newest(t)})
	a.SQL("create role reader;" + string(schema))
	b.SQL("create role reader;\n" + a.Run("pg_dump", "--quote-all-identifiers"))

	original := readContents(t, connect(t, a))
	conn := connect(t, b)
	if found := original.describe(readContents(t, conn)); found != "" {
		t.Fatalf("a faithful copy differs:\n%s", found)
	}

	for _, c := range [][2]string{
		{"drop table queue cascade", "table postgres/public.queue is missing on B"},
		{"alter extension tcn add table queue", "differs in its extension"},
		{"create index extra on item (name)", "index postgres/public.extra exists only on B"},
		{"update item set price = 1.00", "rows differ"},
		{"refresh materialized view totals with no data", "populated state"},
		{"revoke select on totals from reader", "public.totals differs in its privileges"},
		{"grant select (name) on item to reader", "public.item.name differs in its privileges"},
		{"grant execute on function pg_reload_conf to reader", "pg_reload_conf()"},
		{"comment on table item is 'version 7'", "version 6 on A, version 7 on B"},
		{"alter table item alter name set statistics 1000", "statistics target"},
		{"alter table item alter name set default 'a  b'", "default"},
		{"alter table item disable trigger touch", "touch on public.item"},
		{"alter table line detach partition line_1", "parents"},
		{"alter table queue disable trigger all", "enforcement"},
		{"alter text search configuration english alter mapping for word with simple", "changed text search"},
		{"create cast (int as text) with inout as implicit; create cast (int8 as text) with inout as implicit", "cast"},
		{"alter policy own on item using (true)", "own on public.item"},
		{"alter type mood add value 'glad'", "labels"},
		{"create or replace view cheap as select id from item where price < 3 or id = 1 and id > 0", "query"},
		{"create or replace function echo(\"json\" json) returns json language sql as 'select null::json'", "source"},
		{"alter publication feed drop table item", "in publication feed"},
		{"alter default privileges revoke select on tables from reader", "default acl"},
		{"alter user mapping for reader server far options (set password 'sesame')", "user options"},
		{"alter role reader password 'sesame'", "password"},
		{"alter role reader set app.jwt_secret = 'sesame'", "app.jwt_secret"},
		{"grant pg_monitor to reader", "memberships"},
		{"alter database postgres set work_mem = '5MB'", "setting work_mem: none on A, 5MB on B"},
		{"select lo_put(4711, 2000000, 'y')", "large objects differ"},
		{"select nextval('item_id_seq')", "value: 1 on A, 2 on B"}, // last, since no rollback undoes it
	} {
		_, err := conn.Exec(t.Context(), "begin; set search_path = public;"+c[0]+"; reset search_path")
		must(t, err)
		found := original.describe(readContents(t, conn))
		if !strings.Contains(found, c[1]) || strings.Contains(found, "sesame") {
			t.Errorf("after %s:\n%s", c[0], found)
		}
		_, err = conn.Exec(t.Context(), "rollback")
		must(t, err)
	}
}

func TestMembersOfAnotherVersion(t *testing.T) {
	extension := func(version string) Object {
		return Object{Kind: "extension", Name: "queues", Properties: map[string]string{"version": version}}
	}
	a := Catalog{Objects: []Object{
		extension("1"),
		{Kind: "function", Name: "send()", Extension: "queues"},
		{Kind: "table", Name: "queue_1", Extension: "queues"},
		{Kind: "index", Name: "queue_1_pkey", Extension: "queues", Relation: "queue_1"},
	}}
	b := Catalog{Objects: []Object{extension("2"), {Kind: "table", Name: "topic", Extension: "queues"}}}

	want := []model.Difference{
		{Kind: "table", Object: "queue_1", A: model.Present, B: model.Missing},
		{Kind: "extension", Object: "queues", Property: "version", A: "1", B: "2"},
	}
	if got := Catalogs(a, b); !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
}
