package logical

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// newProbeLink is like newMirror, with a database that belongs to pgtest.ProbeOwner.
func newProbeLink(t *testing.T, from, to model.PostgresVersion, schema string) *testLink {
	l := newLinkTo(t, from, to, "postgres", "")
	l.Mirror = true
	l.from.SQL("create role " + pgtest.ProbeOwner + " login; alter database app owner to " + pgtest.ProbeOwner)
	l.from.asOwner(schema)
	return l
}

func (s testServer) asOwner(script string) string {
	return s.SQL(script, "--username="+pgtest.ProbeOwner, "--dbname=app")
}

func (s testServer) asSuperuser(script string) string { return s.SQL(script, "--dbname=app") }

func (l *testLink) checkProbes() (onTo []string) {
	l.t.Helper()
	pgtest.CheckProbes(l.t, l.from.Log())
	return pgtest.CheckProbes(l.t, l.to.Log())
}

// wantConsents checks which consents are among some differences.
func (l *testLink) wantConsents(found []model.Difference, tables ...string) (names []string) {
	l.t.Helper()
	var got []string
	for _, d := range found {
		if d.Property == model.OwnersCode {
			got = append(got, strings.TrimPrefix(d.Object, "public."))
			names = append(names, d.Name())
		}
	}
	if slices.Sort(got); !slices.Equal(got, tables) {
		l.t.Fatalf("consent is needed for %q instead of %q: %+v", got, tables, found)
	}
	return names
}

func (l *testLink) followDDL() []model.Difference {
	l.t.Helper()
	report, err := l.run(l.t.Context(), Pass{Purpose: FollowDDL})
	l.must(err)
	return report.Differences
}

// probesToCopy has plain triggers, since a link refuses those that would fire twice. It adds what only a link meets.
const probesToCopy = pgtest.ProbeSchema + `
	alter table triggered enable trigger on_row, enable trigger on_commit, enable trigger on_truncate;
	create index on materialized (n) where n > who('plan');
	create table referring (id int primary key references planned); insert into referring values (1);
	create unlogged table carried (id int check (who('check') < id)); insert into carried values (1);
	create index on carried (id) where id > who('plan');
	alter default privileges grant select on tables to app; alter default privileges grant all on functions to app;`

var tablesWithCode = []string{"carried", "checked", "materialized", "parted", "planned", "typed"}

// The newest version copies, follows, applies and compares without consent.
func TestProbeSchema(t *testing.T) {
	newest := pgtest.NewestSince(t, appliesAsOwnerMajor)
	for name, version := range map[string]model.PostgresVersion{"oldest": pgtest.Oldest(t), "newest": newest} {
		t.Run(name, func(t *testing.T) {
			l := newProbeLink(t, version, newest, probesToCopy)
			l.copy(false)
			l.from.asOwner(pgtest.ProbeRows + `refresh materialized view materialized; insert into carried values (2);
				alter table checked add later watched[] default '{2}'; alter table parted detach partition parted_0;
				create table parted_1 partition of parted (primary key (id)) for values in (1);
				create or replace function takes(watched[] default '{2}') returns int language sql as 'select 2';
				create function more(watched[] default '{3}') returns int language sql as 'select 3';
				revoke all on function more from app; revoke all on parted_1 from app;
				alter table planned add check (who('check') < id)`)
			l.followDDL()
			l.from.asOwner(`create index on parted (id); create view on_parted as table parted;
				create trigger on_row before insert on parted for each row execute function noted('trigger');
				alter table parted add foreign key (id) references planned, add check (id > 0), enable row level security`)
			l.followDDL()
			l.from.asOwner("alter table parted add again int")
			l.Mirror = false // there is no way back
			l.wantNoDifferences("the DDL")

			_, err := l.cutOver(CutoverOptions{Fenced: true, Checksums: true}, func() {
				l.from.asOwner("insert into typed values (9, 1); delete from ruled; insert into carried values (3)")
			})
			l.must(err)
			if got := l.to.asOwner("select count(*) from typed, carried, materialized"); got != "18" {
				t.Errorf("the copy has %s combinations of rows", got)
			}

			if name == "newest" {
				l.reverse(func() {})
				l.from.asOwner("insert into typed values (10, 1); insert into checked values (10)")
				l.wantNoDifferences("the way back")
				l.copy(true)
			}

			called := l.checkProbes()
			for _, place := range []string{"check", "domain", "generated", "index", "partition", "plan"} {
				if !slices.Contains(called, place) {
					t.Errorf("the copy has not called %s, but only %v", place, called)
				}
			}
		})
	}
}

