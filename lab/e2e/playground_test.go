// Package e2e tests the pgctl binary end to end, with several hosts on this machine, real PostgreSQL, and a
// client that records every acknowledged row.
//
// Every test has a new playground of four hosts, testbed. It may stop hosts and change settings, and need not undo
// anything. Its first line declares its area: see mainPath.
package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/output"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

// playground is a set of hosts on this machine.
type playground struct {
	binary string
	dir    string
	env    []string
}

// testbed is the playground of the running test.
var testbed *playground

const markerFile = ".pgctl-dev" // in the directory of every playground

func newPlayground(binary, dir string) *playground {
	env := append(os.Environ(), "PGCTL_DEV_DIR="+dir, "PGCTL_CONFIG="+filepath.Join(dir, "client.toml"))
	return &playground{binary: binary, dir: dir, env: slices.Clip(env)}
}

// startPlayground starts testbed, and waits until placement can choose from all of its hosts.
func startPlayground() error {
	if err := testbed.setNetwork(os.Getenv(networkEnv)); err != nil {
		return err
	}
	up := testbed.command("dev", "up", "--hosts", "4", "--no-backups") // tests that need backups name a repository
	// These would break the daemons if they were not ignored.
	up.Env = append(up.Env, "PGPASSWORD=wrong", "PGSERVICE=missing", "PGTARGETSESSIONATTRS=standby",
		"NOTIFY_SOCKET=/missing")
	if out, err := up.CombinedOutput(); err != nil {
		return fmt.Errorf("failed to start the playground: %w\n%s", err, out)
	}
	return harness.Poll(context.Background(), waitTimeout, "heartbeats", func(context.Context) error { return allAlive() })
}

// allAlive returns an error unless every host has sent a heartbeat in the last second.
func allAlive() error {
	hosts, err := tryJSON[[]api.HostDetail]("host", "list")
	for _, h := range hosts {
		if h.HeartbeatAgeMs == nil || *h.HeartbeatAgeMs > 1000 {
			return fmt.Errorf("no heartbeat from %s", h.Name)
		}
	}
	return err
}

// waitForHosts waits until there is a Raft leader and placement can choose from all hosts again.
func waitForHosts(t testing.TB) {
	t.Helper()
	eventually(t, "all hosts are alive", func() (bool, string) {
		servers := getJSON[api.Servers](t, "system", "raft", "list").Servers
		err := allAlive()
		return err == nil && harness.RaftLeader(servers) != "", fmt.Sprint(err, servers)
	})
}

// remove stops and deletes the playground, and returns the end of each daemon's and instance's log. A report of the
// race detector in a daemon's log is an error.
func (p *playground) remove() (logs string, err error) {
	var hosts []processes
	out, _ := p.command("dev", "status", "-o", "json").Output() // if it fails, dev down stops the daemons
	_ = harness.DecodeOutput(out, &hosts)
	for _, h := range hosts {
		if h.Daemon > 1 {
			_ = syscall.Kill(h.Daemon, syscall.SIGKILL) // stopping them in turn takes two seconds
		}
	}
	files, _ := filepath.Glob(p.dir + "/*/daemon.log") // well formed
	for _, file := range files {
		text, readErr := os.ReadFile(file)
		err = errors.Join(err, readErr)
		if race := raceReport.Find(text); race != nil {
			err = errors.Join(err, fmt.Errorf("data race in %s:\n%s", file, race))
		}
		logs += file + ":\n" + lastLines(string(raftNoise.ReplaceAll(text, nil)), 40)
	}
	logs += p.postgresLogs()

	if out, downErr := p.command("dev", "down", "--purge").CombinedOutput(); downErr != nil {
		err = errors.Join(err, fmt.Errorf("failed to remove the playground: %w\n%s", downErr, out))
	}
	return logs, err
}

// postgresLogs returns the end of the log of each instance in the default location.
func (p *playground) postgresLogs() string {
	var logs strings.Builder
	files, _ := filepath.Glob(p.dir + "/*/data/instances/*/*/log/postgresql.log") // well formed
	for _, file := range files {
		text, _ := os.ReadFile(file) // a test may have broken the disk
		fmt.Fprintf(&logs, "%s:\n%s", file, lastLines(string(retryNoise.ReplaceAll(text, nil)), 20))
	}
	return logs.String()
}

