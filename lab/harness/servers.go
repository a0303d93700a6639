package harness

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// NetworkTool returns the path of named, unbound or haproxy: from the cache of scripts/install-network-tools, or else
// from PATH. If it is in neither, the error names that script.
func NetworkTool(name string) (string, error) {
	userCache, _ := os.UserCacheDir() // empty without a home directory
	for _, dir := range []string{"/var/cache/pgctl-test", filepath.Join(userCache, "pgctl")} {
		if path, err := exec.LookPath(filepath.Join(dir, "network/bin", name)); err == nil {
			return path, nil
		}
	}

	path, err := exec.LookPath(name)
	if err != nil {
		return "", fmt.Errorf("%s is missing; run scripts/install-network-tools", name)
	}
	return path, nil
}

// Prometheus returns the path of prometheus: from the cache of scripts/install-prometheus, or else from PATH. It
// returns exec.ErrNotFound if it is in neither.
func Prometheus() (string, error) { return unpacked("prometheus", "prometheus") }

// Promtool is like Prometheus for promtool, and fails in the same way.
func Promtool() (string, error) { return unpacked("prometheus", "promtool") }

// Alertmanager is like Prometheus for prometheus-alertmanager, and fails in the same way.
func Alertmanager() (string, error) { return unpacked("alertmanager", "prometheus-alertmanager") }

// PostgresExporter is like Prometheus for prometheus-postgres-exporter, and fails in the same way.
func PostgresExporter() (string, error) {
	return unpacked("postgres-exporter", "prometheus-postgres-exporter")
}

func unpacked(name, program string) (string, error) {
	userCache, _ := os.UserCacheDir() // empty without a home directory
	for _, dir := range []string{"/var/cache/pgctl-test", filepath.Join(userCache, "pgctl")} {
		if path, err := exec.LookPath(filepath.Join(dir, name, "usr/bin", program)); err == nil {
			return path, nil
		}
	}
	return exec.LookPath(program)
}

// UnboundConfig returns the configuration of a resolver on listen that asks servers for the names in zone, as in
// docs/guides/dns.md. All addresses have the form host:port.
func UnboundConfig(listen, zone string, servers []string) string {
	at := func(address string) string {
		host, port, _ := net.SplitHostPort(address)
		return host + "@" + port
	}

	var b strings.Builder
	fmt.Fprintf(&b, `server:
  interface: %s
  username: ""
  chroot: ""
  pidfile: ""
  directory: ""
  use-syslog: no
  do-not-query-localhost: no
  domain-insecure: %[2]q
  infra-keep-probing: yes
stub-zone:
  name: %[2]q
`, at(listen), zone)
	for _, server := range servers {
		fmt.Fprintf(&b, "  stub-addr: %s\n", at(server))
	}
	return b.String()
}

// HAProxyConfig returns the configuration of a proxy on listen for those of hosts that pass Patroni's health check at
// path, as in docs/guides/load-balancers.md. port is the cluster's PostgreSQL port.
func HAProxyConfig(listen, path string, hosts []string, port int) string {
	const patroniOffset = 2576
	var b strings.Builder
	fmt.Fprintf(&b, `global
  maxconn 200
listen postgres
  bind %s
  mode tcp
  timeout connect 2s
  timeout client 30m
  timeout server 30m
  option httpchk OPTIONS %s
  http-check expect status 200
  default-server check port %d inter 500ms fall 3 rise 1 on-marked-down shutdown-sessions
`, listen, path, port+patroniOffset)
	for n, host := range hosts {
		fmt.Fprintf(&b, "  server db%d %s:%d\n", n+1, host, port)
	}
	return b.String()
}
