package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
)

var playgroundHosts = []string{"dev-1", "dev-2", "dev-3", "dev-4"}

// resolve returns the sorted addresses that a host's daemon has for a name, or else the response code or error.
func resolve(host, name string) string {
	reply, err := dns.Exchange(new(dns.Msg).SetQuestion(name+".", dns.TypeA), addressOf(host)+":7453")
	if err != nil {
		return err.Error()
	}
	var addresses []string
	for _, r := range reply.Answer {
		addresses = append(addresses, r.(*dns.A).A.String())
	}
	if len(addresses) == 0 {
		return dns.RcodeToString[reply.Rcode]
	}
	slices.Sort(addresses)
	return strings.Join(addresses, " ")
}

func awaitName(t *testing.T, name, want string, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		eventually(t, host+" resolves "+name+" to "+want, func() (bool, string) {
			got := resolve(host, name)
			return got == want, got
		})
	}
}

// findable is the cluster of TestDiscovery.
type findable struct {
	*testing.T
	port             int
	addresses        []string // of the instances' hosts, sorted
	password, caFile string
}

const findableName = "find.acme.db.internal"

// serverAddress connects with libpq, verifying the certificate for name, and returns the server's address.
func (c findable) serverAddress(name, address string, port int) (string, error) {
	psql := exec.CommandContext(c.Context(), "psql", "-XAtc", "select host(inet_server_addr())", fmt.Sprintf(
		"host=%s hostaddr=%s port=%d user=app dbname=app sslmode=verify-full sslrootcert=%s connect_timeout=5",
		name, address, port, c.caFile))
	psql.Env = append(os.Environ(), "PGPASSWORD="+c.password)
	out, err := psql.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (c findable) patroni(address, path string, into any) (status int) {
	response, err := http.Get(fmt.Sprintf("http://%s:%d%s", address, c.port+2576, path))
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(into); err != nil {
		c.Fatalf("GET %s: %v", path, err)
	}
	return response.StatusCode
}

// startHAProxy starts a proxy for the primary on 127.0.0.1 and returns its port.
func (c findable) startHAProxy() int {
	path, err := harness.NetworkTool("haproxy")
	if err != nil {
		c.Skip(err)
	}
	const port = 15000
	file := filepath.Join(c.TempDir(), "haproxy.cfg")
	config := harness.HAProxyConfig(fmt.Sprint("127.0.0.1:", port), "/", c.addresses, c.port)
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		c.Fatal(err)
	}
	haproxy := exec.CommandContext(c.Context(), path, "-db", "-f", file)
	if err := haproxy.Start(); err != nil {
		c.Fatal(err)
	}
	c.Cleanup(func() { _ = haproxy.Wait() })
	return port
}

// awaitPrimary waits until DNS, the Patroni API and HAProxy agree with the store.
func (c findable) awaitPrimary(proxyPort int) {
	c.Helper()
	instance, host := primaryOf(c.T, "find")
	primary := addressOf(host)
	standbys := slices.DeleteFunc(slices.Clone(c.addresses), func(a string) bool { return a == primary })
	awaitName(c.T, findableName, primary, playgroundHosts...)
	awaitName(c.T, "find-repl.acme.db.internal", strings.Join(standbys, " "), playgroundHosts...)
	for _, address := range c.addresses {
		eventually(c.T, "the Patroni API on "+address+" shows its role", func() (bool, string) {
			var body struct{ State, Role string }
			role := map[bool]string{true: "primary", false: "replica"}[address == primary]
			other := map[bool]string{true: "replica", false: "primary"}[address == primary]
			return c.patroni(address, "/"+role+"?lag=1MB", &body) == 200 && c.patroni(address, "/"+other, &body) == 503 &&
				body.State == "running" && body.Role == role, fmt.Sprint(body)
		})
	}
	eventually(c.T, "/cluster lists all members", func() (bool, string) {
		var cluster struct {
			Members []struct{ Name, Role, State string }
		}
		c.patroni(standbys[0], "/cluster", &cluster)
		got := fmt.Sprint(cluster.Members)
		return strings.Contains(got, instance+" leader running") && strings.Count(got, "quorum_standby streaming") == 2, got
	})
	eventually(c.T, "HAProxy leads to the primary, whose certificate has the name", func() (bool, string) {
		got, _ := c.serverAddress(findableName, "127.0.0.1", proxyPort)
		return got == primary, got
	})
}

