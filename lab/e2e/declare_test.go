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

	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

// A cluster is changed in every way while an application writes: nothing is lost, and nothing stops that
// need not stop.
func TestOnlineSpecChanges(t *testing.T) {
	apply(t, manifest("grow", 1))
	waitHealthy(t, "grow", 0)
	first := startWriter(t, "grow") // knows of one instance only
	waitForWrites(t, first)
	apply(t, manifest("grow", 3))
	waitHealthy(t, "grow", 2)
	waitForWrites(t, first)
	checkNoDataLoss(t, first)
	w := startWriter(t, "grow")
	checkScaleDown(t, w)
	checkParameterChanges(t, w)
	checkRoleChanges(t)
	checkSourceRanges(t)
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	purgeCluster(t, "grow")
}

// checkScaleDown: 3 → 2. The rule lets go of the removed instance before its server stops; its data
// is kept.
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
			t.Errorf("the data of %s is not in %s any more", i.Name, dir)
		}
		eventually(t, "the server of "+i.Name+" ends", func() (bool, string) {
			return countFiles(t, dir+"/pgdata/postmaster.pid") == 0, "it runs"
		})
		kinds := eventKinds(t, "grow", i.Name)
		if !slices.Contains(kinds, "standby.removed") {
			t.Errorf("the rule did not let go of %s first: %v", i.Name, kinds)
		}
	}
	waitForWrites(t, w)
}

// checkParameterChanges: a reload moves nothing; a restart costs one switchover; lowering what standbys must
// not have lower than the leader restarts the leader first, in place.
func checkParameterChanges(t *testing.T, w *writer.Writer) {
	epoch := epochOf(t, "grow")
	apply(t, withPostgres(t, manifest("grow", 2), "parameters: {work_mem: 9MB}"))
	waitForSetting(t, "grow", "work_mem", "9MB")
	if current := epochOf(t, "grow"); current != epoch {
		t.Errorf("a reload took the leadership from epoch %d to %d", epoch, current)
	}
	apply(t, withPostgres(t, manifest("grow", 2), "parameters: {work_mem: 9MB, max_connections: 150, max_locks_per_transaction: 80}"))
	waitForSetting(t, "grow", "max_connections", "150")
	waitForSetting(t, "grow", "max_locks_per_transaction", "80")
	if current := epochOf(t, "grow"); current != epoch+1 {
		t.Errorf("a restart took the leadership from epoch %d to %d, instead of one switchover", epoch, current)
	}
	waitForWrites(t, w)
	apply(t, withPostgres(t, manifest("grow", 2), "parameters: {max_connections: 120}"))
	waitForSetting(t, "grow", "max_connections", "120")
	waitForSetting(t, "grow", "max_locks_per_transaction", "64")
	waitForSetting(t, "grow", "work_mem", "4MB")
	if current := epochOf(t, "grow"); current != epoch+1 {
		t.Errorf("lowering max_connections took the leadership from epoch %d to %d", epoch+1, current)
	}
	waitHealthy(t, "grow", 1)
	waitForWrites(t, w)
}

// checkRoleChanges: roles and databases appear, a password is replaced.
func checkRoleChanges(t *testing.T) {
	text := strings.Replace(manifest("grow", 2), "users: {app: []}", "users: {app: [], report: [CREATEDB]}", 1)
	apply(t, strings.Replace(text, "databases: {app: app}", "databases: {app: app, reports: report}", 1))
	old := strings.TrimSpace(mustRun(t, "password", "grow", "report"))
	target := func(password string) string {
		u := parseURL(t, strings.TrimSpace(mustRun(t, "dsn", "grow", "--database", "reports")))
		u.User = url.UserPassword("report", password)
		return u.String()
	}
	waitForResult(t, target(old), "SELECT current_database() || current_user || rolcreatedb FROM pg_roles WHERE rolname = current_user", "reportsreporttrue")
	fresh := strings.TrimSpace(mustRun(t, "password", "grow", "report", "--rotate"))
	if fresh == old {
		t.Fatal("the password was not replaced")
	}
	waitForResult(t, target(fresh), "SELECT 1", "1")
	if out, err := queryText(t, target(old), "SELECT 1"); err == nil || !strings.Contains(err.Error(), "password authentication failed") {
		t.Errorf("the old password: %s %v", out, err)
	}
	if out := mustFail(t, "", "password", "grow", "reprot"); !strings.Contains(out, "report") {
		t.Errorf("a wrong role's name suggests nothing: %s", out)
	}
}

