package compare

import (
	"testing"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

// spelledSQL has what PostgreSQL 15 and 18 print differently, in each place where it can be.
const spelledSQL = `create role clerk login; create schema private authorization clerk; set role clerk;
	set search_path = private;
	create table item (id int, parent int, x xml, t text default xmlserialize(content '<a/>' as text),
		constraint filled check (xmlserialize(content x as text) <> ''));
	create index on item (id, xmlserialize(content x as text)) where xmlserialize(content x as text) > '';
	create policy own on item using (xmlserialize(content x as text) = '') with check (item.id > 0);
	create domain label as text default xmlserialize(content '<a/>' as text);
	create domain page as xml constraint titled check (xmlserialize(content value as text) <> '');
	create statistics spread on id, (xmlserialize(content x as text)) from item;
	create table sheet (id int, x xml) partition by range (id, xmlserialize(content x as text));
	create trigger changed before update on item for each row
		when (xmlserialize(content old.x as text) <> new.t) execute function suppress_redundant_updates_trigger();
	create view plain as select id from item;
	create view parents as select old.id from item old join item new on old.id = new.parent;
	create view serialized as select xmlserialize(content x as text) from item;
	create rule aliased as on delete to plain do instead update item as i set id = 0 where i.id = old.id;
	create function touch(n int) returns void begin atomic update item as i set id = n; end;`

func startSpelled(t *testing.T) (older, newer *pgtest.Server) {
	if pgtest.Oldest(t).Major > 15 || pgtest.Newest(t).Major < 17 {
		t.Skip("requires PostgreSQL 15, and 17 or later")
	}
	older = pgtest.Start(t, pgtest.Options{Name: "a"})
	newer = pgtest.Start(t, pgtest.Options{Name: "b", Version: pgtest.Newest(t)})
	if older.SQL("select count(*) from pg_config where setting like '%with-libxml%'") == "0" {
		t.Skip("requires support for XML")
	}
	older.SQL(spelledSQL)
	newer.SQL(spelledSQL)
	return older, newer
}

var onlySchema = Options{Databases: []Pair{ParsePair("postgres")}, SchemaOnly: true}

func TestSpellingsOfTwoVersionsAreEqual(t *testing.T) {
	older, newer := startSpelled(t)
	a, b := sideOf(t, older, ""), sideOf(t, newer, "")
	expect(t, a, b, onlySchema, Same)
	expect(t, b, a, onlySchema, Same)
	expect(t, sideOf(t, older, "user=clerk"), sideOf(t, newer, "user=clerk"), onlySchema, Same)
	if left := newer.SQL("select rolname from pg_roles where rolname ~ '^pgctl'"); left != "" {
		t.Errorf("the role %s is left", left)
	}

	newer.SQL(`set search_path = private;
		create or replace view parents as select old.id from item old join item new on new.id = old.parent;
		create or replace view serialized as select xmlserialize(content x as text indent) from item;
		create or replace rule aliased as on delete to plain do instead update item as i set id = 0 where i.id = i.id;
		create or replace function touch(n int) returns void begin atomic update item as i set parent = n; end;
		create or replace trigger changed before update on item for each row
			when (xmlserialize(content new.x as text) <> old.t) execute function suppress_redundant_updates_trigger();
		alter table item drop constraint filled,
			add constraint filled check (xmlserialize(content x as text) <> '') not valid`)
	expect(t, a, b, onlySchema, Different,
		"rule postgres/aliased on private.plain differs in its query",
		"trigger postgres/changed on private.item differs in its definition",
		"table constraint postgres/filled on private.item differs in its definition",
		"view postgres/private.parents differs in its query",
		"view postgres/private.serialized differs in its query",
		"function postgres/private.touch(integer) differs in its query")
}

// The older version judges what it can parse.
func TestStandbyCannotJudgeSpellings(t *testing.T) {
	older, newer := startSpelled(t)
	for _, s := range []*pgtest.Server{older, newer} {
		s.SQL(`drop domain private.label, private.page; drop table private.sheet; drop view private.serialized;
			alter table private.item drop t cascade, drop x cascade;
			create view serialized as select xmlserialize(content '' as text)`)
	}
	expect(t, sideOf(t, older, ""), sideOf(t, newer.StartStandby(), ""), onlySchema, Incomplete,
		"view postgres/public.serialized: the two versions print it differently")
}
