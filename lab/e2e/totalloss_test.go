package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/gittest"
	"github.com/pgctl/pgctl/internal/s3test"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/model"
)

// A playground backs up its clusters by default. After all of its hosts are lost, another installation gets the data,
// passwords, ports, earlier backups, secrets and settings back from the repository and the kit. On the way, a logical
// backup is loaded.
func TestTotalLoss(t *testing.T) {
	mainPath(t, "backup", ownPlayground)

	requireAgeAndZstd(t)
	lost := usePlayground(t, "lost")
	repository := lost.dir + "/backups"
	teamKey := filepath.Join(t.TempDir(), "team.key")
	createLostClusters(t, repository, teamKey)
	checkLogicalBackups(t, repository, teamKey)
	checkBackupsAreShown(t)

	s := &backupStory{t: t}
	earlier := s.query(dsn(t, "ledger"), exactNow)
	s.exec(dsn(t, "ledger"), "insert into numbers select generate_series(101, 200) on conflict do nothing")
	mustRun(t, "role", "rotate", "ledger", "app", "--yes") // the last change, so a snapshot that has it has all others
	password := mustRun(t, "role", "password", "ledger", "app")
	ports := portsOf(t, "ledger", "loaded")
	kit := writeKit(t)
	awaitSnapshot(t, repository, lost.dir+"/snapshot.key", password)
	mustRun(t, "backup", "create", "ledger") // causes no snapshot, and has the rows archived
	backups := s.waitIdle("ledger", 2).Backups
	loseAllHosts(t)

	usePlayground(t, "new", "--no-backups")
	mustRun(t, "system", "setting", "set", "recovered_from", "pending") // as pgctl up --reinitialize does
	wantOutput(t, mustFail(t, manifest("ledger", 0), "apply", "-f", "-"), "awaits its recovery")
	checkLostWAL(t, kit, repository)
	checkRecovery(t, kit, teamKey)
	checkLostClusterNeedsConfirmation(t)
	if mustRun(t, "role", "password", "ledger", "app") != password {
		t.Error("the password was not recovered")
	}
	if now := portsOf(t, "ledger", "loaded"); !slices.Equal(now, ports) {
		t.Errorf("the ports were %v, and are %v", ports, now)
	}
	waitForResult(t, dsn(t, "ledger"), countNumbers, "200 up to 200")
	waitForResult(t, dsn(t, "loaded"), countNumbers, "100 up to 100")
	waitForResult(t, dsn(t, "loaded"), settingSQL("lock_timeout"), "7s")
	wantOutput(t, mustRun(t, "backup", "list", "ledger"), backups[0].ID, backups[1].ID)
	wantOutput(t, mustRun(t, "clone", "ledger", "old", "--to-time", earlier, "--dry-run"), backups[0].ID)
	s.waitIdle("ledger", 1)
}

// A recovery to a time brings back a cluster that was purged later, and can be continued after a failure. When that
// installation is lost in turn, the first kit leads to its data, and the moments before both losses remain.
func TestTotalLossTwice(t *testing.T) {
	rareCase(t, "backup", ownPlayground)

	requireAgeAndZstd(t)
	first := usePlayground(t, "first")
	repository := first.dir + "/backups"
	key := first.dir + "/snapshot.key"
	s := &backupStory{t: t}
	insert := func(cluster string, from, to int) {
		s.exec(dsn(t, cluster), fmt.Sprintf("create table if not exists numbers (n int primary key); "+
			"insert into numbers select generate_series(%d, %d) on conflict do nothing", from, to))
	}
	save := func() {
		mustRun(t, "backup", "create", "kept")
		mustRun(t, "role", "rotate", "kept", "app", "--yes")
		awaitSnapshot(t, repository, key, mustRun(t, "role", "password", "kept", "app"))
	}
	apply(t, manifest("gone", 1)+"---\n"+manifest("kept", 1))
	for _, cluster := range []string{"gone", "kept"} {
		s.waitIdle(cluster, 1)
		insert(cluster, 1, 10)
	}
	save()
	target := s.query(dsn(t, "kept"), exactNow)
	insert("kept", 11, 20)
	insert("gone", 11, 20)
	undone := s.query(dsn(t, "kept"), exactNow)
	insert("kept", 21, 30)
	mustRun(t, "backup", "create", "gone")
	purgeCluster(t, "gone")
	apply(t, manifest("later", 1))
	s.waitIdle("later", 1)
	save()
	kit := writeKit(t)
	loseAllHosts(t)

	usePlayground(t, "second", "--no-backups")
	wantOutput(t, mustFail(t, "", append(kit, "--to-time", "2020-01-01T00:00:00Z")...), "is in no recovery window")
	command := append(slices.Clone(kit), "--to-time", target)
	hidden, _ := filepath.Glob(repository + "/gone/*/backup-*")
	rename := func(from, to string) {
		for _, dir := range hidden {
			if err := os.Rename(dir+from, dir+to); err != nil {
				t.Fatal(err)
			}
		}
	}
	rename("", ".hidden")
	wantOutput(t, strings.Join(strings.Fields(mustFail(t, "", command...)), " "),
		"cluster later skipped", "not everything was recovered: cluster gone", "kept kept-0 is primary")
	rename(".hidden", "")
	eventually(t, "repeating the command succeeds", func() (bool, string) {
		out, err := runCLI("", command...)
		return err == nil, out
	})
	waitForResult(t, dsn(t, "gone"), countNumbers, "10 up to 10")
	waitForResult(t, dsn(t, "kept"), countNumbers, "10 up to 10")
	s.waitIdle("kept", 1)
	s.waitIdle("gone", 1)
	insert("kept", 100, 100)
	save()
	loseAllHosts(t)

	usePlayground(t, "third", "--no-backups")
	t.Log(mustRun(t, kit...))
	waitForResult(t, dsn(t, "kept"), countNumbers, "11 up to 100")
	mustRun(t, "clone", "kept", "old", "--to-time", undone)
	waitForResult(t, dsn(t, "old"), countNumbers, "20 up to 20")
	mustRun(t, "clone", "later", "later", "--dry-run")
}

