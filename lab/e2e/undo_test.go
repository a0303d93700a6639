package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/capacity"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

const shopSchema = `create role reader; create type mood as enum ('ok');
	create table customers (id int primary key); insert into customers select generate_series(1, 10);
	create table orders (id serial primary key, customer int references customers, m mood, note text check (note <> ''))
		partition by range (id);
	create table orders_1 partition of orders for values from (1) to (500);
	create table orders_2 partition of orders default;
	create index by_customer on orders (customer); grant select on orders to reader; alter table orders owner to app;
	insert into orders (customer, note) select n % 10 + 1, md5(n::text) from generate_series(1, 1000) n;
	create table lines (o int constraint its_order references orders); create view recent as table orders;
	create table stock as select generate_series(1, 700) id; create table "Prices" as table stock;
	alter table "Prices" add primary key (id);
	create function is_big(orders) returns bool return $1.id > 500`

// undoStory has four accidents under pgbench and then a failover.
type undoStory struct {
	*backupStory
	orders, described string // before its drop
}

const (
	digestOrders   = "select md5(string_agg(o::text, '' order by id)) from orders o"
	describeOrders = `select string_agg(line, '; ' order by line) from (
		select concat_ws(' ', relname, relowner::regrole, relacl, pg_get_expr(relpartbound, oid)) from pg_class
			where relname ~ '^orders|^by_customer'
		union all select pg_get_constraintdef(oid) from pg_constraint where conrelid = 'orders'::regclass) _ (line)`
)

func newUndoStory(t *testing.T, version string) *undoStory {
	s := &undoStory{backupStory: &backupStory{t: t, name: "undo", version: version}}
	s.backup = "repository: " + archiveDir(t)
	apply(t, withParameters(s.manifest(s.name, 3), "log_statement: ddl"))
	waitHealthy(t, s.name, 2)
	admin := s.superuser(s.name)
	execAt(t, admin, shopSchema, "create database old_name", "create database bystander")
	s.insertUpTo(admin+" dbname=old_name", 10)
	pgbench := func(args ...string) *exec.Cmd {
		return exec.CommandContext(t.Context(), benchBin+"pgbench", append(args, admin+" dbname=bystander")...)
	}
	if out, err := pgbench("-iq").CombinedOutput(); err != nil {
		t.Fatalf("pgbench: %v\n%s", err, out)
	}
	mustRun(t, "backup", "create", s.name)
	load := pgbench("-n", "-c2", "-R200", "-T600")
	if err := load.Start(); err != nil {
		t.Fatal(err)
	}
	waitForResult(t, admin+" dbname=bystander", "select count(*) > 50 from pgbench_history", "true")

	execAt(t, admin, "update orders set note = 'later' where id = 7", "alter database old_name rename to ledger")
	s.insertUpTo(admin+" dbname=ledger", 20)
	s.orders, s.described = s.query(admin, digestOrders), s.query(admin, describeOrders)
	execAt(t, admin, "drop table orders cascade", "truncate stock", "insert into stock values (0)",
		`delete from "Prices"`, "drop database ledger with (force)")
	_, host := primaryOf(t, s.name)
	killHost(t, host)
	s.insertUpTo(dsn(t, s.name), 5)
	_ = load.Wait() // it has lost its server
	mustRun(t, "dev", "start", host)
	waitHealthy(t, s.name, 2)
	return s
}

func findChange(t *testing.T, cluster string, kind api.ChangeKind, object string) api.DataChange {
	t.Helper()
	all := getJSON[api.DataChanges](t, "undo", cluster).Changes
	at := slices.IndexFunc(all, func(c api.DataChange) bool { return c.Kind == kind && c.Describe() == object })
	if at < 0 {
		t.Fatalf("no %s of %s is among %s", kind, object, toJSON(all))
	}
	return all[at]
}

// undo runs the command that pgctl suggests for a change.
func (s *undoStory) undo(kind api.ChangeKind, object string) string {
	s.t.Helper()
	command := findChange(s.t, s.name, kind, object).UndoCommand(s.name)
	return mustRun(s.t, strings.Fields(strings.ReplaceAll(command, "'", ""))[1:]...)
}

func (s *undoStory) checkUndone() {
	t := s.t
	admin := s.superuser(s.name)
	waitForResult(t, admin, digestOrders, s.orders)
	waitForResult(t, admin, describeOrders, s.described)
	waitForResult(t, admin, "select count(*) from recent, pg_constraint where conname = 'its_order'", "1000")
	execAt(t, admin, "insert into orders (note) values ('the sequence goes on')")
	waitForResult(t, admin, `select format('%s %s %s %s', (select count(*) from stock),
		(select count(*) from stock_restored), (select count(*) from "Prices"), (select count(*) from "Prices_restored"))`,
		"1 700 0 700")
	waitForResult(t, admin+" dbname=ledger", countNumbers, "20 up to 20")
	waitForResult(t, admin, countNumbers, "5 up to 5")
}

