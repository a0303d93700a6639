package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
)

// One cluster gets a prepared database, a permanent slot and team members, and keeps them through a switchover.
func TestTeamsAndPreparedDatabases(t *testing.T) {
	mainPath(t, "access")

	var response atomic.Value
	response.Store(`{"member": ["ann", "bob", "app"]}`)
	teamsAPI := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, response.Load())
	}))
	defer teamsAPI.Close()
	for _, setting := range [][2]string{
		{"teams_api_url", teamsAPI.URL}, {"teams.interval", "1s"}, {"enable_teams_api", "true"},
	} {
		mustRun(t, "system", "setting", "set", setting[0], setting[1])
		defer mustRun(t, "system", "setting", "set", setting[0], "null")
	}
	const prepared = "preparedDatabases: {books: {defaultUsers: true, extensions: {pgcrypto: public}}}"
	missing := manifest("guild", 2, strings.Replace(prepared, "pgcrypto", "pgcrypt", 1))
	if out := mustFail(t, missing, "apply", "-f", "-"); !strings.Contains(out, "extension pgcrypt is not installed") {
		t.Errorf("a missing extension: %s", out)
	}
	apply(t, manifest("guild", 2, prepared, "patroni: {slots: {barman: {type: physical}}}"))
	waitHealthy(t, "guild", 1)
	mustRun(t, "psql", "guild", "-U", "books_owner_user", "-d", "books", "--", "-c",
		"CREATE TABLE book AS SELECT public.gen_random_bytes(4)")
	const read = "SELECT count(*) FROM data.book"
	if got := mustRun(t, "psql", "guild", "-U", "books_reader_user", "-d", "books", "--", "-Atc", read); got != "1\n" {
		t.Errorf("the reader sees %q", got)
	}

	const logins = `SELECT coalesce(string_agg(rolname, ' ' ORDER BY rolname), '') FROM pg_roles r WHERE rolcanlogin
		AND EXISTS (SELECT FROM pg_auth_members WHERE member = r.oid AND roleid = to_regrole('zalandos'))`
	waitForResult(t, dsn(t, "guild"), logins, "ann bob")
	waitForResult(t, dsn(t, "guild"), "SELECT pg_has_role('ann', 'books_owner', 'member')::text", "true")
	waitForEvent(t, "guild", "member app: skipped")
	waitForSlots(t, "barman")

	response.Store("<html>")
	eventually(t, "the API's failure is shown", func() (bool, string) {
		out := mustRun(t, "access", "team", "list")
		return containsAll(out, []string{"ann,app,bob", "not a JSON object"}), out
	})
	mustRun(t, "switchover", "guild", "--timeout", waitTimeout.String(), "--yes")
	if out, err := runCLI("apiVersion: acid.zalan.do/v1\nkind: PostgresTeam\nmetadata: {name: guests}\n"+
		"spec: {additionalMembers: {acme: [gus]}}\n", "access", "team", "apply", "-f", "-"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	waitForResult(t, dsn(t, "guild"), logins, "ann bob gus")
	response.Store(`{"member": ["ann"]}`)
	mustRun(t, "access", "team", "delete", "guests", "--yes")
	waitForResult(t, dsn(t, "guild"), logins, "ann")
	checkInfrastructureRoles(t)
	checkDrop(t)
	purgeCluster(t, "guild")
}

