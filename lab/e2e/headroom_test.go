package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// Status says who holds the connections, an admin gets in, and the printed command frees them.
func TestNoConnectionLeft(t *testing.T) {
	mainPath(t, "monitoring")

	const name = "crowded"
	apply(t, withPostgres(t, manifest(name, 1), "parameters: {max_connections: 20}"))
	for _, user := range []string{"app", "postgres"} {
		stop := crowd(t, dsnAs(t, name, user), 22, false)
		p := awaitOutage(t, name, "connections-exhausted", "role "+user+" holds")
		eventually(t, "the owner is refused, and told the way in", func() (bool, string) { // a connection can become free
			out, err := runCLI("", "psql", name, "--", "-XAtc", "select 'I am ' || session_user")
			if strings.Contains(out, "I am postgres") {
				t.Fatalf("the session can become the superuser:\n%s", out)
			}
			return err != nil && strings.Contains(out, "gets in with: pgctl psql "+name+" -U postgres\n"), out
		})
		expectPsqlRole(t, "postgres", name, "-U", "postgres")

		stop()
		runRemedy(t, p)
		waitHealthy(t, name, 0)
	}
	if events := mustRun(t, "events", name); !strings.Contains(events, "refuses new clients") {
		t.Errorf("no event:\n%s", events)
	}

	mustRun(t, "psql", name, "-U", "postgres", "--", "-c", "alter database app connection limit 0")
	runRemedy(t, awaitOutage(t, name, "connections-exhausted", "CONNECTION LIMIT of database app"))
	waitHealthy(t, name, 0)
}

// Superusers take every connection of every instance, and take it again at once.
func TestFailoverWithoutConnections(t *testing.T) {
	rareCase(t, "ha")

	const name = "besieged"
	apply(t, withPostgres(t, manifest(name, 3), "parameters: {max_connections: 20}"))
	former, host := primaryOf(t, name)
	config, err := pgx.ParseConfig(dsnAs(t, name, "postgres"))
	if err != nil {
		t.Fatal(err)
	}
	addresses := map[string]bool{config.Host: true}
	for _, fallback := range config.Fallbacks {
		addresses[fallback.Host] = true
	}
	for address := range addresses {
		crowd(t, fmt.Sprintf("host=%s port=%d user=postgres password='%s'", address, config.Port, config.Password), 22, true)
	}
	eventually(t, "all instances are full", func() (bool, string) {
		for _, i := range readDetail(t, name).Instances {
			if i.Live == nil || i.Live.Shortages.Connections.Used < 20 {
				return false, i.Name
			}
		}
		return true, ""
	})
	expectPsqlRole(t, "postgres", name, "-U", "postgres", "--replica")

	killHost(t, host)
	eventually(t, "another primary is open", func() (bool, string) {
		open := readDetail(t, name).OpenPrimary()
		return open != "" && open != former, open
	})
	awaitOutage(t, name, "connections-exhausted", "role postgres holds")
	mustRun(t, "psql", name, "-U", "postgres", "--", "-c", "create table written ()")
}

func TestFullPool(t *testing.T) {
	rareCase(t, "clients")

	const name = "queued"
	apply(t, manifest(name, 1, "enableConnectionPooler: true",
		"connectionPooler: {numberOfInstances: 1, mode: session, maxDBConnections: 4}"))
	stop := crowd(t, dsnAs(t, name, "app", "--pooler"), 6, false)
	p := awaitOutage(t, name, "connections-exhausted", "the pooler may open to database app")

	stop()
	runRemedy(t, p)
	eventually(t, "the pooler serves a client", func() (bool, string) {
		_, err := queryText(t, dsnAs(t, name, "app", "--pooler"), "1")
		return err == nil, fmt.Sprint(err)
	})
	waitHealthy(t, name, 0)
}

// agedCluster is a cluster whose transaction IDs a forgotten slot uses up.
type agedCluster struct {
	t          *testing.T
	name       string
	repository string
}

// newAgedCluster returns once its only instance refuses writes.
func newAgedCluster(t *testing.T, name string) *agedCluster {
	c := &agedCluster{t: t, name: name, repository: "none"}
	c.scale(1)
	mustRun(t, "psql", name, "-U", "postgres", "--",
		"-c", "select pg_create_logical_replication_slot('forgotten', 'pgoutput')")
	c.scale(0)
	waitStopped(t, name)

	data := dataDirOf(t, name, name+"-0")
	host := getJSON[api.ClusterDetail](t, "show", name).Instances[0].Host
	killDaemon(t, host) // it would stop the single-user server
	pgtest.SkipXIDs(t, debianBin, data)
	mustRun(t, "dev", "start", host)

	c.scale(1)
	eventually(t, "autovacuum has done what it can", func() (bool, string) {
		out, _ := c.sql(pgtest.FrozenToSlotSQL)
		return out == "t\n", out
	})
	eventually(t, "a warning", func() (bool, string) {
		return hasProblem(readStatus(t, name).ClusterStatus, "wraparound-near"), ""
	})
	c.awaitReadsOnly()
	return c
}

func (c *agedCluster) scale(instances int) {
	text := manifest(c.name, instances, "pgctl: {backup: {repository: "+c.repository+"}}")
	apply(c.t, withPostgres(c.t, text, "parameters: {wal_level: logical, autovacuum_naptime: 5s}"))
}

func (c *agedCluster) sql(statement string) (string, error) {
	return runCLI("", "psql", c.name, "-U", "postgres", "--", "-XAtc", statement)
}

