package compare

import (
	"errors"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/session"
)

// A superuser's partition gets the indexes of the owner's table.
const morePartitionsSQL = `
	create table public.parted_rest partition of public.parted default;
	create index on public.parted ((id + public.who('inherited')));
	create table public.bare (); alter table public.bare owner to clerk; insert into public.bare default values;
	create sequence public.unused start 7; alter sequence public.unused owner to clerk;`

func TestProbeSchema(t *testing.T) {
	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		primary := pgtest.Start(t, pgtest.Options{Version: version})
		primary.CreateProbes()
		primary.SQL(morePartitionsSQL)
		standby := primary.StartStandby()
		standby.SQL("select pg_wal_replay_pause()")
		start := len(primary.Log())

		a, b := sideOf(t, primary, ""), sideOf(t, standby, "")
		only := Options{Databases: []Pair{ParsePair("postgres")}}
		expect(t, a, a, Options{}, Same)
		if places := pgtest.CheckProbes(t, primary.Log()[start:]); slices.Contains(places, "plan") {
			t.Errorf("a table that COPY can read was queried: %q", places)
		}

		unread := []string{"table postgres/public.checked: cannot be read on B: a query of its generated columns " +
			"(derived) could run code of clerk with the rights of this session; use --user clerk"}
		if version.Major < 18 {
			unread = append(unread, "materialized view postgres/public.materialized: cannot be read on B: a query of its rows")
		}
		expect(t, a, b, only, Incomplete, unread...)

		expect(t, sideOf(t, primary, "user=clerk"), sideOf(t, standby, "user=clerk"), only, Incomplete,
			"table postgres/public.guarded: cannot be read on A: query would be affected by row-level security",
			"table postgres/public.parted_rest: cannot be read on A: permission denied")

		pgtest.CheckProbes(t, primary.Log()[start:])
		if places := pgtest.CheckProbes(t, standby.Log()); !slices.Contains(places, "plan") {
			t.Errorf("the owner's session has only run %q", places)
		}
	})
}

func TestReplacedSequenceRunsNoCode(t *testing.T) {
	pg := pgtest.Start(t, pgtest.Options{Version: pgtest.Oldest(t)})
	log := pg.CreateProbes()
	asOwner := "--username=" + pgtest.ProbeOwner
	conn, err := pgx.Connect(t.Context(), pg.DSN())
	if err != nil {
		t.Fatal(err)
	}

	for kind, replacement := range map[string]string{
		"view":  "create view unused as select who('view') last_value, true is_called",
		"table": "create table unused (last_value int, is_called bool); create index on unused ((last_value + who('plan')))",
	} {
		pg.SQL("create sequence unused", asOwner)
		oids, err := session.Column[uint32](t.Context(), conn, "select 'unused'::regclass::oid")
		if err != nil {
			t.Fatal(err)
		}
		listed, err := session.Structs[sequence](t.Context(), conn, sequencesSQL, oids)
		if err != nil || len(listed) != 1 {
			t.Fatal(listed, err)
		}

		pg.SQL("drop sequence unused;"+replacement, asOwner)
		if _, err := conn.Exec(t.Context(), listed[0].Query+" union all "+listed[0].Query); err == nil {
			t.Errorf("a %s was read as a sequence", kind)
		}
		pg.SQL("drop "+kind+" unused", asOwner)
	}
	pgtest.CheckProbes(t, log())
}

const ownedSQL = `set role clerk; set search_path = public;
	create table plain as select 1 n, E'a\nb' note, null::text other;
	create table derived (n int, twice int generated always as (2 * n) stored); insert into derived values (1);
	create view literal as select n, '{1}'::watched[] from plain;
	create materialized view summary as table plain; create index on summary ((n + who('plan')));`

func TestEachWayOfReadingFindsChanges(t *testing.T) {
	older := pgtest.Start(t, pgtest.Options{Name: "a"})
	newer := pgtest.Start(t, pgtest.Options{Name: "b", Version: pgtest.Newest(t)})
	for _, s := range []*pgtest.Server{older, newer} {
		s.CreateProbes()
		s.SQL(ownedSQL)
	}
	start := len(older.Log())
	startOfNewer := len(newer.Log())
	a, b := sideOf(t, older, ""), sideOf(t, newer, "")
	only := Options{Databases: []Pair{ParsePair("postgres")}}
	expect(t, a, b, only, Same)
	places := pgtest.CheckProbes(t, newer.Log()[startOfNewer:])
	if acrossVersions := older.Version.Major != newer.Version.Major; acrossVersions && !slices.Contains(places, "domain") {
		t.Errorf("the literal of a view was not parsed: %q", places)
	}

	newer.SQL(`update plain set note = null, other = note; refresh materialized view summary; update derived set n = 2;
		update guarded set id = 3 where id = 2`)
	expect(t, a, b, only, Different,
		"table postgres/public.derived differs in its rows",
		"table postgres/public.guarded differs in its rows: 2 rows",
		"table postgres/public.plain differs in its rows",
		"materialized view postgres/public.summary differs in its rows")
	if places := pgtest.CheckProbes(t, older.Log()[start:]); older.Version.Major < 18 && len(places) == 0 {
		t.Error("the materialized view was not queried")
	}

	standby := sessions{connect(t, older.StartStandby()), connect(t, newer)}
	defer standby.close()
	derived := Table{Name: "public.derived", Columns: []string{`"n"`, `"twice"`}}
	both, isPartial, err := standby.digests(t.Context(), derived)
	if err == nil || !isPartial || both[0] == both[1] {
		t.Errorf("the other columns of a table with a generated one: %v, %t, %v", both, isPartial, err)
	}
}

func TestReplacedTableIsNotQueried(t *testing.T) {
	s := pgtest.Start(t, pgtest.Options{})
	log := s.CreateProbes()
	s.SQL("create table public.item (id int)")
	conn := connect(t, s)
	item := Table{Name: "public.item", Columns: []string{"id"}}
	trusted, err := item.readAccess(t.Context(), conn)
	must(t, err)

	s.SQL("alter table item rename to former; alter table planned rename to item")
	_, err = item.queryDigest(t.Context(), conn, trusted)
	const undefinedFunction = "42883"
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != undefinedFunction {
		t.Errorf("got %v", err)
	}
	pgtest.CheckProbes(t, log())
}
