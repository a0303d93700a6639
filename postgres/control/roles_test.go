package control_test

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/roles"
)

func TestDeclaredRoles(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			n := c.node(1)
			n.conf.Open = true
			n.conf.Parameters["autovacuum"] = "off"
			c.startPrimary(n)
			testPreparedDatabase(t, n)
			testExtensionBesideForeignCode(t, n)
			testVerifiersAreNotLogged(t, n)
			testResponsesAreBounded(t, n)
			testPeople(t, n)
			testUnchangedRolesWriteNoWAL(t, n)
		})
	}
}

// declare applies the roles and prepared databases of spec.
func (n *node) declare(spec model.ClusterSpec) []string {
	n.c.t.Helper()
	changes, err := n.tryToDeclare(spec)
	n.must(err)
	return changes
}

func (n *node) tryToDeclare(spec model.ClusterSpec) ([]string, error) {
	declared := roles.Declared(spec)
	declared.Cluster = "shop"
	return roles.Reconcile(n.c.ctx, n.Alter, declared)
}

func (n *node) admit(members map[string]bool) ([]string, error) {
	return n.Alter(n.c.ctx, "postgres", func(conn *pgx.Conn) ([]string, error) {
		return roles.ApplyPeople(n.c.ctx, conn, roles.People{
			Members: members, LoginGroup: "people", AdminGroup: "admin",
			Settings: map[string]string{"log_statement": "all", "TimeZone": "UTC", "search_path": `"$user", Mixed`},
		})
	})
}

