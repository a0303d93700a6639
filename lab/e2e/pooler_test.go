package e2e

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/drivers"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/provision/config"
)

const pooled = "pooled"

func pooledManifest(mode string) string {
	return manifest(pooled, 3, "enableReplicaConnectionPooler: true",
		"connectionPooler: {numberOfInstances: 3, mode: "+mode+"}")
}

// One cluster with a PgBouncer of each kind on every host goes through planned and unplanned changes of primary.
func TestPooler(t *testing.T) {
	mainPath(t, "clients")

	apply(t, pooledManifest("transaction"))
	waitHealthy(t, pooled, 2)
	checkPoolerLogins(t)
	checkPoolersHideRestarts(t)
	checkPoolsFitIntoServer(t)

	apply(t, manifest(pooled, 3))
	eventually(t, "the poolers are removed", func() (bool, string) {
		return countFiles(t, poolerDir("*")+"/*") == 0, "some remain"
	})
	purgeCluster(t, pooled)
}

// Clients of the poolers outlast reloads, and faults during a switchover.
func TestPoolerUnderFaults(t *testing.T) {
	rareCase(t, "clients")

	apply(t, pooledManifest("transaction"))
	waitHealthy(t, pooled, 2)
	checkPoolerLogins(t)
	t.Run("postgres.js", checkPooledPostgresJS)
	checkReloadsFailNoClient(t)
	checkPauseOutlivesDaemon(t)
	checkFailoverDuringPause(t)
	checkPauseDeadline(t)
}

func poolerDir(host string) string {
	return (&config.Daemon{SocketDir: filepath.Join(testbed.dir, host, "run")}).PoolerDir()
}

// poolerURL returns the connection string from pgctl dsn, restricted to the pooler on one host.
func poolerURL(t *testing.T, host string, flags ...string) *url.URL {
	t.Helper()
	args := append([]string{"dsn", pooled, "--pooler", "--driver", "pgx", "--via", "hosts"}, flags...)
	u := parseURL(t, getJSON[api.DSN](t, args...).DSN)
	u.User = url.UserPassword("app", strings.TrimSpace(mustRun(t, "role", "password", pooled, "app")))
	u.Host = net.JoinHostPort(addressOf(host), u.Port())
	return u
}

func connectToPooler(t *testing.T, u *url.URL) (conn *pgx.Conn) {
	t.Helper()
	eventually(t, "the pooler on "+u.Host+" accepts a client", func() (_ bool, _ string) {
		var err error
		conn, err = pgx.Connect(t.Context(), u.String())
		return err == nil, fmt.Sprint(err)
	})
	t.Cleanup(func() { _ = conn.Close(context.Background()) }) // the pooler may have disconnected it
	return conn
}

