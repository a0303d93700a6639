package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/api"
)

// A second daemon on the same data directory refuses to start, on both a server and an agent.
func TestSecondDaemon(t *testing.T) {
	rareCase(t, "hosts")

	for _, host := range []string{"dev-1", "dev-4"} {
		config, err := os.ReadFile(filepath.Join(testbed.dir, host, "pgctl.toml"))
		if err != nil {
			t.Fatal(err)
		}
		other := filepath.Join(t.TempDir(), "other.toml") // same directory, different addresses
		text := strings.ReplaceAll(string(config), `"127.0.0.`+host[4:]+":", `"127.0.0.9:`)
		if err := os.WriteFile(other, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		out := mustFail(t, "", "daemon", "--config", other)
		dataDir := filepath.Join(testbed.dir, host, "data")
		want := []string{"another daemon", fmt.Sprint(processesOf(t, host).Daemon), dataDir, "stop that daemon"}
		if !containsAll(out, want) {
			t.Errorf("unexpected error from a second daemon on %s: %s", host, out)
		}
	}
}

// An instance is removed while its daemon is down. The restarted daemon stops it and keeps its data.
func TestUnassignedInstanceStops(t *testing.T) {
	rareCase(t, "hosts")

	apply(t, manifest("gone", 2))
	waitHealthy(t, "gone", 1)
	w := startWriter(t, "gone")
	primary, _ := primaryOf(t, "gone")
	var standby api.InstanceDetail
	for _, i := range getJSON[api.ClusterDetail](t, "show", "gone").Instances {
		if i.Name != primary {
			standby = i
		}
	}
	killDaemon(t, standby.Host)
	if out, err := runCLI(manifest("gone", 1), "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatalf("apply: %v\n%s", err, out)
	}
	eventually(t, standby.Name+" is removed", func() (bool, string) {
		n := len(readDetail(t, "gone").Instances)
		return n == 1, fmt.Sprint(n, " instances")
	})
	dir := filepath.Join(testbed.dir, standby.Host, "data/instances", standby.Name, string(standby.Incarnation))
	if countFiles(t, dir+"/pgdata/postmaster.pid") != 1 {
		t.Fatalf("%s stopped while its daemon was down", standby.Name)
	}
	mustRun(t, "dev", "start", standby.Host)
	waitForEvent(t, "gone", standby.Name, "no longer assigned to this host", dir)
	if countFiles(t, dir+"/pgdata/postmaster.pid") != 0 || countFiles(t, dir+"/pgdata/PG_VERSION") != 1 {
		t.Errorf("%s runs, or its data is gone from %s", standby.Name, dir)
	}
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	purgeCluster(t, "gone")
}

// processes holds the PIDs of a host's daemon and guard; 0 means not running.
type processes struct {
	Name          string
	Daemon, Guard int
}

func processesOf(t testing.TB, host string) processes {
	t.Helper()
	all := getJSON[[]processes](t, "dev", "status")
	at := slices.IndexFunc(all, func(p processes) bool { return p.Name == host })
	if at < 0 {
		t.Fatalf("no host %s: %v", host, all)
	}
	return all[at]
}

// killDaemon kills a host's daemon and leaves its instances running.
func killDaemon(t testing.TB, host string) {
	t.Helper()
	pid := processesOf(t, host).Daemon
	signal(t, pid, syscall.SIGKILL)
	eventually(t, "the daemon on "+host+" has exited", func() (bool, string) { return !alive(pid), "still running" })
}

// A port conflict is reported once, not on every attempt. The instance starts automatically when the port is
// free.
func TestPortInUse(t *testing.T) {
	rareCase(t, "hosts")

	apply(t, manifest("taken", 1, "pgctl: {placement: {dataCenters: [c]}}"))
	waitHealthy(t, "taken", 0)
	w := startWriter(t, "taken")
	waitForWrites(t, w)
	i := getJSON[api.ClusterDetail](t, "show", "taken").Instances[0]
	port := parseURL(t, dsn(t, "taken")).Port()
	killHost(t, i.Host)
	foreign, err := net.Listen("tcp", addressOf(i.Host)+":"+port)
	if err != nil {
		t.Fatal(err)
	}
	defer foreign.Close()
	mustRun(t, "dev", "start", i.Host)
	waitForEvent(t, "taken", i.Name, "failed to start", "Address already in use", "port "+port+" is in use")
	attempts := strings.Count(mustRun(t, "dev", "logs", i.Host), "step failed")
	eventually(t, "the start is retried", func() (bool, string) {
		current := strings.Count(mustRun(t, "dev", "logs", i.Host), "step failed")
		return current > attempts+2, fmt.Sprint(current)
	})
	if n := countOf(eventKinds(t, "taken", i.Name), "step.failed"); n != 1 {
		t.Errorf("got %d step.failed events, want 1", n)
	}
	waitForOutput(t, []string{"status", "taken"}, "Address already in use")
	if err := foreign.Close(); err != nil {
		t.Fatal(err)
	}
	waitForWrites(t, w)
	waitForEvent(t, "taken", i.Name, "was able to start after")
	checkNoDataLoss(t, w)
	purgeCluster(t, "taken")
}

func countOf(all []string, want string) (n int) {
	for _, text := range all {
		if text == want {
			n++
		}
	}
	return n
}

// Missing PostgreSQL binaries are reported with a hint, both at run time and at daemon startup. The cluster
// stays available, and the instance recovers once they are back.
func TestMissingBinaries(t *testing.T) {
	rareCase(t, "hosts")

	bin := filepath.Join(testbed.dir, "bin") // symlinks, so that only one host is affected
	real, err := filepath.Glob("/usr/lib/postgresql/15/bin/*")
	if err != nil || len(real) == 0 {
		t.Skip("PostgreSQL 15 is not where Debian installs it")
	}
	link := func() {
		for _, path := range real {
			if err := os.Symlink(path, filepath.Join(bin, filepath.Base(path))); err != nil && !os.IsExist(err) {
				t.Fatal(err)
			}
		}
	}
	if err := os.Mkdir(bin, 0o755); err != nil {
		t.Fatal(err)
	}
	link()
	reconfigure(t, "dev-4", map[string]string{"postgres_paths = .*": fmt.Sprintf("postgres_paths = [%q]", bin)})
	eventually(t, "dev-4 has reported the directory", func() (bool, string) {
		hosts := toJSON(getJSON[[]api.HostDetail](t, "host", "list"))
		return strings.Contains(hosts, bin), hosts
	})
	apply(t, manifest("bare", 2, "pgctl: {placement: {dataCenters: [a]}}")) // dev-1 and dev-4
	waitHealthy(t, "bare", 1)
	w := startWriter(t, "bare")
	lost := ""
	for _, i := range getJSON[api.ClusterDetail](t, "show", "bare").Instances {
		if i.Host == "dev-4" {
			lost = i.Name
		}
	}
	if err := os.Remove(filepath.Join(bin, "postgres")); err != nil {
		t.Fatal(err)
	}
	killPostmaster(t, "bare", lost)
	waitForEvent(t, "bare", lost, "failed to start", bin+"/postgres not found", "reinstall PostgreSQL 15")
	waitForWrites(t, w)
	killDaemon(t, "dev-4")
	mustRun(t, "dev", "start", "dev-4")
	waitForEvent(t, "bare", "PostgreSQL 15 is not installed", "install it")
	link()
	killDaemon(t, "dev-4")
	mustRun(t, "dev", "start", "dev-4")
	waitHealthy(t, "bare", 1)
	checkNoDataLoss(t, w)
	purgeCluster(t, "bare")
}

// reconfigure replaces the lines of a host's configuration that match the given patterns and restarts its
// daemon. The returned function reverts the change.
func reconfigure(t testing.TB, host string, lines map[string]string) (undo func()) {
	t.Helper()
	path := filepath.Join(testbed.dir, host, "pgctl.toml")
	before, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text := string(before)
	for pattern, line := range lines {
		at := regexp.MustCompile(`(?m)^( *)` + pattern + "$")
		if !at.MatchString(text) {
			t.Fatalf("%s has no line %s:\n%s", path, pattern, text)
		}
		text = at.ReplaceAllString(text, "${1}"+line)
	}
	put := func(text []byte) {
		if err := os.WriteFile(path, text, 0o644); err != nil {
			t.Fatal(err)
		}
		killDaemon(t, host)
		mustRun(t, "dev", "start", host)
	}
	put([]byte(text))
	return func() { put(before) }
}