func testPreparedDatabase(t *testing.T, n *node) {
	shop := model.PreparedDatabase{
		Extensions: map[string]string{"earthdistance": "geo", "cube": "public", "bloom": "public"},
		Schemas:    map[string]model.PreparedSchema{"data": {DefaultRoles: true}, "Plain": {}},
	}
	spec := model.ClusterSpec{PreparedDatabases: map[string]model.PreparedDatabase{"shop": shop}}
	n.declare(spec)
	// Users that are enabled later must get their default privileges too.
	shop.DefaultUsers = true
	shop.Schemas["data"] = model.PreparedSchema{DefaultRoles: true, DefaultUsers: true}
	shop.Extensions["bloom"] = "geo"
	delete(shop.Extensions, "cube")
	spec.PreparedDatabases["shop"] = shop
	n.declare(spec)
	if changes := n.declare(spec); len(changes) > 0 {
		t.Errorf("an unchanged spec made changes: %q", changes)
	}

	conn, err := n.Connect(n.c.ctx, "shop")
	n.must(err)
	defer conn.Close(n.c.ctx)
	as := func(role, sql string) error {
		_, err := conn.Exec(n.c.ctx, "set session authorization "+role+"; "+sql)
		return err
	}
	tables := map[string][]string{}
	for schema, creators := range map[string][]string{
		"data":    {"shop_owner", "shop_owner_user", "shop_data_owner", "shop_data_owner_user"},
		`"Plain"`: {"shop_owner", "shop_owner_user"},
	} {
		for _, creator := range creators {
			tables[schema] = append(tables[schema], schema+"."+creator)
			n.must(as(creator, "create table "+schema+"."+creator+" (id serial)"))
		}
	}
	const (
		read   = 1
		write  = 2
		create = 3
	)
	for role, reach := range map[string]map[string]int{
		"shop_reader_user": {"data": read, `"Plain"`: read}, "shop_writer_user": {"data": write, `"Plain"`: write},
		"shop_data_reader_user": {"data": read}, "shop_data_writer_user": {"data": write},
		"shop_owner_user": {"data": create, `"Plain"`: create}, "shop_data_owner_user": {"data": create},
	} {
		for schema := range tables {
			for _, table := range tables[schema] {
				for needed, sql := range map[int]string{
					read:   "select from %[1]s, %[1]s_id_seq",
					write:  "insert into %[1]s default values; update %[1]s set id = id; delete from %[1]s",
					create: "create table %[1]s_copy (); drop table %[1]s_copy",
				} {
					err := as(role, fmt.Sprintf(sql, table))
					denied := err != nil && strings.Contains(err.Error(), "42501")
					if (reach[schema] >= needed && err != nil) || (reach[schema] < needed && !denied) {
						t.Errorf("%s: %s: %v", role, fmt.Sprintf(sql, table), err)
					}
				}
			}
		}
	}
	var got string
	n.must(conn.QueryRow(n.c.ctx, `select concat_ws('; ',
		(select string_agg(extname || ' ' || extnamespace::regnamespace, ', ' order by extname) from pg_extension),
		(select rolconfig[1] from pg_roles where rolname = 'shop_reader_user'),
		(select rolconfig[1] from pg_roles where rolname = 'shop_data_reader_user'),
		(select count(*) from pg_roles where rolname ~ '^shop_' and rolcanlogin))`).Scan(&got))
	const want = `bloom geo, cube public, earthdistance geo, plpgsql pg_catalog; ` +
		`search_path="$user", "Plain", data, public, geo; search_path="$user", data, public, geo; 6`
	if got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func testPeople(t *testing.T, n *node) {
	check := func(want string) {
		t.Helper()
		conn, err := n.Connect(n.c.ctx, "postgres")
		n.must(err)
		defer conn.Close(n.c.ctx)
		var got string
		n.must(conn.QueryRow(n.c.ctx, `select string_agg(concat_ws(' ', rolname,
			case when rolcanlogin then 'login' end, case when rolsuper then 'super' end,
			case when rolpassword is not null then 'password' end,
			(select string_agg(roleid::regrole::text, '+' order by roleid::regrole::text)
				from pg_auth_members where member = r.oid)), ', ' order by rolname)
			from pg_authid r where rolname in ('ann', 'bob', 'cat', 'robot', 'trap')`).Scan(&got))
		if got != want {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
	n.must(n.sql(n.c.ctx, "create role people; create role cat login in role people; "+
		"create role robot login password 'x'; create role trap login in role people; grant trap to shop_owner"))
	_, err := n.admit(map[string]bool{"ann": false, "bob": true, "cat": false, "robot": true, "trap": true})
	if err == nil || !strings.Contains(err.Error(), "member robot: ") || !strings.Contains(err.Error(), "member trap: ") {
		t.Errorf("members named like other roles: %v", err)
	}
	check("ann login admin+people, bob login super people, cat login admin+people, " +
		"robot login password, trap login people")

	n.must(n.sql(n.c.ctx, "alter role bob password 'x'; alter role cat password 'x'"))
	session, err := n.connect("bob", "x")
	n.must(err)
	defer session.Close(n.c.ctx)
	_, err = session.Exec(n.c.ctx, "begin; alter role bob createdb") // would block the lock
	n.must(err)
	_, err = n.admit(map[string]bool{"ann": false, "cat": false})
	n.must(err)
	if session.Ping(n.c.ctx) == nil {
		t.Error("a former member's session is still open")
	}
	check("ann login admin+people, bob, cat login admin+people, robot login password, trap login people")

	n.declare(model.ClusterSpec{Users: map[string][]string{"ann": nil}})
	_, err = n.admit(map[string]bool{"bob": false})
	n.must(err)
	check("ann login, bob login admin+people, cat, robot login password, trap login people")
}

func testUnchangedRolesWriteNoWAL(t *testing.T, n *node) {
	spec := roles.Spec{
		Users: map[string][]string{}, Passwords: map[string]string{},
		MemberOf: map[string][]string{}, Settings: map[string]map[string]string{},
	}
	members := map[string]bool{}
	for i := range 250 {
		name := fmt.Sprint("app", i)
		spec.Users[name] = []string{"CREATEDB"}
		spec.MemberOf[name] = []string{"pg_monitor"}
		spec.Settings[name] = map[string]string{"work_mem": "8MB"}
		members[fmt.Sprint("person", i)] = i%2 == 0
		if i%10 == 0 {
			spec.Passwords[name] = name
		}
	}
	reconcile := func() (changes []string, wal int) {
		const position = "select (pg_current_wal_insert_lsn() - '0/0')::int8"
		before := n.queryInt(position)
		changes, err := n.Alter(n.c.ctx, "postgres", func(conn *pgx.Conn) ([]string, error) {
			return roles.Apply(n.c.ctx, conn, spec)
		})
		n.must(err)
		more, err := n.admit(members)
		n.must(err)
		return append(changes, more...), n.queryInt(position) - before
	}
	if changes, wal := reconcile(); len(changes) < 500 || wal == 0 {
		t.Fatalf("creating the roles: %d changes, %d bytes of WAL", len(changes), wal)
	}
	// The first reads prune the catalogs' pages, and the background writer logs running transactions now and then.
	for attempt := 1; ; attempt++ {
		changes, wal := reconcile()
		if len(changes) > 0 || (wal > 0 && attempt == 5) {
			t.Fatalf("reconciling unchanged roles wrote %d bytes of WAL: %.5q", wal, changes)
		}
		if wal == 0 {
			return
		}
	}
}

// A standby's copy of a permanent slot follows the primary's.
func TestPermanentSlots(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			a := c.node(1)
			a.conf.Parameters["wal_level"] = "logical"
			c.startPrimary(a)
			b := c.standby(2, a, 1)
			open := func(n *node) *control.PermanentSlots {
				slots, err := n.OpenPermanentSlots(c.ctx)
				n.must(err)
				t.Cleanup(func() { _ = slots.Close() })
				return slots
			}
			ensure := func(n *node, name string, slot model.Slot, want string) {
				t.Helper()
				if got := fmt.Sprint(open(n).Ensure(c.ctx, name, slot)); !strings.HasPrefix(got, want) {
					t.Errorf("Ensure(%s) on %s = %s, want %s", name, n.Name, got, want)
				}
			}
			feed := model.Slot{Database: "postgres", Plugin: "pgoutput"}
			ensure(a, "feed", feed, "true <nil>")
			ensure(a, "feed", feed, "false <nil>")
			ensure(a, "feed", model.Slot{}, "false a slot of that name exists")
			ensure(a, "early", model.Slot{Database: "missing", Plugin: "pgoutput"}, "false <nil>")
			ensure(a, "barman", model.Slot{}, "true <nil>")
			ensure(b, "barman", model.Slot{}, "true <nil>")
			if got := open(a).Existing["feed"]; got.Failover != (v.Major >= 17) {
				t.Errorf("logical slot: %+v", got)
			}

			a.must(a.sql(c.ctx, "create table public.t ()"))
			a.must(a.sql(c.ctx, "select pg_replication_slot_advance('barman', pg_current_wal_flush_lsn())"))
			a.must(a.sql(c.ctx, "create table public.u ()"))
			b.until("replay", func(control.Observation) bool {
				return b.queryInt("select count(*) from pg_class where relname = 'u'") == 1
			})
			b.must(open(b).Follow(c.ctx, b.Upstream("127.0.0.1", a.Port, "pgctl-slots"), []string{"barman", "feed"}))
			if got, want := open(b).Existing["barman"].Restart, open(a).Existing["barman"].Restart; got != want {
				t.Errorf("the standby's slot is at %s, the primary's at %s", got, want)
			}
			a.must(open(a).Drop(c.ctx, "feed"))
			if left := open(a).Existing; len(left) != 1 {
				t.Errorf("slots after Drop: %v", left)
			}
		})
	}
}