func TestFormerMemberLosesSessionsOnStandbys(t *testing.T) {
	rareCase(t, "access")
	setMembers := func(members string) {
		const team = "apiVersion: acid.zalan.do/v1\nkind: PostgresTeam\nmetadata: {name: guests}\n" +
			"spec: {additionalMembers: {acme: [%s]}}\n"
		if out, err := runCLI(fmt.Sprintf(team, members), "access", "team", "apply", "-f", "-"); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	mustRun(t, "system", "setting", "set", "enable_teams_api", "true")
	setMembers("ann, gus")
	apply(t, manifest("guild", 2, `patroni: {pg_hba: ["host all ann,gus all trust", "host all all all scram-sha-256"]}`))
	waitHealthy(t, "guild", 1)

	sessions := map[string]*pgx.Conn{}
	standby := parseURL(t, instanceDSN(t, "guild", standbysOf(t, "guild")[0].Host))
	standby.RawQuery = "" // trust has no channel binding
	for _, person := range []string{"ann", "gus"} {
		standby.User = url.User(person)
		sessions[person] = openApplication(t, standby.String(), person, 1)
	}

	setMembers("ann")
	eventually(t, "the session of gus ends", func() (bool, string) {
		return sessions["gus"].Ping(t.Context()) != nil, "it is open"
	})
	if err := sessions["ann"].Ping(t.Context()); err != nil {
		t.Errorf("the session of a member has ended: %v", err)
	}
}

// checkInfrastructureRoles logs in as a role from each of the operator's three formats, and changes a password.
func checkInfrastructureRoles(t *testing.T) {
	mustRun(t, "secret", "set", "guild-robots", "--installation",
		"user1=robot", "password1=beep", "inrole1=pg_monitor", "batch=nightly")
	mustRun(t, "secret", "set", "guild-zmon", "--installation", "user=zmon", "pass=watch")
	for _, setting := range [][2]string{
		{"infrastructure_roles_secret_name", "guild-robots"},
		{"infrastructure_roles_secrets", "secretname:guild-zmon,userkey:user,passwordkey:pass,defaultrolevalue:pg_monitor"},
		{"infrastructure_roles", `{"batch": {"user_flags": ["createdb"], "db_parameters": {"work_mem": "9MB"}}}`},
	} {
		mustRun(t, "system", "setting", "set", setting[0], setting[1])
		defer mustRun(t, "system", "setting", "set", setting[0], "null")
	}
	expect := func(user, password, want string) {
		t.Helper()
		u := parseURL(t, dsn(t, "guild"))
		u.User = url.UserPassword(user, password)
		waitForResult(t, u.String(), `SELECT concat_ws(' ', pg_has_role('pg_monitor', 'member'), rolcreatedb,
			current_setting('work_mem')) FROM pg_roles WHERE rolname = current_user`, want)
	}
	expect("robot", "beep", "t f 4MB")
	expect("zmon", "watch", "t f 4MB")
	expect("batch", "nightly", "f t 9MB")
	mustRun(t, "secret", "set", "guild-zmon", "--installation", "user=zmon", "pass=changed")
	expect("zmon", "changed", "t f 4MB")
	wantOutput(t, mustFail(t, "", "role", "drop", "guild", "zmon", "--confirm", "guild"), "infrastructure")
}

// waitForSlots waits until both instances of guild have the given slots besides those of members.
func waitForSlots(t *testing.T, want string) {
	for _, instance := range []string{"guild-0", "guild-1"} {
		waitForResult(t, instanceDSN(t, "guild", hostOf(t, "guild", instance)),
			"SELECT coalesce(string_agg(slot_name, ' '), '') FROM pg_replication_slots WHERE slot_name !~ '^pgctl_'", want)
	}
}

// checkDrop checks that databases and roles go only on request, and only when they are no longer wanted.
func checkDrop(t *testing.T) {
	refused := func(kind, name, confirmation, want string) {
		t.Helper()
		if out := mustFail(t, "", kind, "drop", "guild", name, "--confirm", confirmation); !strings.Contains(out, want) {
			t.Errorf("drop %s %s: %s", kind, name, out)
		}
	}
	refused("database", "books", "guild", "declared in the manifest")
	refused("role", "ann", "guild", "a team member")
	refused("role", "pgctl_replication", "guild", "built in")
	if out, err := runCLI(manifest("guild", 2), "apply", "-f", "-", "--yes"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	waitForSlots(t, "")
	refused("role", "books_owner", "guild", "owner of database books")
	refused("database", "books", "books", "does not match")
	mustChange(t, "database", "drop", "guild", "books", "--confirm", "guild")
	mustChange(t, "role", "drop", "guild", "books_owner", "--confirm", "guild")
	mustRun(t, "role", "password", "guild", "books_reader_user")
	mustChange(t, "role", "drop", "guild", "books_reader_user", "--confirm", "guild")
	eventually(t, "the password of the dropped role is gone", func() (bool, string) {
		out := mustRun(t, "secret", "list")
		return strings.Contains(out, "books-writer-user.guild") && !strings.Contains(out, "books-reader-user.guild"), out
	})
	mustChange(t, "role", "drop", "guild", "bob", "--confirm", "guild")
	if getJSON[api.ChangeResult](t, "database", "drop", "guild", "books").Changed {
		t.Error("the database was dropped twice")
	}
}

func TestTeamLimits(t *testing.T) {
	rareCase(t, "access")

	mustRun(t, "system", "setting", "set", "team_limits",
		`{"frugal": {"hosts": ["dev-3"], "instances": 2, "storage": "2Gi"}}`)
	defer mustRun(t, "system", "setting", "set", "team_limits", "null")
	cluster := func(name string, instances int, size string) string {
		return strings.NewReplacer("acme", "frugal", "1Gi", size).Replace(manifest(name, instances))
	}
	three := strings.Join([]string{
		cluster("thrift", 1, "100Mi"), cluster("save", 1, "100Mi"), cluster("spare", 1, "100Mi"),
	}, "\n---\n")
	for _, command := range []string{"diff", "apply"} {
		if out := mustFail(t, three, command, "-f", "-"); !strings.Contains(out, "team frugal would have 3 instances") {
			t.Errorf("%s of clusters that fit only one by one: %s", command, out)
		}
	}
	wantOutput(t, mustFail(t, "", "show", "thrift"), "there is no cluster")
	apply(t, cluster("thrift", 1, "1Gi"))
	checkNameIsTaken(t, "thrift")
	if host := hostOf(t, "thrift", "thrift-0"); host != "dev-3" {
		t.Errorf("the instance is on %s", host)
	}
	for file, want := range map[string]string{
		cluster("thrift", 2, "1Gi"):    "dev-1: is not among the hosts of team frugal",
		cluster("splurge", 2, "100Mi"): "spec.numberOfInstances: team frugal would have 3 instances, but its limit is 2",
		cluster("splurge", 1, "2Gi"):   "spec.volume.size: the instances of team frugal would have 3072 MiB in all",
	} {
		if out := mustFail(t, file, "diff", "-f", "-"); !strings.Contains(out, want) {
			t.Errorf("want %q, got %s", want, out)
		}
	}
	purgeCluster(t, "thrift")
}

// checkNameIsTaken checks that team acme gets no plan for a name that another team uses.
func checkNameIsTaken(t *testing.T, name string) {
	path := createToken(t, "namesake", "--role", "operator", "--team", "acme")
	eventually(t, "the name is refused", func() (bool, string) { // a daemon may not know the token yet
		out, err := runCLI(manifest(name, 1), "apply", "-f", "-", "--dry-run", "--token-file", path)
		return err != nil && strings.Contains(out, "is taken by a cluster outside your team"), out
	})
}
