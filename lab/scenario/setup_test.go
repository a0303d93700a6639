package scenario_test

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

// TestSetupFailures makes pgctl up fail in various ways. Each error must name the host and the cause, and the
// same command must succeed once the cause is fixed.
func TestSetupFailures(t *testing.T) {
	requireFullLab(t)
	t.Parallel() // not sensitive to timing
	lab, binary := startLab(t, hosts.Config{Name: labName("pgctl-fail"), Sites: []int{1, 1, 1}, Bare: true})
	createAdmin(t, lab)
	w := newWorkstation(t, containerTestbed{lab}, binary)
	const list = `backups: none
hosts:
  - {name: h1, address: 10.77.1.11}
  - {name: h2, address: 10.77.2.11}
  - {name: h3, address: 10.77.3.11}
`
	arguments := []string{
		"up", "-f", w.write("hosts.yaml", list), "--yes", "--ssh-config", filepath.Join(w.home, "ssh-config"),
	}
	addresses := map[string]string{"h1": "10.77.1.11", "h2": "10.77.2.11", "h3": "10.77.3.11"}
	on := func(host, command string) string { t.Helper(); return w.shellAt(addresses[host], command) }
	for host := range addresses {
		on(host, "true") // records the host key
	}
	refused := func(what string, more []string, hints ...string) {
		t.Helper()
		out, err := w.run(append(arguments, more...)...)
		if err == nil {
			t.Errorf("%s: pgctl up succeeded\n%s", what, out)
		}
		for _, hint := range hints {
			if !strings.Contains(out, hint) {
				t.Errorf("%s: output lacks %q:\n%s", what, hint, out)
			}
		}
	}

	on("h2", "mv /etc/sudoers.d/admin /root/sudoers")
	refused("no sudo", nil, "h2: admin may not use sudo", "/etc/sudoers.d/admin")
	second, err := lab.Host("h2")
	if err != nil {
		t.Fatal(err)
	}
	asRoot := func(command string) {
		t.Helper()
		if out, err := lab.Exec(t.Context(), second, "sh", "-c", command); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	asRoot("echo admin:hush | chpasswd && echo 'admin ALL=(ALL) ALL' >/etc/sudoers.d/admin")
	out, err := w.runInTerminal("wrong\nhush\n", append(arguments, "--dry-run")...)
	if err != nil || !strings.Contains(out, "sudo password for admin") ||
		!strings.Contains(out, "start pgctl.service") {
		t.Errorf("sudo password prompt: %v\n%s", err, out)
	}
	asRoot("mv /root/sudoers /etc/sudoers.d/admin")

	on("h3", "systemd-run --quiet --unit=squatter systemd-socket-activate -l 10.77.3.11:7432 cat")
	refused("port in use", nil, "h3: cannot listen on tcp 10.77.3.11:7432: address already in use")
	on("h3", "systemctl stop squatter")

	on("h1", "mv /usr/lib/postgresql /root/ && rm /etc/os-release && echo ID=plan9 >/etc/os-release")
	refused("unknown distribution", nil,
		"h1: PostgreSQL is not installed, and pgctl cannot install it on plan9", "install PostgreSQL 15 or newer")
	on("h1", "mv /root/postgresql /usr/lib/ && ln -sf ../usr/lib/os-release /etc/os-release")

	foreign, err := os.ReadFile(binary)
	if err != nil {
		t.Fatal(err)
	}
	foreign[18] = 0xb7 // ELF e_machine = EM_AARCH64
	refused("wrong architecture", []string{"--binary", w.write("foreign", string(foreign))},
		"the host is linux/amd64, but the binary is for linux/arm64")

	on("h1", "rm -rf /home/admin/.cache; mkdir /home/admin/.cache && "+
		"mount -t tmpfs -o size=1m,mode=777 none /home/admin/.cache")
	refused("disk full", nil, "h1: failed to upload the pgctl binary", "check the free space")
	on("h1", "umount /home/admin/.cache && chown admin /home/admin/.cache")
	if left := on("h1", "find /etc -maxdepth 1 -name pgctl"); left != "" {
		t.Errorf("failed preflight checks left %s behind", left)
	}

	on("h3", "touch /etc/pgctl") // blocks creation of the directory
	refused("one host fails", nil, "h3: ", "/etc/pgctl")
	on("h3", "rm /etc/pgctl")

	output, err := w.runDisrupted(arguments, func(up *os.Process) error { return up.Signal(syscall.SIGINT) })
	if exitCode(err) != 130 || !strings.Contains(output, "rerun to finish") {
		t.Errorf("interrupted: %v\n%s", err, output)
	}
	output, err = w.runDisrupted(arguments, func(*os.Process) error {
		_, err := lab.Exec(t.Context(), second, "pkill", "-KILL", "-f", "host serve")
		return err
	})
	if err == nil || !strings.Contains(output, "h2: SSH connection lost") ||
		!strings.Contains(output, "run the command again") {
		t.Errorf("lost connection: %v\n%s", err, output)
	}
	on("h1", "dpkg --purge postgresql-15 postgresql-client-15") // a new host without access to a repository
	packages := t.TempDir()
	download := exec.CommandContext(t.Context(), "apt-get", "download", "postgresql-15", "postgresql-client-15")
	download.Dir = packages
	if out, err := download.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	out, err = w.run(append(arguments, "--packages", packages)...)
	if err != nil || !strings.Contains(out, "3 hosts, 3 servers") {
		t.Fatalf("final pgctl up: %v\n%s", err, out)
	}

	w.mustRun("apply", "-f", w.write("shop.yaml", manifest("shop")))
	if out, err := w.run("host", "remove", "h3"); err == nil ||
		!strings.Contains(out, "daemon on h3 is still running") {
		t.Errorf("removing a running host: %v\n%s", err, out)
	}
	w.mustRun("host", "drain", "h3", "--yes", "--wait=false") // no other host can take its instance
	time.Sleep(3 * time.Second)
	if out := w.mustRun("host", "show", "h3"); !strings.Contains(out, "shop-") {
		t.Errorf("the drain removed an instance without a replacement:\n%s", out)
	}
	if out, _ := w.run("status", "shop"); !strings.Contains(out, "h3") {
		t.Errorf("status does not report the blocked drain of h3:\n%s", out)
	}
	on("h3", "systemctl disable --now pgctl pgctl-guard")
	if out, err := w.run("host", "remove", "h3"); err == nil || !strings.Contains(out, "h3") {
		t.Errorf("removing a host with data: %v\n%s", err, out)
	}
}

// TestSetupWithoutPgBouncer installs a host whose package manager cannot get PgBouncer.
func TestSetupWithoutPgBouncer(t *testing.T) {
	requireFullLab(t)
	t.Parallel() // not sensitive to timing
	lab, binary := startLab(t, hosts.Config{Name: labName("pgctl-nopo"), Sites: []int{1}, Bare: true})
	createAdmin(t, lab)
	w := newWorkstation(t, containerTestbed{lab}, binary)
	w.shell("h1", "dpkg --purge pgbouncer && rm -rf /etc/apt/sources.list* /var/lib/apt/lists/*")

	list := w.write("hosts.yaml", "backups: none\nhosts: [{name: h1, address: 10.77.1.11}]")
	out, err := w.run("up", "-f", list, "--yes", "--ssh-config", filepath.Join(w.home, "ssh-config"))
	if exitCode(err) != 1 || !strings.Contains(out, "h1 has no PgBouncer") {
		t.Errorf("pgctl up ended with %v, want status 1 and the step that it has skipped:\n%s", err, out)
	}
	w.mustRun("host", "show", "h1") // all other steps are done
}

// runDisrupted runs pgctl and calls inject as soon as it starts changing h2. It returns pgctl's stderr.
func (w *workstation) runDisrupted(args []string, inject func(*os.Process) error) (string, error) {
	w.Helper()
	c := w.command(args...)
	c.Stdout = io.Discard
	out, err := c.StderrPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		w.Fatal(err)
	}
	var output strings.Builder
	for lines, done := bufio.NewScanner(out), false; lines.Scan(); {
		output.WriteString(lines.Text() + "\n")
		if !done && strings.HasPrefix(lines.Text(), "h2: ") {
			done = true
			if err := inject(c.Process); err != nil {
				w.Error(err)
			}
		}
	}
	return output.String(), c.Wait()
}

// exitPending is the exit status of a command whose work awaits a person or a maintenance window.
const exitPending = 11

// exitCode returns the exit code in err, or 0 if err is not an *exec.ExitError.
func exitCode(err error) int {
	if status, ok := errors.AsType[*exec.ExitError](err); ok {
		return status.ExitCode()
	}
	return 0
}