const exactNow = `select to_char(clock_timestamp() at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`

// writeKit writes a recovery kit, and returns the command that recovers from it.
func writeKit(t testing.TB) []string {
	dir := t.TempDir()
	key, err := age.GenerateX25519Identity()
	if err == nil {
		err = os.WriteFile(dir+"/key", []byte(key.String()), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	wantOutput(t, mustFallShort(t, "", "system", "kit", dir+"/kit", "--recipient", key.Recipient().String()),
		"wrote ", "the kit lacks keys.age")
	return []string{"system", "recover", "--kit-file", dir + "/kit", "--identity-file", dir + "/key"}
}

func loseAllHosts(t testing.TB) {
	for _, host := range []string{"dev-1", "dev-2"} {
		mustRun(t, "dev", "kill", host)
	}
	for _, host := range []string{"dev-1", "dev-2"} {
		if err := os.RemoveAll(filepath.Join(testbed.dir, host, "data")); err != nil {
			t.Fatal(err)
		}
	}
}

func portsOf(t *testing.T, clusters ...string) (ports []int) {
	for _, name := range clusters {
		ports = append(ports, getJSON[api.ClusterDetail](t, "show", name).Cluster.Status.Port)
	}
	return ports
}

// The servers save snapshots to S3, and the CLI reads them from there. TestTotalLoss covers the rest.
func TestRestoreReadsSnapshotFromS3(t *testing.T) {
	rareCase(t, "backup")

	key := filepath.Join(t.TempDir(), "key")
	writeAgeKey(t, key)
	url := "s3://" + s3test.Bucket + "/state"
	endpoint := s3test.Start(t)
	credentials := []string{"AWS_ACCESS_KEY_ID=" + s3test.AccessID, "AWS_SECRET_ACCESS_KEY=" + s3test.AccessKey}
	mustRun(t, append([]string{"secret", "set", "state-s3", "--installation", "--from-file", "AGE_SECRET_KEY=" + key},
		credentials...)...)
	apply(t, manifest("unsaved", 0))
	defer purgeCluster(t, "unsaved")
	repository := model.Repository{URL: url, Endpoint: endpoint, EncryptionSecret: "state-s3"}
	mustRun(t, "system", "setting", "set", "snapshot_repository", toJSON(repository))
	defer mustRun(t, "system", "setting", "set", "snapshot_repository", "null")
	waitForEventKind(t, model.EventSnapshotFailed, url)
	repository.CredentialsSecret = "state-s3"
	mustRun(t, "system", "setting", "set", "snapshot_repository", toJSON(repository))
	waitForEventKind(t, model.EventSnapshotSaved, url)
	c := testbed.command("system", "recover", url, "--endpoint", endpoint, "--snapshot-key-file", key, "--dry-run")
	c.Env = slices.Concat(c.Env, credentials)
	if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), "unsaved") {
		t.Errorf("recover: %v\n%s", err, out)
	}
}

