package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/provision/pki"
)

// backdatedPair returns a certificate from the playground's CA that was issued for a year and has the given time left.
func backdatedPair(t *testing.T, r pki.Request, left time.Duration) *pki.KeyPair {
	t.Helper()
	ca, err := pki.LoadCA(filepath.Join(testbed.dir, "ca.pem"), filepath.Join(testbed.dir, "ca-key.pem"))
	if err != nil {
		t.Fatal(err)
	}

	r.Validity = pki.HostCertificateValidity
	pair, err := ca.Issue(r, time.Now().Add(left-r.Validity))
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

func saveBackdated(t *testing.T, base string, r pki.Request, left time.Duration) (end string) {
	t.Helper()
	pair := backdatedPair(t, r, left)
	if err := pair.Save(base+".pem", base+"-key.pem"); err != nil {
		t.Fatal(err)
	}
	return pair.Certificate.NotAfter.Format(time.RFC3339)
}

// runOnHost runs pgctl as a user who has no configuration, and finds that of a host in /etc/pgctl.
func runOnHost(t *testing.T, host, uid string, args ...string) (string, error) {
	t.Helper()
	const script = `mount -t tmpfs none /etc && install -D -m 644 "$1" /etc/pgctl/pgctl.toml && install "$2" /etc/client &&
		uid=$3 && shift 3 && exec setpriv --reuid "$uid" /etc/client "$@"`
	config := filepath.Join(testbed.dir, host, "pgctl.toml")
	c := exec.CommandContext(t.Context(), "unshare", "-m", "sh", "-c", script, "sh", config, testbed.binary, uid)
	c.Args = append(c.Args, args...)
	c.Env = []string{"HOME=/nonexistent", "PATH=" + os.Getenv("PATH")}
	out, err := c.CombinedOutput()
	return string(out), err
}

// Certificates are announced before they expire. An admin whose certificate has expired can see the status as root on
// a host, and renews it while a host is down.
func TestNothingExpiresUnannounced(t *testing.T) {
	rareCase(t, "access")

	apply(t, manifest("shop", 1, "pgctl: {placement: {dataCenters: [a]}}"))
	waitHealthy(t, "shop", 0)
	if out := mustRun(t, "status"); strings.Contains(out, "expire") {
		t.Errorf("a new installation has a problem:\n%s", out)
	}
	checkOwnCertificateIsAnnounced(t)

	operator := filepath.Join(testbed.dir, "operator")
	request := pki.Request{Name: "dev", Role: pki.Operator}
	end := saveBackdated(t, operator, request, 48*time.Hour)
	var stdout, stderr bytes.Buffer
	if err := runCLITo(&stdout, &stderr, "", "status", "-o", "json"); err != nil {
		t.Fatal(err, stdout.String(), stderr.String())
	}
	wantOutput(t, stderr.String(), "expires on "+end, "pgctl access certificate renew")

	end = saveBackdated(t, operator, request, -5*time.Minute)
	checkStatusOnHosts(t)
	down := []string{"--address", addressOf("dev-1") + ":7432," + addressOf("dev-4") + ":7432"}
	wantOutput(t, mustFail(t, "", append([]string{"status"}, down...)...), "expired on "+end, "certificate renew")

	mustRun(t, "access", "certificate", "renew", "--dry-run")
	mustFail(t, "", "list")
	wantOutput(t, mustRun(t, "access", "certificate", "renew", "-o", "json"), `"changed": true`, `"expires"`)
	if out := mustRun(t, "access", "token", "list"); strings.Contains(out, "warning") {
		t.Errorf("the new certificate is announced:\n%s", out)
	}
}

func checkOwnCertificateIsAnnounced(t *testing.T) {
	t.Helper()
	base := filepath.Join(t.TempDir(), "own")
	request := pki.Request{Name: "shop", Role: pki.Server, Addresses: []string{"shop.example.org"}}
	end := saveBackdated(t, base, request, 20*24*time.Hour)
	mustRun(t, "secret", "set", "shop-tls", "--team", "acme", "--from-file", "tls.crt="+base+".pem",
		"--from-file", "tls.key="+base+"-key.pem", "--from-file", "ca.crt="+filepath.Join(testbed.dir, "ca.pem"))
	apply(t, manifest("shop", 1, "pgctl: {placement: {dataCenters: [a]}}", "tls: {secretName: shop-tls}"))

	eventually(t, "the status warns, and exits with 0", func() (bool, string) {
		out, err := runCLI("", "status", "shop")
		return err == nil && strings.Contains(out, "own certificate expires on "+end), out
	})
}

// checkStatusOnHosts leaves the daemon of the agent dev-4 dead.
func checkStatusOnHosts(t *testing.T) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Log("only root can put the configuration of a host into /etc")
		killDaemon(t, "dev-4")
		return
	}

	for _, host := range []string{"dev-1", "dev-4"} {
		for _, command := range []string{"status", "status shop", "list", "show shop", "host list"} {
			if out, err := runOnHost(t, host, "0", strings.Fields(command)...); err != nil {
				t.Errorf("%s on %s: %v\n%s", command, host, err, out)
			}
		}
		for _, command := range []string{"cluster reload shop", "logs shop", "secret list", "events", "access token list"} {
			out, _ := runOnHost(t, host, "0", strings.Fields(command)...)
			wantOutput(t, out, "can only show the status")
		}
		out, _ := runOnHost(t, host, "12345", "status")
		wantOutput(t, out, "only root can use this host's certificate")
	}

	killDaemon(t, "dev-4")
	out, _ := runOnHost(t, "dev-4", "0", "status")
	wantOutput(t, out, "shop", "healthy")
}
