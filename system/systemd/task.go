package systemd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/pgctl/pgctl/internal/untrusted"
)

const (
	taskStopTimeout = 2 * time.Second
	// taskScript reports the exit status on stderr, because the unit is gone by the time it could be asked.
	taskScript = `"$@" 2>&1; echo $? >&2`
)

// Run runs p in the unit pgctl-task@TASK with the priorities of jobs, waits for it, and copies its stdout and stderr to
// output. It stops the unit when ctx is done, and also one that an earlier daemon has left. p.Output is ignored.
func Run(ctx context.Context, task string, p Command, input *os.File, output io.Writer) error {
	name := "pgctl-task@" + task + ".service"
	if err := stop(ctx, name); err != nil {
		return err
	}
	defer func() { _ = stop(context.WithoutCancel(ctx), name) }() // otherwise the next call does

	properties := []property{
		set("Description", "pgctl task "+task),
		set("StandardInputFileDescriptor", dbus.UnixFD(input.Fd())),
		set("IgnoreSIGPIPE", false),
		set("TimeoutStopUSec", uint64(taskStopTimeout.Microseconds())),
	}
	if p.Unconfined {
		return run(ctx, name, p, output, properties...)
	}

	properties = append(properties, lowPriority()...)
	if sandbox(p) == nil { // it must not be able to do more than the daemon
		const filesAndUsers = 0b11001111 // CAP_CHOWN to CAP_FOWNER, CAP_SETGID and CAP_SETUID
		properties = append(properties, set("NoNewPrivileges", true), set("CapabilityBoundingSet", uint64(filesAndUsers)),
			set("ProtectSystem", "full"), set("ProtectHome", "yes"))
	}
	return run(ctx, name, p, output, properties...)
}

// RunVolumeTool runs p outside the daemon's sandbox, waits for it, and copies its stdout and stderr to output. If ctx
// is done, p keeps running, since an interrupted LVM command can leave a device suspended. The next call for the same
// volume waits for it.
func RunVolumeTool(ctx context.Context, volume string, p Command, output io.Writer) error {
	return run(ctx, "pgctl-volume@"+volume+".service", p, output,
		set("Description", "pgctl "+filepath.Base(p.Path)+" for "+volume))
}

// run runs p in the named unit, which has the given properties in addition, and waits until it has exited.
func run(ctx context.Context, name string, p Command, output io.Writer, more ...property) error {
	var ours, theirs [2]*os.File // stdout and stderr
	defer func() {
		closeAll(ours[:])
		closeAll(theirs[:])
	}()
	var errs [2]error
	ours[0], theirs[0], errs[0] = os.Pipe()
	ours[1], theirs[1], errs[1] = os.Pipe()
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}

	p.Args = append([]string{"-c", taskScript, "pgctl-task", p.Path}, p.Args...)
	p.Path = "/bin/sh"
	p.Output = nil
	if _, err := start(ctx, name, p, append(taskProperties(p, theirs), more...)); err != nil {
		return err
	}
	closeAll(theirs[:])

	defer context.AfterFunc(ctx, func() { closeAll(ours[:]) })()
	if _, err := io.Copy(output, ours[0]); err != nil {
		return cmp.Or(ctx.Err(), err) // the end of ctx closes the pipe
	}

	text, err := untrusted.ReadPrefix(ours[1], 1<<10)
	switch status := strings.TrimSpace(string(text)); {
	case err != nil || status == "0":
		return err
	case status == "":
		return errors.New("interrupted")
	default:
		return fmt.Errorf("exit status %s", status)
	}
}

func taskProperties(p Command, files [2]*os.File) []property {
	return append(commandProperties(p),
		set("StandardOutputFileDescriptor", dbus.UnixFD(files[0].Fd())),
		set("StandardErrorFileDescriptor", dbus.UnixFD(files[1].Fd())),
	)
}

// closeAll closes pipes, which may be nil or closed already.
func closeAll(pipes []*os.File) {
	for _, f := range pipes {
		_ = f.Close()
	}
}

// stop asks systemd to stop a unit, if it exists, and does not wait for that.
func stop(ctx context.Context, name string) error {
	return withManager(ctx, func(ctx context.Context, m *manager) error {
		if err := m.call(ctx, "StopUnit", name, "replace").Err; err != nil && !isDBusError(err, "NoSuchUnit") {
			return fmt.Errorf("stop %s: %w", name, err)
		}
		return nil
	})
}