// checkSourceRanges: clients come from where the declaration says.
func checkSourceRanges(t *testing.T) {
	const sql = "SELECT string_agg(address, ' ' ORDER BY address) FROM pg_hba_file_rules WHERE address LIKE '203.0.113.%'"
	text := strings.Replace(manifest("grow", 2, "allowedSourceRanges: [203.0.113.0/24]"), "{app: []}", "{app: [SUPERUSER]}", 1)
	apply(t, text)
	waitForResult(t, dsn(t, "grow"), sql, "203.0.113.0")
	apply(t, strings.Replace(text, "203.0.113.0/24", "203.0.113.128/25", 1))
	waitForResult(t, dsn(t, "grow"), sql, "203.0.113.128")
}

// withPostgres adds to a manifest's postgresql section.
func withPostgres(t *testing.T, manifest, extra string) string {
	t.Helper()
	out := strings.Replace(manifest, `postgresql: {version: "15"}`, `postgresql: {version: "15", `+extra+"}", 1)
	if out == manifest {
		t.Fatal("the manifest has no such section")
	}
	return out
}

// queryText runs one query with one text as its answer.
func queryText(t *testing.T, dsn, sql string, args ...any) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(ctx) }()
	var result *string
	if err := conn.QueryRow(ctx, "SELECT ("+strings.TrimSuffix(sql, ";")+")::text", args...).Scan(&result); err != nil || result == nil {
		return "", err
	}
	return *result, nil
}

// waitForResult waits until a query has an answer.
func waitForResult(t *testing.T, dsn, sql, want string) {
	t.Helper()
	eventually(t, sql+" is "+want, func() (bool, string) {
		got, err := queryText(t, dsn, sql)
		return err == nil && got == want, fmt.Sprint(got, err)
	})
}

// waitForSetting waits until every instance runs with a value.
func waitForSetting(t *testing.T, cluster, name, want string) {
	t.Helper()
	for _, i := range getJSON[api.ClusterDetail](t, "show", cluster).Instances {
		waitForResult(t, instanceDSN(t, cluster, i.Host), "SELECT current_setting('"+name+"')", want)
	}
}

// instanceDSN connects to one instance, whatever it is.
func instanceDSN(t *testing.T, cluster, host string) string {
	t.Helper()
	u := parseURL(t, dsn(t, cluster))
	u.Host = fmt.Sprintf("%s:%d", addressOf(host), getJSON[api.ClusterDetail](t, "show", cluster).Cluster.Port)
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

// events of a cluster; of everything for "".
func events(t *testing.T, cluster string) []model.Event {
	t.Helper()
	if cluster == "" {
		return getJSON[[]model.Event](t, "events")
	}
	return getJSON[[]model.Event](t, "events", cluster)
}

// eventKinds of the events about an instance, in their order.
func eventKinds(t *testing.T, cluster, instance string) (all []string) {
	t.Helper()
	for _, e := range events(t, cluster) {
		if e.Instance == instance {
			all = append(all, e.Kind)
		}
	}
	return all
}

// waitForEvent waits for an event about a cluster whose message contains all the words.
func waitForEvent(t *testing.T, cluster string, words ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("an event of %s says %q", cluster, words), func() (bool, string) {
		for _, e := range events(t, cluster) {
			if containsAll(e.Message, words) {
				return true, ""
			}
		}
		return false, "no such event"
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

// countFiles counts the files of a pattern.
func countFiles(t *testing.T, pattern string) int {
	t.Helper()
	found, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatal(err)
	}
	return len(found)
}
