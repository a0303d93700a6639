package e2e

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/drivers"
	"github.com/pgctl/pgctl/lab/harness"
)

// driverRig runs the real drivers with the strings of one cluster.
type driverRig struct {
	*testing.T
	programs          drivers.Programs
	installed         []api.Driver
	cluster, password string
	hostsFile         string // that the drivers see as /etc/hosts
}

func (r driverRig) stringOf(driver api.Driver, flags ...string) string {
	return getJSON[api.DSN](r.T, append([]string{"dsn", r.cluster, "--driver", string(driver)}, flags...)...).DSN
}

func (r driverRig) start(driver api.Driver, text string) *drivers.Client {
	withHosts := func(ctx context.Context, args ...string) *exec.Cmd {
		shell := []string{"sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, r.hostsFile}
		line := unshareCommand("--mount", append(shell, args...)...).Args
		return exec.CommandContext(ctx, line[0], line[1:]...)
	}
	c, err := r.programs.Start(r.Context(), drivers.Config{
		Driver: driver, DSN: text, Password: r.password, Duration: 200 * time.Millisecond, Command: withHosts,
	})
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(c.Stop)
	return c
}

// expectWrites checks that the string of each driver demands the given proof or channel binding, and that it works.
func (r driverRig) expectWrites(proof string, flags ...string) {
	r.Helper()
	var all []*drivers.Client
	for _, driver := range r.installed {
		var text string
		eventually(r.T, fmt.Sprint("a string with ", proof, " for ", driver, flags), func() (bool, string) {
			text = r.stringOf(driver, flags...)
			return strings.Contains(text, proof) || strings.Contains(text, "channel_binding=require"), text
		})
		all = append(all, r.start(driver, text))
	}

	if err := harness.Poll(r.Context(), waitTimeout, "all drivers to write", drivers.Progress(all)); err != nil {
		r.Fatal(flags, err)
	}
	for _, c := range all {
		c.Stop()
	}
}

// Where the channel cannot be bound, the string verifies the certificate, with a file that pgctl supplies.
func TestStringsVerifyTheServer(t *testing.T) {
	rareCase(t, "clients")

	programs, err := drivers.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	r := driverRig{T: t, programs: programs, cluster: "sure", hostsFile: filepath.Join(t.TempDir(), "hosts")}
	for _, driver := range api.Drivers {
		if programs.Installed(driver) {
			r.installed = append(r.installed, driver)
		} else {
			t.Run(string(driver), func(t *testing.T) { t.Skip("not installed; see scripts/install-test-deps") })
		}
	}

	apply(t, manifest(r.cluster, 2, "enableConnectionPooler: true"))
	waitHealthy(t, r.cluster, 1)
	mustRun(t, "psql", r.cluster, "--", "-c", drivers.CreateTable)
	r.password = strings.TrimSpace(mustRun(t, "role", "password", r.cluster, "app"))

	r.pointNamesAtPrimary()

	var stdout, stderr bytes.Buffer
	if err := runCLITo(&stdout, &stderr, "", "dsn", r.cluster, "--pooler"); err != nil {
		t.Fatal(err, &stderr)
	}
	file := parseURL(t, strings.TrimSpace(stdout.String())).Query().Get("sslrootcert")
	wantOutput(t, stderr.String(), file+" must go with the string")

	r.checkStrangerGetsNothing()
	r.expectWrites("verify-full")
	r.expectWrites("verify-full", "--pooler")
	r.expectWrites("sslmode=require", "--pooler", "--no-verify")

	mustRun(t, "system", "setting", "set", "db_hosted_zone", "example.org")
	r.expectWrites("verify-full", "--via", "dns")
	r.expectWrites("verify-full", "--via", "dns", "--pooler")

	mustRun(t, "switchover", r.cluster, "--yes")
	waitHealthy(t, r.cluster, 1)
	r.pointNamesAtPrimary()
	r.expectWrites("verify-full", "--via", "dns", "--sslrootcert", file)
	r.expectWrites("verify-full", "--via", "dns", "--pooler")

	r.serveOwnCertificate("sure-pooler.acme.example.org")
	r.expectWrites("verify-ca", "--via", "hosts", "--pooler")
	r.expectWrites("verify-full", "--via", "dns", "--pooler")
}

func (r driverRig) pointNamesAtPrimary() {
	_, host := primaryOf(r.T, r.cluster)
	hosts := addressOf(host) + " sure.acme.example.org sure-pooler.acme.example.org\n"
	if err := os.WriteFile(r.hostsFile, []byte(hosts), 0o644); err != nil {
		r.Fatal(err)
	}
}

func (r driverRig) checkStrangerGetsNothing() {
	foreign := certificateOfAnotherCA(r.T)
	for n, driver := range r.installed {
		s := startStranger(r.T, storedCluster(r.T, r.cluster).Status.Port+n, foreign)
		text := r.stringOf(driver, "--pooler")
		address := parseURL(r.T, strings.TrimPrefix(text, "jdbc:")).Host
		text = strings.Replace(text, address, net.JoinHostPort(strangerAddress, strconv.Itoa(s.port)), 1)

		var c *drivers.Client
		s.expect(r.T, text, false, func() { c = r.start(driver, text) })
		c.Stop()
	}
}

// serveOwnCertificate gives the cluster a self-signed certificate that has only one name.
func (r driverRig) serveOwnCertificate(name string) {
	certificate := filepath.Join(r.TempDir(), "tls.crt")
	key := filepath.Join(r.TempDir(), "tls.key")
	openssl := exec.Command("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN="+name,
		"-addext", "subjectAltName=DNS:"+name, "-keyout", key, "-out", certificate)
	if out, err := openssl.CombinedOutput(); err != nil {
		r.Fatalf("%v: %s", err, out)
	}

	mustRun(r.T, "secret", "set", "own", "--team", "acme", "--from-file", "tls.crt="+certificate,
		"--from-file", "tls.key="+key, "--from-file", "ca.crt="+certificate)
	apply(r.T, manifest(r.cluster, 2, "enableConnectionPooler: true", "tls: {secretName: own}"))
}