// The script of an extension that is not trusted runs as a superuser, so no lesser role may have code on its path.
func testExtensionBesideForeignCode(t *testing.T, n *node) {
	ctx := n.c.ctx
	conn, err := n.Connect(ctx, "shop")
	n.must(err)
	defer conn.Close(ctx)
	install := func(extension string) error {
		shop := model.PreparedDatabase{Extensions: map[string]string{extension: "own"}}
		_, err := n.tryToDeclare(model.ClusterSpec{PreparedDatabases: map[string]model.PreparedDatabase{"shop": shop}})
		return err
	}
	exec := func(sql string) {
		_, err := conn.Exec(ctx, sql)
		n.must(err)
	}
	exec("create schema own authorization shop_owner; set role shop_owner")
	exec("begin; create function own.answer() returns int language sql as 'select 42'")
	if err := install("pageinspect"); err == nil {
		t.Error("installed beside an uncommitted function")
	}
	exec("commit")
	if err := install("pageinspect"); err == nil || !strings.Contains(err.Error(), "belongs to shop_owner") {
		t.Errorf("beside a function of the owner: %v", err)
	}
	n.must(install("hstore")) // trusted
	exec("drop function own.answer")
	n.must(install("pageinspect"))
}

func testVerifiersAreNotLogged(t *testing.T, n *node) {
	logging := map[string]string{"log_statement": "all", "log_min_duration_statement": "0"}
	maps.Copy(n.conf.Parameters, logging)
	n.apply()
	n.must(n.AwaitConfigLoaded(n.c.ctx))
	n.applyRoles(roles.Spec{Users: map[string][]string{"quiet": nil}, Passwords: map[string]string{"quiet": "quiet"}})
	if n.sql(n.c.ctx, "alter role missing password 'SCRAM-SHA-256$x'") == nil {
		t.Error("the statement was meant to fail")
	}
	n.must(n.tryLogin("quiet", "quiet"))
	log, err := os.ReadFile(n.ServerLog())
	if err != nil || !strings.Contains(string(log), `"log_statement" changed`) || strings.Contains(string(log), "SCRAM-") {
		t.Errorf("%v: the log is:\n%s", err, log)
	}
	maps.DeleteFunc(n.conf.Parameters, func(name, _ string) bool { return logging[name] != "" })
	n.apply()
}

func testResponsesAreBounded(t *testing.T, n *node) {
	for sql, fits := range map[string]bool{
		"select repeat('x', 1000000)": true, "select repeat('x', 3000000)": false,
		"select repeat('x', 1000) from generate_series(1, 20000)": false,
	} {
		if err := n.sql(n.c.ctx, sql); (err == nil) != fits {
			t.Errorf("%s: %v", sql, err)
		}
	}
}