func (s *undoStory) undoByCommand() {
	t := s.t
	wantOutput(t, mustRun(t, "undo", s.name, "--table", "orders"), "drop-table", "drop table orders cascade", "To undo")
	if c := findChange(t, s.name, api.DeleteRows, `public."Prices"`); c.Rows != 700 || c.Database != "app" {
		t.Errorf("the deletion is listed as %+v", c)
	}
	wantOutput(t, s.undo(api.DropTable, "public.orders"), "with 1000 rows, including those of public.orders_1",
		"constraint its_order", "view public.recent", "left out: function public.is_big", "pgctl operation sql")
	wantOutput(t, s.undo(api.Truncate, "public.stock"), "as public.stock_restored")
	wantOutput(t, s.undo(api.DeleteRows, `public."Prices"`), "with 700 rows")
	wantOutput(t, s.undo(api.DropDatabase, "ledger"), "restored database ledger;")
	s.checkUndone()
}

func (s *undoStory) undoInConsole() {
	c := console{browser.Start(s.t), s.t}
	c.Open(startCLI(s.t, "ui", s.name, "--no-browser")())
	c.activate("nav a", "Changes")
	c.Await(`$(".timeline .tick") && $$(".timeline .tick").length == $$("tbody tr").length && $(".timeline .window")`)
	c.Screenshot("changes")
	for _, object := range []string{"public.orders", "public.stock", `public."Prices"`, "ledger"} {
		c.activate(fmt.Sprintf(`button[aria-label='Undo the change of %s']`, object), "Undo")
		c.Await(`find("dialog li", "scratch instance")`)
		c.confirm("Restore", "")
		c.Await(`find(".notice.good", %q)`, "Restore of "+object+": succeeded")
		if object == "public.orders" {
			c.Await(`$("a[download][href^=blob]")`)
		}
	}
	c.Screenshot("undone")
	s.checkUndone()
}

func TestUndoByName(t *testing.T) {
	mainPath(t, "undo")

	newUndoStory(t, "15").undoByCommand()
}

func TestUndoInConsoleOnNewestVersion(t *testing.T) {
	rareCase(t, "undo")

	newUndoStory(t, installNewest(t)).undoInConsole()
}

func TestUndoByNameOnNewestVersion(t *testing.T) {
	rareCase(t, "undo")

	newUndoStory(t, installNewest(t)).undoByCommand()
}

func TestUndoInConsole(t *testing.T) {
	rareCase(t, "undo")

	newUndoStory(t, "15").undoInConsole()
}

// What cannot be undone says why, and leaves the cluster as it is.
func TestUndoUnderFaults(t *testing.T) {
	rareCase(t, "undo")

	s := newUndoStory(t, "15")
	dropped := findChange(t, s.name, api.DropTable, "public.orders")
	admin := s.superuser(s.name)
	target, _ := model.ParseChangeID(dropped.ID)
	execAt(t, admin, "drop type mood")
	for text, args := range map[string]string{
		"is not the ID of a change":    "undo undo 0/1 --database app",
		"precedes the recovery window": "restore undo --before 1@0/28 --confirm undo",
		"abandoned its timeline":       "restore undo --before 1@FF/0 --confirm undo",
		"no commit with that ID":       fmt.Sprintf("undo undo 1@%s --database app", target.LSN-8),
		"did not exist at the target":  "undo undo " + dropped.ID + " --database nothing",
		"had no table public.nothing":  "undo undo " + dropped.ID + " --database app --table public.nothing",
		"a table needs its database":   "undo undo " + dropped.ID + " --database ledger --table numbers",
		`"public.mood" does not exist`: "undo undo " + dropped.ID + " --database app --table orders",
		"also for a table":             "undo undo " + dropped.ID + " --table orders",
	} {
		wantOutput(t, mustFail(t, "", strings.Fields(args)...), text)
	}
	waitForResult(t, admin, "select count(*) from pg_class where relname ~ '^orders'", "0")

	// This function makes the copy of a database wait, but only in the cluster.
	execAt(t, admin+" dbname=bystander", `create function slow() returns bool immutable language sql as
		'select pg_sleep(case when current_database() = ''bystander'' then 0 else 600 end) is not null';
		create table waits (n int check (slow())); insert into waits values (1)`)
	mustRun(t, "undo", s.name, "--database", "bystander", "--wait=false")
	waitForResult(t, admin, "select count(*) from pg_stat_activity where wait_event = 'PgSleep'", "1")
	_, host := primaryOf(t, s.name)
	killHost(t, host)
	waitForOperation(t, s.name, model.OpRestoreObject, model.OpFailed, "is no longer the primary")
	mustRun(t, "dev", "start", host)
	waitHealthy(t, s.name, 2)
	waitForResult(t, s.superuser(s.name), "select count(*) from pg_database where datname ~ 'restor'", "0")
	eventually(t, "the scratch instance is removed", func() (bool, string) {
		left, _ := filepath.Glob(testbed.dir + "/*/data/instances/*/*/object")
		return left == nil, fmt.Sprint(left)
	})

	wantOutput(t, mustRun(t, "undo", s.name, dropped.ID, "--database", "app"), "as app_restored")
	waitForResult(t, s.superuser(s.name)+" dbname=app_restored", digestOrders, s.orders)
	mustRun(t, "restore", s.name, "--before", dropped.ID, "--confirm", s.name)
	waitForResult(t, s.superuser(s.name), digestOrders, s.orders)
}