var (
	retryNoise = regexp.MustCompile(`(?m)^.*(waiting for WAL to become available|pg_hba.conf rejects).*\n`)
	raceReport = regexp.MustCompile(`(?s)WARNING: DATA RACE.*?(\n=====|$)`)
	raftNoise  = regexp.MustCompile(`(?m)^.*raft: .*\n`) // about servers that tests have killed
)

func lastLines(text string, n int) string {
	lines := strings.Split(text, "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

func (p *playground) command(args ...string) *exec.Cmd {
	c := exec.Command(p.binary, args...)
	c.Env = p.env
	return c
}

// mustRun runs a pgctl command that must succeed and returns its output.
func mustRun(t testing.TB, args ...string) string {
	t.Helper()
	out, err := runCLI("", args...)
	if err != nil {
		t.Fatalf("pgctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// mustChange runs a pgctl command that would also succeed with nothing to do, and checks that it had something.
func mustChange(t testing.TB, args ...string) {
	t.Helper()
	if result, err := tryJSON[output.Change](args...); err != nil || !result.Changed {
		t.Fatalf("pgctl %s has changed nothing: %v", strings.Join(args, " "), err)
	}
}

// mustFail runs a pgctl command that must fail and returns its output, which the caller must check.
func mustFail(t *testing.T, input string, args ...string) string {
	t.Helper()
	out, err := runCLI(input, args...)
	if err == nil {
		t.Fatalf("pgctl %s succeeded:\n%s", strings.Join(args, " "), out)
	}
	return out
}

// isPending reports whether pgctl has exited because its work awaits a person or a time.
func isPending(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && exit.ExitCode() == 11
}

// runCLI runs pgctl with input on stdin and returns its combined output.
func runCLI(input string, args ...string) (string, error) {
	var out bytes.Buffer
	err := runCLITo(&out, &out, input, args...)
	return out.String(), err
}

func runCLITo(stdout, stderr *bytes.Buffer, input string, args ...string) error {
	// The timeout stops a daemon that should have refused to start.
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, testbed.binary, args...)
	c.Env = testbed.env
	c.Stdin = strings.NewReader(input)
	c.Stdout = stdout
	c.Stderr = stderr
	return c.Run()
}

// getJSON runs a pgctl command with -o json, retrying until its output decodes.
func getJSON[T any](t testing.TB, args ...string) (result T) {
	t.Helper()
	err := harness.Poll(context.Background(), waitTimeout, "JSON output", func(context.Context) (err error) {
		result, err = tryJSON[T](args...)
		return err
	})
	if err != nil {
		t.Fatalf("pgctl %s: %v", strings.Join(args, " "), err)
	}
	return result
}

// tryJSON is like getJSON, but makes one attempt, and may be called from any goroutine.
func tryJSON[T any](args ...string) (result T, err error) {
	var stdout, stderr bytes.Buffer
	exit := runCLITo(&stdout, &stderr, "", append(args, "-o", "json")...)

	// The exit status counts only for a change, which prints a document even if it fails. That of status is the health.
	var change struct{ Outcome output.Outcome }
	err = errors.Join(harness.DecodeOutput(stdout.Bytes(), &result), harness.DecodeOutput(stdout.Bytes(), &change))
	if err == nil && change.Outcome != "" {
		err = exit
	}
	if err != nil {
		return result, fmt.Errorf("%w\n%s%s", err, &stderr, &stdout)
	}
	return result, nil
}

// waitTimeout is generous, for busy machines. With the race detector, each archive_command and restore_command sleeps
// for a second when it exits, because PostgreSQL does not inherit GORACE from the daemon.
var waitTimeout = map[bool]time.Duration{false: time.Minute, true: 3 * time.Minute}[withRace]

// eventually polls cond until it holds. On timeout it fails the test with the last detail, the status and
// recent events.
func eventually(t testing.TB, name string, cond func() (ok bool, detail string)) {
	t.Helper()
	eventuallyWithin(t, waitTimeout, name, cond)
}

func eventuallyWithin(t testing.TB, timeout time.Duration, name string, cond func() (ok bool, detail string)) {
	t.Helper()
	// Cleanup functions also poll, and t.Context is canceled before they run.
	err := harness.Poll(context.Background(), timeout, strconv.Quote(name), func(context.Context) error {
		if ok, detail := cond(); !ok {
			return errors.New(detail)
		}
		return nil
	})
	if err != nil {
		status, _ := runCLI("", "status")
		events, _ := runCLI("", "events")
		t.Fatalf("%v\n%s\n%s", err, status, lastLines(events, 25))
	}
}

// apply applies a manifest and waits until the cluster is healthy.
func apply(t testing.TB, manifest string) {
	t.Helper()
	out, err := runCLI(manifest, "apply", "-f", "-", "--yes", "--timeout", waitTimeout.String())
	if err != nil {
		t.Fatalf("apply: %v\n%s", err, out)
	}
}

// manifest returns a minimal manifest with extra lines appended to its spec.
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

// waitHealthy waits until a cluster is healthy and its sync rule has settled on the given number of standbys.
func waitHealthy(t testing.TB, cluster string, standbys int) {
	t.Helper()
	eventually(t, cluster+" is healthy", func() (bool, string) {
		detail := readDetail(t, cluster)
		status := readStatus(t, cluster)
		if detail.Leadership == nil {
			return false, "no leadership record"
		}
		rule := detail.Leadership.Rule
		return status.Settled() && len(rule.Standbys) == standbys && detail.Leadership.NextRule == nil,
			fmt.Sprintf("%s: %s; standbys in the rule: %d of %d",
				status.Health, status.Summary, len(rule.Standbys), standbys)
	})
}

// killHost kills all processes of a host.
func killHost(t *testing.T, host string) {
	t.Helper()
	mustRun(t, "dev", "kill", host)
}

// primaryOf returns the names of the primary and its host, or empty strings if there is none.
func primaryOf(t testing.TB, cluster string) (instance, host string) {
	t.Helper()
	return harness.Primary(readDetail(t, cluster))
}

// hostOf returns the host of an instance.
func hostOf(t testing.TB, cluster, instance string) string {
	t.Helper()
	for _, i := range readDetail(t, cluster).Instances {
		if i.Name == instance {
			return i.Host
		}
	}
	t.Fatalf("%s has no instance %s", cluster, instance)
	return ""
}

// dsn returns the multi-host DSN with which an application reaches the primary.
func dsn(t testing.TB, cluster string) string {
	t.Helper()
	password := getJSON[api.Password](t, "role", "password", cluster, "app").Password
	text := getJSON[api.DSN](t, "dsn", cluster, "--user", "app", "--driver", "pgx", "--via", "hosts").DSN
	u, err := url.Parse(text)
	if err != nil {
		t.Fatalf("dsn: %v", err)
	}
	u.User = url.UserPassword("app", password)
	return u.String()
}

// startWriter starts inserting rows continuously.
func startWriter(t *testing.T, cluster string) *writer.Writer {
	t.Helper()
	return startWriterAt(t, dsn(t, cluster))
}

func startWriterAt(t testing.TB, dsn string) *writer.Writer {
	t.Helper()
	return startWriterWith(t, writer.Config{DSN: dsn})
}

// startPatientWriter starts a writer whose commits do not time out when a loaded machine pauses.
func startPatientWriter(t testing.TB, dsn string) *writer.Writer {
	t.Helper()
	return startWriterWith(t, writer.Config{DSN: dsn, WriteTimeout: waitTimeout})
}

func startWriterWith(t testing.TB, config writer.Config) *writer.Writer {
	t.Helper()
	config.Connections = 4
	config.Interval = 25 * time.Millisecond // faster writers would take the CPU from the other lanes
	if _, ok := t.(*testing.B); ok {
		config.Interval = 2 * time.Millisecond
	}

	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	w, err := writer.Start(ctx, config)
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// waitForWrites waits until more of the writer's rows are acknowledged.
func waitForWrites(t testing.TB, w *writer.Writer) {
	t.Helper()
	before := w.Report().Acknowledged
	eventually(t, "writes make progress", func() (bool, string) {
		return w.Report().Acknowledged > before+20, fmt.Sprint(w.Report(), w.Failure())
	})
}

// checkNoDataLoss stops the writer and checks that every acknowledged row exists.
func checkNoDataLoss(t testing.TB, w *writer.Writer) {
	t.Helper()
	report := w.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	missing, err := w.Missing(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if len(missing) > 0 {
		t.Fatalf("%d of %d acknowledged rows are lost, the first are %v",
			len(missing), report.Acknowledged, missing[:min(10, len(missing))])
	}
	t.Logf("%d rows acknowledged, none lost; the longest gap was %s",
		report.Acknowledged, report.LongestGap.Round(time.Millisecond))
}

func hasProblem(status api.ClusterStatus, code model.ProblemCode) bool {
	return slices.ContainsFunc(status.Problems, func(p api.Problem) bool { return p.Code == code })
}
