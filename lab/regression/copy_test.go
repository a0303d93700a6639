// Package regression takes the database that PostgreSQL's own regression tests leave through logical copies,
// restores and comparisons. pg_dump and hashes of the tables judge the results.
package regression

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/compare"
	"github.com/pgctl/pgctl/postgres/logical"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/source"
)

const database = pgtest.RegressionDatabase

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func options(t *testing.T, name string, major int) pgtest.Options {
	return pgtest.Options{
		Version: pgtest.ForRegression(t, major), Name: name, TCP: true,
		Settings: []string{"wal_level=logical", "wal_retrieve_retry_interval=100ms", "autovacuum=off"},
	}
}

func sql(s *pgtest.Server, script string) string { return s.SQL(script, "--dbname="+database) }

func serverOf(s *pgtest.Server) logical.Server {
	return logical.Server{
		Addresses: []model.Address{{Host: "127.0.0.1", Port: s.Port}},
		Login:     source.Login{User: "postgres", Password: "unused", SSLMode: "disable"},
	}
}

// story is one logical copy of the database.
type story struct {
	logical.Link
	t        *testing.T
	from, to *pgtest.Server
	tools    logical.Tools
	lost     []string // the names of the differences that are expected
}

func newStory(t *testing.T, from, to int) *story {
	testscope.RareCase(t)
	s := &story{t: t, from: pgtest.StartRegression(t, from, options(t, "from", from))}
	s.to = pgtest.Start(t, options(t, "to", to))
	s.tools = logical.Tools{Jobs: 2, Dir: t.TempDir(), Installed: []model.PostgresVersion{s.to.Version}}
	s.Link = logical.Link{
		Name: model.LinkPrefix + "1", From: serverOf(s.from), Feed: serverOf(s.from), To: serverOf(s.to),
		Databases: []string{database}, AllDatabases: true,
	}
	return s
}

func (s *story) inspect() logical.Inspection {
	found, err := logical.Inspect(s.t.Context(), s.From, nil)
	must(s.t, err)
	return found
}

func (s *story) wantNamed(text string, names ...string) {
	s.t.Helper()
	for _, name := range names {
		if !strings.Contains(text, name) {
			s.t.Errorf("%s is not named in: %s", name, text)
		}
	}
}

// followPlan removes the only obstacle.
func (s *story) followPlan() {
	plan := s.inspect()
	s.wantNamed(fmt.Sprint(plan.Obstacles), "aft_row on public.trigger_parted_p2_2")
	s.wantNamed(fmt.Sprint(plan.Warnings), "$libdir/regress.so", "tab_core_types.xid8")

	sql(s.from, "alter table trigger_parted_p2_2 enable trigger aft_row")
	plan = s.inspect()
	if len(plan.Obstacles)+len(plan.Losses)+len(plan.Consents(s.from.Version.Major)) > 0 {
		s.t.Fatalf("%+v", plan)
	}
}

func (s *story) release(except string) {
	must(s.t, logical.Release(s.t.Context(), s.To, model.LinkPrefix, except))
	must(s.t, logical.Release(s.t.Context(), s.From, model.LinkPrefix, except))
}

func (s *story) copy() error {
	s.release("")
	_, _, err := s.InitialSync(s.t.Context(), logical.InitialSyncOptions{Tools: s.tools}, func(logical.Progress) {})
	return err
}

// churnSQL repeats a row of each table that allows it, and prints how many do.
const churnSQL = `set session_replication_role = replica; set client_min_messages = error;
	create function pg_temp.repeat_row(t regclass) returns int language plpgsql as $$
	declare
		added int;
	begin
		execute format('insert into %s select * from only %1$s limit 1', t);
		get diagnostics added = row_count;
		return added;
	exception when others then
		return 0;
	end $$;
	select sum(pg_temp.repeat_row(oid)) from pg_class where oid >= 16384 and relkind = 'r'`

