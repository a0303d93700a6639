package fleet

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/contexts"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

func fixedPassphrase(text string) func(bool) (string, error) {
	return func(bool) (string, error) { return text, nil }
}

// newTestInstallation creates an installation for the example hosts in a temporary configuration directory.
func newTestInstallation(t *testing.T) (*installation, []provision.HostEntry) {
	t.Helper()
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	text, err := os.ReadFile("../../examples/hosts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	list, err := provision.ReadHostList(text)
	if err != nil {
		t.Fatal(err)
	}
	i, isNew, err := openInstallation(list.Installation, UpOptions{Passphrase: fixedPassphrase("open")}, time.Now())
	if err == nil {
		err = i.chooseServers(list.Hosts)
	}
	if err != nil || !isNew {
		t.Fatalf("%v, new: %t", err, isNew)
	}
	return i, list.Hosts
}

func TestInstallationSaveAndOpen(t *testing.T) {
	i, hosts := newTestInstallation(t)
	if err := i.save(); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(i.keyFile())
	if err != nil || strings.Contains(string(text), "PRIVATE") || strings.Contains(string(text), i.GossipKey) {
		t.Errorf("the keys are not encrypted (%v)", err)
	}
	again, isNew, err := openInstallation(i.Name, UpOptions{Passphrase: fixedPassphrase("open")}, time.Now())
	if err != nil || isNew || again.Key != i.Key || len(again.Servers) != 3 {
		t.Errorf("%v, new: %t, %d servers", err, isNew, len(again.Servers))
	}
	_, _, err = openInstallation(i.Name, UpOptions{Passphrase: fixedPassphrase("wrong")}, time.Now())
	if model.CodeOf(err) != model.CodeUnauthorized {
		t.Errorf("a wrong passphrase: %v", err)
	}
	more := append(hosts, provision.HostEntry{Name: "db-4", Address: "10.0.3.11", Server: "always"})
	if err := again.chooseServers(more); err != nil || len(again.Servers) != 3 {
		t.Errorf("adding a host with server=always must keep the initial servers: %v", err)
	}
	more[len(more)-1].Server = "perhaps"
	if err := again.chooseServers(more); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("invalid server policy: %v", err)
	}
	more[3].Server = ""
	if err := again.chooseServers(more); err != nil || again.isServer("db-4") {
		t.Errorf("one more host: %v, a server: %t", err, again.isServer("db-4"))
	}
}

func TestInstallationWithExistingCA(t *testing.T) {
	newTestInstallation(t)
	dir := t.TempDir()
	own, err := pki.NewCA("our company", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = openInstallation("branch", UpOptions{CADir: dir, Passphrase: fixedPassphrase("open")}, time.Now())
	if err == nil || !strings.Contains(err.Error(), "ca.pem") {
		t.Errorf("empty CA directory: %v", err)
	}
	if err := own.Save(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca-key.pem")); err != nil {
		t.Fatal(err)
	}
	i, _, err := openInstallation("branch", UpOptions{CADir: dir, Passphrase: fixedPassphrase("open")}, time.Now())
	if certificate, _, _ := own.PEM(); err != nil || i.Certificate != string(certificate) {
		t.Errorf("the given CA was not used: %v", err)
	}
}

func TestDaemonConfigLoads(t *testing.T) {
	i, hosts := newTestInstallation(t)
	hosts = append(hosts, provision.HostEntry{Name: "db-4", Address: "10.0.3.11", DataCenter: "ams1"})
	i.dnsPort = 53
	for _, h := range hosts {
		text, err := i.daemonConfig(h)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "pgctl.toml")
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := config.Load(path)
		if err != nil || c.Name != h.Name || c.Cluster.Server != (h.Name != "db-4") || len(c.Cluster.Join) != 3 ||
			c.Listen.DNS != h.Address+":53" || !maps.Equal(c.Pools, h.Pools) {
			t.Errorf("%s: %v\n%s", h.Name, err, text)
		}
		for n, p := range i.ports(h) {
			want := []string{c.Listen.API, c.Listen.Gossip, c.Listen.Gossip, c.Listen.Heartbeat, c.Listen.Raft}[n]
			if p.Address != want {
				t.Errorf("%s: the daemon does not listen on %s", h.Name, p)
			}
		}
	}
}

