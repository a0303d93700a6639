package scenario_test

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
)

// workstation runs pgctl as an operator would, with its own home directory and SSH configuration.
type workstation struct {
	*testing.T
	testbed
	home   string
	binary string
}

// newWorkstation returns a workstation that logs in to the hosts as admin.
func newWorkstation(t *testing.T, g testbed, binary string) *workstation {
	t.Helper()
	w := &workstation{T: t, testbed: g, home: t.TempDir(), binary: binary}
	w.configure()
	return w
}

// configure writes the passphrase and the SSH configuration to the home directory.
func (w *workstation) configure(sshOptions ...string) {
	w.Helper()
	w.write("phrase", "correct horse battery staple\n")
	w.write("ssh-config", fmt.Sprintf("Host 10.77.*\n  User admin\n  IdentityFile %s\n  UserKnownHostsFile %s\n",
		w.Key(), filepath.Join(w.home, "known"))+strings.Join(sshOptions, "\n"))
}

// poll fails the test unless check returns nil within timeout.
func (w *workstation) poll(timeout time.Duration, what string, check func() error) {
	w.Helper()
	if err := harness.Poll(w.Context(), timeout, what, func(context.Context) error { return check() }); err != nil {
		w.Fatal(err)
	}
}

// run runs pgctl and returns its combined output.
func (w *workstation) run(args ...string) (string, error) {
	w.Helper()
	out, err := w.command(args...).CombinedOutput()
	return string(out), err
}

func (w *workstation) command(args ...string) *exec.Cmd {
	c := w.Command(w.Context(), append([]string{w.binary}, args...)...)
	c.Env = append(os.Environ(), "HOME="+w.home, "XDG_CONFIG_HOME=",
		"PGCTL_PASSPHRASE_FILE="+filepath.Join(w.home, "phrase"))
	return c
}

// runInTerminal runs pgctl in a pseudo-terminal with keys as input.
func (w *workstation) runInTerminal(keys string, args ...string) (string, error) {
	c := w.command()
	c.Args = append(c.Args[:len(c.Args)-1], "script", "-qec", w.binary+" "+strings.Join(args, " "), "/dev/null")
	c.Stdin = strings.NewReader(keys)
	out, err := c.CombinedOutput()
	return string(out), err
}

// mustRun runs pgctl and fails the test on error. It logs the duration of slow commands.
func (w *workstation) mustRun(args ...string) string {
	w.Helper()
	start := time.Now()
	out, err := w.run(args...)
	if err != nil {
		w.Fatalf("pgctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	if took := time.Since(start); took > 2*time.Second {
		w.Logf("%.1f s: pgctl %s", took.Seconds(), strings.Join(args[:min(2, len(args))], " "))
	}
	return out
}

// mustRunSSH is mustRun for commands that log in to the hosts.
func (w *workstation) mustRunSSH(args ...string) string {
	w.Helper()
	return w.mustRun(append(args, "--yes", "--ssh-config", filepath.Join(w.home, "ssh-config"))...)
}

func (w *workstation) write(name, text string) string {
	w.Helper()
	path := filepath.Join(w.home, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		w.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		w.Fatal(err)
	}
	return path
}

// shell runs a shell command on a host as root.
func (w *workstation) shell(host, command string) string {
	w.Helper()
	return w.shellAt(addressOf(host), command)
}

func (w *workstation) shellAt(address, command string) string {
	w.Helper()
	out, err := w.tryShell(address, command)
	if err != nil {
		w.Fatalf("%s: %s: %v\n%s", address, command, err, out)
	}
	return out
}

func (w *workstation) tryShell(address, command string) (string, error) {
	c := w.Command(w.Context(), "ssh", "-F", filepath.Join(w.home, "ssh-config"),
		"-o", "StrictHostKeyChecking=accept-new", "-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=10",
		"-o", "LogLevel=ERROR", address, "sudo sh -s")
	c.Stdin = strings.NewReader(command)
	out, err := c.CombinedOutput()
	return string(out), err
}

// shellAll runs a shell command on all six hosts and returns the output of each.
func (w *workstation) shellAll(command string) (output [6]string) {
	w.Helper()
	for i := range output {
		output[i] = strings.TrimSpace(w.shell(fmt.Sprint("h", i+1), command))
	}
	return output
}

// addressOf returns the address of one of h1 to h6, with two hosts per data center.
func addressOf(host string) string {
	n := int(host[1] - '1')
	return fmt.Sprintf("10.77.%d.%d", n/2+1, n%2+11)
}

// startWriter starts writing to a cluster. The returned function stops the writer and checks for lost rows
// and split brain. The writer also tries futureHosts.
func (w *workstation) startWriter(cluster string, futureHosts ...string) (stopWriter func() writer.Report) {
	w.Helper()
	address, err := url.Parse(strings.TrimSpace(w.mustRun("dsn", cluster, "--driver", "pgx", "--user", "app")))
	if err != nil {
		w.Fatal(err)
	}
	for _, h := range futureHosts {
		address.Host += "," + addressOf(h) + ":" + address.Port()
	}
	address.User = url.UserPassword("app", strings.TrimSpace(w.mustRun("role", "password", cluster, "app")))
	client, err := writer.Start(w.Context(), writer.Config{
		DSN: address.String(), Connections: 4, Interval: 20 * time.Millisecond, Dial: w.Dial,
		ConnectTimeout: time.Second, WriteTimeout: 2 * time.Second,
	})
	if err != nil {
		w.Fatal(err)
	}
	return func() writer.Report {
		w.Helper()
		report := client.Stop()
		if missing, err := client.Missing(w.Context()); err != nil || len(missing) > 0 {
			w.Errorf("%d acknowledged rows of %s are missing (%v)", len(missing), cluster, err)
		}
		if len(report.SplitBrain) > 0 {
			w.Errorf("split brain in %s: %v", cluster, report.SplitBrain)
		}
		return report
	}
}
