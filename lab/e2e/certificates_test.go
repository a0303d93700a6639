package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/provision/pki"
)

// reissueCertificate gives a host a certificate of the playground's authority, valid for so long, and starts its daemon with it.
func reissueCertificate(t *testing.T, host string, validity time.Duration) {
	t.Helper()
	ca, err := pki.LoadCA(filepath.Join(testbed.dir, "ca.pem"), filepath.Join(testbed.dir, "ca-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	base := filepath.Join(testbed.dir, host, "host")
	old := readCertificate(t, base+".pem")
	role, _ := pki.Subject(old)
	pair, err := ca.Issue(pki.Request{Name: host, Role: role, Addresses: []string{addressOf(host)}, Validity: validity}, time.Now())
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

// servedCertificate is the certificate that a host's API shows.
func servedCertificate(host string) (*x509.Certificate, error) {
	conn, err := tls.Dial("tcp", addressOf(host)+":7432", &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0], nil
}

// Certificates that last less than a minute are renewed again and again by the daemons, which go on, and so does a writer.
func TestCertificateRenewal(t *testing.T) {
	hosts := []string{"dev-1", "dev-2", "dev-3", "dev-4"}
	t.Cleanup(func() {
		for _, h := range hosts {
			reissueCertificate(t, h, 365*24*time.Hour)
		}
	})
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
	w := startWriter(t, "renewed")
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
	eventually(t, "PostgreSQL has a certificate of its own, which opens nothing", func() (bool, string) {
		found, err := filepath.Glob(filepath.Join(testbed.dir, "dev-1", "data/instances/renewed-*/*/tls/server.crt"))
		for _, path := range found {
			if c := readCertificate(t, path); pki.HostOf(c) != "" || c.VerifyHostname(addressOf("dev-1")) != nil {
				return false, path
			}
		}
		return len(found) > 0 && err == nil, fmt.Sprint(found)
	})
	for _, h := range hosts {
		if current := processesOf(t, h).Daemon; current != pids[h] {
			t.Errorf("the daemon of %s was started again", h)
		}
	}
	checkNoDataLoss(t, w)
	if gap := w.Report().LongestGap; gap > 3*time.Second {
		t.Errorf("writes paused for %s", gap)
	}
	purgeCluster(t, "renewed")
}

// To hosts whose clocks are set years ahead all certificates have expired. They find together all the same, also when all
// daemons start at once, and renew them; a writer does not notice.
func TestAllCertificatesExpired(t *testing.T) {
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

// A removed host's certificate opens nothing, although its daemon comes back, and the key of gossip and heartbeats that it
// had is replaced while a lease cluster, which lives by heartbeats, goes on. With a new certificate it is let in again.
func TestRemovedHostIsRejected(t *testing.T) {
	apply(t, manifest("kept", 3, "pgctl: {durability: {mode: lease}}"))
	mustRun(t, "host", "drain", "dev-4", "--wait")
	waitHealthy(t, "kept", 0)
	w := startWriter(t, "kept")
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
			all := getJSON[[]api.HostDetail](t, "hosts")
			return len(all) == hosts && !slices.ContainsFunc(all, func(h api.HostDetail) bool { return h.Keyring < 3 || h.Keyring != all[0].Keyring }),
				fmt.Sprintf("%+v", all)
		})
	}
	waitRotated(3)
	base := filepath.Join(testbed.dir, "dev-4", "host")
	mustFail(t, "", "list", "--address", "127.0.0.1:7432", "--cert", base+".pem", "--key", base+"-key.pem")
	reissueCertificate(t, "dev-4", 365*24*time.Hour)
	waitRotated(4)
	eventually(t, "dev-4 is heard", func() (bool, string) {
		all := getJSON[[]api.HostDetail](t, "hosts")
		at := slices.IndexFunc(all, func(h api.HostDetail) bool { return h.Name == "dev-4" })
		return at >= 0 && all[at].HeardMs != nil && *all[at].HeardMs < 2000, fmt.Sprintf("%+v", all)
	})
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	if gap := w.Report().LongestGap; gap > 3*time.Second {
		t.Errorf("writes paused for %s", gap)
	}
	purgeCluster(t, "kept")
}
