// Package process finds, inspects and signals PostgreSQL processes through /proc. For development and tests
// it also starts them without a service manager; they outlive the daemon and are found again by their data
// directory.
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

	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/system/userfs"
)

// OutputDelay is exec.Cmd.WaitDelay for a program that is not meant to leave processes behind. When it has passed, the
// output is lost and the command fails, so it must outlast any wait of this process for a CPU.
const OutputDelay = 30 * time.Second

// Local manages processes on this host. A process is identified by its PID and its start time in clock ticks
// since boot, so that a reused PID is never signalled. The zero value is ready to use.
type Local struct {
	// TimerSlack is the timer slack of started processes; see PR_SET_TIMERSLACK in prctl(2). Zero means the
	// kernel's default of 50 µs.
	TimerSlack time.Duration
}

// Start starts a process in a new session and appends its output to the file log. The process outlives the
// caller and the context. With a nil credential it runs as the current user. It fails like OpenLog, or if path cannot
// be executed in dir. A process that exits at once is no error.
func (l Local) Start(
	_ context.Context, path string, args, env []string, dir, log string, credential *syscall.Credential,
) (pid int, started uint64, err error) {
	out, err := OpenLog(log, credential)
	if err != nil {
		return 0, 0, err
	}
	defer func() { _ = out.Close() }() // only the child writes to it

	cmd := exec.Command(path, args...)
	cmd.Env = env
	cmd.Dir = dir
	cmd.Stdout = out
	cmd.Stderr = out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: credential}
	if err := l.withSlack(cmd.Start); err != nil {
		return 0, 0, fmt.Errorf("start %s: %w", path, err)
	}

	s, err := readStat(cmd.Process.Pid) // exists until this process reaps it
	go func() { _ = cmd.Wait() }()      // only reaps it; the result is in the log
	if err != nil {
		return 0, 0, fmt.Errorf("read process status of %s: %w", path, err)
	}
	return s.pid, s.started, nil
}

// OpenLog opens or creates a log file for appending, as the user of credential. A file that this user cannot write,
// such as one that root has put in its place, is renamed to NAME.unwritable. It fails like userfs.Files.OpenFile.
func OpenLog(path string, credential *syscall.Credential) (*os.File, error) {
	const flags = os.O_WRONLY | os.O_APPEND | os.O_CREATE
	files := userfs.As(credential)

	out, err := files.OpenFile(path, flags, 0o640)
	if errors.Is(err, os.ErrPermission) && files.Rename(path, path+".unwritable") == nil {
		out, err = files.OpenFile(path, flags, 0o640)
	}
	if err != nil {
		return nil, fmt.Errorf("open log file: %w", err)
	}
	return out, nil
}

// StartTime returns the start time of a process in clock ticks since boot, or 0 if it does not exist.
func StartTime(pid int) uint64 {
	s, err := readStat(pid)
	if err != nil {
		return 0
	}
	return s.started
}

// withSlack calls start on a thread with the configured timer slack. Otherwise the child would inherit the
// daemon's.
func (l Local) withSlack(start func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	previous, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err == nil {
		err = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(cmp.Or(l.TimerSlack, 50*time.Microsecond)), 0, 0, 0)
	}
	if err != nil {
		return fmt.Errorf("set timer slack: %w", err)
	}

	return errors.Join(start(), unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(previous), 0, 0, 0))
}

// WithoutNewPrivileges calls start on a thread whose children gain no rights from a set-user-ID program or from file
// capabilities; see PR_SET_NO_NEW_PRIVS in prctl(2). Calls do not wait for each other.
func WithoutNewPrivileges(start func() error) error {
	done := make(chan error, 1)
	task := func() {
		err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
		if err == nil {
			err = panics.Catch(start)
		}
		done <- err
	}

	select {
	case idleThreads <- task:
	default:
		go reserveThread(task)
	}
	return <-done
}

var idleThreads = make(chan func())

// reserveThread runs a task, and then those of idleThreads. No other goroutine may get the thread, since the flag
// cannot be cleared. Nor may it end, which would send their Pdeathsig to the processes that it has started before.
func reserveThread(task func()) {
	runtime.LockOSThread()
	for {
		task()
		task = <-idleThreads
	}
}

// Alive reports whether the process is running.
func (Local) Alive(pid int, started uint64) bool {
	s, err := readStat(pid)
	return err == nil && s.started == started && s.running()
}

// Signal sends sig to the process. It returns os.ErrProcessDone if the process has exited, even if its PID
// has been reused.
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

// stat holds selected fields of /proc/PID/stat.
type stat struct {
	pid      int
	started  uint64
	state    byte
	parent   int
	session  int
	cpuTicks uint64 // utime + stime
}

// running reports whether the process has not exited.
func (s stat) running() bool { return s.state != 'Z' && s.state != 'X' }

func readStat(pid int) (stat, error) {
	text, err := readFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return stat{}, err
	}
	return parseStat(string(text))
}

// parseStat parses /proc/PID/stat; see proc(5). The command name in parentheses may contain any character.
func parseStat(line string) (stat, error) {
	open := strings.IndexByte(line, '(')
	end := strings.LastIndexByte(line, ')')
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
	if err := cmp.Or(errs[:]...); err != nil {
		return stat{}, fmt.Errorf("process state %q: %w", line, err)
	}
	s.cpuTicks += system
	return s, nil
}
