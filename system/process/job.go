package process

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"github.com/pgctl/pgctl/system/systemd"
)

// StartJob starts a process with low CPU and I/O priority and sends its output to the file. The process outlives the
// caller and the context. It stays in the caller's session, because nice values have no effect between sessions if
// the kernel's autogroup feature is on; see sched(7). It fails only if nice(1) cannot be started; that path cannot be
// executed shows in output.
func (l Local) StartJob(
	ctx context.Context, path string, args, env []string, dir string, output *os.File, credential *syscall.Credential,
) error {
	// Setting the priorities from here would race with the process starting its children.
	words := []string{"-n", strconv.Itoa(systemd.JobNice)}
	if ionice, err := exec.LookPath("ionice"); err == nil {
		words = append(words, ionice, "-t", "-c", "2", "-n", strconv.Itoa(systemd.JobIOPriority))
	}
	words = append(words, path)
	words = append(words, args...)
	return l.StartUrgentJob(ctx, "nice", words, env, dir, output, credential)
}

// StartUrgentJob is like StartJob with the normal priorities. It fails if path cannot be executed in dir.
func (l Local) StartUrgentJob(
	_ context.Context, path string, args, env []string, dir string, output *os.File, credential *syscall.Credential,
) error {
	cmd := exec.Command(path, args...)
	cmd.Env = env
	cmd.Dir = dir
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: credential}

	if err := l.withSlack(cmd.Start); err != nil {
		return fmt.Errorf("start %s: %w", path, err)
	}
	go func() { _ = cmd.Wait() }() // only reaps it; the result is in the output
	return nil
}
