package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/testport"
	"github.com/pgctl/pgctl/model"
)

// patroniEnv names the directory with patroni and etcd.
const patroniEnv = "PGCTL_TEST_PATRONI"

// A standby cluster replaces a lost leader, refuses a cutover without proof, and is promoted without loss although the
// host of its leader fails at that moment.
func TestStandbyFaults(t *testing.T) {
	rareCase(t, "import")

	const name = "follower"
	old := startDebianServer(t)
	mustImport(t, name, 3, old.address())
	w := startWriterAt(t, appAt(append([]string{old.address()}, addressesOf(t, name)...)...))

	lost, host := waitFollowing(t, name)
	killHost(t, host)
	waitForEvent(t, name, "no heartbeat from standby leader "+lost, "is the standby leader now")
	mustRun(t, "dev", "start", host)
	if leader, _ := waitFollowing(t, name); leader == lost {
		t.Fatalf("%s is still the leader", lost)
	}
	wantOutput(t, mustFail(t, "", "failover", name, "--to", lost, "--yes"), "is a standby cluster")

	old.stop("immediate")
	waitForRefusal(t, name, "without a shutdown checkpoint")
	old.start()
	waitForWrites(t, w)
	_, host = waitFollowing(t, name)

	// While the leader's daemon is down, the source might start, take writes and stop again.
	killDaemon(t, host)
	old.stop("fast")
	mustRun(t, "dev", "start", host)
	waitForRefusal(t, name, "while pgctl could not watch it")
	wantOutput(t, mustFail(t, "", "migration", "cutover", name, "--checkpoint", "0/1000028", "--yes"), "not at 0/1000028")

	_, host = primaryOf(t, name)
	cutover := testbed.command("migration", "cutover", name, "--checkpoint", old.checkpoint(), "--await-shutdown", "--yes")
	output, err := cutover.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	startCommand(t, cutover)
	if _, err := output.Read(make([]byte, 1)); err != nil { // the cutover has been accepted
		t.Fatal(err)
	}
	killHost(t, host)
	waitForWrites(t, w)
	mustRun(t, "dev", "start", host)
	waitHealthy(t, name, 2)
	if split := w.Report().SplitBrain; len(split) > 0 {
		t.Errorf("two primaries acknowledged writes: %v", split)
	}
	checkNoDataLoss(t, w)
	t.Log(mustRun(t, "history", name))
	purgeCluster(t, name)
}

func waitForRefusal(t *testing.T, cluster, reason string) {
	t.Helper()
	eventually(t, "the cutover is refused: "+reason, func() (bool, string) {
		out := mustFail(t, "", "migration", "cutover", cluster, "--yes")
		return strings.Contains(out, reason), out
	})
}

// An import is restarted, moved and copied again on request, and leaves no trace on the source when it is aborted.
func TestStandbyMaintenanceAndAbort(t *testing.T) {
	rareCase(t, "import")

	const name = "aborted"
	old := startDebianServer(t)
	mustImport(t, name, 2, old.address())
	waitForResult(t, superuserAt(old.address()), sourceTraces, "2")

	old.exec("alter system set max_connections = 150") // replay cannot go on without a restart
	old.stop("fast")
	old.start()
	for _, address := range addressesOf(t, name) {
		waitForResult(t, superuserAt(address), "select current_setting('max_connections')", "150")
	}
	apply(t, strings.Replace(getJSON[api.ClusterDetail](t, "show", name).Manifest,
		`max_connections: "100"`, `max_connections: "150"`, 1))
	former, _ := waitFollowing(t, name)
	mustRun(t, "switchover", name, "--yes")
	leader, _ := waitFollowing(t, name)
	if leader == former {
		t.Fatalf("%s is still the leader", former)
	}
	mustRun(t, "instance", "reinit", leader, "--yes", "--wait=false")
	waitForEvent(t, name, "copying "+old.address()+" again")
	waitFollowing(t, name)

	wantOutput(t, mustRun(t, "migration", "abort", name, "--confirm", name),
		"replication slot pgctl_import_aborted", "role pgctl")
	waitRemoved(t, name)
	waitForResult(t, superuserAt(old.address()), sourceTraces, "0")
}

