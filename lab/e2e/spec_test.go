package e2e

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/model"
)

// Spec changes under write load lose no data and cause no unnecessary restarts.
func TestOnlineSpecChanges(t *testing.T) {
	rareCase(t, "clusters")

	apply(t, manifest("grow", 1))
	waitHealthy(t, "grow", 0)
	first := startWriter(t, "grow") // its DSN lists only the first instance
	waitForWrites(t, first)
	apply(t, manifest("grow", 3))
	waitHealthy(t, "grow", 2)
	waitForWrites(t, first)
	checkNoDataLoss(t, first)
	w := startWriter(t, "grow")
	checkScaleDown(t, w)
	checkRestartSparesOldHostLists(t)
	checkParameterChanges(t, w)
	checkRoleChanges(t)
	checkSourceRanges(t)
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	purgeCluster(t, "grow")
}

// checkScaleDown scales from 3 to 2 instances. The removed one leaves the sync rule, stops and keeps its
// data.
func checkScaleDown(t *testing.T, w *writer.Writer) {
	before := getJSON[api.ClusterDetail](t, "show", "grow").Instances
	if len(before) != 3 {
		t.Fatalf("%d instances instead of 3", len(before))
	}
	hosts := map[string]bool{}
	for _, i := range before {
		hosts[i.Host] = true
	}
	if len(hosts) != 3 {
		t.Errorf("3 instances share %d hosts", len(hosts))
	}
	waitForWrites(t, w)
	apply(t, manifest("grow", 2))
	waitHealthy(t, "grow", 1)
	left := map[string]bool{}
	for _, i := range getJSON[api.ClusterDetail](t, "show", "grow").Instances {
		left[i.Name] = true
	}
	for _, i := range before {
		if left[i.Name] {
			continue
		}
		dir := filepath.Join(testbed.dir, i.Host, "data/instances", i.Name, string(i.Incarnation))
		if countFiles(t, dir+"/pgdata/PG_VERSION") != 1 {
			t.Errorf("the data of %s is missing from %s", i.Name, dir)
		}
		eventually(t, i.Name+" stops", func() (bool, string) {
			return countFiles(t, dir+"/pgdata/postmaster.pid") == 0, "still running"
		})
		eventually(t, "a standby.removed event for "+i.Name, func() (bool, string) {
			kinds := eventKinds(t, "grow", i.Name)
			return slices.Contains(kinds, "standby.removed"), fmt.Sprint(kinds)
		})
	}
	waitForWrites(t, w)
}

// checkRestartSparesOldHostLists checks that the primary restarts in place while its only standby was added later. It
// then switches over, which lifts that rule.
func checkRestartSparesOldHostLists(t *testing.T) {
	epoch := epochOf(t, "grow")
	apply(t, withPostgres(t, manifest("grow", 2), "parameters: {max_connections: 110}"))
	waitForSetting(t, "grow", "max_connections", "110")
	waitHealthy(t, "grow", 1)
	if current := epochOf(t, "grow"); current != epoch {
		t.Errorf("a restart has moved the primary to a standby that was added later: epoch %d to %d", epoch, current)
	}

	mustRun(t, "switchover", "grow", "--to", standbysOf(t, "grow")[0].Name, "--yes")
	waitHealthy(t, "grow", 1)
}

// checkParameterChanges checks that a reload keeps the primary and a restart takes one switchover. Lowering a
// parameter that must not be lower on standbys restarts the primary first, in place.
func checkParameterChanges(t *testing.T, w *writer.Writer) {
	epoch := epochOf(t, "grow")
	apply(t, withPostgres(t, manifest("grow", 2), "parameters: {work_mem: 9MB, max_connections: 110}"))
	waitForSetting(t, "grow", "work_mem", "9MB")
	if current := epochOf(t, "grow"); current != epoch {
		t.Errorf("a reload changed the epoch from %d to %d", epoch, current)
	}
	apply(t, withPostgres(t, manifest("grow", 2),
		"parameters: {work_mem: 9MB, max_connections: 150, max_locks_per_transaction: 80}"))
	waitForSetting(t, "grow", "max_connections", "150")
	waitForSetting(t, "grow", "max_locks_per_transaction", "80")
	if current := epochOf(t, "grow"); current != epoch+1 {
		t.Errorf("a restart changed the epoch from %d to %d, want one switchover", epoch, current)
	}
	waitForWrites(t, w)
	apply(t, withPostgres(t, manifest("grow", 2), "parameters: {max_connections: 120}"))
	waitForSetting(t, "grow", "max_connections", "120")
	waitForSetting(t, "grow", "max_locks_per_transaction", "64")
	waitForSetting(t, "grow", "work_mem", "4MB")
	if current := epochOf(t, "grow"); current != epoch+1 {
		t.Errorf("lowering max_connections changed the epoch from %d to %d", epoch+1, current)
	}
	waitHealthy(t, "grow", 1)
	waitForWrites(t, w)
}