func writeAgeKey(t *testing.T, file string) {
	key, err := age.GenerateX25519Identity()
	if err == nil {
		err = os.WriteFile(file, []byte(key.String()), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// usePlayground starts a playground of two hosts, which the helpers use until the test has ended.
func usePlayground(t testing.TB, name string, flags ...string) *playground {
	testbed = newPlayground(testbed.binary, filepath.Join(filepath.Dir(testbed.dir), name))
	mustRun(t, append([]string{"dev", "up", "--hosts", "2"}, flags...)...)
	return testbed
}

// createLostClusters creates ledger, with encrypted backups; loaded, in the default repository; and bare, without.
func createLostClusters(t *testing.T, repository, teamKey string) {
	writeAgeKey(t, teamKey)
	mustRun(t, "secret", "set", "team-key", "--team", "acme", "--from-file", "AGE_SECRET_KEY="+teamKey)
	mustRun(t, "system", "setting", "set", "logical_backup_s3_retention_time", "2 weeks")
	const team = "{apiVersion: acid.zalan.do/v1, kind: PostgresTeam, metadata: {name: friends}, " +
		"spec: {additionalMembers: {others: [alice]}}}"
	if out, err := runCLI(team, "access", "team", "apply", "-f", "-"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	const missing = "/nonexistent/manifests.git" // the source is stored all the same
	wantOutput(t, mustFail(t, "", "manifest", "git", "add", "manifests", missing), "does not exist")
	const logical, none = "enableLogicalBackup: true", "pgctl: {backup: {repository: none}}"
	if out := mustFail(t, manifest("bare", 0, logical, none), "apply", "-f", "-"); !strings.Contains(out, "a repository") {
		t.Errorf("logical backups without a repository:\n%s", out)
	}
	apply(t, strings.Join([]string{
		goldClass("lock_timeout: 7s"),
		manifest("bare", 0, none), // takes the lowest port
		manifest("ledger", 2, logical, "logicalBackupSchedule: "+distantSchedule,
			"pgctl: {backup: {encryptionSecret: team-key, repository: "+repository+", schedule: "+distantSchedule+"}}"),
		manifest("loaded", 1, "pgctl: {class: gold, backup: {schedule: "+distantSchedule+"}}"),
	}, "---\n"))
}

// checkLogicalBackups loads a dump of ledger into loaded, as documented.
func checkLogicalBackups(t *testing.T, repository, teamKey string) {
	s := &backupStory{t: t}
	var first api.Backups
	eventually(t, "the first logical backup is taken", func() (bool, string) {
		first = readBackups(t, "ledger")
		return len(first.Dumps) == 1 && first.Operations == nil, toJSON(first)
	})
	s.exec(dsn(t, "ledger"), "create table if not exists numbers (n int primary key); "+
		"insert into numbers select generate_series(1, 100) on conflict do nothing")
	waitHealthy(t, "ledger", 1)
	primary, _ := primaryOf(t, "ledger")
	standby := map[string]string{"ledger-0": "ledger-1", "ledger-1": "ledger-0"}[primary]
	sockets, port := socketOf(t, "ledger", standby)
	waitForResult(t, "host="+sockets+" port="+port+" user=pgctl dbname=app", countNumbers, "100 up to 100")
	// The owner of a database must not be able to keep it out of the dump.
	s.exec(dsn(t, "ledger"), "alter database app set role = app")
	mustRun(t, "backup", "create", "ledger", "--logical")
	mustChange(t, "backup", "delete", "ledger", first.Dumps[0].ID, "--confirm", "ledger")
	dumps := s.waitIdle("ledger", 1).Dumps
	if len(dumps) != 1 || countFiles(t, repository+"/ledger/*/dump-*") != 1 ||
		!strings.Contains(mustRun(t, "backup", "list", "ledger"), dumps[0].ID) {
		t.Fatalf("logical backups after deleting the first of two: %+v", dumps)
	}
	sockets, port = socketOf(t, "loaded", "loaded-0")
	runDocumented(t, "guides/backups.md", "for part in /mnt/", "/mnt/backups/pgctl/shop", repository+"/ledger",
		"20261225T003000Z-logical", dumps[0].ID, "/etc/backup.key", teamKey, "/run/pgctl", sockets, "5432", port)
	waitForResult(t, dsn(t, "loaded"), countNumbers, "100 up to 100") // so pgctl has put the password back
	waitForEvent(t, "loaded", "pgctl_replication", "password")        // a backup logs in with that of the replication role
	s.waitIdle("loaded", 1)
	mustRun(t, "backup", "create", "loaded")
}

func checkBackupsAreShown(t *testing.T) {
	mustRun(t, "backup", "verify", "loaded")
	token := createToken(t, "metrics", "--role", "viewer")
	eventually(t, "status and metrics show the backups", func() (bool, string) {
		out, _ := runCLI("", "status")
		out += requestWithToken(t, "dev-1", token, "GET", "/metrics")
		want := []string{
			"restorable from ", "last logical backup ", "last verified ", "pgctl_snapshot_failures 0",
			`pgctl_cluster_backups{cluster="bare",team="acme"} 0`,
		}
		return containsAll(out, slices.Concat(want, backupMetrics)), out
	})
	t.Run("console", func(t *testing.T) {
		b := browser.Start(t)
		b.Open(startCLI(t, "ui", "--no-browser")())
		b.Await(`find("tr", "bare")?.innerText.includes("Not restorable") &&
			!find("tr", "loaded").innerText.includes("Not restorable")`)
		b.Eval(`location.hash = "/clusters/loaded/backups"`)
		b.Await(`find(".figure", "Last proven restore")?.innerText.includes("took") &&
			find(".card", "Base backups").querySelectorAll("tbody tr").length == 2`)
		b.Eval(`location.hash = "/clusters/ledger/backups"`)
		b.Await(`find("td", "-logical") && /\d\d:\d\d/.test(find(".figure", "Restorable from").innerText)`)
		b.Screenshot("backups")
	})
}

// awaitSnapshot waits until a snapshot has a password, and reads it with age and zstd to find out.
func awaitSnapshot(t *testing.T, repository, key, password string) {
	const script = `for f in "$0"/_pgctl/*/*/installation.json; do age -d -i "$1" "$f" | zstd -d; done |
		grep -qF "$(printf %s "$2" | base64)"`
	eventually(t, "a snapshot has the new password", func() (bool, string) {
		out, err := exec.Command("sh", "-c", script, repository, key, strings.TrimSpace(password)).CombinedOutput()
		return err == nil, fmt.Sprintf("%v %s", err, out)
	})
}

// checkLostWAL hides the WAL that the snapshot knows to be archived.
func checkLostWAL(t *testing.T, command []string, repository string) {
	segments, _ := filepath.Glob(repository + "/ledger/*/0000000?/" + strings.Repeat("?", 24))
	rename := func(from, to string) {
		for _, file := range segments {
			if err := os.Rename(file+from, file+to); err != nil {
				t.Fatal(err)
			}
		}
	}
	rename("", ".hidden")
	defer rename(".hidden", "")
	wantOutput(t, mustFail(t, "", append(command, "--dry-run")...), "the repository has lost its end")
}

func checkRecovery(t *testing.T, command []string, wrongKey string) {
	run := func(args ...string) string {
		return strings.Join(strings.Fields(mustRun(t, slices.Concat(command, args)...)), " ")
	}
	wantOutput(t, mustFail(t, "", append(command, "--snapshot-key-file", wrongKey)...), "encrypted with another key")
	plan := run("--dry-run")
	wantOutput(t, plan, "cluster ledger would be created the archive reaches 20", "backups ledger would be listed")
	if left := mustRun(t, "list") + mustRun(t, "secret", "list"); strings.Contains(left, "acme") {
		t.Errorf("a dry run has changed something:\n%s\n%s", plan, left)
	}
	newKey := filepath.Join(t.TempDir(), "key") // as pgctl up without --reinitialize makes one
	writeAgeKey(t, newKey)
	mustRun(t, "secret", "set", "team-key", "--team", "acme", "--from-file", "AGE_SECRET_KEY="+newKey)
	runIncomplete := func() string {
		out := strings.Join(strings.Fields(mustFail(t, "", command...)), " ")
		wantOutput(t, out, "the result is incomplete: bare: its data is lost")
		return out
	}
	out := runIncomplete()
	wantOutput(t, out, "exists the encryption keys of the snapshot are added",
		"cluster ledger created", "cluster bare skipped it had no backup", "PostgresTeam friends created",
		"setting postgres.port.first exists", "setting snapshot_repository created", "git source manifests created")
	if _, results, _ := strings.Cut(out, "CLUSTER RESULT"); !strings.Contains(results, "last commit") ||
		strings.Contains(out, "initdb") {
		t.Errorf("recover printed: %s", out)
	}
	wantOutput(t, mustRun(t, "system", "setting", "get", "logical_backup_s3_retention_time"), "2 weeks")
	if again := runIncomplete(); strings.Contains(again, "created") || !strings.Contains(again, "last commit") {
		t.Errorf("a second run has created something, or does not repeat the results:\n%s", again)
	}
}

// checkLostClusterNeedsConfirmation creates bare, which the recovery has skipped. Other names are free.
func checkLostClusterNeedsConfirmation(t *testing.T) {
	wantOutput(t, mustFail(t, manifest("bare", 0), "apply", "-f", "-"), "has not been recovered", "--confirm bare")
	repository := gittest.New(t)
	repository.Push(map[string]string{"bare.yaml": manifest("bare", 0)})
	wantOutput(t, mustFail(t, "", "manifest", "git", "add", "infra", repository.Bare), "has not been recovered")
	mustRun(t, "manifest", "git", "remove", "infra")

	both := manifest("bare", 0) + "---\n" + manifest("fresh", 0)
	if out, err := runCLI(both, "apply", "-f", "-", "--confirm", "bare"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
