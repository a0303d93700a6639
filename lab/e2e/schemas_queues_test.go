package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

// startQueues runs testdata/queues.js. The result ends it, and returns the names of the jobs that were acknowledged.
func startQueues(t *testing.T, dsn string) (finish func() []string) {
	t.Helper()
	execAt(t, dsn, "create table done (name text primary key, at timestamptz default now())")
	address := parseURL(t, dsn)
	address.RawQuery = "sslmode=no-verify"

	var stdout, stderr bytes.Buffer
	node := exec.CommandContext(t.Context(), "node", "testdata/queues.js")
	node.Env = append(os.Environ(),
		"NODE_PATH="+pgtest.Real(t, "queues")+"/node_modules", "DATABASE_URL="+address.String())
	node.Stdout = &stdout
	node.Stderr = &stderr
	stdin, err := node.StdinPipe()
	if err == nil {
		err = node.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = node.Wait() // it has finished, or was killed
		t.Logf("the last errors of the queues:\n%s", lastLines(stderr.String(), 10))
	})

	return func() (jobs []string) {
		t.Helper()
		_ = stdin.Close() // Wait reports an early exit
		timeout := time.AfterFunc(waitTimeout, func() { _ = node.Process.Kill() })
		defer timeout.Stop()

		if err := node.Wait(); err != nil {
			t.Fatalf("the queues have failed: %v", err)
		}
		if err := json.Unmarshal(stdout.Bytes(), &jobs); err != nil {
			t.Fatalf("%v: %s", err, &stdout)
		}
		return jobs
	}
}

// awaitJobs waits until both libraries have finished further jobs, and pg-boss some in new queues.
func awaitJobs(t *testing.T, dsn string) {
	t.Helper()
	now := time.Now().Format(time.RFC3339Nano)
	waitForResult(t, dsn, "select count(distinct split_part(name, ' ', 1)) from done where at > '"+now+"'", "2")
	waitForResult(t, dsn, fmt.Sprintf(`select count(distinct name) >= 3 from pgboss.queue q join pgboss.job using (name)
		where q.created_on > '%s' and state = 'completed'`, now), "true")
}

// pg-boss, which creates a partition for each new queue, and graphile-worker go from 15 to 18 and back without a break.
func TestOnlineUpgradeUnderJobQueues(t *testing.T) {
	rareCase(t, "schemas")

	const name = "jobs"
	installVersions(t, binOf(t, 18))
	text := manifest(name, 1, "pgctl: {"+onlineMethod+"}")
	apply(t, text)
	app := dsn(t, name)
	finish := startQueues(t, app)
	awaitJobs(t, app)

	raiseVersion(t, text, 18)
	awaitReady(t, name, "upgrade", "cutover")
	awaitJobs(t, app)
	if migrationOf(t, name).Copies > 1 {
		t.Errorf("the copy has started over: %s", mustRun(t, "events", name))
	}
	t.Log(mustRun(t, "upgrade", "cutover", name, "--yes"))
	waitForResult(t, app, majorVersion, "18")
	awaitJobs(t, app)

	awaitReady(t, name, "upgrade", "rollback")
	t.Log(mustRun(t, "upgrade", "rollback", name, "--confirm", name))
	waitForResult(t, app, majorVersion, "15")
	awaitJobs(t, app)

	jobs := finish()
	lost, err := queryText(t, app, "array(select unnest($1::text[]) except select name from done)", jobs)
	if err != nil || lost != "{}" || len(jobs) == 0 {
		t.Errorf("of %d acknowledged jobs, these were not done: %s %v", len(jobs), lost, err)
	}
	// pg-boss keeps its completed jobs, and each queue must still have its partition.
	waitForResult(t, app, `select count(*) from (select name from done where name ~ '^boss'
		except select data->>'name' from pgboss.job where state = 'completed') _`, "0")
	waitForResult(t, app, `select count(*) from pgboss.queue
		where not exists (select from pg_inherits where inhrelid = to_regclass('pgboss.' || partition_name))`, "0")
	t.Logf("%d jobs acknowledged", len(jobs))
}
