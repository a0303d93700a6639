package scenario_test

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/lab/hosts"
)

// ground is six bare hosts, h1 to h6, two in each of three data centers, which let admin in over SSH.
type ground interface {
	// Command is a program at a place from where the hosts are reached.
	Command(ctx context.Context, args ...string) *exec.Cmd
	// Power takes it from hosts at once, or gives it back.
	Power(ctx context.Context, on bool, hosts ...string) error
	// Dial reaches a host from there.
	Dial(ctx context.Context, network, address string) (net.Conn, error)
	// Key is the file with the key that admin logs in with.
	Key() string
}

// labGround are containers on this machine.
type labGround struct{ *hosts.Lab }

func (g labGround) Command(ctx context.Context, args ...string) *exec.Cmd {
	return g.ClientCommand(ctx, args...)
}

func (g labGround) Power(ctx context.Context, on bool, names ...string) error {
	do := g.Kill
	if on {
		do = g.Start
	}
	var failed error
	for _, name := range names {
		h, err := g.Host(name)
		if err == nil {
			err = do(ctx, h)
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// vagrantGround are the virtual machines of lab/Vagrantfile.
type vagrantGround struct{ net.Dialer }

const vagrantDir = ".." // the one with the Vagrantfile

func (vagrantGround) Command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, args[0], args[1:]...)
}

func (vagrantGround) Power(ctx context.Context, on bool, names ...string) error {
	args := []string{"halt", "--force"}
	if on {
		args = []string{"up", "--no-provision"}
	}
	c := exec.CommandContext(ctx, "vagrant", append(args, names...)...)
	c.Dir, c.Stdout, c.Stderr = vagrantDir, os.Stderr, os.Stderr
	return c.Run()
}

func (g vagrantGround) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return g.DialContext(ctx, network, address)
}

func (vagrantGround) Key() string { return filepath.Join(vagrantDir, ".vagrant", "ssh-key") }

// sixHosts are those of the Vagrantfile, if PGCTL_LAB says so, and else containers.
func sixHosts(t *testing.T) (g ground, program string) {
	t.Helper()
	if os.Getenv("PGCTL_LAB") == "vagrant" {
		return vagrantGround{}, build(t, "cmd/pgctl")
	}
	needsLab(t)
	lab, program := up(t, hosts.Config{Name: labName("pgctl-bare"), Sites: []int{2, 2, 2}, Bare: true})
	admit(t, lab)
	return labGround{lab}, program
}

// admit lets admin in on all hosts.
func admit(t *testing.T, lab *hosts.Lab) {
	t.Helper()
	script, err := os.ReadFile("../bare-host")
	if err != nil {
		t.Fatal(err)
	}
	key, err := os.ReadFile(lab.Key() + ".pub")
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range lab.Hosts() {
		if out, err := lab.Exec(t.Context(), h, "sh", "-c", string(script), "bare-host", "admin", string(key)); err != nil {
			t.Fatalf("%s: %v: %s", h.Name, err, out)
		}
	}
}

// previousRelease is what the present version must work together with, since hosts are upgraded one after the other: the last
// tag, or, before there was any, a commit that passed all tests.
const previousRelease = "f96554b"

// previous builds it.
func previous(t *testing.T) string {
	t.Helper()
	release := previousRelease
	if tag, err := exec.CommandContext(t.Context(), "git", "describe", "--tags", "--abbrev=0", "HEAD^").Output(); err == nil {
		release = strings.TrimSpace(string(tag))
	}
	source := t.TempDir()
	program := filepath.Join(source, "pgctl.previous")
	build := exec.CommandContext(t.Context(), "sh", "-c", `git -C ../.. archive "$1" | tar -x -C "$2" && cd "$2" && go build -o "$3" ./cmd/pgctl`, "sh", release, source, program)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("the release %s cannot be built (is the history of the repository here?): %v: %s", release, err, out)
	}
	return program
}
