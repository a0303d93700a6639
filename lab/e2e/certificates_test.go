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

// issued gives a host a certificate of the playground's authority, valid for so long, and starts its daemon with it.
func issued(t *testing.T, host string, validity time.Duration) {
	t.Helper()
	authority, err := pki.LoadCA(filepath.Join(world.dir, "ca.pem"), filepath.Join(world.dir, "ca-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	base := filepath.Join(world.dir, host, "host")
	old := certificate(t, base+".pem")
	role, _ := pki.Subject(old)
	pair, err := authority.Issue(pki.Request{Name: host, Role: role, Addresses: []string{addressOf(host)}, Validity: validity}, time.Now())
	if err == nil {
		err = pair.Save(base+".pem", base+"-key.pem")
	}
	if err != nil {
		t.Fatal(err)
	}
	if running(t, host).Daemon != 0 {
		endDaemon(t, host)
	}
	do(t, "dev", "start", host)
}

// shown is the certificate that a host's API shows.
func shown(host string) (*x509.Certificate, error) {
	conn, err := tls.Dial("tcp", addressOf(host)+":7432", &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0], nil
}

// Certificates that last less than a minute are renewed again and again by the daemons, which go on, and so does a writer.
func TestCertificatesRenewThemselves(t *testing.T) {
	hosts := []string{"dev-1", "dev-2", "dev-3", "dev-4"}
	t.Cleanup(func() {
		for _, h := range hosts {
			issued(t, h, 365*24*time.Hour)
		}
	})
	apply(t, manifest("renewed", 3))
	well(t, "renewed", 2)
	for _, h := range hosts {
		issued(t, h, 20*time.Second)
		well(t, "renewed", 2)
	}
	pids := map[string]int{}
	for _, h := range hosts {
		pids[h] = running(t, h).Daemon
	}
	w := write(t, "renewed")
	more(t, w)
	known := map[string]map[string]bool{}
	eventually(t, "each host renews its certificate twice", func() (bool, string) {
		done := true
		for _, h := range hosts {
			if now, err := shown(h); err == nil {
				if known[h] == nil {
					known[h] = map[string]bool{}
				}
				known[h][now.SerialNumber.String()] = true
			}
			done = done && len(known[h]) >= 3
		}
		return done, fmt.Sprint(known)
	})
	more(t, w)
	eventually(t, "PostgreSQL has a certificate of its own, which opens nothing", func() (bool, string) {
		found, err := filepath.Glob(filepath.Join(world.dir, "dev-1", "data/instances/renewed-*/*/tls/server.crt"))
		for _, path := range found {
			if c := certificate(t, path); pki.HostOf(c) != "" || c.VerifyHostname(addressOf("dev-1")) != nil {
				return false, path
			}
		}
		return len(found) > 0 && err == nil, fmt.Sprint(found)
	})
	for _, h := range hosts {
		if now := running(t, h).Daemon; now != pids[h] {
			t.Errorf("the daemon of %s was started again", h)
		}
	}
	nothingLost(t, w)
	if gap := w.Report().LongestGap; gap > 3*time.Second {
		t.Errorf("writes paused for %s", gap)
	}
	remove(t, "renewed")
}

// To hosts whose clocks are set years ahead all certificates have expired. They find together all the same, also when all
// daemons start at once, and renew them; a writer does not notice.
func TestAllCertificatesExpired(t *testing.T) {
	hosts := []string{"dev-1", "dev-2", "dev-3", "dev-4"}
	apply(t, manifest("expired", 3))
	well(t, "expired", 2)
	w := write(t, "expired")
	more(t, w)
	for _, h := range hosts {
		endDaemon(t, h)
		forge(t, h, filepath.Join(world.dir, h, "host"), time.Now().Add(-time.Minute), world.dir)
	}
	for _, h := range hosts {
		do(t, "dev", "start", h)
	}
	for _, h := range hosts {
		eventually(t, h+" has a new certificate", func() (bool, string) {
			now, err := shown(h)
			return err == nil && now.NotAfter.After(time.Now()), fmt.Sprint(err)
		})
	}
	well(t, "expired", 2)
	more(t, w)
	nothingLost(t, w)
	remove(t, "expired")
}

// A removed host's certificate opens nothing, although its daemon comes back, and the key of gossip and heartbeats that it
// had is replaced while a lease cluster, which lives by heartbeats, goes on. With a new certificate it is let in again.
func TestRemovedHostOpensNothing(t *testing.T) {
	apply(t, manifest("kept", 3, "pgctl: {durability: {mode: lease}}"))
	do(t, "host", "drain", "dev-4", "--wait")
	well(t, "kept", 0)
	w := write(t, "kept")
	more(t, w)
	endDaemon(t, "dev-4")
	eventually(t, "dev-4 can be removed", func() (bool, string) {
		out, err := try("", "host", "remove", "dev-4")
		return err == nil, out
	})
	do(t, "dev", "start", "dev-4")
	logged(t, "dev-4", "rejected the local certificate", "expired or been revoked")
	turned := func(hosts int) {
		t.Helper()
		eventually(t, "the keys are rotated", func() (bool, string) {
			all := get[[]api.HostDetail](t, "hosts")
			return len(all) == hosts && !slices.ContainsFunc(all, func(h api.HostDetail) bool { return h.Keyring < 3 || h.Keyring != all[0].Keyring }),
				fmt.Sprintf("%+v", all)
		})
	}
	turned(3)
	base := filepath.Join(world.dir, "dev-4", "host")
	refused(t, "", "list", "--address", "127.0.0.1:7432", "--cert", base+".pem", "--key", base+"-key.pem")
	issued(t, "dev-4", 365*24*time.Hour)
	turned(4)
	eventually(t, "dev-4 is heard", func() (bool, string) {
		all := get[[]api.HostDetail](t, "hosts")
		at := slices.IndexFunc(all, func(h api.HostDetail) bool { return h.Name == "dev-4" })
		return at >= 0 && all[at].HeardMs != nil && *all[at].HeardMs < 2000, fmt.Sprintf("%+v", all)
	})
	more(t, w)
	nothingLost(t, w)
	if gap := w.Report().LongestGap; gap > 3*time.Second {
		t.Errorf("writes paused for %s", gap)
	}
	remove(t, "kept")
}
