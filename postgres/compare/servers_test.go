package compare

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func sideOf(t *testing.T, s *pgtest.Server, more string) Side {
	t.Helper()
	side, err := ParseSide(fmt.Sprintf("host=%s port=%d user=postgres %s", s.Dir, s.Port, more))
	must(t, err)
	return side
}

// expect compares two sides, and wants one line for each difference that begins as given.
func expect(t *testing.T, a, b Side, o Options, verdict Verdict, want ...string) {
	t.Helper()
	o.Progress = func(string) {}
	report, err := Servers(t.Context(), a, b, o)
	must(t, err)

	var lines []string
	matches := report.Verdict == verdict && len(report.Differences) == len(want)
	for n, d := range report.Differences {
		lines = append(lines, d.Describe("A", "B"))
		matches = matches && strings.HasPrefix(lines[n], want[n])
	}
	if !matches {
		t.Errorf("got %s:\n%s\nwant %s:\n%s", report.Verdict, strings.Join(lines, "\n"), verdict, strings.Join(want, "\n"))
	}
}

const shopSQL = `create role clerk login; create database "Shop"; \c Shop
	create table item (id serial); insert into item default values; select lo_from_bytea(7, 'x');
	create table note as select 1 n; grant select on note to clerk; alter table note enable row level security;`

func TestServers(t *testing.T) {
	older := pgtest.Start(t, pgtest.Options{Name: "a"})
	newer := pgtest.Start(t, pgtest.Options{Name: "b", Version: pgtest.Newest(t)})
	older.SQL(shopSQL)
	newer.SQL(shopSQL)
	a := sideOf(t, older, "")
	b := sideOf(t, newer, "")
	expect(t, a, b, Options{}, Same)

	expect(t, a, sideOf(t, newer, "user=clerk"), Options{}, Incomplete,
		"setting *: cannot be read on B",
		"role *: cannot be read on B",
		"table Shop/public.item: cannot be read on B: permission denied",
		"table Shop/public.note: cannot be read on B: query would be affected by row-level security",
		"sequence Shop/public.item_id_seq: cannot be read on B",
		"large object Shop/*: cannot be read on B")

	newer.SQL(`create database twin template "Shop"; \c Shop
		insert into item default values; select lo_put(7, 0, 'y'), lo_create(8)`)
	expect(t, a, b, Options{}, Different,
		"database twin exists only on B",
		"table Shop/public.item differs in its rows",
		"sequence Shop/public.item_id_seq differs in its value: 1 on A, 2 on B",
		"large object Shop/7 differs",
		"large object Shop/8 exists only on B")
	expect(t, a, b, Options{Databases: []Pair{ParsePair("Shop")}, SchemaOnly: true}, Same)
	expect(t, a, b, Options{Databases: []Pair{ParsePair("Shop=twin")}}, Same)
	expect(t, a, b, Options{Databases: []Pair{ParsePair("twin")}}, Incomplete, "database twin: cannot be read on A")

	newer.SQL("alter database twin owner to clerk")
	expect(t, sideOf(t, older, "dbname=Shop"), sideOf(t, newer, "dbname=twin"), Options{}, Different,
		`database "Shop" differs in its owner`)
}

func TestServerSettings(t *testing.T) {
	older := pgtest.Start(t, pgtest.Options{Name: "a", Settings: []string{
		"shared_preload_libraries=auto_explain", "auto_explain.log_analyze=on", "standard_conforming_strings=off",
		"timezone=Etc/UTC", "work_mem=5MB", "max_wal_senders=3",
	}})
	newer := pgtest.Start(t, pgtest.Options{Name: "b", Version: pgtest.Newest(t), Settings: []string{"timezone=UTC"}})
	const hiding = "alter role postgres set statement_timeout = 0;"
	older.SQL(hiding + `alter system set statement_timeout = 60000;
		set app.signing_key = ''; alter system set app.signing_key = 'sesame'`)
	newer.SQL(hiding)

	expect(t, sideOf(t, older, ""), sideOf(t, newer, ""), Options{}, Different,
		"preloaded library auto_explain is missing on B",
		"setting app.signing_key differs in its value: (hidden) on A, none on B",
		"setting standard_conforming_strings differs in its value: off on A, on on B",
		"setting statement_timeout differs in its value: 1min on A, 0 on B",
		"setting work_mem differs in its value: 5MB on A, 4MB on B")
}

func TestClassesOfTranslatedCategories(t *testing.T) {
	rows := []settingRow{
		{Name: "search_path", Category: "Anweisungen"},
		{Name: "xmloption", Category: "Anweisungen"},
		{Name: "vacuum_freeze_min_age", Category: "Anweisungen"},
		{Name: "port", Category: "Verbindungen"},
		{Name: "bonjour", Category: "Verbindungen"},
		{Name: "work_mem", Category: "Speicher"},
	}
	all := newSettings(rows, []fileRow{{Name: "App.Tenant"}, {Name: "pgctl.fence"}})

	for name, want := range map[string]Class{
		"xmloption": Behavior, "app.tenant": Behavior,
		"vacuum_freeze_min_age": Tuning, "work_mem": Tuning,
		"bonjour": Local, "pgctl.fence": Local,
	} {
		if got := all[name].Class; got != want {
			t.Errorf("%s has class %d, want %d", name, got, want)
		}
	}
}

func TestInterruptionCancelsTheStatements(t *testing.T) {
	s := pgtest.Start(t, pgtest.Options{Name: "a"})
	s.SQL("create table item ()")
	locker := connect(t, s)
	defer locker.Close(t.Context())
	_, err := locker.Exec(t.Context(), "begin; lock public.item")
	must(t, err)

	ctx, interrupt := context.WithCancel(t.Context())
	side := sideOf(t, s, "")
	result := make(chan error, 1)
	go func() {
		_, err := Servers(ctx, side, side, Options{Progress: func(string) {}})
		result <- err
	}()

	eventually.True(t, "both sessions wait", func() bool {
		return s.SQL("select count(*) from pg_locks where not granted") == "2"
	})
	interrupt()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	eventually.True(t, "both statements are canceled", func() bool {
		return strings.Count(s.Log(), "canceling statement due to user request") == 2
	})
}