// An abort ends only once the standby leader is known to be stopped, and keeps pgctl's role for those who need it.
func TestStandbyMaintenanceOfSharedSource(t *testing.T) {
	rareCase(t, "import")

	old := startDebianServer(t)
	const roles = "select count(*) from pg_roles where rolname = 'pgctl'"
	mustImport(t, "slotless", 1, old.address())
	mustImport(t, "cut-off", 1, old.address())
	apply(t, strings.Replace(getJSON[api.ClusterDetail](t, "show", "slotless").Manifest,
		"pgctl_import_slotless", `""`, 1))
	waitForResult(t, superuserAt(old.address()), "select count(pg_drop_replication_slot(slot_name)) "+
		"from pg_replication_slots where slot_name = 'pgctl_import_slotless' and not active", "1")

	_, host := waitFollowing(t, "cut-off")
	killDaemon(t, host)
	eventually(t, "the abort is incomplete", func() (bool, string) { // Raft may need a new leader first
		out := mustFail(t, "", "migration", "abort", "cut-off", "--confirm", "cut-off")
		return strings.Contains(out, "has not confirmed"), out
	})
	mustRun(t, "dev", "start", host)
	mustRun(t, "migration", "abort", "cut-off", "--confirm", "cut-off")
	waitRemoved(t, "cut-off")
	waitForResult(t, superuserAt(old.address()), roles, "1")

	old.exec("create role pgctl_replication") // as in a cluster that pgctl manages
	mustRun(t, "migration", "abort", "slotless", "--confirm", "slotless")
	waitRemoved(t, "slotless")
	waitForResult(t, superuserAt(old.address()), roles, "1")

	old.exec("drop role pgctl, pgctl_replication")
	if out, err := runImport("at-once", "postgres://postgres@"+old.address(), "--wait=false"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	mustRun(t, "migration", "abort", "at-once", "--confirm", "at-once")
	waitRemoved(t, "at-once")
	waitForResult(t, superuserAt(old.address()), sourceTraces, "0")
}

// patroniMember is one PostgreSQL under Debian's Patroni.
type patroniMember struct {
	*outsideServer
	patroni *exec.Cmd
}

// patroniConfig sets auth-host, because Patroni appends its pg_hba to the rules of initdb, which would trust everyone.
const patroniConfig = `
scope: old
name: member%[1]d
restapi: {listen: "127.0.0.1:%[2]d", connect_address: "127.0.0.1:%[2]d"}
etcd3: {host: "127.0.0.1:%[3]d"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 1, retry_timeout: 5, synchronous_mode: true}
  initdb: [{encoding: UTF8}, {locale: C.UTF-8}, {auth-host: md5}, no-sync]
  pg_hba: ["host replication all 127.0.0.1/32 md5", "host all all 127.0.0.1/32 md5"]
postgresql:
  listen: 127.0.0.1:%[1]d
  connect_address: 127.0.0.1:%[1]d
  data_dir: %[4]s/data
  bin_dir: %[5]s
  pgpass: %[4]s/pgpass
  parameters: {unix_socket_directories: %[4]s, password_encryption: md5}
  authentication:
    superuser: {username: postgres, password: "%[6]s"}
    replication: {username: replicator, password: replicator}
`

// startPatroni starts etcd and three members, and waits until commits are synchronous.
func startPatroni(t *testing.T) (members []*patroniMember, addresses []string) {
	t.Helper()
	bin := os.Getenv(patroniEnv)
	etcd := testport.Reserve(t)
	if bin == "" {
		t.Skip("requires Patroni in " + patroniEnv + "; make test AREA=import installs it")
	}
	clients := fmt.Sprint("http://127.0.0.1:", etcd)
	peers := fmt.Sprint("http://127.0.0.1:", testport.Reserve(t))
	startCommand(t, exec.Command(filepath.Join(bin, "etcd"), "--data-dir", t.TempDir(),
		"--listen-client-urls", clients, "--advertise-client-urls", clients, "--listen-peer-urls", peers))
	for range 3 {
		m := &patroniMember{outsideServer: newOutsideServer(t)}
		config := fmt.Sprintf(patroniConfig, m.port, testport.Reserve(t), etcd, m.dir, debianBin, sourcePassword)
		if err := os.WriteFile(m.dir+"/patroni.yml", []byte(config), 0o644); err != nil {
			t.Fatal(err)
		}
		m.patroni = m.command("sh", "-c", `echo $$ >patroni.pid; exec "$0" patroni.yml >log 2>&1`,
			filepath.Join(bin, "patroni"))
		startCommand(t, m.patroni)
		t.Cleanup(func() { m.signal(syscall.SIGKILL) })
		members = append(members, m)
		addresses = append(addresses, m.address())
	}
	waitForResult(t, superuserAt(addresses...)+"?target_session_attrs=primary",
		"select count(*) = 2 and bool_or(sync_state = 'sync') from pg_stat_replication where application_name ~ '^member'",
		"true")
	return members, addresses
}

// signal sends s to Patroni, if it is running.
func (m *patroniMember) signal(s syscall.Signal) {
	text, _ := os.ReadFile(m.dir + "/patroni.pid")
	if pid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil && m.patroni.ProcessState == nil {
		_ = syscall.Kill(pid, s)
	}
}

// shutDown stops Patroni, which shuts PostgreSQL down, or kills it.
func (m *patroniMember) shutDown(s syscall.Signal) {
	m.signal(s)
	_ = m.patroni.Wait() // the signal makes it fail
}

// splitByRole returns the primary among members, and the others.
func splitByRole(t *testing.T, members []*patroniMember) (primary *patroniMember, standbys []*patroniMember) {
	t.Helper()
	eventually(t, "Patroni has a primary", func() (bool, string) {
		primary = nil
		standbys = nil
		for _, m := range members {
			if got, _ := queryText(t, superuserAt(m.address()), "select pg_is_in_recovery()"); got == "false" {
				primary = m
			} else {
				standbys = append(standbys, m)
			}
		}
		return primary != nil, "all are in recovery"
	})
	return primary, standbys
}

// The primary of a Patroni cluster crashes during the import. Its roles have MD5 passwords.
func TestStandbyOfPatroni(t *testing.T) {
	rareCase(t, "import")

	const name = "from-patroni"
	members, addresses := startPatroni(t)
	first, others := splitByRole(t, members)
	first.createApp()
	before := startWriterAt(t, appAt(addresses...))
	const consent = "?require_auth=md5"
	refused, _ := runImport(name, "postgres://postgres@"+first.address(), "--dry-run") // an error is in the output
	wantOutput(t, refused, "consent with require_auth=md5")
	partial, _ := runImport(name, "postgres://postgres@"+first.address()+consent, "--dry-run")
	wantOutput(t, partial, "warning: the source has standbys (member")
	all := "postgres://postgres@" + strings.Join(addresses, ",") + consent
	if out := mustImportFrom(t, name, 3, all); strings.Contains(out, "the source has standbys") {
		t.Errorf("all members are listed, but:\n%s", out)
	}

	first.shutDown(syscall.SIGKILL)
	first.stop("immediate")
	second, standbys := splitByRole(t, others)
	waitForWrites(t, before)
	waitForResult(t, superuserAt(second.address()),
		"select active from pg_replication_slots where slot_name = 'pgctl_import_from_patroni'", "true")
	waitFollowing(t, name)
	before.Stop()

	own := addressesOf(t, name)
	w := startWriterAt(t, appAt(append(addresses, own...)...))
	waitForWrites(t, w)
	// The crashed member cannot be fenced.
	wait := startCutover(t, name, "--allow-unfenced-source")
	standbys[0].shutDown(syscall.SIGTERM) // or Patroni would promote it
	second.shutDown(syscall.SIGTERM)
	wait()
	waitForWrites(t, w)
	waitHealthy(t, name, 2)
	checkNoDataLoss(t, w)
	if missing, err := before.MissingAt(t.Context(), appAt(own...)); err != nil || len(missing) > 0 {
		t.Errorf("%d rows from before the cutover are lost: %v", len(missing), err)
	}
	purgeCluster(t, name)
}

// The source fails over to a standby that lacks WAL which the standby cluster has replayed.
func TestStandbyDiverges(t *testing.T) {
	rareCase(t, "import")

	const name = "diverged"
	old := startDebianServer(t)
	next := newOutsideServer(t)
	mustImport(t, name, 2, old.address(), next.address())
	next.run("env", "PGPASSWORD="+sourcePassword, debianBin+"pg_basebackup", "-D", next.data, "-c", "fast", "--no-sync",
		"-d", "postgres://postgres@"+old.address())
	next.configure("host all,replication all 127.0.0.1/32 scram-sha-256")
	// The import keeps demanding TLS if its first source had it.
	next.run("sh", "-c", `sed -n /^ssl/p "$0" >>data/postgresql.conf`, old.dir+"/etc/15/old/postgresql.conf")
	old.exec("create table abandoned ()")
	for _, address := range addressesOf(t, name) {
		waitForResult(t, superuserAt(address), "select to_regclass('abandoned')", "abandoned")
	}
	old.stop("immediate")
	next.start()
	next.run(debianBin+"pg_ctl", "promote", "-D", next.data)
	next.exec("create table continued ()")
	for _, address := range addressesOf(t, name) {
		waitForResult(t, superuserAt(address),
			"select concat(to_regclass('abandoned'), to_regclass('continued'))", "continued")
	}
	waitFollowing(t, name)

	old.run("touch", old.data+"/standby.signal") // the former primary returns with the import's slot
	old.start()
	waitForResult(t, superuserAt(old.address()), "select count(*) from pg_replication_slots", "0")
	purgeCluster(t, name)
}

// configure makes a base backup a standby with the least possible configuration.
func (s *outsideServer) configure(hba string) {
	s.t.Helper()
	conf := fmt.Sprintf("port = %d\nunix_socket_directories = '%s'\nmax_wal_senders = 20\n", s.port, s.dir)
	s.run("sh", "-ec", `cd data; echo "$0" >postgresql.conf; echo "$1" >pg_hba.conf; : >pg_ident.conf; : >standby.signal`,
		conf, hba)
}

// A standby cluster follows the backup repository of another cluster through a switchover, and is promoted.
func TestStandbyOfRepository(t *testing.T) {
	rareCase(t, "import")

	const name = "mirror"
	s := newBackupStory(t, "mirrored", "15", "repository: "+archiveDir(t))
	login := parseURL(t, dsn(t, s.name)).User.String()
	w := startWriter(t, s.name)
	text := s.manifest(name, 2, "standby: {cluster: mirrored}")
	text = strings.Replace(text, "  users: {app: []}\n  databases: {app: app}\n", "", 1) // keeps the password
	apply(t, text)
	mustRun(t, "switchover", s.name, "--yes")
	waitForWrites(t, w)
	w.Stop()
	primary, _ := primaryOf(t, s.name)
	execOn(t, s.name, primary, "create table last ()")
	switchSegment(t, s.name, primary)
	leader, _ := waitFollowing(t, name)
	eventually(t, "the last commit has arrived", func() (bool, string) {
		var arrived bool
		conn := connectAsAgent(t, name, leader)
		err := conn.QueryRow(t.Context(), "select to_regclass('last') is not null").Scan(&arrived)
		_ = conn.Close(t.Context())
		status := readStatus(t, name)
		return arrived && strings.Contains(status.Summary, "has the commits up to"), fmt.Sprint(err, status.Summary)
	})
	wantOutput(t, mustFail(t, "", "migration", "cutover", name, "--yes"), "remove spec.standby")

	promoted := strings.Replace(text, "  standby: {cluster: mirrored}\n", "", 1)
	wantOutput(t, mustFail(t, promoted, "apply", "-f", "-"), "(promote)", "--yes")
	apply(t, promoted)
	waitHealthy(t, name, 1)
	target := "postgres://" + login + "@" + strings.Join(addressesOf(t, name), ",") + "/app?target_session_attrs=primary"
	if missing, err := w.MissingAt(t.Context(), target); err != nil || len(missing) > 0 {
		t.Errorf("%d archived rows are lost: %v", len(missing), err)
	}
	s.waitIdle(name, 1) // in a directory of its own
	wantOutput(t, mustFail(t, text, "apply", "-f", "-", "--yes"), "only a new cluster can be a standby")
	purgeCluster(t, name)
	purgeCluster(t, s.name)
}

// The way out, as in docs/guides/leaving.md: a plain PostgreSQL follows a busy pgctl cluster, and is promoted.
func TestStandbyLeavesPgctl(t *testing.T) {
	rareCase(t, "import")

	const name = "leaving"
	withRules := func(instances int, clients string) string {
		rules := "patroni: {pg_hba: ['hostssl replication postgres all scram-sha-256', " +
			"'hostssl all " + clients + " all scram-sha-256']}"
		return manifest(name, instances, rules)
	}
	apply(t, withRules(2, "all"))
	waitHealthy(t, name, 1)
	plain := newOutsideServer(t)
	app := parseURL(t, dsn(t, name))
	admin := *app
	password := strings.TrimSpace(mustRun(t, "role", "password", name, "postgres"))
	admin.User = parseURL(t, "postgres://postgres:"+password+"@x").User
	app.Host += "," + plain.address()
	app.RawQuery = "target_session_attrs=primary"
	w := startWriterAt(t, app.String())

	plain.run("env", "PGPASSWORD="+password, debianBin+"pg_basebackup", "-D", plain.data, "-R", "-c", "fast", "--no-sync",
		"-d", "postgres://postgres@"+admin.Host+"?target_session_attrs=primary")
	plain.configure("host all all 127.0.0.1/32 scram-sha-256")
	plain.start()
	waitForWrites(t, w)

	apply(t, withRules(2, "postgres"))
	waitForResult(t, admin.String(),
		"select count(pg_terminate_backend(pid)) from pg_stat_activity where usename = 'app'", "0")
	end, err := queryText(t, admin.String(), "select pg_current_wal_flush_lsn()")
	if _, parseErr := model.ParseLSN(end); err != nil || parseErr != nil {
		t.Fatal(err, parseErr)
	}
	waitForResult(t, "postgres://postgres:"+password+"@"+plain.address(),
		"select pg_last_wal_replay_lsn() >= '"+end+"'", "true")
	apply(t, withRules(0, "postgres"))
	plain.run(debianBin+"pg_ctl", "promote", "-D", plain.data)
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	purgeCluster(t, name)
}