func (c *agedCluster) awaitReadsOnly() {
	eventually(c.t, "the primary is open and refuses writes", func() (bool, string) {
		out, _ := c.sql(pgtest.UseUpXIDsSQL)
		reported := hasProblem(readStatus(c.t, c.name).ClusterStatus, "wraparound-reached")
		return reported && strings.Contains(out, "not accepting commands"), out
	})
	awaitOutage(c.t, c.name, "wraparound-reached", "replication slot forgotten")
}

// A forgotten slot has used up the transaction IDs. A restarted or promoted primary opens all the same.
func TestWraparound(t *testing.T) {
	rareCase(t, "ha")

	const name = "old"
	c := newAgedCluster(t, name)
	mustRun(t, "restart", name+"-0", "--yes")
	c.awaitReadsOnly()
	c.scale(3)
	mustRun(t, "restart", name+"-0", "--yes")
	c.awaitReadsOnly()

	// The standbys are younger than the slot, so they have no copy. The former primary keeps it until it is forgotten.
	eventually(t, "a switchover", func() (bool, string) {
		out, err := runCLI("", "switchover", name, "--to", name+"-1", "--allow-slot-loss", "--yes")
		return err == nil, out
	})
	expectPsqlRole(t, "app", name)
	eventually(t, "the lost slot is forgotten", func() (bool, string) {
		result, err := tryJSON[api.ChangeResult]("cluster", "slot", "forget", name, "forgotten")
		return err == nil && result.Changed, fmt.Sprint(result.Message, err)
	})
	waitHealthy(t, name, 2)
	if out, err := c.sql("create table written ()"); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// The primary archives its latest WAL on request, although it cannot commit.
func TestFlushAtWraparound(t *testing.T) {
	rareCase(t, "backup")

	const name = "ancient"
	c := newAgedCluster(t, name)
	c.repository = archiveDir(t)
	c.scale(1)
	(&backupStory{t: t}).waitIdle(name, 1)
	c.awaitReadsOnly()

	asked := readBackups(t, name).FlushWanted
	eventually(t, "a backup asks for a flush", func() (bool, string) { // it need not if the archiver is quicker
		out := mustRun(t, "backup", "create", name)
		return readBackups(t, name).FlushWanted > asked, out
	})
	eventually(t, "the flush is done", func() (bool, string) {
		b := readBackups(t, name)
		return b.Flushed >= b.FlushWanted && b.Unverified == "", toJSON(b)
	})
}

func TestRepeatedOOMKill(t *testing.T) {
	rareCase(t, "ha")

	const name = "greedy"
	apply(t, manifest(name, 3))
	waitHealthy(t, name, 2)
	epoch := readStatus(t, name).Epoch
	w := startWriter(t, name)
	for range 3 {
		waitForWrites(t, w)
		conn, err := pgx.Connect(t.Context(), dsn(t, name))
		if err == nil {
			err = harness.ExhaustMemory(t.Context(), conn)
		}
		if errors.Is(err, harness.ErrNoMemoryLimit) {
			w.Stop()
			t.Skip(err)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	waitForWrites(t, w)
	checkNoDataLoss(t, w)

	if status := readStatus(t, name).ClusterStatus; status.Epoch != epoch || !hasProblem(status, "memory-exhausted") {
		t.Errorf("epoch %d after %d, with %+v", status.Epoch, epoch, status.Problems)
	}
	events := mustRun(t, "events", name)
	if !strings.Contains(events, harness.GreedyQuery) || strings.Contains(events, "private") {
		t.Errorf("want the query without its constants:\n%s", events)
	}
}

func dsnAs(t *testing.T, cluster, user string, flags ...string) string {
	t.Helper()
	args := append([]string{"dsn", cluster, "--driver", "pgx", "--via", "hosts"}, flags...)
	u := parseURL(t, getJSON[api.DSN](t, args...).DSN)
	u.User = url.UserPassword(user, strings.TrimSpace(mustRun(t, "role", "password", cluster, user)))
	return u.String()
}

// crowd starts clients that each try to get a session until stop is called. They leave it idle until the test ends.
func crowd(t *testing.T, dsn string, clients int, reconnect bool) (stop func()) {
	trying, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	t.Cleanup(all.Wait)
	for range clients {
		all.Go(func() {
			for harness.Sleep(trying, 100*time.Millisecond) == nil {
				conn, err := pgx.Connect(trying, dsn)
				if err != nil {
					continue
				}
				_, _ = conn.Exec(trying, "select 1")
				_, _ = conn.WaitForNotification(t.Context()) // returns when the session ends
				_ = conn.Close(t.Context())
				if !reconnect {
					return
				}
			}
		})
	}
	return stop
}

// awaitOutage waits until the cluster is down, and its first problem has the code and mentions reason.
func awaitOutage(t *testing.T, cluster string, code model.ProblemCode, reason string) (first api.Problem) {
	t.Helper()
	eventually(t, string(code), func() (bool, string) {
		status := readStatus(t, cluster)
		if status.Health != api.LevelDown {
			return false, status.Summary
		}
		first = status.Problems[0]
		return first.Code == code && strings.Contains(first.Reason, reason), first.Reason
	})
	return first
}

func expectPsqlRole(t *testing.T, role string, args ...string) {
	t.Helper()
	args = append([]string{"psql"}, args...)
	args = append(args, "--", "-XAtc", "select 'I am ' || current_user")
	psql := exec.CommandContext(t.Context(), testbed.binary, args...)
	psql.Env = append([]string{"PGPASSWORD=left-over"}, testbed.env...)
	if out, err := psql.CombinedOutput(); err != nil || !strings.Contains(string(out), "I am "+role) {
		t.Errorf("want role %s:\n%s", role, out)
	}
}