func mustExec(t *testing.T, conn *pgx.Conn, sql string) {
	t.Helper()
	if _, err := conn.Exec(t.Context(), sql); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

func checkPoolerLogins(t *testing.T) {
	primary, host := primaryOf(t, pooled)
	u := poolerURL(t, host)
	if _, err := queryText(t, u.String(), "1"); err != nil {
		t.Errorf("the cluster is healthy, but its pooler is not ready: %v", err)
	}
	mustRun(t, "role", "rotate", pooled, "app", "--yes")
	if _, err := queryText(t, u.String(), "1"); err == nil {
		t.Error("the pooler admits the old password")
	}
	u = poolerURL(t, host)
	if _, err := queryText(t, u.String(), "1"); err != nil {
		t.Errorf("the pooler refuses the new password: %v", err)
	}
	mustExec(t, connectToPooler(t, u), "create table t (n int)")
	waitForResult(t, u.String(), "select ssl from pg_stat_ssl where pid = pg_backend_pid()", "true")
	waitForResult(t, poolerURL(t, host, "--replica").String(), "pg_is_in_recovery()", "true")

	superuser := connectAsAgent(t, pooled, primary)
	mustExec(t, superuser, "create database later template template0")
	mustExec(t, superuser, `create role expired login password 'secret' valid until '2000-01-01';
		create role pgctl_like login password 'secret'; create role plain login password 'secret'`)
	later := *u
	later.Path = "/later"
	later.User = url.UserPassword("plain", "secret")
	waitForResult(t, later.String(), "current_user", "plain")
	for _, login := range []*url.Userinfo{
		url.UserPassword("plain", "wrong"), url.UserPassword("expired", "secret"), url.UserPassword("pgctl_like", "secret"),
	} {
		later.User = login
		if _, err := queryText(t, later.String(), "1"); err == nil {
			t.Errorf("the pooler admitted %s", login)
		}
	}
	for name, dsn := range map[string]string{
		"without TLS":       strings.Replace(u.String(), "sslmode=verify-full", "sslmode=disable", 1),
		"the admin console": "postgres://pgctl@" + u.Host + "/pgbouncer?sslmode=require",
	} {
		if conn, err := pgx.Connect(t.Context(), dsn); err == nil {
			t.Errorf("the pooler admitted a client %s", name)
			_ = conn.Close(t.Context())
		}
	}
	if _, err := queryText(t, u.String(), "pg_pgctl.user_lookup('postgres')"); err == nil ||
		!strings.Contains(err.Error(), "permission denied") {
		t.Errorf("an application role called the lookup function: error = %v", err)
	}
}

// postgres.js prepares and pipelines by default. With its connection string alone, concurrent queries must complete.
func checkPooledPostgresJS(t *testing.T) {
	const script = `import assert from 'node:assert'
		import postgres from 'postgres'
		const sql = postgres(process.env.DSN, {max: 4})
		await Promise.all(Array.from({length: 200}, async (_, i) => {
			const rows = await sql.unsafe('select $1::int as n, ' + i % 5, [i], {prepare: true})
			assert.strictEqual(rows[0].n, i)
		}))
		await sql.end()`
	programs, err := drivers.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if !programs.Installed(api.DriverPostgresJS) {
		t.Skip("not installed; see scripts/install-test-deps")
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	node := exec.CommandContext(ctx, "node", "--input-type=module", "-e", script)
	node.Dir = string(programs)
	node.Env = append(os.Environ(), "PGPASSWORD="+strings.TrimSpace(mustRun(t, "role", "password", pooled, "app")),
		"DSN="+getJSON[api.DSN](t, "dsn", pooled, "--pooler", "--driver", "postgres.js", "--via", "hosts").DSN)
	if out, err := node.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// switchoverInBackground requests a switchover and returns once the pooler on host is paused for it.
func switchoverInBackground(t *testing.T, host string, flags ...string) <-chan error {
	t.Helper()
	port := getJSON[api.ClusterDetail](t, "show", pooled).Cluster.Status.PoolerPort
	done := make(chan error, 1)
	go func() {
		out, err := runCLI("", append([]string{"switchover", pooled, "--yes", "--wait=false"}, flags...)...)
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		done <- err
	}()
	eventually(t, "the pooler on "+host+" is paused", func() (bool, string) {
		state, err := os.ReadFile(filepath.Join(poolerDir(host), strconv.Itoa(port), "pgctl.json"))
		return strings.Contains(string(state), `"pause"`), fmt.Sprint(string(state), err)
	})
	return done
}

// The switchover waits for an open transaction. A client of another pooler is held until the new primary is open, even
// though that pooler's daemon dies.
func checkPauseOutlivesDaemon(t *testing.T) {
	primary, primaryHost := primaryOf(t, pooled)
	standbys := slices.DeleteFunc(getJSON[api.ClusterDetail](t, "show", pooled).Instances,
		func(i api.InstanceDetail) bool { return i.Name == primary })
	raftLeader := harness.RaftLeader(getJSON[api.Servers](t, "system", "raft", "list").Servers)
	if standbys[0].Host == raftLeader {
		slices.Reverse(standbys)
	}
	bystander := standbys[0]
	target := standbys[1]
	busy := connectToPooler(t, poolerURL(t, primaryHost))
	held := connectToPooler(t, poolerURL(t, bystander.Host))
	mustExec(t, busy, "begin; insert into t values (1)")

	// The request must not pass through the daemon that is killed.
	switched := switchoverInBackground(t, bystander.Host,
		"--to", target.Name, "--address", addressOf(raftLeader)+":7432")
	if now, _ := primaryOf(t, pooled); now != primary {
		t.Fatalf("primary = %q while a transaction is open, want %s", now, primary)
	}
	killDaemon(t, bystander.Host)
	answer := make(chan string, 1)
	go func() {
		var instance string
		const insert = "insert into t values (2) returning current_setting('cluster_name')"
		err := held.QueryRow(t.Context(), insert).Scan(&instance)
		answer <- fmt.Sprint(instance, " ", err)
	}()
	mustExec(t, busy, "commit")
	eventually(t, target.Name+" is the primary", func() (bool, string) {
		now, _ := primaryOf(t, pooled)
		return now == target.Name, now
	})
	mustRun(t, "dev", "start", bystander.Host)
	if got, want := <-answer, target.Name+" <nil>"; got != want {
		t.Errorf("the held transaction ended with %q, want %q", got, want)
	}
	if err := <-switched; err != nil {
		t.Fatal(err)
	}
	waitHealthy(t, pooled, 2)
}

// Reloads replace the connections to PostgreSQL, which pgbench keeps in demand.
func checkReloadsFailNoClient(t *testing.T) {
	stop := startPgbench(t, pooledDSN(t, pooled, "libpq"), "--file=-")
	for n := range 6 {
		apply(t, pooledManifest(fmt.Sprint("transaction, maxDBConnections: ", 30+3*n))+
			fmt.Sprintf("  pgctl: {connectionPooler: {parameters: {query_wait_timeout: %d}}}\n", 100+n))
	}
	if failed := stop(); failed > 0 {
		t.Errorf("%d clients have failed", failed)
	}
}

// Two databases that the manifest does not declare shrink the pools, so that busy clients of all three wait in the
// pooler and not for a connection of PostgreSQL. The limit falls from 60 to at most 26, for three poolers.
func checkPoolsFitIntoServer(t *testing.T) {
	primary, host := primaryOf(t, pooled)
	superuser := connectAsAgent(t, pooled, primary)
	u := poolerURL(t, host)
	for _, database := range []string{"second", "third"} {
		mustExec(t, superuser, "create database "+database+" owner app")
		u.Path = database
		waitForResult(t, u.String(), "current_database()", database)
	}

	var clients []*pgx.Conn
	for range 15 {
		clients = append(clients, connectToPooler(t, u))
	}
	eventually(t, "the clients share at most eight connections", func() (bool, string) {
		backends := make([]int, len(clients))
		var queries errgroup.Group
		for n, conn := range clients {
			queries.Go(func() error {
				return conn.QueryRow(t.Context(), "select pg_backend_pid() from pg_sleep(0.5)").Scan(&backends[n])
			})
		}
		if err := queries.Wait(); err != nil {
			t.Fatal(err)
		}

		slices.Sort(backends)
		return len(slices.Compact(backends)) <= 8, fmt.Sprint(backends)
	})
}

// Restarting all instances in place fails no transaction of either pooler.
func checkPoolersHideRestarts(t *testing.T) {
	_, host := primaryOf(t, pooled)
	stop := make(chan struct{})
	failures := make(chan error, 2)
	for sql, flags := range map[string][]string{
		"insert into t select 3 from pg_sleep(0.05)": nil, "select pg_sleep(0.05)": {"--replica"},
	} {
		conn := connectToPooler(t, poolerURL(t, host, flags...))
		go func() {
			for {
				select {
				case <-stop:
					failures <- nil
					return
				default:
				}
				if _, err := conn.Exec(t.Context(), sql); err != nil {
					failures <- fmt.Errorf("%s: %w", sql, err)
					return
				}
			}
		}()
	}
	before := restartsOf(t, pooled)
	mustRun(t, "restart", pooled, "--yes", "--wait=false")
	eventually(t, "all instances have restarted", func() (bool, string) {
		n := restartsOf(t, pooled) - before
		return n == 3, fmt.Sprint(n)
	})
	waitHealthy(t, pooled, 2)
	close(stop)
	for range 2 {
		if err := <-failures; err != nil {
			t.Error(err)
		}
	}
}

// A primary that fails during the pause is replaced, and the poolers follow and resume.
func checkFailoverDuringPause(t *testing.T) {
	primary, primaryHost := primaryOf(t, pooled)
	instances := getJSON[api.ClusterDetail](t, "show", pooled).Instances
	other := instances[slices.IndexFunc(instances, func(i api.InstanceDetail) bool { return i.Name != primary })].Host
	u := poolerURL(t, other)
	mustExec(t, connectToPooler(t, u), "begin; insert into t values (4)")
	mustExec(t, connectToPooler(t, poolerURL(t, primaryHost)), "begin; insert into t values (4)")
	switched := switchoverInBackground(t, other)
	killHost(t, primaryHost)
	waitForResult(t, u.String(), "current_setting('cluster_name') <> '"+primary+"' and not pg_is_in_recovery()", "true")
	t.Log("the switchover ended with:", <-switched) // refused, or repeated by the next Raft leader
	mustRun(t, "dev", "start", primaryHost)
	waitHealthy(t, pooled, 2)
}

// In session mode an idle client never drains, so the switchover begins at the deadline.
func checkPauseDeadline(t *testing.T) {
	apply(t, pooledManifest("session"))
	_, host := primaryOf(t, pooled)
	u := poolerURL(t, host)
	mustExec(t, connectToPooler(t, u), "select 1")
	mustRun(t, "switchover", pooled, "--yes")
	waitForEvent(t, pooled, "was not idle", host)
	primary, _ := primaryOf(t, pooled)
	waitForResult(t, u.String(), "current_setting('cluster_name')", primary)
}
