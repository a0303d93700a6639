package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/systemd"
)

// Runner runs a program with the privileges to mount file systems, and returns its stdout and stderr. label names the
// volume or pool that it works on. The error includes the output.
type Runner func(ctx context.Context, label, program string, args ...string) (string, error)

// environment keeps LVM from commenting on inherited descriptors.
var environment = []string{"LC_ALL=C", "LVM_SUPPRESS_FD_WARNINGS=1"}

// RunDirectly is a Runner that starts a child process. It returns model.CodeRefused if program is not installed.
func RunDirectly(ctx context.Context, _, program string, args ...string) (string, error) {
	path, err := lookPath(program)
	if err != nil {
		return "", err
	}

	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = append(os.Environ(), environment...)
	// LVM defers SIGTERM while a device is suspended. SIGKILL would leave it so, with all I/O blocked.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = time.Minute

	output, err := cmd.CombinedOutput()
	return result(program, output, err)
}

// RunInUnit is a Runner for a daemon whose own unit has neither the privileges nor the host's mount namespace. It fails
// like RunDirectly, except that program keeps running if ctx is done.
func RunInUnit(ctx context.Context, label, program string, args ...string) (string, error) {
	path, err := lookPath(program)
	if err != nil {
		return "", err
	}
	var output bytes.Buffer
	err = systemd.RunVolumeTool(ctx, label, systemd.Command{Path: path, Args: args, Env: environment, Dir: "/"}, &output)
	return result(program, output.Bytes(), err)
}

func result(program string, output []byte, err error) (string, error) {
	if err != nil {
		err = fmt.Errorf("%s: %w: %.300s", program, err, strings.Join(strings.Fields(string(output)), " "))
	}
	return string(output), err
}

func lookPath(program string) (string, error) {
	for _, dir := range []string{"", "/usr/sbin/", "/sbin/"} {
		if path, err := exec.LookPath(dir + program); err == nil {
			return path, nil
		}
	}
	return "", model.Errorf(model.CodeRefused, "%s is not installed", program)
}

// HasXFS reports whether the programs of the package xfsprogs are installed.
func HasXFS() bool {
	_, err := lookPath("mkfs.xfs")
	return err == nil
}

// Supported returns an error if this process cannot manage volumes in pools of type t: it is not root, xfsprogs is
// missing, or a Loop pool would have no loop devices.
func Supported(t Type) error {
	if os.Getuid() != 0 {
		return errors.New("a pool that enforces sizes needs a daemon that runs as root")
	}
	if !HasXFS() {
		return errors.New("the package xfsprogs is not installed; run pgctl up")
	}
	if _, err := os.Stat("/dev/loop-control"); t == Loop && err != nil {
		return fmt.Errorf("this host has no loop devices: %w", err)
	}
	return nil
}

// tools runs programs for one volume.
type tools struct {
	run   Runner
	label string
}

func (t tools) exec(ctx context.Context, program string, args ...string) error {
	_, err := t.run(ctx, t.label, program, args...)
	return err
}
