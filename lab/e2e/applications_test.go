package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
)

const firstWeek = "week"

// weekManifest has two databases, a pooler, and the given lines in spec.pgctl.
func weekManifest(options ...string) string {
	text := manifest(firstWeek, 2, "enableConnectionPooler: true", "connectionPooler: {maxDBConnections: 2}",
		"pgctl: {"+strings.Join(options, ", ")+"}")
	return strings.NewReplacer(
		"users: {app: []}", "users: {app: [], analyst: []}",
		"databases: {app: app}", "databases: {app: app, reports: analyst}",
	).Replace(text)
}

// weekDSN returns a string with the password of a declared role.
func weekDSN(t *testing.T, role, database string, flags ...string) string {
	t.Helper()
	args := append([]string{"dsn", firstWeek, "-U", role, "-d", database, "--driver", "pgx"}, flags...)
	u := parseURL(t, getJSON[api.DSN](t, args...).DSN)
	u.User = url.UserPassword(role, strings.TrimSpace(mustRun(t, "role", "password", firstWeek, role)))
	return u.String()
}

// TestApplications follows what a team does every week. docs/guides/applications.md does it with real tools.
func TestApplications(t *testing.T) {
	mainPath(t, "access")

	const options = `databases: {app: {extensions: {citext: public}, access: {analyst: read}}},
    roles: {analyst: {connectionLimit: 5, settings: {statement_timeout: 30s}}}`
	apply(t, weekManifest())
	owner := weekDSN(t, "app", "app")
	commit(t, owner, "create table orders (id int); insert into orders values (1)")

	wantOutput(t, mustFail(t, "", "dsn", firstWeek), "choose one of app, reports")
	wantOutput(t, mustRun(t, "dsn", firstWeek, "-U", "analyst"), "analyst@", "/reports?")
	wantOutput(t, mustRun(t, "dsn", "--format", "service"), "[week/reports]", "[week-repl/app]")
	checkOptionsAreRefused(t)

	apply(t, weekManifest(options))
	analyst := weekDSN(t, "analyst", "app")
	waitForResult(t, analyst, "select count(*) || ' ' || current_setting('statement_timeout') from orders", "1 30s")
	checkOwnerRestoresDump(t, owner, analyst)
	checkLists(t, owner)
	checkPoolsAreShown(t)

	t.Log("a new primary takes back what the former has made, and asks first")
	mustRun(t, "switchover", firstWeek, "--yes")
	connectToPooler(t, parseURL(t, analyst))
	waitForOutput(t, []string{"client", "list", firstWeek}, "analyst")
	wantOutput(t, mustFail(t, weekManifest(), "apply", "-f", "-"),
		"role analyst: statement_timeout", "access of their role is taken back", "--yes")
	apply(t, weekManifest())
	waitForResult(t, analyst, "has_table_privilege('orders', 'select') || current_setting('statement_timeout')", "false0")
	waitForResult(t, owner, "('A'::citext = 'a')::text", "true")
}

func checkOptionsAreRefused(t *testing.T) {
	for options, want := range map[string]string{
		"databases: {app: {extensions: {absent: public}}}":                "app.extensions.absent: extension absent is not",
		"databases: {app: {settings: {work_mme: 1MB}}}":                   "app.settings.work_mme: unrecognized",
		"roles: {app: {settings: {shared_buffers: 1GB}}}":                 "app.settings.shared_buffers: cannot be set",
		"roles: {app: {settings: {log_statement: some}}}":                 "app.settings.log_statement: ",
		"roles: {app: {memberOf: [nobody]}}":                              "app.memberOf: role nobody does not exist",
		"roles: {app: {memberOf: [analyst]}, analyst: {memberOf: [app]}}": "cycle: analyst in app in analyst",
	} {
		wantOutput(t, mustFail(t, weekManifest(options), "apply", "-f", "-"), want)
	}
}

// patientLogin ends a URL for a program that does not retry. A busy machine can exceed the usual 2 s.
const patientLogin = "&connect_timeout=60"

func checkOwnerRestoresDump(t *testing.T, owner, analyst string) {
	owner += patientLogin
	dump := filepath.Join(t.TempDir(), "app.dump")
	run := func(program string, args ...string) string {
		t.Helper()
		out, err := exec.Command(debianBin+program, args...).CombinedOutput() // a newer one writes unknown settings
		if err != nil {
			t.Fatalf("%s: %v\n%s", program, err, out)
		}
		return string(out)
	}

	run("pg_dump", "--format=custom", "--file="+dump, owner)
	if text := run("pg_restore", "--file=-", dump); strings.Contains(text, "pgctl") || strings.Contains(text, "pooler") {
		t.Errorf("the dump has something of pgctl:\n%s", text)
	}
	run("pg_restore", "--clean", "--if-exists", "--single-transaction", "--dbname="+owner, dump)
	waitForResult(t, analyst, "select count(*) from orders", "1")
}