// The oldest version takes a copy, but applies nothing to tables with code until it has consent.
func TestOldSubscriberWaitsForConsent(t *testing.T) {
	l := newProbeLink(t, pgtest.Oldest(t), pgtest.Oldest(t), probesToCopy+`create domain positive int check (value > 0);
		create table plain (id serial primary key, p positive[], at timestamptz default now() check (at <= now()),
			t varchar(9) check (t in ('a', 'b')), g int generated always as (id * 2) stored);
		create index on plain (lower(t)) where id > 0;
		create table builtin (id int primary key check (pg_backend_pid() > 0));
		create table filled (id int primary key, n int default who('default'));
		create type wrapper as (w watched[]); create table wrapped (id int primary key, w wrapper)`)
	inspection, err := Inspect(t.Context(), l.From, nil)
	l.must(err)
	l.wantConsents(inspection.Consents(appliesAsOwnerMajor))
	names := l.wantConsents(inspection.Consents(appliesAsOwnerMajor-1),
		"builtin", "carried", "checked", "filled", "materialized", "parted", "planned", "typed", "wrapped")

	_, err = l.tryCopy(false, func(Progress) {})
	l.must(err)
	l.from.asOwner(pgtest.ProbeRows)
	l.Accepted = names[1:]
	err = l.Subscribe(t.Context())
	if model.CodeOf(err) != model.CodeRefused || !strings.Contains(err.Error(), names[0]) {
		t.Fatalf("got %v", err)
	}
	if l.to.asSuperuser("select subenabled from pg_subscription") != "f" {
		t.Error("the subscription runs")
	}
	l.checkProbes()

	l.Accepted = names
	l.follow()
	l.from.asOwner(`create table later (id int primary key check (who('later') = 0)); insert into later values (1);
		create unique index on plain ((id + who('later'))); insert into plain default values`)
	names = l.wantConsents(l.followDDL(), "later", "plain")
	l.from.asOwner("insert into later values (2); insert into plain default values")
	l.wantConsents(l.rehearse().Differences, "later", "plain")
	if l.to.asOwner("select count(*) from plain") != "2" || strings.Contains(l.to.Log(), "later as postgres") {
		t.Error("the other rows must arrive, without the new code")
	}

	l.Accepted = append(l.Accepted, names...)
	l.wantNoDifferences("the consent")
}

// Forced row security hides no row, and does not take the confinement from other tables unless they have consent.
func TestForcedPolicyWaitsForConsent(t *testing.T) {
	l := newProbeLink(t, pgtest.Oldest(t), pgtest.NewestSince(t, appliesAsOwnerMajor), probesToCopy)
	l.copy(false)
	l.from.asOwner(pgtest.ProbePolicy)
	names := l.wantConsents(l.followDDL(), tablesWithCode...)

	l.from.asOwner(pgtest.ProbeRows + "insert into guarded values (3)")
	for _, d := range l.rehearse().Differences {
		if d.Property == model.Rows {
			t.Errorf("%+v", d)
		}
	}
	if _, err := l.cutOver(CutoverOptions{Fenced: true}, func() {}); !strings.Contains(fmt.Sprint(err), names[0]) {
		t.Errorf("got %v", err)
	}
	l.checkProbes()

	l.Accepted = names
	l.wantNoDifferences("the consent")
	l.from.asOwner("insert into guarded values (4)")
	l.wantNoDifferences("a further row")
	if got := l.to.asSuperuser("select count(*) from guarded"); got != "4" {
		t.Errorf("the copy has %s rows", got)
	}
}

// A cutover names what the way back needs, also if that has appeared at the last moment.
func TestWayBackWaitsForConsent(t *testing.T) {
	testscope.RareCase(t)
	newest := pgtest.NewestSince(t, appliesAsOwnerMajor)
	l := newProbeLink(t, pgtest.Oldest(t), newest, "create table plain (id int primary key)")
	l.copy(false)
	_, err := l.cutOver(CutoverOptions{Fenced: true}, func() { l.from.asOwner(probesToCopy) })
	if !strings.Contains(fmt.Sprint(err), "on the way back") {
		t.Fatalf("got %v", err)
	}
	l.Accepted = l.wantConsents(l.rehearse().Differences, tablesWithCode...)
	l.checkProbes()

	l.reverse(func() {})
	l.from.asOwner(pgtest.ProbeRows)
	l.wantNoDifferences("the way back")
}

// The role of a managed service is a member of the owners. Tables of different owners can form a tree.
func TestProbesOfOtherOwners(t *testing.T) {
	testscope.RareCase(t)
	l := newProbeLink(t, pgtest.Oldest(t), pgtest.NewestSince(t, appliesAsOwnerMajor), probesToCopy)
	l.Mirror = false
	l.from.asSuperuser("grant " + pgtest.ProbeOwner + ` to app; revoke temp on database app from public;
		grant temp on database app to app; create schema closed; grant usage on schema closed to app;
		alter table planned set schema closed; alter table parted_0 owner to postgres`)
	l.copy(false)
	l.wantNoDifferences("the copy")

	l.from.asSuperuser("alter table parted_0 owner to " + pgtest.ProbeOwner)
	l.must(Release(t.Context(), l.From, model.LinkPrefix, ""))
	l.From = l.from.server("app")
	l.Feed = l.From
	l.to.SQL("alter role " + pgtest.ProbeOwner + " password 'of the manifest'") // such a role cannot read passwords
	l.copy(false)
	l.wantNoDifferences("the copy without a superuser")
	l.checkProbes()
}

// The script of an extension that is not trusted could call any function in its schema.
func TestExtensionWaitsForConsent(t *testing.T) {
	testscope.RareCase(t)
	l := newProbeLink(t, pgtest.Newest(t), pgtest.Newest(t), "create function own() returns int return 1")
	l.copy(false)
	l.from.asSuperuser("create extension pageinspect; create extension citext")
	l.Accepted = l.wantConsents(l.followDDL(), "pageinspect")
	l.wantNoDifferences("the consent")
}
