// Package e2e runs the built binary as users do: several hosts on this machine, real PostgreSQL, and an
// outside client that remembers every acknowledged row.
package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/node/api"
)

// playground is a set of hosts that all scenarios of this package share.
type playground struct {
	binary string
	dir    string
	env    []string
}

var testbed *playground

// runInPlayground makes the playground in a folder, and runs the tests that were chosen.
func runInPlayground(m *testing.M, binary, dir string) (status int) {
	p := &playground{binary: binary, dir: filepath.Join(dir, "playground")}
	p.env = append(os.Environ(), "PGCTL_DEV_DIR="+p.dir, "PGCTL_CONFIG="+filepath.Join(p.dir, "client.toml"))
	if out, err := p.command("dev", "up", "--hosts", "4").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "no playground: %v\n%s\n", err, out)
		status = 1
	} else {
		testbed = p
		status = runUnclaimed(m)
	}
	if status != 0 {
		logs, _ := p.command("dev", "logs").CombinedOutput()
		var output strings.Builder
		for line := range strings.Lines(string(logs)) {
			if !strings.Contains(line, "raft: ") { // of a server that is dead on purpose
				output.WriteString(line)
			}
		}
		fmt.Fprintf(os.Stderr, "what the daemons said:\n%s\n", lastLines(output.String(), 200))
	}
	if out, err := p.command("dev", "down", "--purge").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "the playground did not end: %v\n%s\n", err, out)
		return 1
	}
	return status
}

