package e2e

import (
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
)

// pooledWithRules fixes maxDBConnections. The default shrinks with each further database, and the reload for a new
// limit replaces all connections, whether they are unused or not.
func pooledWithRules(rules string) string {
	return manifest(pooled, 1, "connectionPooler: {maxDBConnections: 10}", "enableConnectionPooler: true",
		"patroni: {pg_hba: ["+rules+"]}")
}

// What users do to their roles and databases does not lock them out of the pooler, nor does the pooler hold them up.
func TestPoolerAndUsersDatabases(t *testing.T) {
	rareCase(t, "clients")

	apply(t, pooledWithRules(`"hostssl all all 127.0.0.0/8 md5"`))
	primary, host := primaryOf(t, pooled)
	superuser := connectAsAgent(t, pooled, primary)
	u := poolerURL(t, host)
	checkPooledPasswordKinds(t, superuser, host)
	checkLookupIsRepaired(t, superuser, *u)
	checkPoolerLeavesDatabases(t, superuser, *u)

	t.Log("rules that admit the pooler only to the declared database are enough; rules that do not admit it are not")
	const onlyApp = `"hostssl app app 127.0.0.0/8 md5"`
	if out, err := runCLI(pooledWithRules(onlyApp), "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	waitForOutput(t, []string{"status", pooled}, "degraded", "a login to database", "failed")
	apply(t, pooledWithRules(onlyApp+`, "hostssl app pooler 127.0.0.0/8 md5"`))
	waitForResult(t, u.String(), "current_user", "app")
}

// newestPgBouncer is where scripts/install-test-deps puts that of Debian unstable.
const newestPgBouncer = "/var/cache/pgctl-test/unstable-pgbouncer/usr/sbin"

// From 1.21 on, PgBouncer looks passwords up in one database, so no other has to be prepared for it.
func TestPoolerOfNewestVersion(t *testing.T) {
	rareCase(t, "clients", ownPlayground)

	if _, err := os.Stat(newestPgBouncer); err != nil {
		t.Skip("run scripts/install-test-deps new_pgbouncer as root")
	}
	testbed.env = append(testbed.env, "PATH="+newestPgBouncer+":"+os.Getenv("PATH"))
	if err := startPlayground(); err != nil {
		t.Fatal(err)
	}
	apply(t, pooledManifest("transaction"))
	waitHealthy(t, pooled, 2)

	primary, host := primaryOf(t, pooled)
	superuser := connectAsAgent(t, pooled, primary)
	u := *poolerURL(t, host)
	for _, name := range []string{"first", "second", "third"} {
		mustExec(t, superuser, "create role "+name+" login password 'new'")
		mustExec(t, superuser, "create database "+name+" template template0 owner "+name)
		mustExec(t, superuser, "revoke connect on database "+name+" from public")
		u.User = url.UserPassword(name, "new")
		u.Path = "/" + name
		if _, err := queryText(t, u.String(), "1"); err != nil {
			t.Errorf("the first login to %s: %v", name, err)
		}
	}

	checkPoolerLogins(t)
	checkPoolersHideRestarts(t)
	killed, host := primaryOf(t, pooled)
	killHost(t, host)
	eventually(t, "a login after the loss of "+killed, func() (bool, string) {
		all := getJSON[api.DSN](t, "dsn", pooled, "--pooler", "--driver", "pgx", "-U", "third", "-d", "third").DSN
		_, err := queryText(t, all+"&password=new", "txid_current()")
		return err == nil, fmt.Sprint(err)
	})
}

func checkPooledPasswordKinds(t *testing.T, superuser *pgx.Conn, host string) {
	u := poolerURL(t, host)
	if _, err := queryText(t, u.String(), "1"); err != nil || u.Query().Get("require_auth") != "scram-sha-256" {
		t.Errorf("a role with a SCRAM secret, with %s: %v", u.RawQuery, err)
	}
	mustExec(t, superuser, `set password_encryption = md5; create role legacy login password 'old';
		reset password_encryption; create role blank login`)
	u = poolerURL(t, host, "-U", "legacy")
	u.User = url.UserPassword("legacy", "old")
	if _, err := queryText(t, u.String(), "1"); err != nil {
		t.Errorf("a role with an MD5 hash: %v", err)
	}
	u.User = url.UserPassword("legacy", "wrong")
	if _, err := queryText(t, u.String(), "1"); err == nil {
		t.Error("the pooler admits a wrong password")
	}
	var found bool
	err := superuser.QueryRow(t.Context(), "select exists (select from pg_pgctl.user_lookup('blank'))").Scan(&found)
	if err != nil || found {
		t.Errorf("lookup of a role without a password: found = %t, error = %v", found, err)
	}
}

// execIn runs sql in another database, as the role of conn.
func execIn(t *testing.T, conn *pgx.Conn, database, sql string) {
	t.Helper()
	config := conn.Config()
	config.Database = database
	other, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close(t.Context())
	mustExec(t, other, sql)
}

func checkLookupIsRepaired(t *testing.T, superuser *pgx.Conn, u url.URL) {
	faults := map[string]string{
		"no_connect":  "revoke connect on database no_connect from public",
		"no_schema":   "drop schema pg_pgctl cascade",
		"no_function": "drop function pg_pgctl.user_lookup",
		"no_usage":    "revoke usage on schema pg_pgctl from pooler",
		"no_execute":  "revoke execute on function pg_pgctl.user_lookup from pooler",
		"other_body": `create or replace function pg_pgctl.user_lookup(in i_username text, out uname text, out phash text)
			returns setof record language sql security definer as 'select null, null where false'`,
		"hasty": `alter database hasty set statement_timeout = 1; alter database hasty set idle_session_timeout = 1;
			alter database hasty set role = app; alter role app set statement_timeout = 0;
			alter role app set idle_session_timeout = 0`,
		"other_role": "grant legacy to pooler; alter role pooler in database other_role set role = legacy",
	}
	for database := range faults {
		mustExec(t, superuser, "create database "+database+" owner app")
	}
	// Once the limit is reported, the new databases have had their first check.
	mustExec(t, superuser, "alter database app connection limit 1")
	waitForOutput(t, []string{"status", pooled}, "degraded", "database app", "connection limit of 1")
	for database, sql := range faults {
		execIn(t, superuser, database, sql)
	}
	mustExec(t, superuser, `alter database app connection limit -1;
		alter role pooler connection limit 0 valid until '2000-01-01'`)
	for database := range faults {
		u.Path = "/" + database
		waitForResult(t, u.String(), "current_database()", database)
	}
	waitForEvent(t, pooled, "lacked CONNECT on database no_connect")
	waitForEvent(t, pooled, "statement_timeout applied to role pooler in database hasty")
	waitHealthy(t, pooled, 0)
}

func checkPoolerLeavesDatabases(t *testing.T, superuser *pgx.Conn, u url.URL) {
	for _, name := range []string{`odd "name`, strings.Repeat("n", 63)} {
		mustExec(t, superuser, "create database "+pgx.Identifier{name}.Sanitize()+" owner app")
		u.Path = "/" + name
		waitForResult(t, u.String(), "1", "1")
		mustChange(t, "database", "drop", pooled, name, "--confirm", pooled)
	}

	t.Log("a client keeps its connection, which only the owner's FORCE ends")
	mustExec(t, superuser, "create database scratch owner app")
	u.Path = "/scratch"
	client := connectToPooler(t, &u)
	mustExec(t, client, "create temporary table kept ()")
	wantOutput(t, mustFail(t, "", "database", "drop", pooled, "scratch", "--confirm", pooled), "1 other session")
	mustExec(t, client, "table kept")
	owner := connectToPooler(t, parseURL(t, dsn(t, pooled)))
	eventually(t, "the owner drops the database", func() (bool, string) {
		_, err := owner.Exec(t.Context(), "drop database scratch with (force)")
		return err == nil, fmt.Sprint(err)
	})
}
