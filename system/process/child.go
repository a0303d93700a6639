package process

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/system/systemd"

	"github.com/pgctl/pgctl/internal/clock"
)

// A child job is a run of this program that carries out one request for the daemon. It reads the request from stdin as
// JSON, and writes a line of JSON per update. The daemon keeps stdin open, so its end tells the child that the job was
// canceled or that the daemon has died.
const (
	// maxLine limits the memory that a child, which a cluster's superusers can control, makes the daemon use.
	maxLine = 4 << 20

	// An abandoned child gives its descendants descendantGrace to exit, and then its own work cleanupGrace.
	descendantGrace = 2 * time.Second
	cleanupGrace    = 5 * time.Second
)

// ErrInterrupted means that a child job has ended without a result or a reason, usually by a signal.
var ErrInterrupted = errors.New("the process was interrupted")

// Child says how to start a child job.
type Child struct {
	Name       string   // of its systemd unit, pgctl-task@NAME; jobs with the same name must not overlap
	Args       []string // with which this program calls ServeChild
	Env        []string // the daemon's is not inherited
	Dir        string
	Credential *syscall.Credential // nil means the daemon's user
	MaxLine    int                 // of its output, in bytes; 0 means 4 MiB

	unconfined bool // see RunAsRoot
}

// RunChild runs a child job with the priorities of jobs, in a unit of its own if the daemon is a systemd service. All
// its processes end when ctx is done, the job stalls or the daemon dies.
//
// An update sets only the fields that its JSON has. onUpdate, which may be nil, gets all updates so far merged, and so
// does the result, even after a failure. The error of the job's work is returned as by ParseFailure.
func RunChild[Request, Update any](
	ctx context.Context, c Child, request Request, onUpdate func(Update),
) (latest Update, err error) {
	input, err := json.Marshal(request)
	if err != nil {
		return latest, err
	}

	ctx, stop := UntilStalled(ctx, c.Dir, StallTimeout)
	defer stop()

	var failure error
	var other string
	err = c.run(ctx, input, &LineWriter{Max: c.MaxLine, OnLine: func(line []byte) {
		if reported, failed := ParseFailure(line); failed {
			failure = reported
		} else if json.Unmarshal(line, &latest) != nil {
			other = fmt.Sprintf("%.300s", other+" "+string(line))
		} else if onUpdate != nil {
			onUpdate(latest)
		}
	}})

	switch {
	case err == nil:
		return latest, nil
	case ctx.Err() != nil:
		return latest, context.Cause(ctx)
	case failure != nil:
		return latest, failure
	case other != "": // such as a panic
		return latest, fmt.Errorf("%w:%s", err, sanitizeText(other))
	}
	return latest, fmt.Errorf("%w: %w", ErrInterrupted, err)
}

// RunAsRoot is like RunChild, for a job that manages the host. It has none of the daemon's restrictions, the normal
// priorities, and may leave detached processes behind. Its last update is decoded into result, unless that is nil.
func RunAsRoot(ctx context.Context, name string, args []string, request, result any) error {
	c := Child{
		Name:       name,
		Args:       append(slices.Clone(args), "/dev/stdin"),
		Env:        []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
		Dir:        "/",
		unconfined: true,
	}
	last, err := RunChild[any, json.RawMessage](ctx, c, request, nil)
	if err != nil || result == nil || last == nil {
		return err
	}
	return json.Unmarshal(last, result)
}

func (c Child) run(ctx context.Context, input []byte, output io.Writer) error {
	binary, err := os.Executable()
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}

	stdin, lifeline, err := os.Pipe()
	if err != nil {
		return err
	}
	var writing sync.WaitGroup
	defer writing.Wait()
	defer func() {
		_ = stdin.Close()
		_ = lifeline.Close()
	}()
	writing.Go(func() { _, _ = lifeline.Write(append(input, '\n')) }) // the child reports an incomplete request

	overdue, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	defer context.AfterFunc(ctx, func() {
		_ = lifeline.Close()
		time.AfterFunc(descendantGrace+cleanupGrace+time.Second, kill)
	})()

	if systemd.IsService() {
		p := systemd.Command{Path: binary, Args: c.Args, Env: c.Env, Dir: c.Dir, Credential: c.Credential}
		p.Unconfined = c.unconfined
		return systemd.Run(overdue, c.Name, p, stdin, output)
	}

	cmd := exec.CommandContext(overdue, binary, c.Args...)
	cmd.Dir = c.Dir
	cmd.Env = append([]string{}, c.Env...)
	cmd.Stdin = stdin
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: c.Credential}
	cmd.WaitDelay = OutputDelay

	if err := cmd.Start(); err != nil {
		return err
	}
	defer func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }() // in case the child itself was killed
	return cmd.Wait()
}

