package e2e

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestClustersShareAChosenPort(t *testing.T) {
	rareCase(t, "clients")

	const ports = "port: 5432, patroniPort: 8008"
	mustRun(t, "system", "setting", "set", "patroni.port.offset", "0")
	occupyPorts(t, "dev-1", "5432", "15432")
	sockets := filepath.Join(pgtest.TempDir(t), "postgresql") // missing, as after a reboot
	pgtest.Chown(t, filepath.Dir(sockets))
	apply(t, manifest("shop", 2, "pgctl: {"+ports+"}")+"---\n"+
		manifest("blog", 1, "pgctl: {"+ports+", socketDirectories: ["+sockets+"]}"))
	waitHealthy(t, "shop", 1)

	for _, name := range []string{"shop", "blog"} {
		instance, host := primaryOf(t, name)
		expectInstanceAt(t, name, instance, addressOf(host))
		eventually(t, name+" passes the health check", func() (bool, string) {
			response, err := http.Get("http://" + addressOf(host) + ":8008/primary")
			if err != nil {
				return false, err.Error()
			}
			defer response.Body.Close()
			return response.StatusCode == http.StatusOK, response.Status
		})
	}
	expectInstanceAt(t, "blog", "blog-0", sockets)

	for want, out := range map[string]string{
		"another program on port 5432": mustFail(t, "", "instance", "move", "blog-0", "--to-host", "dev-1", "--yes"),
		"another cluster on port 5432": mustFail(t, "", "instance", "move", "blog-0",
			"--to-host", hostOf(t, "shop", "shop-0"), "--yes"),
		"from 5432 to 5433": mustFail(t, manifest("shop", 2, "pgctl: {port: 5433}"), "apply", "-f", "-", "--yes"),
	} {
		if !strings.Contains(out, want) {
			t.Errorf("want an error with %q, got: %s", want, out)
		}
	}

	mustRun(t, "clone", "blog", "copy", "--wait=false")
	if port := readDetail(t, "copy").Cluster.Status.Port; port != 15433 {
		t.Errorf("the clone has port %d, want the first free one", port)
	}
}

// occupyPorts listens on ports of a host, and waits until the store knows that.
func occupyPorts(t *testing.T, host string, ports ...string) {
	for _, port := range ports {
		listener, err := net.Listen("tcp", net.JoinHostPort(addressOf(host), port))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = listener.Close() })
	}

	killHost(t, host) // or it would look only within a minute
	mustRun(t, "dev", "start", host)
	waitForHosts(t)
	eventually(t, host+" reports the ports", func() (bool, string) {
		hosts := mustRun(t, "host", "list", "-o", "json")
		return strings.Contains(hosts, "foreignPorts"), hosts
	})
}

// expectInstanceAt checks which instance answers on port 5432 of an address or socket directory.
func expectInstanceAt(t *testing.T, cluster, instance, host string) {
	t.Helper()
	psql := exec.CommandContext(t.Context(), "psql", "-XAtc", "show cluster_name",
		fmt.Sprintf("host=%s port=5432 user=app dbname=app connect_timeout=10", host))
	psql.Env = append(os.Environ(), "PGPASSWORD="+strings.TrimSpace(mustRun(t, "role", "password", cluster, "app")))
	if out, err := psql.CombinedOutput(); strings.TrimSpace(string(out)) != instance {
		t.Errorf("%s answers %s, want %s: %v", host, out, instance, err)
	}
}
