// Package process starts PostgreSQL without a service manager, for development and tests: programs
// live in a session of their own, do not end with the daemon, and are found again by their data
// directory. A process is named by pid and start time, so that a reused pid is never signalled.
package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Local manages the processes of this machine. A process is named by its pid and by when it started, in
// clock ticks since the boot.
type Local struct {
	// Slack is by how much timers of programs that it starts may be late, so that more of them share a wake-up;
	// 0 is the kernel's usual, 50 µs.
	Slack time.Duration
}

// Start starts a program in a session of its own, with what it writes appended to the log, and returns
// at once. It outlives its starter and the context. as is whom it runs as; nil for oneself.
func (l Local) Start(
	_ context.Context, path string, args, env []string, dir, log string, credential *syscall.Credential,
) (pid int, started uint64, err error) {
	out, err := OpenLog(log, credential)
	if err != nil {
		return 0, 0, err
	}
	defer func() { _ = out.Close() }() // nothing of ours was written
	cmd := exec.Command(path, args...)
	cmd.Env, cmd.Dir, cmd.Stdout, cmd.Stderr = env, dir, out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: credential}
	if err := l.withSlack(cmd.Start); err != nil {
		return 0, 0, fmt.Errorf("start %s: %w", path, err)
	}
	s, err := readStat(cmd.Process.Pid) // it is there in any case: nobody but us reaps it
	if err != nil {
		return 0, 0, fmt.Errorf("look at %s: %w", path, err)
	}
	return s.pid, s.started, cmd.Process.Release()
}

// OpenLog opens the file that a program's output is appended to, and gives it to whom that runs as.
func OpenLog(path string, credential *syscall.Credential) (*os.File, error) {
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NOFOLLOW, 0o640)
	if err != nil {
		return nil, fmt.Errorf("open the log: %w", err)
	}
	if credential != nil {
		if err := out.Chown(int(credential.Uid), int(credential.Gid)); err != nil {
			return nil, errors.Join(fmt.Errorf("give the log to its user: %w", err), out.Close())
		}
	}
	return out, nil
}

// Started is when a process was started; 0 when it is gone.
func Started(pid int) uint64 {
	s, err := readStat(pid)
	if err != nil {
		return 0
	}
	return s.started
}

// withSlack starts a program from a thread whose timers are as the program's are to be: it inherits them, and
// PostgreSQL's are not to be the daemon's.
func (l Local) withSlack(start func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	previous, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err == nil {
		err = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(cmp.Or(l.Slack, 50*time.Microsecond)), 0, 0, 0)
	}
	if err != nil {
		return fmt.Errorf("set the slack of its timers: %w", err)
	}
	return errors.Join(start(), unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(previous), 0, 0, 0))
}

// Alive says whether the process still runs. A child of ours that ended is reaped.
func (Local) Alive(pid int, started uint64) bool {
	s, err := readStat(pid)
	return err == nil && s.started == started && s.running()
}

// Signal sends a signal to the process, and to no other that got its pid later. os.ErrProcessDone when
// it is gone.
func (l Local) Signal(pid int, started uint64, sig syscall.Signal) error {
	p, err := os.FindProcess(pid) // holds a pidfd from here on
	if err != nil {
		return fmt.Errorf("find process %d: %w", pid, err)
	}
	defer func() { _ = p.Release() }() // only frees the descriptor
	if !l.Alive(pid, started) {
		return os.ErrProcessDone
	}
	return p.Signal(sig)
}

// stat is the part of /proc/PID/stat that matters here.
type stat struct {
	pid      int
	started  uint64
	state    byte
	parent   int
	session  int
	cpuTicks uint64 // of a processor, in ticks
}

// running is false for a process that ended and waits for its parent; if that is us, it is reaped.
func (s stat) running() bool {
	if s.state != 'Z' && s.state != 'X' {
		return true
	}
	if s.parent == os.Getpid() {
		_, _ = syscall.Wait4(s.pid, nil, syscall.WNOHANG, nil) // somebody else of us may have been first
	}
	return false
}

func readStat(pid int) (stat, error) {
	text, err := readFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return stat{}, err
	}
	return parseStat(string(text))
}

// parseStat reads a line of proc(5). The program's name, in parentheses, may contain anything.
func parseStat(line string) (stat, error) {
	open, end := strings.IndexByte(line, '('), strings.LastIndexByte(line, ')')
	if open < 0 || end < open {
		return stat{}, fmt.Errorf("process state %q has no name", line)
	}
	f := strings.Fields(line[end+1:])
	if len(f) < 20 || len(f[0]) != 1 {
		return stat{}, fmt.Errorf("process state %q is too short", line)
	}
	s := stat{state: f[0][0]}
	var errs [6]error
	var system uint64
	s.pid, errs[0] = strconv.Atoi(strings.TrimSpace(line[:open]))
	s.parent, errs[1] = strconv.Atoi(f[1])
	s.session, errs[2] = strconv.Atoi(f[3])
	s.started, errs[3] = strconv.ParseUint(f[19], 10, 64)
	s.cpuTicks, errs[4] = strconv.ParseUint(f[11], 10, 64)
	system, errs[5] = strconv.ParseUint(f[12], 10, 64)
	for _, err := range errs {
		if err != nil {
			return stat{}, fmt.Errorf("process state %q: %w", line, err)
		}
	}
	s.cpuTicks += system
	return s, nil
}