// checkRoleChanges adds a role and a database, and rotates a password.
func checkRoleChanges(t *testing.T) {
	text := strings.Replace(manifest("grow", 2), "users: {app: []}", "users: {app: [], report: [CREATEDB]}", 1)
	apply(t, strings.Replace(text, "databases: {app: app}", "databases: {app: app, reports: report}", 1))
	old := strings.TrimSpace(mustRun(t, "role", "password", "grow", "report"))
	target := func(password string) string {
		u := parseURL(t, strings.TrimSpace(mustRun(t, "dsn", "grow", "--driver", "pgx", "-d", "reports")))
		u.User = url.UserPassword("report", password)
		return u.String()
	}
	waitForResult(t, target(old),
		"SELECT current_database() || current_user || rolcreatedb FROM pg_roles WHERE rolname = current_user",
		"reportsreporttrue")
	fresh := strings.Fields(mustRun(t, "role", "rotate", "grow", "report", "--yes"))[0] // progress follows
	if fresh == old {
		t.Fatal("the password was not replaced")
	}
	waitForResult(t, target(fresh), "SELECT 1", "1")
	out, err := queryText(t, target(old), "SELECT 1")
	if err == nil || !strings.Contains(err.Error(), "password authentication failed") {
		t.Errorf("the old password: %s %v", out, err)
	}
	if out := mustFail(t, "", "role", "password", "grow", "reprot"); !strings.Contains(out, "report") {
		t.Errorf("no suggestion for a misspelled role: %s", out)
	}
}

// checkSourceRanges checks that pg_hba.conf follows allowedSourceRanges.
func checkSourceRanges(t *testing.T) {
	const sql = "SELECT string_agg(address, ' ' ORDER BY address) " +
		"FROM pg_hba_file_rules WHERE address LIKE '203.0.113.%'"
	text := strings.Replace(manifest("grow", 2, "allowedSourceRanges: [203.0.113.0/24]"),
		"{app: []}", "{app: [SUPERUSER]}", 1)
	apply(t, text)
	waitForResult(t, dsn(t, "grow"), sql, "203.0.113.0")
	apply(t, strings.Replace(text, "203.0.113.0/24", "203.0.113.128/25", 1))
	waitForResult(t, dsn(t, "grow"), sql, "203.0.113.128")
}

// withPostgres adds fields to a manifest's postgresql section.
func withPostgres(t *testing.T, manifest, extra string) string {
	t.Helper()
	out := strings.Replace(manifest, `postgresql: {version: "15"}`, `postgresql: {version: "15", `+extra+"}", 1)
	if out == manifest {
		t.Fatal("the manifest has no such section")
	}
	return out
}

// queryText runs a scalar query and returns its result as text, or "" for NULL.
func queryText(t testing.TB, dsn, sql string, args ...any) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(ctx) }()
	var result *string
	err = conn.QueryRow(ctx, "SELECT ("+strings.TrimSuffix(sql, ";")+")::text", args...).Scan(&result)
	if err != nil || result == nil {
		return "", err
	}
	return *result, nil
}

// waitForResult waits until a scalar query returns want.
func waitForResult(t *testing.T, dsn, sql, want string) {
	t.Helper()
	eventually(t, sql+" is "+want, func() (bool, string) {
		got, err := queryText(t, dsn, sql)
		return err == nil && got == want, fmt.Sprint(got, err)
	})
}

// waitForSetting waits until a parameter has the wanted value on every instance.
func waitForSetting(t *testing.T, cluster, name, want string) {
	t.Helper()
	for _, i := range getJSON[api.ClusterDetail](t, "show", cluster).Instances {
		waitForResult(t, instanceDSN(t, cluster, i.Host), "SELECT current_setting('"+name+"')", want)
	}
}

// instanceDSN returns the DSN of the cluster's instance on host, regardless of its role.
func instanceDSN(t *testing.T, cluster, host string) string {
	t.Helper()
	u := parseURL(t, dsn(t, cluster))
	u.Host = fmt.Sprintf("%s:%d", addressOf(host), getJSON[api.ClusterDetail](t, "show", cluster).Cluster.Status.Port)
	q := u.Query()
	q.Del("target_session_attrs")
	u.RawQuery = q.Encode()
	return u.String()
}

func addressOf(host string) string { return "127.0.0." + strings.TrimPrefix(host, "dev-") }

func parseURL(t *testing.T, text string) *url.URL {
	t.Helper()
	u, err := url.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func epochOf(t *testing.T, cluster string) model.Epoch {
	t.Helper()
	return getJSON[api.ClusterDetail](t, "show", cluster).Leadership.Epoch
}

// events returns the events of a cluster, or all events if cluster is empty.
func events(t *testing.T, cluster string) []model.Event {
	t.Helper()
	return readAPI(t, func(ctx context.Context, c *client.Client) (api.Events, error) {
		return c.Events(ctx, cluster, 0)
	}).Events
}

// eventKinds returns the kinds of an instance's events in order.
func eventKinds(t *testing.T, cluster, instance string) (all []string) {
	t.Helper()
	for _, e := range events(t, cluster) {
		if e.Instance == instance {
			all = append(all, e.Kind.String())
		}
	}
	return all
}

// waitForEvent waits for a cluster event whose message contains all the words, ignoring case.
func waitForEvent(t *testing.T, cluster string, words ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("an event of %s contains %q", cluster, words), func() (bool, string) {
		for _, e := range events(t, cluster) {
			if containsAll(e.Message, words) {
				return true, ""
			}
		}
		return false, "no such event"
	})
}

// waitForOutput waits until the output of a command contains all the words. Events, the audit log and the reports of
// agents follow the change that they describe.
func waitForOutput(t *testing.T, args []string, words ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("pgctl %s prints %q", strings.Join(args, " "), words), func() (bool, string) {
		out, _ := runCLI("", args...) // status exits nonzero for an unhealthy cluster
		return containsAll(out, words), out
	})
}

func containsAll(text string, words []string) bool {
	for _, word := range words {
		if !strings.Contains(strings.ToLower(text), strings.ToLower(word)) {
			return false
		}
	}
	return true
}

// countFiles returns the number of files that match a glob pattern.
func countFiles(t testing.TB, pattern string) int {
	t.Helper()
	found, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatal(err)
	}
	return len(found)
}
