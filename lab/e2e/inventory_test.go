package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
)

// The lists of roles and databases go on beyond their first page, and span clusters.
func TestListsReachEveryRoleAndDatabase(t *testing.T) {
	rareCase(t, "access")

	apply(t, manifest("crowd", 1)+"---\n"+manifest("crowd-small", 1))
	conn := connectToPooler(t, parseURL(t, dsnAs(t, "crowd", "postgres", "-d", "app")))
	mustExec(t, conn, `create table pay (a int); create extension citext;
		do $$ begin
			for n in 1..1100 loop
				execute format('create role r%s login; grant select on pay to r%1$s', n);
			end loop;
			execute format('create role %I login superuser', E'zed\nforged');
		end $$`)
	for n := range 200 {
		mustExec(t, conn, fmt.Sprintf("create database d%03d", n))
	}
	mustExec(t, conn, "create database zoo owner r999")

	roles := getJSON[api.Roles](t, "role", "list", "crowd").Roles
	at := slices.IndexFunc(roles, func(r api.RoleInfo) bool { return r.Name == "r999" }) // on the second page
	if at < 0 || fmt.Sprint(roles[at].Access) != "[{r999 app read false} {r999 zoo owner false}]" {
		t.Errorf("of %d roles, r999 is number %d: %+v", len(roles), at, roles[max(at, 0)])
	}

	databases := mustRun(t, "database", "list", "-l", "name in (crowd,crowd-small)")
	wantOutput(t, strings.Join(strings.Fields(databases), " "),
		"crowd zoo sql r999", "and 1093 more", "crowd-small app manifest")

	withExtension := mustRun(t, "database", "list", "crowd", "--extension", "citext")
	forger := mustRun(t, "role", "list", "-l", "name in (crowd,crowd-small)", "--user", "zed\nforged")
	for _, table := range []string{withExtension, forger} {
		if rows := strings.Split(strings.TrimSpace(table), "\n"); !strings.Contains(rows[len(rows)-2], "SOURCE") {
			t.Errorf("want one row:\n%s", table)
		}
	}
}