func TestIncompleteUndoAndDerivedRows(t *testing.T) {
	rareCase(t, "undo")

	s := &backupStory{t: t, name: "rest", version: "15", backup: "repository: " + archiveDir(t)}
	apply(t, s.manifest(s.name, 1))
	waitHealthy(t, s.name, 0)
	admin := s.superuser(s.name)
	mustRun(t, "backup", "create", s.name)
	execAt(t, admin, `create table sale (pieces int); create materialized view price as select 1 / pieces from sale;
		insert into sale values (0); create function large(sale) returns int return 1;
		do $$ begin execute format('comment on function large is %L', repeat(E'x\t', 3000000)); end $$`,
		"drop table sale cascade")

	id := findChange(t, s.name, api.DropTable, "public.sale").ID
	out := mustFail(t, "", "undo", s.name, id, "--database", "app", "--table", "sale")
	wantOutput(t, out, "with 1 row", "public.price (a value is invalid)", "left out: function public.large")
	command := regexp.MustCompile(`operation sql \d+`).FindString(out)
	execAt(t, admin, "update sale set pieces = 1", mustRun(t, strings.Fields(command)...))
	waitForResult(t, admin, "select length(obj_description('large'::regproc)) from price", "6000000")

	execAt(t, admin, `create table person (id int, email text) partition by range (id);
		create table person_1 partition of person default;
		insert into person select n % 9, n % 9 || '@real.example' from generate_series(1, 90) n;
		create table login as table person; create index on login (lower(email));
		create statistics pairs on id, email, (email || '.') from login;
		create function emails() returns setof text language plpgsql as 'begin return query table public.second; end';
		create materialized view first as select emails() with no data;
		create materialized view second as select email from person; refresh materialized view first;
		create materialized view fragile as select email, 1 / (length(email) - 1) from person; analyze`)
	const leaks = `select count(distinct source) from (select 1, s::text from pg_stats s
		union all select 2, s::text from pg_stats_ext s union all select 3, s::text from pg_stats_ext_exprs s
		union all select 4, emails from first) _ (source, value) where value ~ '@real'`
	waitForResult(t, admin, leaks, "4")

	mask := filepath.Join(t.TempDir(), "mask.sql")
	if err := os.WriteFile(mask, []byte("update person set email = 'x'; truncate login"), 0o600); err != nil {
		t.Fatal(err)
	}
	out = mustRun(t, "clone", s.name, "masked", "--mask", mask, "--mask-user", "postgres")
	wantOutput(t, out, "get the rights of postgres", "unpopulated: public.fragile")
	waitForResult(t, s.superuser("masked"), leaks, "0")
	waitForResult(t, s.superuser("masked"), "select count(*) from pg_stats where tablename = 'person'", "2")
}

// The workers of these extensions run in the cluster, but not in the scratch instance.
func TestUndoWithPreloadedExtensions(t *testing.T) {
	rareCase(t, "undo")

	installVersions(t, pgtest.WithExtensions(t, 17, "pg_cron", "timescaledb").Bin)
	s := &backupStory{t: t, name: "metrics", version: "17", backup: "repository: " + archiveDir(t)}
	apply(t, withParameters(s.manifest(s.name, 1), `shared_preload_libraries: "timescaledb,pg_cron", `+
		`timescaledb.license: apache, cron.database_name: app, cron.use_background_workers: "on"`))
	waitHealthy(t, s.name, 0)
	mustRun(t, "backup", "create", s.name)
	admin := s.superuser(s.name)
	const insert = "insert into sample values (now())"
	execAt(t, admin, "create extension timescaledb", "create extension pg_cron",
		"create table sample (at timestamptz primary key); select create_hypertable('sample', 'at')", insert,
		"drop table sample")

	id := findChange(t, s.name, api.DropTable, "public.sample").ID
	restore := []string{"undo", s.name, id, "--database", "app"}
	out := mustFail(t, "", restore...)
	wantOutput(t, out, "as app_restored", "left out: extension pg_cron")
	if strings.Contains(out, "timescaledb") {
		t.Errorf("more than pg_cron has failed:\n%s", out)
	}
	wantOutput(t, mustRun(t, append(restore, "--table", "sample")...), "with 1 row", "hypertable is not restored")

	for _, database := range []string{admin, admin + " dbname=app_restored"} {
		execAt(t, database, insert)
		waitForResult(t, database, "select count(*) from sample", "2")
	}
}

