package control_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/roles"
)

func TestApplicationOptions(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			n := c.node(1)
			n.conf.Open = true
			c.startPrimary(n)
			n.declare(crm())

			testTakingBack(t, n)
			testPreparedIsTakenBack(t, n)
			testAccess(t, n)
			testAccessGivesWay(t, n)
			testAccessToManyTables(t, n)
			testPreviewRefuses(t, n)
			testPrerequisites(t, n)
			testReplacedSecretIsNotKept(t, n)
		})
	}
}

func crm() model.ClusterSpec {
	return model.ClusterSpec{
		Users:     map[string][]string{"crm_owner": nil, "app": nil, "analyst": nil},
		Databases: map[string]string{"crm": "crm_owner"},
	}
}

func crmWithAccess(access map[string]model.DatabaseAccess) model.ClusterSpec {
	spec := crm()
	spec.DatabaseOptions = map[string]model.DatabaseOptions{"crm": {Access: access}}
	return spec
}

// as runs sql in the database crm.
func (n *node) as(role, sql string) error {
	conn, err := n.Connect(n.c.ctx, "crm")
	n.must(err)
	defer conn.Close(n.c.ctx)
	_, err = conn.Exec(n.c.ctx, "set session authorization "+role+"; set search_path = public; "+sql)
	return err
}

// describeRoles returns the memberships, limits and settings of the roles of crm(), and the settings of its database.
func (n *node) describeRoles() (text string) {
	conn, err := n.Connect(n.c.ctx, "postgres")
	n.must(err)
	defer conn.Close(n.c.ctx)
	n.must(conn.QueryRow(n.c.ctx, `select coalesce(string_agg(line, '; ' order by line), '') from (
		select format('%s in %s', member::regrole, roleid::regrole) from pg_auth_members
			where member::regrole::text in ('crm_owner', 'app', 'analyst')
		union all select format('%s limit %s', rolname, rolconnlimit) from pg_roles where rolconnlimit >= 0
		union all select format('%s %s', coalesce(datname, setrole::regrole::text), setting)
			from pg_db_role_setting left join pg_database d on d.oid = setdatabase, unnest(setconfig) setting
			where datname = 'crm' or setrole::regrole::text in ('crm_owner', 'app', 'analyst')) l (line)`).Scan(&text))
	return text
}

func (n *node) preview(spec model.ClusterSpec) roles.Preview {
	conn, err := n.Connect(n.c.ctx, "postgres")
	n.must(err)
	defer conn.Close(n.c.ctx)

	declared := roles.Declared(spec)
	declared.Cluster = "shop"
	preview, err := roles.ReadPreview(n.c.ctx, conn, declared)
	n.must(err)
	return preview
}

