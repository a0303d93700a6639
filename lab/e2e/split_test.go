package e2e

import (
	"net/url"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/gittest"
	"github.com/pgctl/pgctl/model"
)

func withLogicalWAL(text string) string {
	return strings.Replace(text, `"15"}`, `"15", parameters: {wal_level: logical, work_mem: 7MB}}`, 1)
}

// An operator moves one of two databases under a writer, without any password.
func TestSplitDatabase(t *testing.T) {
	rareCase(t, "import")

	const source, name = "billing", "jobs"
	text := strings.Replace(manifest(source, 1, "patroni: {pg_hba: [hostssl all app all scram-sha-256]}"),
		"databases: {app: app}", "databases: {app: app, jobs: app}", 1)
	apply(t, text)
	operator := createToken(t, "splitter", "--role", "operator", "--team", "acme")
	split := []string{"migration", "import", name, "--from", source, "-d", "jobs", "--yes", "--token-file", operator}
	wantOutput(t, mustFail(t, "", split...), "wal_level: logical", "hostssl all postgres 127.")

	apply(t, withLogicalWAL(strings.Replace(text, "pg_hba: [", "pg_hba: [hostssl all postgres all scram-sha-256, ", 1)))
	mustRun(t, append(split, "--instances", "4", "--dry-run")...) // also on the host of the source
	kept := dsnOfDatabase(t, source, "app")
	moved := dsnOfDatabase(t, source, "jobs")
	w := startWriterAt(t, moved)
	mustRun(t, split...)
	waitForWrites(t, w)
	w.Stop()
	awaitReady(t, name, "migration", "cutover")
	mustRun(t, "migration", "cutover", name, "--yes", "--token-file", operator)

	if missing, err := w.MissingAt(t.Context(), dsn(t, name)); err != nil || len(missing) > 0 {
		t.Errorf("the new cluster lacks the rows %v (%v)", missing, err)
	}
	if mustRun(t, "role", "password", name, "app") != mustRun(t, "role", "password", source, "app") {
		t.Error("the application needs another password")
	}
	if spec := storedCluster(t, name).Spec; spec.Parameters["work_mem"] != "7MB" || len(spec.Databases) != 1 {
		t.Errorf("the new cluster has the spec %+v", spec)
	}
	if _, err := queryText(t, moved, "1"); err == nil {
		t.Error("the source still admits clients of the database")
	}
	execAt(t, kept, "create table still_writable ()")
	waitHealthy(t, source, 0)
	waitHealthy(t, name, 0)
}

func dsnOfDatabase(t *testing.T, cluster, database string) string {
	t.Helper()
	u, err := url.Parse(strings.TrimSpace(mustRun(t, "dsn", cluster, "--user", "app", "-d", database, "--driver", "pgx",
		"--via", "hosts")))
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword("app", strings.TrimSpace(mustRun(t, "role", "password", cluster, "app")))
	return u.String()
}

// A commit that changes a name is held back, and the way that its message shows keeps the data.
func TestRenameUnderGit(t *testing.T) {
	rareCase(t, "import")

	const old, name = "ledger", "books"
	repository := gittest.New(t)
	before := map[string]string{
		"old.yaml": withLogicalWAL(manifest(old, 1)), "new.yaml": "", "other.yaml": manifest("bystander", 0),
	}
	after := map[string]string{"old.yaml": "", "new.yaml": withLogicalWAL(manifest(name, 1))}
	repository.Push(before)
	mustRun(t, "manifest", "git", "add", "names", repository.Bare, "--team=acme", "--prune")
	waitHealthy(t, old, 0)
	execAt(t, dsn(t, old), "create table kept as select 'still here' note")

	repository.Push(after)
	wantOutput(t, mustFail(t, "", "manifest", "git", "run", "names"), "pgctl migration import books --from ledger")
	if storedCluster(t, old).Deleted != nil || strings.Contains(mustRun(t, "list"), name) {
		t.Fatal("the commit has taken effect")
	}

	repository.Push(before)
	mustRun(t, "manifest", "git", "run", "names")
	mustRun(t, "migration", "import", name, "--from", old, "--yes")
	awaitReady(t, name, "migration", "cutover")
	mustRun(t, "migration", "cutover", name, "--yes")
	awaitMigration(t, name, "the import ends", func(m *model.Migration) bool { return m == nil })
	repository.Push(after)
	mustRun(t, "manifest", "git", "run", "names", "--take-over")

	waitForResult(t, dsn(t, name), "select note from kept", "still here")
	if storedCluster(t, old).Deleted == nil {
		t.Error("the old cluster was not pruned")
	}
	mustRun(t, "manifest", "git", "remove", "names")
	for _, cluster := range []string{name, "bystander"} {
		purgeCluster(t, cluster)
	}
}