// mountXFS is like mountTmpfs for a file system with reflinks, in a sparse file of the given size.
func mountXFS(t testing.TB, host string, size int64) (dir string) {
	t.Helper()
	dir = mountOver(t, host, "data", "-o", "loop", newXFSImage(t, size))
	mustRun(t, "dev", "start", host)
	eventually(t, host+" reports reflinks", func() (bool, string) {
		out := mustRun(t, "host", "list", "-o", "json")
		return strings.Contains(out, `"reflink": true`), out
	})
	return dir
}

func TestThinCloneIsMaskedAndExpires(t *testing.T) {
	mainPath(t, "undo")

	disk := mountXFS(t, "dev-2", 1<<30)
	s := &backupStory{t: t, name: "source"}
	protected := manifest(s.name, 2, "pgctl: {deletionProtection: true}")
	apply(t, protected)
	waitHealthy(t, s.name, 1)
	for _, command := range []string{"delete source --confirm source", "restore source --confirm source"} {
		wantOutput(t, mustFail(t, "", strings.Fields(command)...), "deletion protection")
	}
	s.fillTable(dsn(t, s.name), 50)
	s.commitUpTo(10)
	mask := filepath.Join(t.TempDir(), "mask.sql")
	clone := func(name, script string, flags ...string) (string, error) {
		if err := os.WriteFile(mask, []byte(script), 0o600); err != nil {
			t.Fatal(err)
		}
		return s.restoreAs(name, append(flags, "--thin", "--mask", mask)...)
	}
	free := func() int64 { space, _ := capacity.DirectorySpace(disk); return space.Free }

	out, err := clone("broken", "select 'secret';\nupdate nothing set n = 0;\n")
	if wantOutput(t, out, "the mask has failed", "line 2"); err == nil || strings.Contains(out, "secret") {
		t.Errorf("a mask that fails: %v\n%s", err, out)
	}
	wantOutput(t, mustFail(t, "", "status", "broken"), "the restore has failed")
	purgeCluster(t, "broken")
	waitRemoved(t, "broken")

	before := free()
	if out, err := clone("brief", "begin; delete from numbers where n > 7", "--expires", "20s"); err != nil {
		t.Fatal(err, out)
	}
	waitForResult(t, dsn(t, "brief"), countNumbers, "7 up to 7")
	if used := before - free(); used > 40<<20 || hostOf(t, "brief", "brief-0") != "dev-2" {
		t.Errorf("the thin clone of 80 MB takes %d MB on %s", used>>20, hostOf(t, "brief", "brief-0"))
	}
	wantOutput(t, mustRun(t, "status", "brief"), "will be deleted at", "thin clone")

	s.commitUpTo(20)
	mustRun(t, "clone", s.name, "greedy", "--thin")
	waitForResult(t, dsn(t, "greedy"), countNumbers, "20 up to 20")
	awaitEvent := func(cluster string, texts ...string) {
		eventually(t, cluster+" is deleted", func() (bool, string) {
			out, _ := runCLI("", "events", cluster)
			return containsAll(out, texts), out
		})
		waitRemoved(t, cluster)
	}
	awaitEvent("brief", "will be deleted at", "has expired")
	for greedy, err := dsn(t, "greedy"), error(nil); err == nil; { // 16 MB at a time, until the clone is stopped
		_, err = queryText(t, greedy, "select count(*) from (select lo_from_bytea(0, (select "+
			"string_agg(sha512(int4send(n)), '') from generate_series(1, 16000) n)) from generate_series(1, 16)) _")
	}
	awaitEvent("greedy", "to spare its source")
	s.commitUpTo(30)
	waitHealthy(t, s.name, 1)
	if out := mustRun(t, "logs", s.name); strings.Contains(out, "No space") {
		t.Errorf("the source has run out of space:\n%s", out)
	}

	apply(t, manifest("plain", 1))
	wantOutput(t, mustFail(t, "", "clone", "plain", "x", "--thin"), "without reflinks", "full copy")
}
