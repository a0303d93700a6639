package control

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

const (
	sigReload    = syscall.SIGHUP
	sigFast      = syscall.SIGINT
	sigImmediate = syscall.SIGQUIT
)

// pollInterval is the pause between two looks while a method waits.
const pollInterval = 2 * time.Millisecond

// Start starts the postmaster with the files in place (WriteFiles before), and returns when it has
// locked its data directory; whether it takes sessions is seen by Observe. Nothing when it runs.
// Before, guarded settings are stripped from postgresql.auto.conf, and history files removed that
// would hang a standby. CodeRefused when the directory is foreign, or an older state was put in its place.
func (i *Instance) Start(ctx context.Context) error {
	if _, _, _, running := i.Processes.Find(i.PGData()); running {
		return nil
	}
	return i.start(ctx)
}

// StartRecruit starts it as a standby that follows nobody and restores nothing, whatever its files
// say: until it is stopped and started again, reloads cannot change that. CodeConflict when it runs.
func (i *Instance) StartRecruit(ctx context.Context) error {
	if _, _, _, running := i.Processes.Find(i.PGData()); running {
		return model.Errorf(model.CodeConflict, "%s runs", i.Name).WithHint("stop it first")
	}
	if err := i.SetStandby(true); err != nil {
		return err
	}
	return i.start(ctx, "-c", "primary_conninfo=", "-c", "restore_command=", "-c", detachedSetting+"=on")
}

// detachedSetting says of a running server that StartRecruit started it.
const detachedSetting = "pgctl.alone"

func (i *Instance) start(ctx context.Context, args ...string) error {
	binary, err := i.binaryPath("postgres")
	if err != nil {
		return err
	}
	if err := i.prepareStart(ctx); err != nil {
		return i.withHint(err)
	}
	if err := i.Behind(); err != nil { // it may have been replaced since somebody looked
		return err
	}
	pid, started, err := i.Processes.Start(ctx, binary,
		append([]string{"-D", i.PGData()}, args...), i.environment(), i.PGData(), i.ServerLog(), i.credential)
	if err != nil {
		return i.withHint(err)
	}
	err = i.wait(ctx, func() (bool, error) {
		if found, _, _, ok := i.Processes.Find(i.PGData()); ok && found == pid {
			return true, nil
		}
		if !i.Processes.Alive(pid, started) {
			return false, i.Ended()
		}
		return false, nil
	})
	if err != nil {
		return fmt.Errorf("start %s: %w", i.Name, err)
	}
	return nil
}

// prepareStart makes sure that the directory may be started: ours, rendered by us, nobody at work in it.
func (i *Instance) prepareStart(ctx context.Context) error {
	if ok, err := i.Exists(""); err != nil || !ok {
		return errors.Join(err, i.errIfAbsent(ok))
	}
	conf, err := ReadPlain(i.file(confName))
	if err != nil {
		return err
	}
	if !strings.HasPrefix(string(conf), config.Header) {
		return model.Errorf(model.CodeConflict, "%s has no configuration of pgctl yet", i.Name)
	}
	if _, err := i.stripAuto(); err != nil {
		return err
	}
	if err := i.ensureDirs(); err != nil { // the socket's folder is gone after a reboot
		return err
	}
	// Without a postmaster what is left at work are orphans; a pid file is stale then, and its pid may
	// have become a stranger's, which would keep the server from starting.
	if err := i.Processes.KillAll(ctx, i.PGData()); err != nil {
		return err
	}
	if err := remove(i.file("postmaster.pid")); err != nil {
		return err
	}
	lock := filepath.Join(i.SocketDir, fmt.Sprintf(".s.PGSQL.%d.lock", i.Port)) // names the same process, and its directory
	if text, err := os.ReadFile(lock); err == nil && strings.Contains(string(text), "\n"+i.PGData()+"\n") {
		if err := remove(lock); err != nil {
			return err
		}
	}
	control, err := i.ControlData(ctx)
	if err != nil {
		return err
	}
	data := max(control.Timeline, control.MinRecovery.Timeline)
	if err := i.removeEmptyTimelines(data); err != nil {
		return err
	}
	segments, err := i.highestTimeline(func(_, _ uint64) bool { return true })
	if err != nil {
		return err
	}
	return i.removeHistoriesAbove(max(data, segments))
}

// lastMessages is what the server said last.
func (i *Instance) lastMessages() string {
	text, err := i.logTail()
	if err != nil {
		return err.Error()
	}
	return messagesSinceStart(text)
}

// logTail is the end of the server's log.
func (i *Instance) logTail() (string, error) {
	f, err := openRegularFile(i.ServerLog())
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // only read
	end, err := f.Seek(0, 2)
	if err != nil {
		return "", err
	}
	text := make([]byte, min(end, 2000))
	_, err = f.ReadAt(text, end-int64(len(text)))
	return string(text), err
}

