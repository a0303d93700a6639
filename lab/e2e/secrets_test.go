package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
)

// tlsSecret returns a Secret with a new self-signed certificate for db.example.org, and a file with the certificate.
func tlsSecret(t *testing.T) (document, rootCert string) {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: rand.Text()}, DNSNames: []string{"db.example.org"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, _ := x509.MarshalECPrivateKey(key)
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	rootCert = filepath.Join(t.TempDir(), "ca")
	if err := os.WriteFile(rootCert, cert, 0o600); err != nil {
		t.Fatal(err)
	}
	const format = "apiVersion: v1\nkind: Secret\nmetadata: {name: vault-tls}\nstringData: {tls.crt: %q, tls.key: %q}\n"
	return fmt.Sprintf(format, cert, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: keyDER})), rootCert
}

// waitForPsql waits until psql, connecting to the instance of vault on host with the given options, prints want.
func waitForPsql(t *testing.T, host, options, sql, want string) {
	t.Helper()
	port := getJSON[api.ClusterDetail](t, "show", "vault").Cluster.Status.Port
	conninfo := fmt.Sprintf("host=%s port=%d dbname=postgres %s", addressOf(host), port, options)
	eventually(t, "psql prints "+want, func() (bool, string) {
		out, _ := exec.CommandContext(t.Context(), "psql", "-wAtX", conninfo, "-c", sql).CombinedOutput()
		return strings.Contains(string(out), want), string(out)
	})
}

// waitForLogin is waitForPsql for the primary under the name db.example.org. It selects the session's roles.
func waitForLogin(t *testing.T, options, want string) {
	t.Helper()
	_, host := primaryOf(t, "vault")
	waitForPsql(t, host, "host=db.example.org hostaddr="+addressOf(host)+" "+options,
		"SELECT 'logged in as ' || session_user || '/' || current_user", want)
}

// A cluster gets its certificate and a password from secrets. Both, and the replication password, change under load.
func TestSecrets(t *testing.T) {
	mainPath(t, "access")

	const (
		name     = "app.vault.credentials.postgresql.acid.zalan.do"
		password = "chosen-beforehand"
	)
	cluster := manifest("vault", 3, "tls: {secretName: vault-tls}", "usersWithSecretRotation: [app]")
	if out := mustFail(t, cluster, "apply", "-f", "-"); !strings.Contains(out, "spec.tls.secretName: secret vault-tls") {
		t.Errorf("a missing secret: %s", out)
	}
	certificate, rootCert := tlsSecret(t)
	credentials := "apiVersion: v1\nkind: Secret\nmetadata: {name: " + name + "}\n" +
		"stringData: {password: " + password + "}\n"
	file := cluster + "\n---\n" + credentials + "---\n" + certificate
	apply(t, file)
	if out, err := runCLI(file, "diff", "-f", "-"); err != nil || strings.Contains(out, password) {
		t.Errorf("diff after apply: %v\n%s", err, out)
	}
	waitHealthy(t, "vault", 2)
	login := "user=app password=" + password + " sslmode=verify-full sslrootcert="
	waitForLogin(t, login+rootCert, "logged in as app/app")

	rotated := "app" + time.Now().UTC().Format("060102") // an old login would make the schedule retire app's password
	mustRun(t, "secret", "set", name, "username="+rotated, "password=rotated")
	waitForLogin(t, "user="+rotated+" password=rotated", "logged in as "+rotated+"/app")

	w := startWriter(t, "vault")
	waitForWrites(t, w)
	certificate, rootCert = tlsSecret(t)
	apply(t, cluster+"\n---\n"+certificate)
	waitForLogin(t, login+rootCert, "logged in as app/app")
	checkReplicationPasswordRotation(t)
	waitForWrites(t, w)

	apply(t, manifest("vault", 3))
	waitForLogin(t, login+filepath.Join(testbed.dir, "ca.pem"), "does not match host name")
	checkNoDataLoss(t, w)
	if out := mustRun(t, "events", "vault") + mustRun(t, "events", "--audit"); strings.Contains(out, password) {
		t.Errorf("the password is recorded:\n%s", out)
	}
	purgeCluster(t, "vault")
}

// checkReplicationPasswordRotation rotates the password while a standby replays nothing, and around a failover.
func checkReplicationPasswordRotation(t *testing.T) {
	sql := func(args ...string) string {
		return mustRun(t, append([]string{"psql", "vault", "-U", "postgres"}, args...)...)
	}
	const state = "SELECT string_agg(pid::text, ' ' ORDER BY pid) FROM pg_stat_replication"
	const verifier = "SELECT md5(rolpassword) FROM pg_authid WHERE rolname = 'pgctl_replication'"
	senders := sql("--", "-Atc", state)
	before := sql("--", "-Atc", verifier)
	epoch := epochOf(t, "vault")
	primary, primaryHost := primaryOf(t, "vault")
	behind := hostOf(t, "vault", map[bool]string{true: "vault-1", false: "vault-0"}[primary == "vault-0"])
	superuser := "user=postgres password=" + strings.TrimSpace(mustRun(t, "role", "password", "vault", "postgres"))
	waitForPsql(t, behind, superuser, "SELECT pg_wal_replay_pause(), 'paused'", "|paused")
	mustRun(t, "role", "rotate", "vault", "pgctl_replication", "--yes")
	waitForEvent(t, "vault", "has set the current replication password")
	// A member can log in to those that have the change and to those that do not.
	passfiles, _ := filepath.Glob(testbed.dir + "/" + primaryHost + "/data/instances/" + primary + "/????????/passfile")
	member := "user=pgctl_replication passfile=" + strings.Join(passfiles, "")
	waitForPsql(t, primaryHost, member, "SELECT 'connected'", "connected\n")
	waitForPsql(t, behind, member, "SELECT 'connected'", "connected\n")
	waitForPsql(t, behind, superuser, verifier, before)
	waitForPsql(t, behind, superuser, "SELECT pg_wal_replay_resume(), 'resumed'", "|resumed")
	waitForPsql(t, behind, superuser, verifier, sql("--", "-Atc", verifier))
	waitForPsql(t, behind, member, "SELECT 'connected'", "connected\n")
	if sql("--", "-Atc", verifier) == before {
		t.Error("the password is unchanged")
	}
	if after := sql("--", "-Atc", state); after != senders || epochOf(t, "vault") != epoch {
		t.Errorf("the WAL senders were %s and are %s", senders, after)
	}

	// The old primary dies during one rotation and misses the next.
	mustRun(t, "role", "rotate", "vault", "pgctl_replication", "--wait=false", "--yes")
	killHost(t, primaryHost)
	eventually(t, "a new primary", func() (bool, string) {
		next, _ := primaryOf(t, "vault")
		return next != "" && next != primary, next
	})
	mustRun(t, "role", "rotate", "vault", "pgctl_replication", "--wait=false", "--yes")
	mustRun(t, "dev", "up")
	waitHealthy(t, "vault", 2)
}