// Clients find the primary by DNS and through HAProxy, and can verify its certificate, before and after a switchover.
// DNS also works without a Raft quorum.
func TestDiscovery(t *testing.T) {
	mainPath(t, "clients")

	apply(t, manifest("find", 3))
	waitHealthy(t, "find", 2)
	detail := getJSON[api.ClusterDetail](t, "show", "find")
	c := findable{
		T: t, port: detail.Cluster.Status.Port, password: strings.TrimSpace(mustRun(t, "role", "password", "find", "app")),
		caFile: filepath.Join(t.TempDir(), "root.crt"),
	}
	for _, i := range detail.Instances {
		c.addresses = append(c.addresses, addressOf(i.Host))
	}
	slices.Sort(c.addresses)
	if err := os.WriteFile(c.caFile, []byte(mustRun(t, "access", "certificate", "ca")), 0o600); err != nil {
		t.Fatal(err)
	}
	proxyPort := c.startHAProxy()
	c.awaitPrimary(proxyPort)
	if out, err := c.serverAddress("other.acme.db.internal", c.addresses[0], c.port); err == nil ||
		!strings.Contains(out, "does not match host name") {
		t.Errorf("with the name of another cluster: %s", out)
	}

	mustRun(t, "switchover", "find", "--yes", "--wait=false")
	waitHealthy(t, "find", 2)
	c.awaitPrimary(proxyPort)
	instance, host := primaryOf(t, "find")
	var history [][]any
	if c.patroni(addressOf(host), "/history", &history); len(history) != 1 || history[0][4] != instance {
		t.Errorf("/history: %v", history)
	}

	c.refuseBadInput()
	c.changeZoneAndPort(host)
	c.loseQuorum(host)
	purgeCluster(t, "find")
}

func (c findable) refuseBadInput() {
	for want, out := range map[string]string{
		"belongs to cluster find": mustFail(c.T, manifest("find-repl", 1), "apply", "-f", "-", "--yes"),
		"must contain {cluster}":  mustFail(c.T, "", "system", "setting", "set", "master_dns_name_format", "db.{hostedzone}"),
		"must differ": mustFail(c.T, "", "system", "setting", "set", "replica_dns_name_format",
			"{cluster}.{team}.{hostedzone}"),
		"is not a number": mustFail(c.T, "", "system", "setting", "set", "patroni.port.offset", "high"),
	} {
		if !strings.Contains(out, want) {
			c.Errorf("want an error with %q, got: %s", want, out)
		}
	}
}

// changeZoneAndPort checks that running instances follow the settings, and restores them.
func (c findable) changeZoneAndPort(host string) {
	restore := func() {
		_, _ = runCLI("", "system", "setting", "set", "db_hosted_zone", `""`)
		_, _ = runCLI("", "system", "setting", "set", "patroni.port.offset", "2576")
	}
	defer restore()
	const name = "find.acme.example.org"
	mustRun(c.T, "system", "setting", "set", "db_hosted_zone", "example.org")
	awaitName(c.T, name, addressOf(host), host)
	eventually(c.T, "the connection string and the certificate have the new name", func() (bool, string) {
		got, _ := c.serverAddress(name, addressOf(host), c.port)
		dsn := mustRun(c.T, "dsn", "find", "--via", "dns")
		return got == addressOf(host) && strings.Contains(dsn, name), got + " " + dsn
	})
	taken, err := net.Listen("tcp", fmt.Sprintf("%s:%d", addressOf(host), c.port+3000))
	if err != nil {
		c.Fatal(err)
	}
	defer taken.Close()
	mustRun(c.T, "system", "setting", "set", "patroni.port.offset", "3000")
	eventually(c.T, "the port in use is reported", func() (bool, string) {
		events := mustRun(c.T, "events", "find")
		return strings.Contains(events, "cannot serve the Patroni API"), events
	})
	_ = taken.Close()
	eventually(c.T, "the freed port is used", func() (bool, string) {
		events := mustRun(c.T, "events", "find")
		return strings.Contains(events, fmt.Sprintf(":%d) on %s works again", c.port+3000, host)), events
	})
}

// loseQuorum stops two Raft servers' daemons, and then that of the primary.
func (c findable) loseQuorum(primaryHost string) {
	awaitName(c.T, findableName, addressOf(primaryHost), playgroundHosts...)
	var servers []string
	for _, s := range getJSON[api.Servers](c.T, "system", "raft", "list").Servers {
		servers = append(servers, s.Name)
	}
	stopped := slices.DeleteFunc(servers, func(h string) bool { return h == primaryHost })[:2]
	observer := slices.DeleteFunc(slices.Clone(playgroundHosts), func(h string) bool {
		return h == primaryHost || slices.Contains(stopped, h)
	})[0]
	defer func() {
		mustRun(c.T, "dev", "up")
		waitHealthy(c.T, "find", 2)
	}()
	killDaemon(c.T, stopped[0])
	killDaemon(c.T, stopped[1])
	awaitName(c.T, "none.db.internal", "SERVFAIL", primaryHost, observer) // their state has become stale
	awaitName(c.T, findableName, addressOf(primaryHost), primaryHost, observer)
	killDaemon(c.T, primaryHost)
	// The primary is confirmed by its port now. Polling for longer than a verdict is cached shows that it still is.
	for range 10 {
		if got := resolve(observer, findableName); got != addressOf(primaryHost) {
			c.Errorf("without the primary's daemon: %s", got)
		}
		_ = harness.Sleep(c.Context(), harness.PollInterval)
	}
}
