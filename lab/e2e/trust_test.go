package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// A host with a certificate from another CA is rejected, and both sides report why. Clusters are unaffected.
func TestForeignCA(t *testing.T) {
	rareCase(t, "access")

	apply(t, manifest("trust", 3, "pgctl: {placement: {dataCenters: [b, c, a]}}"))
	waitHealthy(t, "trust", 2)
	w := startWriter(t, "trust")
	waitForWrites(t, w)
	forged := filepath.Join(testbed.dir, "forged")
	forgeCertificate(t, "dev-4", forged, time.Now().Add(time.Hour), "")
	undo := reconfigure(t, "dev-4", map[string]string{
		"ca = .*":   fmt.Sprintf("ca = %q", forged+"-ca.pem"),
		"cert = .*": fmt.Sprintf("cert = %q", forged+".pem"),
		"key = .*":  fmt.Sprintf("key = %q", forged+"-key.pem"),
	})
	waitForLog(t, "dev-4", "both sides must belong to the same installation")
	waitForEventKind(t, model.EventConnectionRefused,
		"was refused", "the same installation") // the hint depends on the alert
	waitForWrites(t, w)
	waitHealthy(t, "trust", 2)
	undo()
	eventually(t, "dev-4 has caught up", func() (bool, string) {
		out, err := runCLI("", "list", "--address", "127.0.0.4:7432")
		return err == nil && strings.Contains(out, "trust"), out
	})
	checkNoDataLoss(t, w)
	purgeCluster(t, "trust")
}

// A host whose certificate expired while it was offline can reconnect, and renews it immediately.
func TestExpiredCertificate(t *testing.T) {
	rareCase(t, "access")

	forged := filepath.Join(testbed.dir, "expired")
	forgeCertificate(t, "dev-4", forged, time.Now().Add(-time.Hour), testbed.dir)
	reconfigure(t, "dev-4", map[string]string{
		"cert = .*": fmt.Sprintf("cert = %q", forged+".pem"),
		"key = .*":  fmt.Sprintf("key = %q", forged+"-key.pem"),
	})
	eventually(t, "dev-4 renews its certificate", func() (bool, string) {
		current := readCertificate(t, forged+".pem")
		return current.NotAfter.After(time.Now()), "expires " + current.NotAfter.String()
	})
	eventually(t, "dev-4 is accepted again", func() (bool, string) {
		// This asks a server.
		out, err := runCLI("", "host", "rebalance", "--dry-run", "--address", "127.0.0.4:7432")
		return err == nil, out
	})
}

// A host with the wrong gossip key is rejected, and both sides report why.
func TestWrongGossipKey(t *testing.T) {
	rareCase(t, "access")

	key := filepath.Join(testbed.dir, "other.key")
	raw := make([]byte, 32)
	_, _ = rand.Read(raw)
	if err := os.WriteFile(key, []byte(base64.StdEncoding.EncodeToString(raw)), 0o600); err != nil {
		t.Fatal(err)
	}
	undo := reconfigure(t, "dev-4", map[string]string{"gossip_key_file = .*": fmt.Sprintf("gossip_key_file = %q", key)})
	waitForLog(t, "dev-4", "gossip key", "differs from the local key", "must use the same key")
	waitForEventKind(t, model.EventGossipRefused,
		"the gossip key of 127.0.0.", "differs from the local key", "must use the same key")
	undo()
	waitForHeartbeat(t, "dev-4")
}

// waitForHeartbeat waits until a host's last heartbeat is less than two seconds old.
func waitForHeartbeat(t *testing.T, host string) {
	t.Helper()
	eventually(t, host+" sends heartbeats", func() (bool, string) {
		all := getJSON[[]api.HostDetail](t, "host", "list")
		at := slices.IndexFunc(all, func(h api.HostDetail) bool { return h.Name == host })
		return at >= 0 && all[at].HeartbeatAgeMs != nil && *all[at].HeartbeatAgeMs < 2000, fmt.Sprintf("%+v", all)
	})
}

// forgeCertificate writes a certificate with a host's identity to base.pem, with base-key.pem and
// base-ca.pem. It is signed by the CA in the playground directory, or by a new CA if playground is empty.
func forgeCertificate(t *testing.T, host, base string, until time.Time, playground string) {
	t.Helper()
	old := readCertificate(t, filepath.Join(testbed.dir, host, "host.pem"))
	ca := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: old.Issuer, NotBefore: old.NotBefore, NotAfter: old.NotAfter, IsCA: true,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	signer := newKey(t)
	if playground != "" {
		ca = readCertificate(t, filepath.Join(playground, "ca.pem"))
		signed, err := x509.ParsePKCS8PrivateKey(readPEM(t, filepath.Join(playground, "ca-key.pem")))
		if err != nil {
			t.Fatal(err)
		}
		signer = signed.(*ecdsa.PrivateKey)
	}
	own := newKey(t)
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: old.Subject,
		URIs: old.URIs, DNSNames: old.DNSNames, IPAddresses: old.IPAddresses,
		NotBefore: time.Now().Add(-48 * time.Hour), NotAfter: until,
		KeyUsage: old.KeyUsage, ExtKeyUsage: old.ExtKeyUsage,
	}
	signed, err1 := x509.CreateCertificate(rand.Reader, leaf, ca, own.Public(), signer)
	root, err2 := x509.CreateCertificate(rand.Reader, ca, ca, signer.Public(), signer)
	private, err3 := x509.MarshalPKCS8PrivateKey(own)
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	for path, b := range map[string]pem.Block{
		base + ".pem": {Type: "CERTIFICATE", Bytes: signed}, base + "-ca.pem": {Type: "CERTIFICATE", Bytes: root},
		base + "-key.pem": {Type: "PRIVATE KEY", Bytes: private},
	} {
		if err := os.WriteFile(path, pem.EncodeToMemory(&b), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func readPEM(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b, _ := pem.Decode(text)
	if b == nil {
		t.Fatalf("%s is not a PEM file", path)
	}
	return b.Bytes
}

func readCertificate(t *testing.T, path string) *x509.Certificate {
	t.Helper()
	c, err := x509.ParseCertificate(readPEM(t, path))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// waitForLog waits for a line in a daemon's log that contains all the words.
func waitForLog(t *testing.T, host string, words ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s logs %q", host, words), func() (bool, string) {
		for line := range strings.Lines(mustRun(t, "dev", "logs", host)) {
			if containsAll(line, words) {
				return true, ""
			}
		}
		return false, "no such line"
	})
}

// waitForEventKind waits for an event of the given kind whose message contains all the words.
func waitForEventKind(t *testing.T, kind model.EventKind, words ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("a %s event contains %q", kind, words), func() (bool, string) {
		for _, e := range events(t, "") {
			if e.Kind == kind && containsAll(e.Message, words) {
				return true, ""
			}
		}
		return false, "no such event"
	})
}