func lastLines(text string, n int) string {
	lines := strings.Split(text, "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

func (p *playground) command(args ...string) *exec.Cmd {
	c := exec.Command(p.binary, args...)
	c.Env = p.env
	return c
}

// mustRun runs a command that must succeed and returns what it printed.
func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	out, err := runCLI("", args...)
	if err != nil {
		t.Fatalf("pgctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// mustFail runs a command that must fail, and returns its message.
func mustFail(t *testing.T, input string, args ...string) string {
	t.Helper()
	out, err := runCLI(input, args...)
	if err == nil {
		t.Fatalf("pgctl %s succeeded:\n%s", strings.Join(args, " "), out)
	}
	return out
}

func runCLI(input string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout) // a daemon that should have refused to start runs on
	defer cancel()
	c := exec.CommandContext(ctx, testbed.binary, args...)
	c.Env = testbed.env
	var out bytes.Buffer
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(input), &out, &out
	err := c.Run()
	return out.String(), err
}

// getJSON reads a command's answer as JSON.
func getJSON[T any](t *testing.T, args ...string) (result T) {
	t.Helper()
	var out string
	var err error
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(100 * time.Millisecond) {
		out, _ = runCLI("", append(args, "-o", "json")...) // status has exit statuses of its own
		if err = json.Unmarshal([]byte(out), &result); err == nil || time.Now().After(deadline) {
			break
		}
	}
	if err != nil {
		t.Fatalf("pgctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return result
}

const waitTimeout = 60 * time.Second // on a busy machine; scenarios take seconds

// eventually waits for a condition; what says what was missing last.
func eventually(t *testing.T, name string, cond func() (ok bool, what string)) {
	t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for {
		ok, what := cond()
		if ok {
			return
		}
		if time.Now().After(deadline) {
			status, _ := runCLI("", "status")
			events, _ := runCLI("", "events")
			t.Fatalf("%s: not within %s: %s\n%s\n%s", name, waitTimeout, what, status, lastLines(events, 25))
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// apply declares a cluster and waits until it is well.
func apply(t *testing.T, manifest string) {
	t.Helper()
	if out, err := runCLI(manifest, "apply", "-f", "-", "--yes", "--wait", "--timeout", waitTimeout.String()); err != nil {
		t.Fatalf("apply: %v\n%s", err, out)
	}
}

// manifest is a small declaration; more is appended to its spec.
func manifest(name string, instances int, extra ...string) string {
	return fmt.Sprintf("apiVersion: acid.zalan.do/v1\nkind: postgresql\nmetadata:\n  name: %s\nspec:\n  teamId: acme\n"+
		"  numberOfInstances: %d\n  volume: {size: 1Gi}\n  users: {app: []}\n  databases: {app: app}\n%s\n",
		name, instances, indent(append([]string{"postgresql: {version: \"15\"}"}, extra...)))
}

func indent(lines []string) string {
	for i, l := range lines {
		lines[i] = "  " + l
	}
	return strings.Join(lines, "\n")
}

// waitHealthy waits until a cluster has nothing to complain of, and as many standbys as it should wait for.
func waitHealthy(t *testing.T, cluster string, standbys int) {
	t.Helper()
	eventually(t, cluster+" is well", func() (bool, string) {
		detail := getJSON[api.ClusterDetail](t, "show", cluster)
		status := getJSON[api.Status](t, "status", cluster)
		if detail.Leadership == nil {
			return false, "it has no leadership"
		}
		rule := detail.Leadership.Rule
		return status.Health == api.LevelWell && len(rule.Standbys) == standbys && detail.Leadership.NextRule == nil,
			fmt.Sprintf("%s: %s; standbys in the rule: %d of %d", status.Health, status.Summary, len(rule.Standbys), standbys)
	})
}

// killHost loses a host. No other scenario is to miss it when this one fails.
func killHost(t *testing.T, host string) {
	t.Helper()
	mustRun(t, "dev", "kill", host)
	t.Cleanup(func() {
		if t.Failed() {
			_, _ = runCLI("", "dev", "start", host)
		}
	})
}

// primaryOf is the instance and the host that lead.
func primaryOf(t *testing.T, cluster string) (instance, host string) {
	t.Helper()
	detail := getJSON[api.ClusterDetail](t, "show", cluster)
	for _, i := range detail.Instances {
		if detail.Leadership != nil && i.Incarnation == detail.Leadership.Primary {
			return i.Name, i.Host
		}
	}
	return "", ""
}

// hostOf finds the host of an instance.
func hostOf(t *testing.T, cluster, instance string) string {
	t.Helper()
	for _, i := range getJSON[api.ClusterDetail](t, "show", cluster).Instances {
		if i.Name == instance {
			return i.Host
		}
	}
	t.Fatalf("%s has no instance %s", cluster, instance)
	return ""
}

// dsn is how an application connects: all instances, the driver finds the leader.
func dsn(t *testing.T, cluster string) string {
	t.Helper()
	password := strings.TrimSpace(mustRun(t, "password", cluster, "app"))
	text := strings.TrimSpace(mustRun(t, "dsn", cluster))
	u, err := url.Parse(text)
	if err != nil {
		t.Fatalf("dsn: %v", err)
	}
	u.User = url.UserPassword("app", password)
	return u.String()
}

// startWriter begins to write rows steadily.
func startWriter(t *testing.T, cluster string) *writer.Writer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	w, err := writer.Start(ctx, writer.Config{DSN: dsn(t, cluster), Connections: 4, Interval: 2 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// waitForWrites waits until the writer got further rows acknowledged: writes are back.
func waitForWrites(t *testing.T, w *writer.Writer) {
	t.Helper()
	before := w.Report().Acknowledged
	eventually(t, "writes go on", func() (bool, string) {
		return w.Report().Acknowledged > before+20, fmt.Sprint(w.Report(), w.Failure())
	})
}

// checkNoDataLoss ends the writing and holds the database against what was acknowledged.
func checkNoDataLoss(t *testing.T, w *writer.Writer) {
	t.Helper()
	report := w.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	missing, err := w.Missing(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if len(missing) > 0 {
		t.Fatalf("%d of %d acknowledged rows are lost, the first are %v", len(missing), report.Acknowledged, missing[:min(10, len(missing))])
	}
	t.Logf("%d rows acknowledged, none lost; the longest gap was %s", report.Acknowledged, report.LongestGap.Round(time.Millisecond))
}