// A certificate is reissued in its last four months, or when the host's name or address changes.
func TestCertificatesAreRenewed(t *testing.T) {
	i, hosts := newTestInstallation(t)
	now := time.Now()
	written := func(h provision.HostEntry, found *host.Facts, at time.Time) string {
		t.Helper()
		w, err := i.desiredState(h, found, at)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range w.Files {
			if f.Path == host.CertificatePath {
				return string(f.Text)
			}
		}
		return ""
	}
	found := &host.Facts{Certificate: written(hosts[0], &host.Facts{}, now)}
	if found.Certificate == "" {
		t.Fatal("a new host gets no certificate")
	}
	moved := hosts[0]
	moved.Address = "10.0.0.99"
	for what, test := range map[string]struct {
		host  provision.HostEntry
		after time.Duration
		again bool
	}{
		"unchanged":       {hosts[0], 0, false},
		"half a year":     {hosts[0], 180 * 24 * time.Hour, false},
		"nine months":     {hosts[0], 270 * 24 * time.Hour, true},
		"another address": {moved, 0, true},
		"another host":    {hosts[1], 0, true},
	} {
		if again := written(test.host, found, now.Add(test.after)) != ""; again != test.again {
			t.Errorf("%s: issued again: %t", what, again)
		}
	}
}

// Adding or updating a context preserves the rest of the user's file.
func TestContextIsAdded(t *testing.T) {
	i, _ := newTestInstallation(t)
	if err := i.save(); err != nil {
		t.Fatal(err)
	}
	path, err := contexts.DefaultPath()
	if err != nil {
		t.Fatal(err)
	}
	const own = "# mine\ncurrent = \"old\"\n[contexts.old]\naddresses = [\"10.9.9.9:7432\"]\n"
	if err := os.WriteFile(path, []byte(own), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if current, err := i.addContext(i.serverAddresses(APIPort), time.Now()); err != nil || current {
			t.Fatalf("current = %t, err = %v", current, err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil || !strings.HasPrefix(string(text), own) || strings.Count(string(text), "[contexts.prod]") != 1 {
		t.Errorf("%v\n%s", err, text)
	}
	if c, err := contexts.Load(path, "prod", true); err != nil || len(c.Addresses) != 3 || !filepath.IsAbs(c.CA) {
		t.Errorf("%+v, %v", c, err)
	}
	if err := contexts.SetAddresses(path, "prod", []string{"10.0.0.20:7432"}); err != nil {
		t.Fatal(err)
	}
	c, err := contexts.Load(path, "prod", true)
	text, _ = os.ReadFile(path)
	if err != nil || len(c.Addresses) != 1 || c.Addresses[0] != "10.0.0.20:7432" ||
		!strings.HasPrefix(string(text), own) {
		t.Errorf("after changing the addresses: %+v, %v\n%s", c, err, text)
	}
}

// A former initial server does not get the secret key by reporting that it has never run.
func TestSecretKeyNeverGoesToExcludedHost(t *testing.T) {
	i, hosts := newTestInstallation(t)
	stopped := &host.Facts{CA: i.Certificate}
	if needs, err := i.needsSecretKey(hosts[0], stopped); !needs || err != nil {
		t.Errorf("an initial server gets no key: %v", err)
	}

	hosts[0].Server = "never"
	if needs, err := i.needsSecretKey(hosts[0], stopped); needs || err != nil {
		t.Errorf("with a stopped daemon: %t, %v", needs, err)
	}
	if needs, err := i.needsSecretKey(hosts[0], &host.Facts{}); needs || model.CodeOf(err) != model.CodeRefused {
		t.Errorf("as a new machine: %t, %v", needs, err)
	}
}
