package logical

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// newMirror is like newLink for an online upgrade. Its schema is created by a superuser.
func newMirror(t *testing.T, version model.PostgresVersion, schema string) *testLink {
	l := newLink(t, version, "postgres", "")
	l.Mirror = true
	l.from.as("postgres", "alter role app superuser; create role reader")
	l.from.as("app", schema)
	return l
}

var incidental = regexp.MustCompile(`(?m)^(--|\\|.*pgctl_link_).*|CONSTRAINT \w+_not_null\d* `)

// wantSame compares the two sides of one version without package compare.
func (l *testLink) wantSame(after string) {
	l.t.Helper()
	read := func(s testServer) []string {
		schema := incidental.ReplaceAllString(s.Run("pg_dump", "--schema-only", "--no-subscriptions", "app"), "")
		rows := s.as("app", `select format('select %L, t::text from only %1$s t order by 2', oid::regclass) from pg_class
			where oid >= 16384 and relkind = 'r' order by 1 \gexec`)
		return strings.FieldsFunc(schema+"\n"+rows, func(r rune) bool { return r == '\n' })
	}

	want, got := read(l.from), read(l.to)
	for len(want) > 0 && len(got) > 0 && want[0] == got[0] {
		want, got = want[1:], got[1:]
	}
	if len(want)+len(got) > 0 {
		l.t.Fatalf("after %s, the copy has\n%.300q\ninstead of\n%.300q", after, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func (l *testLink) wantNoDifferences(after string) {
	l.t.Helper()
	if report := l.rehearse(); len(report.Differences) > 0 {
		l.t.Fatalf("after %s: %+v\n%v", after, report.Differences, report.Notes)
	}
}

const changingSchema = `create type mood as enum ('calm'); create extension tcn;
	create function one() returns int set search_path = public return 1;
	create table steady (id serial primary key, m mood, n int default one() unique);
	create table item (id serial primary key, name text, old int, steady int references steady);
	create view named as select name from item; grant select on named to reader;
	create table line (id int primary key, item int references item) partition by range (id); create index on line (item);
	create table line_1 partition of line for values from (0) to (10); create table line_rest partition of line default;
	insert into steady default values; insert into item values (default, 'a'); insert into line values (1, 1), (25, 1);`

// Each step is followed, and none costs the table steady.
func TestDDLIsFollowed(t *testing.T) {
	l := newMirror(t, pgtest.Newest(t), changingSchema)
	l.copy(false)
	const file = "select pg_relation_filenode('steady')"
	steady := l.to.as("app", file)

	for _, sql := range []string{
		`create table line_2 partition of line for values from (10) to (20); update line set id = 11 where id = 1;
			create table line_3 (id int constraint odd primary key, item int);
			with moved as (delete from line where id = 25 returning *) insert into line_3 table moved;
			alter table line attach partition line_3 for values from (20) to (30)`,
		`insert into line values (2, 1), (12, 1), (22, 1); alter table line detach partition line_2; drop table line_1`,
		`begin; update item set old = 1; alter table item add passing text; update item set passing = 'b';
			alter table item drop old; alter table item rename passing to old; commit`,
		`create schema passing; alter table line_2 set schema passing; insert into passing.line_2 values (13);
			alter table passing.line_2 set schema public; drop schema passing`,
		`alter table item alter old type text using 'rewritten';
			alter table line_2 owner to reader, enable row level security, force row level security`,
		`insert into line_2 values (15); create index on line_2 (id, item)`,
		`alter type mood add value 'glad' before 'calm'; alter table steady drop constraint steady_n_key;
			insert into steady (m) values ('glad'); create or replace function one() returns int return 2;
			alter sequence steady_id_seq increment 5; create index on steady (m); comment on table steady is 'version 7';
			revoke select on named from reader; grant insert on steady to reader;
			create role late; alter view named owner to late`,
		`comment on table steady is null; drop view named; create table queue (id serial primary key);
			alter extension tcn add table queue; alter extension tcn add sequence queue_id_seq; insert into queue values (1);
			create table spare (id int not null unique); insert into spare values (1)`,
		fmt.Sprintf(`update spare set id = 2; update queue set id = 2; alter publication %s drop table line_2;
			insert into line_2 values (14); alter publication %[1]s add table line_2`, l.publication(allChanges)),
		`alter extension tcn drop table queue; alter extension tcn drop sequence queue_id_seq; drop table queue, line;
			drop table line_2; create table line_2 (id int primary key, item int)`,
	} {
		l.from.as("app", sql)
		_, err := l.run(t.Context(), Pass{Purpose: FollowDDL})
		l.must(err)
		l.wantSame(sql)
		l.await(func(s Status) bool { return !s.Altered && s.Stalled == "" })
	}

	l.wantNoDifferences("all steps")
	if l.to.as("app", file) != steady {
		t.Error("a table without DDL was copied again")
	}
}

func TestDDLDuringCopyAndCutover(t *testing.T) {
	testscope.RareCase(t)
	l := newMirror(t, pgtest.Oldest(t), changingSchema+"create table a (id int primary key); create table b (like a)")
	steps := map[string]string{
		"to create the slot": `create table line_2 partition of line for values from (10) to (20);
			insert into line values (11)`,
		"copying the schema": "insert into a values (1); drop table a; alter table item add w int; update item set w = 1",
		"copying the tables": "insert into b values (1); alter table b rename to c; insert into c values (2)",
	}
	_, err := l.tryCopy(false, func(p Progress) {
		for step, sql := range steps {
			if strings.Contains(p.Step, step) {
				l.from.as("app", sql)
				delete(steps, step)
			}
		}
	})
	l.must(err)
	l.wantNoDifferences("the copy")

	l.turn("create table line_4 partition of line for values from (40) to (50); insert into line values (41, 1)")
	l.turn("update line set item = null; drop table line_2; alter table item add x int; update item set x = 1")
	l.turn("update item set x = 2")
}

// No change is lost or applied twice when a table is copied or compared under load.
func TestBusyTableIsCopiedAndCompared(t *testing.T) {
	testscope.RareCase(t)
	l := newMirror(t, pgtest.Newest(t), `create table log (n serial); create table stop ();
		create table counter (id int primary key, n int); insert into counter values (1, 0)`)
	l.copy(false)

	var writers sync.WaitGroup
	for range 3 {
		writers.Go(func() {
			l.from.as("app", `do $$ begin while not exists (table stop) loop
				insert into log default values; perform pg_sleep(0.002); update counter set n = n + 1; commit; end loop; end $$`)
		})
	}
	stop := sync.OnceFunc(func() {
		l.from.as("app", "insert into stop default values")
		writers.Wait()
	})
	defer stop()

	for n := range 3 {
		l.from.as("app", fmt.Sprintf("alter table log add c%d int; alter table counter add c%[1]d int", n))
		l.wantNoDifferences("a new column")
	}
	stop()
	l.wantNoDifferences("the last write")
	l.wantSame("the last write")
}

// What a dump or a publication leaves out arrives too.
func TestEverythingIsCarried(t *testing.T) {
	l := newMirror(t, pgtest.Oldest(t), `begin; create extension citext; create table queue (id serial primary key, v int);
			alter extension citext add table queue; alter extension citext add sequence queue_id_seq; commit;
		insert into queue (v) select generate_series(1, 3); create index own on queue (v); grant select on queue to reader;
		create function echo(json json) returns json language sql as 'select $1';
		create table system_user (id int primary key, system_user text); insert into system_user values (1, 'a');
		create materialized view totals as select id, system_user, clock_timestamp() from system_user group by id;
		create unique index on totals (id); grant select on totals to reader;
		create table equal (n numeric); alter table equal replica identity full; insert into equal values (1.0), (1.00);
		create table spare (id int not null unique, v int); insert into spare values (1, 1);
		select lo_from_bytea(n, convert_to(repeat('x', (n - 1) * 524288), 'UTF8')) from generate_series(1, 3) n`)
	l.copy(false)
	l.wantNoDifferences("the copy")

	const read = `select oid, lomacl, md5(lo_get(oid)) from pg_largeobject_metadata order by 1;
		select has_table_privilege('reader', 'totals', 'select'), has_table_privilege('reader', 'queue', 'select'),
			'own'::regclass, echo('1'); set enable_seqscan = off; select count(*) from totals where id = 1`
	for _, last := range []string{
		"delete from equal where n::text = '1.00'; select lo_unlink(2), lo_put(3, 600000, 'y')",
		"select lo_create(4); grant select on large object 3 to reader",
	} {
		l.turn(last + "; refresh materialized view totals; insert into queue default values; update spare set v = v + 1")
		if want, got := l.to.as("app", read), l.from.as("app", read); got != want {
			t.Errorf("the copy has\n%s\ninstead of\n%s", got, want)
		}
	}

	l.from.as("app", "delete from spare")
	if slices.ContainsFunc(l.rehearse().Causes, func(c model.PauseCause) bool { return c.Name == "app/public.spare" }) {
		t.Error("a table with a unique index adds to the pause")
	}
	for _, s := range []testServer{l.to, l.from} {
		l.must(Release(t.Context(), s.server("postgres"), model.LinkPrefix, ""))
		if left := s.as("app", "table pg_publication; select relname from pg_class where relreplident = 'i'"); left != "" {
			t.Errorf("the link has left %s", left)
		}
	}
}

// What someone else has put on the subscriber is not overwritten.
func TestDifferencesAreAcceptedByName(t *testing.T) {
	testscope.RareCase(t)
	l := newMirror(t, pgtest.Oldest(t), "create table parent (a int); insert into parent values (2)")
	l.copy(false)
	l.to.as("app", "create table own (id int primary key); insert into own values (1); create view extra as select")
	l.from.as("app", `create table own (id int primary key);
		create trigger twice before update on parent for each row execute function suppress_redundant_updates_trigger();
		alter table parent enable always trigger twice; \c template1
		create extension citext`)

	options := CutoverOptions{Fenced: true}
	for _, name := range []string{
		"app/public.extra", "app/twice on public.parent", "app/public.own", "app/public.own:rows", "template1",
	} {
		if _, err := l.cutOver(options, func() {}); !strings.Contains(fmt.Sprint(err), name) {
			t.Fatalf("with %v: %v", options.Accept, err)
		}
		options.Accept = append(options.Accept, name)
	}
	_, err := l.cutOver(options, func() {})
	l.must(err)
	if got := l.to.as("app", "select a, id from parent, own"); got != "2|1" {
		t.Errorf("the copy has %s", got)
	}
}

func TestBaseTypeAndInheritedColumns(t *testing.T) {
	l := newMirror(t, pgtest.Oldest(t), pgtest.BaseType+pgtest.LateColumns)
	l.copy(false)
	l.from.as("app", "alter table event add later int default 7")

	_, err := l.cutOver(CutoverOptions{Fenced: true}, func() {})
	l.must(err)
	const query = "alter table event drop later; table login; table audited; table coded"
	if got, want := l.to.as("app", query), l.from.as("app", query); got != want {
		t.Errorf("the copy has %s instead of %s", got, want)
	}
}

func FuzzParseRelation(f *testing.F) {
	f.Add([]byte("R\x00\x00\x40\x00public\x00t\x00d\x00\x01\x01id\x00\x00\x00\x00\x17\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, message []byte) {
		if r, ok := parseRelation(message); ok && len(r.columns) > len(message) {
			t.Errorf("%d columns", len(r.columns))
		}
	})
}

// The search path of a copy and of the apply worker is empty, as it is for pg_restore.
func TestCheckThatNeedsASearchPathIsNamed(t *testing.T) {
	testscope.RareCase(t)
	l := newMirror(t, pgtest.Oldest(t), `create function yes() returns bool return true;
		create function valid() returns bool language plpgsql as 'begin return yes(); end';
		create table checked (id int primary key check (valid())); insert into checked values (1)`)
	if _, err := l.tryCopy(false, func(Progress) {}); !strings.Contains(fmt.Sprint(err), "table public.checked") {
		t.Errorf("got %v", err)
	}
}

func TestUpdatesThatWouldFailAreNamed(t *testing.T) {
	testscope.RareCase(t)
	l := newMirror(t, pgtest.Oldest(t), `create table item (n int primary key, g int generated always as (n) stored);
		alter table item replica identity full; create publication feed for table item`)
	l.copy(false)

	fails := l.to.Command("psql", "-Xc", "update item set n = 1", "app").Run() != nil
	if found := l.rehearse().Differences; strings.Contains(fmt.Sprint(found), "public.item") != fails {
		t.Errorf("UPDATE fails: %t, but the rehearsal finds %v", fails, found)
	}
}

// An application's DDL does not wait for a pass that is reading the table, however long that takes.
func TestPassYieldsToDDL(t *testing.T) {
	testscope.RareCase(t)
	l := newMirror(t, pgtest.Newest(t), "")
	l.copy(false)
	gate, err := l.To.dial(t.Context(), "app", migration())
	l.must(err)
	defer gate.close()

	for n, isHeldUntilTheEnd := range []bool{false, true} {
		l.must(gate.exec(t.Context(), "select pg_advisory_lock(1)"))
		l.from.as("app", fmt.Sprintf(`create table t%d (id int primary key check (pg_advisory_xact_lock(1)::text = ''));
			insert into t%[1]d values (1)`, n))
		var pass, application errgroup.Group
		pass.Go(func() error {
			_, err := l.run(t.Context(), Pass{Purpose: FollowDDL})
			return err
		})
		awaitLockWait(t, l.to)

		application.Go(l.from.Command("psql", "-Xc", fmt.Sprintf(
			"set lock_timeout = '30s'; truncate t%d; insert into t%[1]d values (2)", n), "app").Run)
		if isHeldUntilTheEnd {
			l.must(application.Wait())
		}
		l.must(gate.exec(t.Context(), "select pg_advisory_unlock(1)"))
		l.must(errors.Join(application.Wait(), pass.Wait()))
		l.wantNoDifferences("a truncation")
		l.wantSame("a truncation")
	}
}

func awaitLockWait(t *testing.T, s testServer) {
	t.Helper()
	eventually.NoError(t, "a session waits for a lock", func() error {
		if s.SQL("select pid from pg_locks where not granted") == "" {
			return errors.New("none does")
		}
		return nil
	})
}

// The refresh of the subscription waits for DDL that waits for the pass.
func TestRefreshDoesNotDeadlockWithDDL(t *testing.T) {
	testscope.RareCase(t)
	l := newMirror(t, pgtest.Newest(t), "create table old (id int primary key)")
	l.copy(false)
	l.from.as("app", "create table fresh (id int primary key); insert into fresh values (1)")
	app, err := l.From.Login.Connect(t.Context(), l.From.Addresses[0], "app")
	l.must(err)

	var pass errgroup.Group
	locked := make(chan error, 1)
	lock := sync.OnceFunc(func() { locked <- app.PgConn().Exec(t.Context(), "begin; truncate public.old").Close() })
	pass.Go(func() error {
		_, err := l.Run(t.Context(), l.tools, Pass{Purpose: FollowDDL}, func(string) { lock() })
		return err
	})
	l.must(<-locked)
	awaitLockWait(t, l.from)

	_, err = app.Exec(t.Context(), "truncate public.fresh; insert into public.fresh values (2); commit")
	l.must(errors.Join(err, pass.Wait()))
	l.wantNoDifferences("the deadlock")
	l.wantSame("the deadlock")
}