func checkLists(t *testing.T, owner string) {
	primary, _ := primaryOf(t, firstWeek)
	superuser := connectAsAgent(t, firstWeek, primary)
	mustExec(t, superuser, "create role intern login password 'intern'")
	mustExec(t, superuser, "create database scratch owner intern")
	commit(t, owner, "create table notes (id int); grant select, insert on notes to intern; create extension hstore")

	pooled := parseURL(t, weekDSN(t, "app", "scratch", "--pooler"))
	pooled.User = url.UserPassword("intern", "intern")
	if _, err := queryText(t, pooled.String(), "1"); err != nil {
		t.Errorf("the first login of a role to a database, both made with SQL: %v", err)
	}

	databases := strings.Join(strings.Fields(mustRun(t, "database", "list", firstWeek)), " ")
	wantOutput(t, databases, "app manifest app", "citext, hstore (sql) analyst: read, app: owner, intern: write some",
		"scratch sql intern")
	roles := strings.Join(strings.Fields(mustRun(t, "role", "list", firstWeek)), " ")
	wantOutput(t, roles, "analyst manifest LOGIN app:read 5 app: read, reports: owner",
		"intern sql LOGIN", "app:read manifest")
}

// checkPoolsAreShown makes a client wait for the only connection of a pool.
func checkPoolsAreShown(t *testing.T) {
	pooled := parseURL(t, weekDSN(t, "app", "app", "--pooler"))
	holder := connectToPooler(t, pooled)
	waiter := connectToPooler(t, pooled)
	mustExec(t, holder, "begin")

	waited := make(chan error, 1)
	go func() {
		_, err := waiter.Exec(t.Context(), "select 1", pgx.QueryExecModeSimpleProtocol)
		waited <- err
	}()
	waitForOutput(t, []string{"top", firstWeek, "--once"}, "1 waiting", "1 of 1")

	token := createToken(t, "scraper", "--team", "acme")
	host := hostOf(t, firstWeek, firstWeek+"-0") // the first in the string
	eventually(t, "the metrics have the waiting client", func() (bool, string) {
		text := requestWithToken(t, host, token, "GET", "/metrics")
		isWaiting := func(line string) bool {
			return strings.HasPrefix(line, "pgctl_pooler_waiting_clients{") && strings.HasSuffix(line, " 1")
		}
		return slices.ContainsFunc(strings.Split(text, "\n"), isWaiting), fmt.Sprintf("%.2000s", text)
	})

	_, err := holder.Exec(t.Context(), "rollback")
	if err := errors.Join(err, <-waited); err != nil {
		t.Error(err)
	}
}

// Neither kind of upgrade copies the pooler's function, and an online upgrade does not copy pgctl's roles.
func TestApplicationsAcrossUpgrades(t *testing.T) {
	rareCase(t, "upgrade")

	const access = "databases: {app: {access: {analyst: read}}}, roles: {analyst: {connectionLimit: 5}}"
	const online = "upgrade: {method: logical}"
	installVersions(t, binOf(t, 16), binOf(t, 17), binOf(t, 18))
	apply(t, atVersion(weekManifest(access), 16))
	commit(t, weekDSN(t, "app", "app"), "create table orders (id int primary key)")

	pooled := weekDSN(t, "analyst", "app", "--pooler")
	stop := keepLoggingIn(t, pooled)
	upgradeOffline(t, firstWeek, weekManifest(access), 17)
	mustRun(t, "upgrade", "discard", firstWeek, "--confirm", firstWeek)
	raiseVersion(t, weekManifest(access, online), 18)
	awaitReady(t, firstWeek, "upgrade", "cutover")
	mustRun(t, "upgrade", "cutover", firstWeek, "--yes")
	waitForResult(t, pooled, majorVersion, "18")
	stop()

	apply(t, atVersion(weekManifest(online), 18))
	const left = "select has_table_privilege('orders', 'select') || ' ' || rolconnlimit from pg_roles where rolname = user"
	waitForResult(t, weekDSN(t, "analyst", "app"), left, "false -1")
}

// keepLoggingIn reads the table orders in ever new sessions, none of which may fail.
func keepLoggingIn(t *testing.T, dsn string) (stop func()) {
	read := func() error {
		conn, err := pgx.Connect(t.Context(), dsn)
		if err != nil {
			return err
		}
		defer conn.Close(t.Context())
		_, err = conn.Exec(t.Context(), "table orders")
		return err
	}

	ctx, cancel := context.WithCancel(t.Context())
	var reader sync.WaitGroup
	reader.Go(func() {
		for harness.Sleep(ctx, 50*time.Millisecond) == nil {
			if err := read(); err != nil && ctx.Err() == nil {
				t.Errorf("a new session: %v", err)
			}
		}
	})

	stop = func() {
		cancel()
		reader.Wait()
	}
	t.Cleanup(stop)
	return stop
}