// cutOver subscribes, changes rows, and cuts over. reverse may be nil.
func (s *story) cutOver(reverse *logical.Link) {
	t := s.t
	must(t, s.Subscribe(t.Context()))
	if changed, _ := strconv.Atoi(sql(s.from, churnSQL)); changed < 100 {
		t.Errorf("only %d tables have changed", changed)
	}

	run := func(ctx context.Context, pass logical.Pass) (logical.Report, error) {
		report, err := s.Run(ctx, s.tools, pass, func(string) {})
		must(t, err)
		s.wantLost("the cutover", report.Differences)
		return report, nil
	}
	o := logical.CutoverOptions{Fenced: true, Accept: s.lost, Reverse: reverse}
	cutover, err := s.PrepareCutover(t.Context(), o, run)
	must(t, err)
	defer cutover.Close()
	_, err = cutover.Finish(t.Context())
	must(t, err)
}

func (s *story) wantLost(finder string, found []model.Difference) {
	s.t.Helper()
	var names, lines []string
	for _, d := range found {
		names = append(names, d.Name())
		lines = append(lines, d.Describe("the source", "the copy"))
	}
	if !slices.Equal(names, s.lost) {
		s.t.Errorf("%s finds\n%s\ninstead of %q", finder, strings.Join(lines, "\n"), s.lost)
	}
}

func (s *story) compare() []model.Difference {
	var sides [2]compare.Side
	for n, server := range []*pgtest.Server{s.from, s.to} {
		var err error
		sides[n], err = compare.ParseSide(server.DSN())
		must(s.t, err)
	}

	o := compare.Options{Databases: []compare.Pair{{database, database}}, Progress: func(string) {}}
	report, err := compare.Servers(s.t.Context(), sides[0], sides[1], o)
	must(s.t, err)
	return report.Differences
}

// judge wants the copy to be equal but for the given entries of a dump, and the comparison to agree.
func (s *story) judge(missing ...string) {
	t := s.t
	s.release("")
	rows := contents(s.from)
	if unlike := rows.unlike(contents(s.to)); len(unlike) > 0 {
		t.Errorf("the contents differ: %q", unlike)
	}

	version := s.tools.Installed[0]
	want := definitions(t, s.from, version)
	got := definitions(t, s.to, version)
	restored := restoredDefinitions(t, s.from, version)
	for _, name := range want.unlike(got) {
		if (got[name] == "" || got[name] != restored[name]) && !slices.Contains(missing, name) {
			t.Errorf("%s is\n%s\ninstead of\n%s", name, got[name], want[name])
		}
	}
	if len(rows) < 400 || len(want) < 1500 {
		t.Error("the judges have missed most of the database")
	}
	t.Logf("judged %d definitions and %d contents", len(want), len(rows))

	s.wantLost("the comparison", s.compare())
}

func TestImport(t *testing.T) {
	for _, major := range pgtest.RegressionMajors() {
		t.Run(fmt.Sprint(major), func(t *testing.T) {
			s := newStory(t, major, major)
			s.followPlan()
			must(t, s.copy())
			s.cutOver(nil)
			s.judge()
		})
	}
}

func TestOnlineUpgrade(t *testing.T) {
	s := newStory(t, 15, 18)
	s.Mirror = true
	s.Databases = []string{"postgres", database}
	s.followPlan()
	s.wantNamed(fmt.Sprint(s.inspect().Warnings), "public.gtest_normal_child, public.gtest_normal_child2",
		"get_columns_length", "set_ttdummy", " ttdummy")

	// From 16 on, a child cannot generate a column that its parent stores.
	err := s.copy()
	if model.CodeOf(err) != model.CodeRefused {
		t.Fatalf("the copy is not refused: %v", err)
	}
	s.wantNamed(err.Error(), "public.gtest_normal_child:", "public.gtest_normal_child2:")
	sql(s.from, "drop table gtest_normal_child, gtest_normal_child2")
	must(t, s.copy())

	// The library of 18 lacks these.
	s.lost = []string{
		"regression/public.get_columns_length(oid[])", "regression/public.set_ttdummy(integer)",
		"regression/public.ttdummy()",
	}
	back := s.Link
	back.Name += "1"
	back.From = s.To
	back.Feed = s.To
	back.To = s.From
	s.cutOver(&back)
	s.judge(`function public.get_columns_length("oid"[])`, "function public.set_ttdummy(integer)",
		"function public.ttdummy()")
}