// linePrefix is what the server puts before each message: the time and its process.
var linePrefix = regexp.MustCompile(`(?m)^\S+ \S+ \S+ \[\d+\] `)

// messagesSinceStart leaves of a server's log what it said since it was started last, at most six messages and
// without what every start and stop says.
func messagesSinceStart(text string) string {
	const started, ended = "LOG:  starting PostgreSQL ", "LOG:  database system is shut down\n"
	if at := strings.LastIndex(strings.TrimSuffix(text, ended), ended); at >= 0 { // who refuses its settings does not say that it starts
		text = text[at+len(ended):]
	}
	if at := strings.LastIndex(text, started); at >= 0 {
		text = text[at:]
	}
	var messages []string
	for line := range strings.Lines(linePrefix.ReplaceAllString(text, "")) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, started) && !strings.HasSuffix(line, "LOG:  database system is shut down") {
			messages = append(messages, line)
		}
	}
	return strings.Join(messages[max(0, len(messages)-6):], "; ")
}

// wait polls until done or the context ends.
func (i *Instance) wait(ctx context.Context, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pollInterval):
		}
	}
}

// signal sends a signal to the postmaster; CodeConflict when there is none.
func (i *Instance) signal(sig syscall.Signal) error {
	pid, started, _, running := i.Processes.Find(i.PGData())
	if running {
		err := i.Processes.Signal(pid, started, sig)
		if !errors.Is(err, os.ErrProcessDone) {
			return err
		}
	}
	return model.Errorf(model.CodeConflict, "%s does not run", i.Name)
}

// Stop stops it within the budget: fast for a third of it, or two while it writes its last checkpoint, then immediate, then
// SIGKILL. True when
// it was shut down in order. Clients are to be kept out before: see TerminateSessions.
func (i *Instance) Stop(ctx context.Context, timeout time.Duration) (bool, error) {
	return i.StopTelling(ctx, timeout, func() {})
}

// StopTelling is Stop, and calls ended at most once, as soon as the log of a server that shuts down in order has its
// end: nobody is left then who could write or be acknowledged. Its WAL senders still deliver that end, and the
// postmaster waits for them, which takes several times as long where the end of a process is slow.
func (i *Instance) StopTelling(ctx context.Context, timeout time.Duration, ended func()) (bool, error) {
	i.closeSession(ctx)
	notified, polls := false, 0
	checkShutdown := func() {
		if control, err := i.ControlData(ctx); err != nil || !control.Clean() {
			return
		}
		if !notified {
			notified = true
			ended()
		}
		if polls++; polls%10 == 1 { // it takes the processor that the next leader needs
			i.Processes.EndArriving(i.PGData())
			i.Processes.EndArchiver(i.PGData()) // or the server would wait until everything is archived
		}
	}
	for _, sig := range []syscall.Signal{sigFast, sigImmediate} {
		pid, started, _, running := i.Processes.Find(i.PGData())
		if !running {
			break
		}
		if err := i.Processes.Signal(pid, started, sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return false, err
		}
		awaitExit := func() error {
			stepCtx, cancel := context.WithTimeout(ctx, timeout/3)
			defer cancel()
			return i.wait(stepCtx, func() (bool, error) {
				checkShutdown()
				return !i.Processes.Alive(pid, started), nil
			})
		}
		err := awaitExit()
		if control, _ := i.ControlData(ctx); err != nil && sig == sigFast && control.State == "shutting down" {
			err = awaitExit() // it writes its last checkpoint, and would have to recover otherwise
		}
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return false, fmt.Errorf("stop %s: %w", i.Name, ctx.Err())
		}
	}
	if _, _, _, running := i.Processes.Find(i.PGData()); !running {
		if control, err := i.ControlData(ctx); err == nil && control.Clean() { // its postmaster was the last to go
			return true, nil
		}
	}
	if err := i.KillAll(ctx); err != nil {
		return false, err
	}
	if !exists(i.PGData()) {
		return false, nil
	}
	control, err := i.ControlData(ctx)
	return control.Clean(), err
}

// AwaitEnd waits for the end of the postmaster that runs now. False when none runs, when that cannot be waited for,
// and when the context ended.
func (i *Instance) AwaitEnd(ctx context.Context) bool {
	pid, started, _, running := i.Processes.Find(i.PGData())
	return running && i.Processes.AwaitEnd(ctx, pid, started)
}

// KillAll sends SIGKILL to every process of the instance until none is seen.
func (i *Instance) KillAll(ctx context.Context) error { return i.Processes.KillAll(ctx, i.PGData()) }
