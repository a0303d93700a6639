package fleet

import (
	"crypto/tls"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/contexts"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

func newCA(t *testing.T) *pki.CA {
	t.Helper()
	ca, err := pki.NewCA("prod", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func issue(t *testing.T, ca *pki.CA, name, address string) (certificate, key []byte) {
	t.Helper()
	request := pki.Request{Name: name, Role: pki.Server, Addresses: []string{address}, Validity: time.Hour}
	pair, err := ca.Issue(request, time.Now())
	if err == nil {
		certificate, key, err = pair.PEM()
	}
	if err != nil {
		t.Fatal(err)
	}
	return certificate, key
}

func TestCheckIdentity(t *testing.T) {
	const old, next = "10.0.0.11", "10.0.0.21"
	ca := newCA(t)
	machine := func(name, certified, configured string) *host.Facts {
		certificate, _ := issue(t, ca, name, certified)
		return &host.Facts{Certificate: string(certificate), Member: host.Member{Name: name, Address: configured}}
	}
	in := &installer{installation: &installation{Servers: []initialServer{{"db-1", old}}}}

	for name, test := range map[string]struct {
		facts   *host.Facts
		former  string
		refused bool
	}{
		"moved":                             {facts: machine("db-1", old, old), former: old},
		"configuration edited by hand":      {facts: machine("db-1", old, next), former: old},
		"interrupted after the certificate": {facts: machine("db-1", next, old), former: old},
		"renumbered from another machine":   {facts: machine("db-1", next, next)},
		"another host":                      {facts: machine("db-2", next, next), refused: true},
		"empty machine":                     {facts: &host.Facts{}, refused: true},
	} {
		listed := &target{entry: provision.HostEntry{Name: "db-1", Address: next}, facts: test.facts}
		err := in.checkIdentity(listed)
		if (err != nil) != test.refused || listed.formerAddress != test.former {
			t.Errorf("%s: former address %q, error %v", name, listed.formerAddress, err)
		}
	}
}

func TestMoveServers(t *testing.T) {
	for name, test := range map[string]struct{ listed, want []string }{
		"swap":                  {[]string{"b", "a", "c"}, []string{"b", "a", "c"}},
		"shift":                 {[]string{"b", "c", "d"}, []string{"b", "c", "d"}},
		"onto an unlisted host": {[]string{"c", "b"}, []string{"c", "b", "a"}},
	} {
		i := &installation{Servers: []initialServer{{"db-1", "a"}, {"db-2", "b"}, {"db-3", "c"}}}
		var hosts []provision.HostEntry
		for n, address := range test.listed {
			hosts = append(hosts, provision.HostEntry{Name: i.Servers[n].Name, Address: address})
		}

		changed := i.moveServers(hosts)
		got := []string{i.serverAddress("db-1"), i.serverAddress("db-2"), i.serverAddress("db-3")}
		if !changed || !slices.Equal(got, test.want) || i.moveServers(hosts) {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestMajorityIsThatOfTheCurrentServers(t *testing.T) {
	initial := []initialServer{{Name: "a"}, {Name: "b"}, {Name: "c"}}
	reach := func(name string, isServer bool, servers ...string) *target {
		member := host.Member{IsServer: isServer, Servers: servers}
		return &target{entry: provision.HostEntry{Name: name}, facts: &host.Facts{Member: member}}
	}

	for name, test := range map[string]struct {
		targets []*target
		want    bool
	}{
		"two of three":        {[]*target{reach("a", true), reach("b", true)}, true},
		"one without its log": {[]*target{reach("a", true), reach("b", false)}, false},
		"two of five": {
			[]*target{reach("a", true, "a", "b", "c", "d", "e"), reach("b", true, "a", "b", "c", "d", "e")}, false,
		},
		"later servers, and a stale agent": {
			[]*target{reach("f", false, "a", "b", "c"), reach("d", true, "c", "d", "e"), reach("e", true)}, true,
		},
	} {
		if reached, servers := reachedServers(test.targets, initial); (len(reached) > len(servers)/2) != test.want {
			t.Errorf("%s: reached %v of %v", name, reached, servers)
		}
	}
}

func TestOnlyItsOwnDaemonCountsAsAHost(t *testing.T) {
	ca := newCA(t)
	serve := func(issuer *pki.CA) string {
		pair, err := tls.X509KeyPair(issue(t, issuer, "db-1", "10.0.0.11"))
		if err != nil {
			t.Fatal(err)
		}
		listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{}
		go func() { _ = server.Serve(listener) }()
		t.Cleanup(func() { _ = server.Close() })
		return listener.Addr().String()
	}

	dial := new(net.Dialer).DialContext
	if got := hostAt(t.Context(), dial, serve(ca), ca); got != "db-1" {
		t.Errorf("the host's own daemon is %q", got)
	}
	if got := hostAt(t.Context(), dial, serve(newCA(t)), ca); got != "" {
		t.Errorf("a namesake in another installation is %q", got)
	}
}

func TestContextFollowsHosts(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", dir)
	path := filepath.Join(dir, "pgctl", "config.toml")
	before := []string{"10.0.0.1:7432", "10.0.0.2:7432", "proxy:443"}
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := contexts.Add(path, "shop", contexts.Context{Addresses: before}); err != nil {
		t.Fatal(err)
	}

	in := &installer{installation: &installation{Name: "shop"}, earlier: earlier{context: before}, fleet: &fleet{
		targets: []*target{{entry: provision.HostEntry{Name: "db-1", Address: "10.0.1.1"}, formerAddress: "10.0.0.1"}},
	}}
	err := in.moveContext()
	got, _ := contexts.Load(path, "shop", true)
	if want := []string{"10.0.1.1:7432", "10.0.0.2:7432", "proxy:443"}; err != nil || !slices.Equal(got.Addresses, want) {
		t.Errorf("got %v, %v; want %v", got.Addresses, err, want)
	}
}

func TestMisfits(t *testing.T) {
	moved := []*target{{
		entry:         provision.HostEntry{Address: "10.0.1.11"},
		formerAddress: "10.0.0.11",
		facts:         &host.Facts{Subnets: []string{"10.0.1.0/24"}},
	}}

	fitting := provision.Production{VirtualIPs: []string{"10.0.1.128/28"}, ClientNetworks: []string{"10.0.0.0/16"}}
	if notes := misfits(fitting, moved); len(notes) > 0 {
		t.Errorf("%q", notes)
	}
	stale := provision.Production{VirtualIPs: []string{"10.0.0.128/28"}, ClientNetworks: []string{"10.0.0.0/24"}}
	if notes := strings.Join(misfits(stale, moved), "\n"); !strings.Contains(notes, "10.0.0.128/28") ||
		!strings.Contains(notes, "clientNetworks") {
		t.Errorf("%q", notes)
	}
}