// Work is what a child job does. It should remove what it has left incomplete when ctx is done.
type Work[Request, Update any] func(ctx context.Context, request Request, report func(Update)) error

// ServeChild is the child's side of RunChild, and reports whether work has succeeded. The process must do nothing else.
//
// A job that outlives the daemon is not started by RunChild. It has its request in argument instead of input, either as
// JSON or as the absolute path of a file, and keeps its priorities.
func ServeChild[Request, Update any](
	ctx context.Context, argument string, input io.Reader, output io.Writer, work Work[Request, Update],
) bool {
	keepTimerPending()

	err := serve(ctx, argument, input, output, work)
	if err != nil && !errors.Is(err, ErrInterrupted) {
		_, _ = output.Write(FormatFailure(err)) // the daemon may have gone
	}
	return err == nil
}

// serve reads the request of ServeChild and carries it out.
func serve[Request, Update any](
	ctx context.Context, argument string, input io.Reader, output io.Writer, work Work[Request, Update],
) error {
	if strings.HasPrefix(argument, "/") {
		//nolint:forbidigo // in the child
		file, err := os.Open(argument) // until the process exits
		if err != nil {
			return err
		}
		input = file
	} else if argument != "" {
		input = strings.NewReader(argument)
	}

	var request Request
	if json.NewDecoder(input).Decode(&request) != nil {
		return errors.New("malformed request") // the decoder's error could quote a secret
	}

	do := func(ctx context.Context) error {
		return work(ctx, request, func(u Update) { _ = json.NewEncoder(output).Encode(u) }) // the daemon may have gone
	}
	if argument == "" {
		return supervise(ctx, input, do)
	}
	return do(ctx)
}

// keepTimerPending limits a rare stall of the Go runtime (seen with 1.26.8) to a second. The stall halts all goroutines
// until the next timer expires, or for a minute if there is none. The daemon always has timers; a child job may not.
func keepTimerPending() { time.AfterFunc(time.Second, keepTimerPending) }

// supervise calls do with the priorities of jobs, and leaves no descendant of this process behind. It gives up with
// ErrInterrupted once lifeline ends or ctx is done, even if do hangs in I/O.
func supervise(ctx context.Context, lifeline io.Reader, do func(context.Context) error) error {
	// See ioprio_set(2).
	const (
		processGroup = 2
		bestEffort   = 2 << 13
	)

	// Priorities belong to threads, and a process group names all of them. A container may forbid any of this.
	if syscall.Setpgid(0, 0) == nil {
		_ = syscall.Setpriority(syscall.PRIO_PGRP, 0, systemd.JobNice)
		_, _, _ = syscall.Syscall(syscall.SYS_IOPRIO_SET, processGroup, 0, bestEffort|systemd.JobIOPriority)
	}
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // adopts what pg_ctl detaches
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // or a report to a dead daemon would prevent the cleanup
	defer endDescendants()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, lifeline)
		cancel()
	}()

	done := make(chan error, 1)
	go func() { done <- do(ctx) }()
	select {
	case err := <-done:
		if err == nil || ctx.Err() == nil {
			return err
		}
	case <-ctx.Done():
		endDescendants()
		select {
		case <-done:
		case <-time.After(cleanupGrace):
		}
	}
	return ErrInterrupted
}

// endDescendants signals the children of this subreaper until it has none. SIGINT comes first, so that a PostgreSQL can
// release its shared memory.
func endDescendants() {
	for kill := clock.SinceBoot() + descendantGrace; clock.SinceBoot() < kill+time.Second; {
		all, _ := listProcesses() // the pattern is well formed
		all = slices.DeleteFunc(all, func(s stat) bool { return s.parent != os.Getpid() || s.state == 'Z' })
		if len(all) == 0 {
			return
		}

		sig := syscall.SIGINT
		if clock.SinceBoot() > kill {
			sig = syscall.SIGKILL
		}
		for _, s := range all {
			_ = Local{}.Signal(s.pid, s.started, sig) // it may have exited
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// LineWriter calls OnLine for each complete line that is written to it. It fails on a line of more than 4 MiB.
type LineWriter struct {
	OnLine  func([]byte)
	Max     int // length of a line, in bytes; 0 means 4 MiB
	pending []byte
}

// Write implements io.Writer.
func (w *LineWriter) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		w.pending = append(w.pending, part...)
		if line, complete := bytes.CutSuffix(w.pending, []byte("\n")); complete {
			w.OnLine(line)
			w.pending = nil
		}
	}

	if len(w.pending) > cmp.Or(w.Max, maxLine) {
		return 0, errors.New("output line is too long")
	}
	return len(p), nil
}
