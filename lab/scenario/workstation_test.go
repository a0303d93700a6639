package scenario_test

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/writer"
)

// workstation is somebody's home, from where pgctl is run. Its SSH configuration says how to log in.
type workstation struct {
	*testing.T
	ground
	home    string
	program string
}

// newWorkstation makes a home whose SSH configuration lets admin in to all hosts.
func newWorkstation(t *testing.T, g ground, program string) *workstation {
	t.Helper()
	w := &workstation{T: t, ground: g, home: t.TempDir(), program: program}
	w.write("phrase", "correct horse battery staple\n")
	w.write("ssh-config", "Host 10.77.*\n  User admin\n  IdentityFile "+g.Key()+"\n  UserKnownHostsFile "+filepath.Join(w.home, "known")+"\n")
	return w
}

// run runs pgctl, and returns what it printed on both outputs.
func (w *workstation) run(args ...string) (string, error) {
	w.Helper()
	out, err := w.command(args...).CombinedOutput()
	return string(out), err
}

func (w *workstation) command(args ...string) *exec.Cmd {
	c := w.Command(w.Context(), append([]string{w.program}, args...)...)
	c.Env = append(os.Environ(), "HOME="+w.home, "XDG_CONFIG_HOME=", "PGCTL_PASSPHRASE_FILE="+filepath.Join(w.home, "phrase"))
	return c
}

// typed runs pgctl at a terminal, where somebody types.
func (w *workstation) typed(keys string, args ...string) (string, error) {
	c := w.command()
	c.Args = append(c.Args[:len(c.Args)-1], "script", "-qec", w.program+" "+strings.Join(args, " "), "/dev/null")
	c.Stdin = strings.NewReader(keys)
	out, err := c.CombinedOutput()
	return string(out), err
}

// does runs what must succeed, and says how long it took.
func (w *workstation) does(args ...string) string {
	w.Helper()
	began := time.Now()
	out, err := w.run(args...)
	if err != nil {
		w.Fatalf("pgctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	if took := time.Since(began); took > 2*time.Second {
		w.Logf("%.1f s: pgctl %s", took.Seconds(), strings.Join(args[:min(2, len(args))], " "))
	}
	return out
}

// over runs what logs in to the hosts.
func (w *workstation) over(args ...string) string {
	w.Helper()
	return w.does(append(args, "--yes", "--ssh-config", filepath.Join(w.home, "ssh-config"))...)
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

// on runs a shell command on a host, as root.
func (w *workstation) on(host, command string) string {
	w.Helper()
	return w.at(addressOf(host), command)
}

func (w *workstation) at(address, command string) string {
	w.Helper()
	c := w.Command(w.Context(), "ssh", "-F", filepath.Join(w.home, "ssh-config"), "-o", "StrictHostKeyChecking=accept-new", "-o", "ConnectTimeout=10",
		"-o", "LogLevel=ERROR", address, "sudo sh -s")
	c.Stdin = strings.NewReader(command)
	out, err := c.CombinedOutput()
	if err != nil {
		w.Fatalf("%s: %s: %v\n%s", address, command, err, out)
	}
	return string(out)
}

// everywhere runs a command on all hosts, and returns what each printed.
func (w *workstation) everywhere(command string) (said [6]string) {
	w.Helper()
	for i := range said {
		said[i] = strings.TrimSpace(w.on(fmt.Sprint("h", i+1), command))
	}
	return said
}

// addressOf is that of h1 to h6, two in each data center.
func addressOf(host string) string {
	n := int(host[1] - '1')
	return fmt.Sprintf("10.77.%d.%d", n/2+1, n%2+11)
}

// writes lets an application write to a cluster until it is asked what it noticed.
func (w *workstation) writes(cluster string) (noticed func() writer.Report) {
	w.Helper()
	address, err := url.Parse(strings.TrimSpace(w.does("dsn", cluster, "--user", "app")))
	if err != nil {
		w.Fatal(err)
	}
	address.User = url.UserPassword("app", strings.TrimSpace(w.does("password", cluster, "app")))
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
			w.Errorf("%d acknowledged rows of %s are not there (%v)", len(missing), cluster, err)
		}
		if len(report.SplitBrain) > 0 {
			w.Errorf("two servers of %s wrote side by side: %v", cluster, report.SplitBrain)
		}
		return report
	}
}