func testTakingBack(t *testing.T, n *node) {
	n.must(n.sql(n.c.ctx, `grant pg_monitor to analyst; alter role analyst set work_mem = '2MB';
		alter role analyst set search_path = "Odd", public; alter role app connection limit 7`))
	before := n.describeRoles()

	spec := crm()
	spec.DatabaseOptions = map[string]model.DatabaseOptions{"crm": {Settings: map[string]string{"timezone": "UTC"}}}
	spec.RoleOptions = map[string]model.RoleOptions{
		"app": {ConnectionLimit: 3},
		"analyst": {
			MemberOf:        []string{"pg_monitor", "pg_read_all_data"},
			ConnectionLimit: 5,
			Settings:        map[string]string{"work_mem": "8MB", "search_path": "public", "app.jwt_secret": "sesame"},
		},
	}
	changes := fmt.Sprint(n.preview(spec).Changes)
	if !strings.Contains(changes, "{role analyst: work_mem '2MB' '8MB'}") || strings.Contains(changes, "pg_monitor") ||
		strings.Contains(changes, "sesame") {
		t.Errorf("the preview is %s", changes)
	}

	n.declare(spec)
	const want = "analyst app.jwt_secret=sesame; analyst in pg_monitor; analyst in pg_read_all_data; analyst limit 5; " +
		"analyst search_path=public; analyst work_mem=8MB; app limit 3; crm TimeZone=UTC"
	if got := n.describeRoles(); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	if again := n.declare(spec); len(again) > 0 || len(n.preview(spec).Changes) > 0 {
		t.Errorf("an unchanged spec made changes: %q", again)
	}

	clone := roles.Declared(crm())
	clone.Cluster = "clone"
	conn, err := n.Connect(n.c.ctx, "postgres")
	n.must(err)
	defer conn.Close(n.c.ctx)
	if preview, err := roles.ReadPreview(n.c.ctx, conn, clone); err != nil || len(preview.Changes) > 0 {
		t.Errorf("a clone without these options would change %v: %v", preview.Changes, err)
	}

	n.must(n.sql(n.c.ctx, "alter role analyst set work_mem = '4MB'")) // which is somebody else's from now on
	n.declare(crm())
	if got, want := n.describeRoles(), strings.Replace(before, "2MB", "4MB", 1); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func testPreparedIsTakenBack(t *testing.T, n *node) {
	before := n.describeRoles()
	spec := crm()
	spec.PreparedDatabases = map[string]model.PreparedDatabase{"crm": {DefaultUsers: true}}
	changes := fmt.Sprint(n.preview(spec).Changes)
	for _, want := range []string{"{role crm_owner: attributes LOGIN NOLOGIN}", "role crm_owner: search_path"} {
		if !strings.Contains(changes, want) {
			t.Errorf("the preview lacks %s: %s", want, changes)
		}
	}

	n.declare(spec)
	n.declare(crm())
	if got := n.describeRoles(); got != before {
		t.Errorf("got %s\nwant %s", got, before)
	}
	if n.queryInt("select pg_has_role('crm_writer_user', 'crm_reader', 'usage')::int") != 1 {
		t.Error("a role that is no longer declared has lost its group")
	}
}

func testAccess(t *testing.T, n *node) {
	n.must(n.as("crm_owner", `create schema old; create table old.t (id serial); create table mine ();
		create view old.v as table old.t; grant select on mine to analyst; revoke connect on database crm from public`))
	spec := crmWithAccess(map[string]model.DatabaseAccess{"app": model.WriteAccess, "analyst": model.ReadAccess})
	n.declare(spec)
	n.must(n.as("crm_owner", "create schema new; create table new.t (id serial)"))

	check := func(readers, writers string) {
		t.Helper()
		for sql, allowed := range map[string]string{
			"select from old.t, old.v, old.t_id_seq, new.t":                      readers,
			"insert into old.t default values; insert into new.t default values": writers,
			"update old.t set id = id; delete from new.t":                        writers,
			"select 1 / has_database_privilege('crm', 'connect')::int":           readers,
			"truncate old.t":        "",
			"create table new.u ()": "",
			"drop table new.t":      "",
			"select from mine":      readers + " analyst",
		} {
			for _, role := range []string{"app", "analyst"} {
				if err := n.as(role, sql); (err == nil) != slices.Contains(strings.Fields(allowed), role) {
					t.Errorf("%s: %s: %v", role, sql, err)
				}
			}
		}
	}
	check("app analyst", "app")
	if again := n.declare(spec); len(again) > 0 {
		t.Errorf("an unchanged spec made changes: %q", again)
	}

	n.declare(crmWithAccess(map[string]model.DatabaseAccess{"app": model.ReadAccess}))
	check("app", "")
	n.declare(crm())
	check("", "")
	if left := n.queryInt("select count(*) from pg_roles where rolname ~ ':'"); left > 0 {
		t.Errorf("%d groups are left", left)
	}
}

func testAccessGivesWay(t *testing.T, n *node) {
	migration, err := n.Connect(n.c.ctx, "crm")
	n.must(err)
	defer migration.Close(n.c.ctx)
	_, err = migration.Exec(n.c.ctx, "set role crm_owner; begin; alter table old.t add c int; create table old.early ()")
	n.must(err)

	spec := crmWithAccess(map[string]model.DatabaseAccess{"app": model.ReadAccess})
	_, err = n.tryToDeclare(spec)
	if text := fmt.Sprint(err); !strings.Contains(text, "old.t is locked") || !strings.Contains(text, "creating a table") {
		t.Errorf("during a migration: %v", err)
	}
	n.must(n.as("app", "select from new.t"))

	_, err = migration.Exec(n.c.ctx, "alter table new.t add c int; commit")
	n.must(err)
	n.declare(spec)
	n.must(n.as("app", "select from old.t, old.early"))

	// A group that somebody else has come to use stays.
	n.must(n.sql(n.c.ctx, `grant "crm:read" to analyst`))
	n.declare(crm())
	n.must(n.as("analyst", "select from old.t"))
}

func testAccessToManyTables(t *testing.T, n *node) {
	n.must(n.as("crm_owner", `do $$ begin for n in 1..2001 loop execute 'create view v' || n || ' as select'; end loop;
		end $$`))
	spec := crmWithAccess(map[string]model.DatabaseAccess{"app": model.WriteAccess})
	if _, err := n.tryToDeclare(spec); !errors.Is(err, roles.ErrUnfinished) {
		t.Errorf("the first call: %v", err)
	}
	n.declare(spec)
	if lacking := n.as("app", "select 1 / bool_and(has_table_privilege('v' || n, 'insert'))::int "+
		"from generate_series(1, 2001) n"); lacking != nil {
		t.Errorf("after the second call: %v", lacking)
	}

	if _, err := n.tryToDeclare(crm()); !errors.Is(err, roles.ErrUnfinished) {
		t.Errorf("the first call that takes it back: %v", err)
	}
	n.declare(crm())
	if n.queryInt("select count(*) from pg_roles where rolname = 'crm:write'") > 0 {
		t.Error("the group is left")
	}
}

func testPreviewRefuses(t *testing.T, n *node) {
	n.must(n.sql(n.c.ctx, "create role middle in role app"))
	spec := crm()
	spec.RoleOptions = map[string]model.RoleOptions{
		"app": {MemberOf: []string{"middle"}}, "analyst": {MemberOf: []string{"nobody"}},
	}
	preview := n.preview(spec)
	if got := fmt.Sprint(preview.Cycle, preview.Missing); got != "[app middle app] map[analyst:nobody]" {
		t.Errorf("got %s", got)
	}
}

func testPrerequisites(t *testing.T, n *node) {
	spec := crm()
	spec.DatabaseOptions = map[string]model.DatabaseOptions{"crm": {Extensions: map[string]string{"earthdistance": "geo"}}}
	n.declare(spec)
	if err := n.as("crm_owner", "select geo.earth(), null::geo.cube"); err != nil {
		t.Error(err)
	}
}

func testReplacedSecretIsNotKept(t *testing.T, n *node) {
	n.must(n.sql(n.c.ctx, "alter role app set app.jwt_secret = 'leaked'"))
	spec := crm()
	spec.RoleOptions = map[string]model.RoleOptions{"app": {Settings: map[string]string{"app.jwt_secret": "new"}}}
	n.declare(spec)
	if n.queryInt("select count(*) from pg_shdescription where description ~ 'leaked'") > 0 {
		t.Error("every role can read the former secret")
	}
}
