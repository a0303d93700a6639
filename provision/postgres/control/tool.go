package control

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// environment of every program of PostgreSQL: nothing of the daemon's own leaks in, and messages can
// be parsed.
func (i *Instance) environment() []string {
	return []string{"PATH=" + i.Version.Bin + ":/usr/local/bin:/usr/bin:/bin", "LC_ALL=C", noHome}
}

// noHome tells the servers that we start from those that a person or a foreign unit starts.
const noHome = "HOME=/nonexistent"

// startedExternally says whether somebody else started a server: sudo, su and systemd give every program a home. What cannot be read
// is no proof.
func (i *Instance) startedExternally(pid int) bool {
	return slices.ContainsFunc(i.Processes.Environment(pid), func(v string) bool {
		return strings.HasPrefix(v, "HOME=") && v != noHome
	})
}

// runTool runs a program of the installation as the instance's OS user in a folder and returns what it
// wrote to stdout. When the context ends it is killed with what it started. Its stderr goes to errors
// too, if that is not nil.
func (i *Instance) runTool(ctx context.Context, dir string, errOut io.Writer, name string, args ...string) (string, error) {
	binary, err := i.binaryPath(name)
	if err != nil {
		return "", err
	}
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir, cmd.Env = dir, i.environment()
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if errOut != nil {
		cmd.Stderr = io.MultiWriter(&stderr, errOut)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: i.credential}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	if err := cmd.Run(); err != nil {
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return "", &toolError{name: name, err: err, output: summarizeOutput(stderr.String())}
	}
	return stdout.String(), nil
}

// toolError is a failure of a program of PostgreSQL and the end of what it said.
type toolError struct {
	name   string
	err    error
	output string
}

func (e *toolError) Error() string { return fmt.Sprintf("%s: %v: %s", e.name, e.err, e.output) }

func (e *toolError) Unwrap() error { return e.err }

// severityPattern are the lines of a program that say what is wrong, and not which statement of many lines met it.
var severityPattern = regexp.MustCompile(`(?i)\b(log|warning|error|fatal|panic|detail|hint): `)

// summarizeOutput is the end of what a program said, of what is wrong if it said that.
func summarizeOutput(text string) string {
	const limit = 5 // lines
	lines := strings.Split(strings.TrimSpace(text), "\n")
	if tagged := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !severityPattern.MatchString(line) }); len(tagged) > 0 {
		lines = tagged
	}
	return strings.Join(lines[max(0, len(lines)-limit):], "; ")
}
