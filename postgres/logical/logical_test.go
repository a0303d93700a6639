package logical

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/postgres/source"
)

const password = "a secret's \\ word"

// testServer is a PostgreSQL with the superuser postgres.
type testServer struct{ *pgtest.Server }

// as runs a script as a role, in the database of the same name.
func (s testServer) as(role, script string) string {
	return s.SQL(script, "--username="+role, "--dbname="+role)
}

func (s testServer) server(role string) Server {
	return Server{
		[]model.Address{{Host: "127.0.0.1", Port: s.Port}}, source.Login{User: role, Password: password, SSLMode: "disable"},
	}
}

func startServer(t *testing.T, name string, version model.PostgresVersion) testServer {
	s := pgtest.Start(t, pgtest.Options{
		Version: version, Name: name, TCP: true, InitDB: []string{"--auth-host=md5"},
		Settings: []string{
			"log_statement=ddl", "wal_level=logical", "max_prepared_transactions=1", "wal_retrieve_retry_interval=100ms",
			"shared_buffers=16MB",
		},
	})
	t.Cleanup(func() {
		if strings.Contains(s.Log(), "a secret") {
			t.Error("the log has a password")
		}
	})
	s.SQL("set log_statement = none; alter role postgres password " + session.Literal(password))
	return testServer{s}
}

// testLink has the database app, whose owner app can replicate and is no superuser.
type testLink struct {
	Link
	t        *testing.T
	from, to testServer
	baseline Baseline
	tools    Tools
}

func newLink(t *testing.T, version model.PostgresVersion, role, schema string) *testLink {
	return newLinkTo(t, version, pgtest.Newest(t), role, schema)
}

func newLinkTo(t *testing.T, from, to model.PostgresVersion, role, schema string) *testLink {
	t.Parallel()
	l := &testLink{t: t, from: startServer(t, "from", from), to: startServer(t, "to", to)}
	l.from.as("postgres", "set log_statement = none; create role app login replication password "+
		session.Literal(password)+
		"; create database app owner app;")
	l.from.as("app", schema)
	l.Link = Link{
		Name: model.LinkPrefix + "1", From: l.from.server(role), Feed: l.from.server(role), To: l.to.server("postgres"),
		Databases: []string{"app"}, AllDatabases: true,
	}
	l.tools = Tools{Jobs: 2, Dir: t.TempDir(), Installed: []model.PostgresVersion{pgtest.Newest(t), to}}
	return l
}

func (l *testLink) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *testLink) tryCopy(keepSchema bool, report func(Progress)) (notes []string, err error) {
	for _, s := range []Server{l.To, l.From} {
		l.must(Release(l.t.Context(), s, model.LinkPrefix, ""))
	}
	l.baseline, notes, err = l.InitialSync(l.t.Context(), InitialSyncOptions{l.tools, keepSchema}, report)
	return notes, err
}

func (l *testLink) run(ctx context.Context, pass Pass) (Report, error) {
	return l.Run(ctx, l.tools, pass, func(string) {})
}

func (l *testLink) rehearse() Report {
	l.t.Helper()
	report, err := l.run(l.t.Context(), Pass{Purpose: Rehearse, Recheck: 1 << 30, Cutover: CutoverOptions{Fenced: true}})
	l.must(err)
	return report
}

func (l *testLink) copy(keepSchema bool) []string {
	l.t.Helper()
	notes, err := l.tryCopy(keepSchema, func(Progress) {})
	l.must(err)
	l.follow()
	return notes
}

func (l *testLink) follow() {
	l.t.Helper()
	l.must(l.Subscribe(l.t.Context()))
	l.await(func(s Status) bool { return s.Stalled+s.Broken == "" })
}

