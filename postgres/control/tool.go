package control

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/systemd"
)

// environment returns the environment for PostgreSQL binaries. It inherits nothing from the daemon and
// selects untranslated messages, which pgctl parses.
func (h *Handle) environment() []string {
	return []string{"PATH=" + h.Version.Bin + ":/usr/local/bin:/usr/bin:/bin", "LC_ALL=C", noHome}
}

// noHome distinguishes postmasters started by pgctl from those started manually or by another systemd unit.
const noHome = "HOME=/nonexistent"

// startedExternally reports whether the process has a real HOME, as set by sudo, su and systemd. It returns
// false if the environment is unreadable.
func (i *Instance) startedExternally(pid int) bool {
	return slices.ContainsFunc(i.Processes.Environment(pid), func(v string) bool {
		return strings.HasPrefix(v, "HOME=") && v != noHome
	})
}

// runTool runs a PostgreSQL binary in dir as the instance's OS user and returns its standard output. Standard
// error is copied to errOut if that is not nil. The process group is killed when ctx is done.
func (h *Handle) runTool(
	ctx context.Context, dir string, errOut io.Writer, name string, args ...string,
) (string, error) {
	cmd, err := h.toolCommand(ctx, dir, name, args...)
	if err != nil {
		return "", err
	}

	var stdout, stderr untrusted.Tail
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if errOut != nil {
		cmd.Stderr = io.MultiWriter(&stderr, errOut)
	}

	if h.CheckOnly && systemd.IsService() {
		err = runInUnit(ctx, cmd, "", io.MultiWriter(&stdout, cmd.Stderr))
	} else {
		err = cmd.Run()
	}
	if err != nil {
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return "", &toolError{name: name, err: err, output: summarizeOutput(stderr.String())}
	}
	return stdout.String(), nil
}

// runSingleUser runs script, of less than 4 KiB, in single-user mode in the data directory dir.
func (i *Instance) runSingleUser(ctx context.Context, dir, script string, options ...string) error {
	args := slices.Concat([]string{"--single", "-D", dir}, options, []string{"template1"})
	return i.runConfined(ctx, dir, script, args...)
}

// runConfined runs postgres in dir so far that it loads whatever libraries a superuser has configured. It must
// therefore have neither the daemon's priorities nor its OOM score.
func (h *Handle) runConfined(ctx context.Context, dir, script string, args ...string) error {
	cmd, err := h.toolCommand(ctx, dir, "postgres", args...)
	if err != nil {
		return err
	}

	var output untrusted.Tail
	if systemd.IsService() {
		err = runInUnit(ctx, cmd, script, &output)
	} else {
		cmd.Stdin = strings.NewReader(script)
		cmd.Stdout = &output
		cmd.Stderr = &output
		err = cmd.Run()
	}
	if err != nil {
		return &toolError{name: "postgres", err: cmp.Or(ctx.Err(), err), output: summarizeOutput(output.String())}
	}
	return nil
}

// runInUnit runs cmd outside the daemon's cgroup, confined and with the priorities of jobs. stdin must fit in a pipe.
func runInUnit(ctx context.Context, cmd *exec.Cmd, stdin string, output io.Writer) error {
	input, feed, err := os.Pipe()
	if err != nil {
		return err
	}
	defer input.Close()
	_, err = feed.WriteString(stdin)
	if err := errors.Join(err, feed.Close()); err != nil {
		return err
	}

	p := systemd.Command{
		Path:       cmd.Path,
		Args:       cmd.Args[1:],
		Env:        cmd.Env,
		Dir:        cmd.Dir,
		Credential: cmd.SysProcAttr.Credential,
	}
	return systemd.Run(ctx, "check."+rand.Text()[:8], p, input, output)
}

// toolCommand returns the command that runTool runs.
func (h *Handle) toolCommand(ctx context.Context, dir, name string, args ...string) (*exec.Cmd, error) {
	binary, err := h.binaryPath(name)
	if err != nil {
		return nil, err
	}

	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir = dir
	cmd.Env = h.environment()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: h.credential}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = process.OutputDelay
	return cmd, nil
}

// toolError is the failure of a PostgreSQL binary, with a summary of its standard error.
type toolError struct {
	name   string
	err    error
	output string
}

func (e *toolError) Error() string { return fmt.Sprintf("%s: %v: %s", e.name, e.err, e.output) }

func (e *toolError) Unwrap() error { return e.err }

// severityPattern matches diagnostic lines, as opposed to progress output and the text of a failed statement.
var severityPattern = regexp.MustCompile(`(?i)\b(log|warning|error|fatal|panic|detail|hint): `)

// summarizeOutput returns the last diagnostic lines of text, or its last lines if there are no diagnostics.
func summarizeOutput(text string) string {
	const limit = 5 // lines
	lines := strings.Split(strings.TrimSpace(text), "\n")
	tagged := slices.DeleteFunc(slices.Clone(lines), func(s string) bool { return !severityPattern.MatchString(s) })
	if len(tagged) > 0 {
		lines = tagged
	}

	lines = lines[max(0, len(lines)-limit):]
	for n, line := range lines {
		lines[n] = redact.Text(line)
	}
	return strings.Join(lines, "; ")
}
