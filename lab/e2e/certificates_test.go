package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/pki"
)

// reissueCertificate issues a host certificate from the playground's CA and restarts the host's daemon with
// it.
func reissueCertificate(t *testing.T, host string, validity time.Duration) {
	t.Helper()
	ca, err := pki.LoadCA(filepath.Join(testbed.dir, "ca.pem"), filepath.Join(testbed.dir, "ca-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	base := filepath.Join(testbed.dir, host, "host")
	old := readCertificate(t, base+".pem")
	role, _ := pki.Subject(old)
	request := pki.Request{Name: host, Role: role, Addresses: []string{addressOf(host)}, Validity: validity}
	pair, err := ca.Issue(request, time.Now())
	if err == nil {
		err = pair.Save(base+".pem", base+"-key.pem")
	}
	if err != nil {
		t.Fatal(err)
	}
	if processesOf(t, host).Daemon != 0 {
		killDaemon(t, host)
	}
	mustRun(t, "dev", "start", host)
}

// servedCertificate returns the certificate presented by a host's API.
func servedCertificate(host string) (*x509.Certificate, error) {
	conn, err := tls.Dial("tcp", addressOf(host)+":7432", &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0], nil
}

// checkUninterrupted checks that no write has failed, as one does when the primary is fenced or restarted, and that the
// cluster is still in the given epoch.
func checkUninterrupted(t *testing.T, w *writer.Writer, cluster string, epoch model.Epoch) {
	t.Helper()
	if failed := w.Report().Unknown; failed > 0 {
		t.Errorf("%d writes have failed: %v", failed, w.Failure())
	}
	if now := getJSON[api.StatusResponse](t, "status", cluster).Epoch; now != epoch {
		t.Errorf("the epoch went from %d to %d", epoch, now)
	}
}

// Daemons renew short-lived certificates repeatedly without restarting or interrupting writes.
func TestCertificateRenewal(t *testing.T) {
	rareCase(t, "access")

	hosts := []string{"dev-1", "dev-2", "dev-3", "dev-4"}
	apply(t, manifest("renewed", 3))
	waitHealthy(t, "renewed", 2)
	for _, h := range hosts {
		reissueCertificate(t, h, 20*time.Second)
		waitHealthy(t, "renewed", 2)
	}
	pids := map[string]int{}
	for _, h := range hosts {
		pids[h] = processesOf(t, h).Daemon
	}
	epoch := getJSON[api.StatusResponse](t, "status", "renewed").Epoch
	w := startPatientWriter(t, dsn(t, "renewed"))
	waitForWrites(t, w)
	serials := map[string]map[string]bool{}
	eventually(t, "each host renews its certificate twice", func() (bool, string) {
		done := true
		for _, h := range hosts {
			if current, err := servedCertificate(h); err == nil {
				if serials[h] == nil {
					serials[h] = map[string]bool{}
				}
				serials[h][current.SerialNumber.String()] = true
			}
			done = done && len(serials[h]) >= 3
		}
		return done, fmt.Sprint(serials)
	})
	waitForWrites(t, w)
	eventually(t, "PostgreSQL has its own certificate without a host identity", func() (bool, string) {
		host := hostOf(t, "renewed", "renewed-0")
		found, err := filepath.Glob(filepath.Join(testbed.dir, host, "data/instances/renewed-0/*/tls/server.crt"))
		for _, path := range found {
			if c := readCertificate(t, path); pki.HostOf(c) != "" || c.VerifyHostname(addressOf(host)) != nil {
				return false, path
			}
		}
		return len(found) > 0 && err == nil, fmt.Sprint(found)
	})
	for _, h := range hosts {
		if current := processesOf(t, h).Daemon; current != pids[h] {
			t.Errorf("the daemon on %s restarted", h)
		}
	}
	checkNoDataLoss(t, w)
	checkUninterrupted(t, w, "renewed", epoch)
	purgeCluster(t, "renewed")
}

// A clock jump can expire all certificates at once. The daemons must still reconnect and renew them, even if
// they all restart together.
func TestAllCertificatesExpired(t *testing.T) {
	rareCase(t, "access")

	hosts := []string{"dev-1", "dev-2", "dev-3", "dev-4"}
	apply(t, manifest("expired", 3))
	waitHealthy(t, "expired", 2)
	w := startWriter(t, "expired")
	waitForWrites(t, w)
	for _, h := range hosts {
		killDaemon(t, h)
		forgeCertificate(t, h, filepath.Join(testbed.dir, h, "host"), time.Now().Add(-time.Minute), testbed.dir)
	}
	for _, h := range hosts {
		mustRun(t, "dev", "start", h)
	}
	for _, h := range hosts {
		eventually(t, h+" has a new certificate", func() (bool, string) {
			current, err := servedCertificate(h)
			return err == nil && current.NotAfter.After(time.Now()), fmt.Sprint(err)
		})
	}
	waitHealthy(t, "expired", 2)
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	purgeCluster(t, "expired")
}

// Removing a host revokes its certificate and rotates the gossip and heartbeat keys. The rotation must not
// interrupt a lease-mode cluster, which depends on heartbeats. The host can rejoin with a new certificate.
func TestRemovedHostIsRejected(t *testing.T) {
	rareCase(t, "access")

	apply(t, manifest("leased", 3, "pgctl: {durability: {mode: lease}}"))
	mustRun(t, "host", "drain", "dev-4", "--yes")
	waitHealthy(t, "leased", 0)
	epoch := getJSON[api.StatusResponse](t, "status", "leased").Epoch
	w := startPatientWriter(t, dsn(t, "leased"))
	waitForWrites(t, w)
	killDaemon(t, "dev-4")
	eventually(t, "dev-4 can be removed", func() (bool, string) {
		out, err := runCLI("", "host", "remove", "dev-4")
		return err == nil, out
	})
	mustRun(t, "dev", "start", "dev-4")
	waitForLog(t, "dev-4", "rejected the local certificate", "expired or been revoked")
	waitRotated := func(hosts int) {
		t.Helper()
		eventually(t, "the keys are rotated", func() (bool, string) {
			all := getJSON[[]api.HostDetail](t, "host", "list")
			stale := func(h api.HostDetail) bool { return h.Keyring < 3 || h.Keyring != all[0].Keyring }
			return len(all) == hosts && !slices.ContainsFunc(all, stale),
				fmt.Sprintf("%+v", all)
		})
	}
	waitRotated(3)
	base := filepath.Join(testbed.dir, "dev-4", "host")
	out := mustFail(t, "", "list", "--address", "127.0.0.1:7432", "--cert", base+".pem", "--key-file", base+"-key.pem")
	wantOutput(t, out, "rejected the client certificate")
	reissueCertificate(t, "dev-4", 365*24*time.Hour)
	waitRotated(4)
	waitForHeartbeat(t, "dev-4")
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	checkUninterrupted(t, w, "leased", epoch)
	purgeCluster(t, "leased")
}