func (l *testLink) await(ok func(Status) bool) {
	l.t.Helper()
	eventually.NoError(l.t, "the status of the link", func() error {
		s, err := l.Check(l.t.Context(), l.baseline)
		l.must(err)
		if !ok(s) {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
}

// cutOver calls late between the preparation and the end.
func (l *testLink) cutOver(o CutoverOptions, late func()) (Result, error) {
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()
	c, err := l.PrepareCutover(ctx, o, l.run)
	if err != nil {
		return Result{}, err
	}
	defer c.Close()
	late()
	return c.Finish(ctx)
}

// turn cuts over after a last write, and makes l the reverse link.
func (l *testLink) turn(last string) {
	l.t.Helper()
	l.reverse(func() { l.from.as("app", last) })
	if want, got := l.to.as("app", readAll), l.from.as("app", readAll); got != want {
		l.t.Fatalf("the copy has\n%s\ninstead of\n%s", got, want)
	}
}

// reverse is like cutOver, and makes l the reverse link.
func (l *testLink) reverse(late func()) {
	l.t.Helper()
	reverse := l.Link
	reverse.Name = l.Name + "1"
	reverse.From = l.To
	reverse.Feed = l.To
	reverse.To = l.from.server("postgres")
	result, err := l.cutOver(CutoverOptions{Reverse: &reverse, Fenced: true, Checksums: true}, late)
	l.must(err)
	for _, s := range []Server{l.To, l.From} {
		l.must(Release(l.t.Context(), s, model.LinkPrefix, reverse.Name))
	}
	l.Link = reverse
	l.from, l.to = l.to, l.from
	l.baseline = result.Reverse
	l.follow()
}

const (
	updateAll = `set synchronous_commit = off; select format('update %s set v = v + 1', attrelid::regclass)
		from pg_attribute join pg_class c on c.oid = attrelid where attname = 'v' and relkind = 'r' \gexec
		truncate emptied cascade; delete from unique_only; insert into unique_only values (1, 7);
		insert into keyless values (7);
		select setval('restarted', (select max(v) from parent), false);`
	readAll = `set timezone = 'UTC0'; set quote_all_identifiers = on;
		select format(case relkind when 'S' then 'select %L, last_value, is_called from %1$s'
		else 'select %L, right(t::text, 200) from only %1$s t order by 2' end, oid::regclass)
		from pg_class where oid >= 16384 and relkind in ('r', 'm', 'S') order by relname \gexec
		select pubname from pg_publication where pubname !~ '^pgctl'; show search_path; show work_mem;`
)

// An awkward schema goes to the newest version and back, with only the rights of a managed service on the way there.
func TestThereAndBack(t *testing.T) {
	testscope.RareCase(t)
	schema, err := os.ReadFile("testdata/awkward.sql")
	if err != nil {
		t.Fatal(err)
	}
	cache, _ := os.UserCacheDir()
	for name, candidates := range map[string][]string{
		"12":        {"/var/cache/pgctl-test-oldest/bin", cache + "/pgctl/postgres-oldest/bin"},
		"oldest":    {pgtest.Oldest(t).Bin},
		"latest 15": {os.Getenv("PGCTL_TEST_LATEST_15")},
	} {
		t.Run(name, func(t *testing.T) {
			at := slices.IndexFunc(candidates, func(bin string) bool { _, err := os.Stat(bin + "/postgres"); return err == nil })
			if at < 0 {
				t.Skip("this version is not installed; see docs/CONTRIBUTING.md")
			}
			version := model.PostgresVersion{Bin: candidates[at]}
			l := newLink(t, version, "app", string(schema)+`alter role app set search_path = public, "a, b";
				alter database app set work_mem = '5MB'; alter database app set datestyle = 'SQL, DMY';
				alter database app set intervalstyle = sql_standard; alter database app set extra_float_digits = 0;`)
			l.from.as("postgres", `\c app
				create extension pg_stat_statements; grant all on all functions in schema public to app`) // their arguments change
			inspection, err := Inspect(t.Context(), l.From, nil)
			if l.must(err); len(inspection.Obstacles) > 0 || !slices.Equal(inspection.Databases, l.Databases) {
				t.Fatalf("%+v", inspection)
			}
			l.copy(false)
			l.from.as("app", updateAll)
			l.From = l.from.server("postgres") // to subscribe
			l.turn(updateAll)
			l.copy(true)
			l.turn(updateAll)
			l.turn(updateAll)
		})
	}
}

const plainSchema = `create table t (id int primary key, v int); insert into t values (1, 1);
	create materialized view m as table t; create type e as enum ();
		create function f() returns int as 'select 1' language sql;`

func TestFingerprint(t *testing.T) {
	l := newLink(t, pgtest.Oldest(t), "app", plainSchema)
	c, err := l.From.dial(t.Context(), "app", migration().ForRows(1<<20))
	l.must(err)
	defer c.close()
	changes := func(sql string) bool {
		before, err := c.fingerprint(t.Context(), "")
		l.must(cmp.Or(err, c.exec(t.Context(), "set search_path = public"), c.exec(t.Context(), sql)))
		after, err := c.fingerprint(t.Context(), "")
		l.must(err)
		return after != before
	}
	for _, sql := range []string{
		"truncate t", "vacuum (full, freeze, analyze)", "reindex table concurrently t", "refresh materialized view m",
		"create temp table scratch (id serial primary key check (id > 0))",
		"create or replace function f() returns int as 'select 1' language sql",
	} {
		if changes(sql) {
			t.Errorf("%s counts as a change of the schema", sql)
		}
	}
	for _, sql := range []string{
		"create table u (v int)", "alter table u alter v type int using v + 1",
		"alter table u add w int; alter table u drop w",
		"alter table t drop constraint t_pkey", "create index on t (v)", "alter type e add value 'a'",
		"grant select on t to public", "create or replace function f() returns int as 'select 2' language sql",
		"alter table t alter v set default 1", "create sequence s", "alter sequence s increment 2",
		"comment on table t is 'x'", "alter table t alter v set statistics 5",
		"alter table u rename to x; alter table x rename to u",
	} {
		if !changes(sql) {
			t.Errorf("%s goes unnoticed", sql)
		}
	}
}

func TestTablesAreCountedTogether(t *testing.T) {
	l := newLink(t, pgtest.Oldest(t), "postgres", "create table a as select 1 n; create table b (n int)")
	l.from.SQL("create table other (n int)", "--dbname=app")
	l.copy(false)
	servers, err := l.connect(t.Context())
	l.must(err)
	defer servers.close()
	p, err := servers.openForJob(t.Context(), "app")
	l.must(err)
	defer p.close()

	tables := []string{"public.a", "public.b"}
	if !p.haveSameCounts(t.Context(), tables) {
		t.Error("the counts of equal tables differ")
	}
	if p.haveSameCounts(t.Context(), append(tables, "public.other")) {
		t.Error("one query has counted the tables of two owners")
	}
	l.to.as("app", "insert into b table a; truncate a")
	if p.haveSameCounts(t.Context(), tables) {
		t.Error("a row has moved to another table unnoticed")
	}
}

func TestCutoverRefusals(t *testing.T) {
	l := newLink(t, pgtest.Oldest(t), "app", plainSchema)
	l.copy(false)
	refuses := func(o CutoverOptions, side testServer, sql, want string) {
		t.Helper()
		if _, err := l.cutOver(o, func() { side.as("app", sql) }); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("after %s: %v", sql, err)
		}
	}
	fenced := CutoverOptions{Fenced: true}
	refuses(fenced, l.from, "begin; insert into t values (2); prepare transaction 'open'", "prepared transactions")
	l.from.as("app", "rollback prepared 'open'")
	refuses(CutoverOptions{Fenced: true, Checksums: true}, l.to, "update t set v = 2", "with checksum")
	refuses(fenced, l.to, "", "with checksum")
	l.to.as("app", "update t set v = 1")
	refuses(CutoverOptions{Fenced: true, Counts: true}, l.to, "insert into t values (3)", "2 rows on the subscriber")

	writer, err := l.From.Login.Connect(t.Context(), l.From.Addresses[0], "app")
	l.must(err)
	_, err = writer.Exec(t.Context(), "begin; insert into public.t values (3)")
	l.must(err)
	refuses(CutoverOptions{Accept: []string{"app/public.t:rows"}}, l.from, "", "have not stopped")
	_, err = writer.Exec(t.Context(), "commit") // a conflict
	l.must(err)
	l.await(func(s Status) bool { return s.Stalled != "" })

	l.copy(false)
	l.from.Stop()
	l.must(os.WriteFile(l.from.Data+"/standby.signal", nil, 0o644))
	l.from.Start()
	l.from.Run("pg_ctl", "promote")
	l.await(func(s Status) bool { return s.FromTimeline != l.baseline.FromTimeline })
	l.from.as("postgres", "create database added")
	l.await(func(s Status) bool { return strings.Contains(s.Broken, "added") })
}

func TestMirrorHasTheSameRoles(t *testing.T) {
	testscope.RareCase(t)
	l := newLink(t, pgtest.Oldest(t), "postgres",
		plainSchema+"alter table t enable row level security, force row level security")
	inspection, _ := Inspect(t.Context(), l.from.server("app"), nil)
	if !strings.Contains(fmt.Sprint(inspection.Obstacles), "public.t") {
		t.Errorf("row security would hide rows: %+v", inspection)
	}
	l.Mirror = true
	l.Databases = []string{"app", "postgres"}
	l.from.as("postgres", "create table kept as select 1; create role leaver login; create role team role app;"+
		"create function f() returns event_trigger language plpgsql as 'begin end';"+
		"create event trigger e on sql_drop execute function f();"+
		"grant all on kept to team; revoke truncate on kept from team")
	l.copy(false)
	l.copy(false)
	_, err := l.cutOver(CutoverOptions{Fenced: true, Checksums: true}, func() {
		l.from.as("postgres", `drop role leaver; revoke team from app; create role joiner password 'new' in role pg_monitor;
			revoke connect on database app from public; \c app
			insert into t values (2)`)
	})
	l.must(err)
	const read = `select rolname, rolpassword, pg_has_role(oid, 'team', 'member'),
		pg_has_role(oid, 'pg_monitor', 'member'),
		has_database_privilege(oid, 'app', 'connect') from pg_authid where rolname !~ '^pg_' order by 1; table kept;
		select evtname, has_table_privilege('team', 'kept', 'select') from pg_event_trigger`
	if want, got := l.from.as("postgres", read), l.to.as("postgres", read); got != want {
		t.Errorf("the copy has\n%s\ninstead of\n%s", got, want)
	}
	l.From, l.To = l.To, l.From // a newer schema loads into an older version
	l.from, l.to = l.to, l.from
	l.Feed = l.From
	l.from.as("postgres", "grant all on kept to joiner; revoke truncate on kept from joiner")
	l.copy(false)
}
