package scenario

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/creack/pty"

	"github.com/pgctl/pgctl/lab/hosts"
)

// workstation is the home directory of an admin in the client network.
type workstation struct{ lab *hosts.Lab }

// Home returns the home directory of the admin for whom Install sets up a lab.
func Home(lab *hosts.Lab) string { return filepath.Join(lab.OriginDir(), "home") }

func (w workstation) file(name string) string { return filepath.Join(Home(w.lab), name) }

// config returns the path of the client configuration. In a bare lab, pgctl up writes it.
func (w workstation) config() string {
	if w.lab.Bare {
		return w.file(".config/pgctl/config.toml")
	}
	return w.lab.Operator().Config
}

// Install gives the scenarios of a new lab the pgctl binary and SSH access to the hosts. If the lab is bare, it then
// runs pgctl up as in docs/getting-started/production.md, and fails with its output.
func Install(ctx context.Context, lab *hosts.Lab, binary string) error {
	w := workstation{lab}
	binary, err := filepath.Abs(binary)
	if err != nil {
		return err
	}
	ssh, err := exec.LookPath("ssh")
	if err != nil {
		return err
	}

	wrapper := fmt.Sprintf("#!/bin/sh\nexec %s -F %s \"$@\"\n", ssh, w.file("ssh-config")) // ssh ignores $HOME
	err = errors.Join(
		os.MkdirAll(w.file("bin"), 0o700),
		os.Symlink(binary, w.file("bin/pgctl")),
		os.WriteFile(w.file("bin/ssh"), []byte(wrapper), 0o700),
		os.WriteFile(w.file("ssh-config"), []byte(w.sshConfig()), 0o600),
		os.WriteFile(w.file("phrase"), []byte("correct horse battery staple\n"), 0o600),
	)
	if err != nil || !lab.Bare {
		return err
	}
	if err := w.cacheBinary(binary); err != nil {
		return err
	}
	return w.up(ctx)
}

// cacheBinary spares pgctl up the upload, which is slow through the lab's router.
func (w workstation) cacheBinary(binary string) error {
	content, err := os.ReadFile(binary)
	if err != nil {
		return err
	}

	name := fmt.Sprintf("pgctl-%x", sha256.Sum256(content))
	return inParallel(w.lab.Hosts(), func(h hosts.Host) error {
		dir := filepath.Join(h.Root(), "root/.cache/pgctl")
		return errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, name), content, 0o700))
	})
}

func (w workstation) sshConfig() string {
	var text strings.Builder
	for _, h := range w.lab.Hosts() {
		fmt.Fprintf(&text, "Host %s\n  HostName %s\n", h.Name, h.Address)
	}
	fmt.Fprintf(&text, "Host *\n  User root\n  IdentityFile %s\n  UserKnownHostsFile %s\n"+
		"  StrictHostKeyChecking accept-new\n", w.lab.Key(), w.file("known-hosts"))
	return text.String()
}

const (
	virtualIPs = "10.77.1.100-10.77.1.149" // in data center a

	hostListTemplate = `installation: prod
backups:
  repository: ` + hosts.Repository + `
  teams: [acme]
clientNetworks: [%s/32]
virtualIPs: [` + virtualIPs + `]
hosts:
`
)

func (w workstation) up(ctx context.Context) error {
	list := fmt.Appendf(nil, hostListTemplate, w.lab.Client().Address)
	for _, h := range w.lab.Hosts() {
		list = fmt.Appendf(list, "  - {name: %s, address: %s}\n", h.Name, h.Address)
		if err := w.lab.InstallLocale(ctx, h); err != nil {
			return err
		}
		// The login also records the host's key.
		if _, err := w.run(ctx, "ssh", h.Name, "install -d -m 1777 "+hosts.Repository); err != nil {
			return err
		}
	}
	if err := os.WriteFile(w.file("hosts.yaml"), list, 0o600); err != nil {
		return err
	}

	_, err := w.run(ctx, "pgctl", "up", "-f", w.file("hosts.yaml"), "--yes", "--ssh-config", w.file("ssh-config"))
	return err
}

// run runs a command and returns its standard output, also if it fails. The error includes all output.
func (w workstation) run(ctx context.Context, args ...string) (string, error) {
	return w.runWithInput(ctx, nil, args...)
}

// runConfirming is like run at a terminal, where the admin agrees if the command asks.
func (w workstation) runConfirming(ctx context.Context, args ...string) (string, error) {
	keyboard, terminal, err := pty.Open()
	if err != nil {
		return "", err
	}
	defer keyboard.Close()
	defer terminal.Close()

	if _, err := keyboard.WriteString("y\n"); err != nil {
		return "", err
	}
	return w.runWithInput(ctx, terminal, args...)
}

// command returns a command with the admin's environment.
func (w workstation) command(ctx context.Context, args ...string) *exec.Cmd {
	c := w.lab.ClientCommand(ctx, args...)
	c.Env = append(os.Environ(), "HOME="+w.file(""), "PATH="+w.file("bin")+":"+os.Getenv("PATH"),
		"XDG_CONFIG_HOME=", "PGCTL_CONFIG="+w.config(), "PGCTL_PASSPHRASE_FILE="+w.file("phrase"))
	return c
}

func (w workstation) runWithInput(ctx context.Context, stdin io.Reader, args ...string) (string, error) {
	var stdout, stderr bytes.Buffer
	c := w.command(ctx, args...)
	c.Stdin = stdin
	c.Stdout = &stdout
	c.Stderr = &stderr
	c.WaitDelay = time.Second // a child may keep the pipes open

	err := c.Run()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s%s", strings.Join(args, " "), err, &stdout, &stderr)
	}
	return strings.TrimSpace(stdout.String()), err
}

// pgctl runs the CLI as an admin; see workstation.run.
func (env *Env) pgctl(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	return workstation{env.Lab}.run(ctx, append([]string{"pgctl"}, args...)...)
}
