package systemd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/godbus/dbus/v5"
)

const (
	taskStopTimeout = 2 * time.Second
	// taskScript reports the exit status on stderr, because the unit is gone by the time it could be asked.
	taskScript = `"$@" 2>&1; echo $? >&2`
)

// Run runs p in the instance's task unit, with low CPU and I/O weights, and waits for it. It copies input to the
// process, and its stdout and stderr to output. It stops the unit when ctx is done, and also one that an earlier daemon
// has left. p.Output is ignored.
func Run(ctx context.Context, instance string, p Command, input io.Reader, output io.Writer) error {
	name := "pgctl-task@" + instance + ".service"
	if err := stop(ctx, name); err != nil {
		return err
	}
	defer func() { _ = stop(context.WithoutCancel(ctx), name) }() // otherwise the next call does
	return run(ctx, name, p, input, output,
		set("Description", "pgctl backup task of "+instance),
		set("CPUWeight", uint64(jobWeight)),
		set("IOWeight", uint64(jobWeight)),
		set("IgnoreSIGPIPE", false), // ends the task if the daemon has gone
		set("TimeoutStopUSec", uint64(taskStopTimeout.Microseconds())))
}

// RunVolumeTool runs p outside the daemon's sandbox, waits for it, and copies its stdout and stderr to output. If ctx
// is done, p keeps running, since an interrupted LVM command can leave a device suspended. The next call for the same
// volume waits for it.
func RunVolumeTool(ctx context.Context, volume string, p Command, output io.Writer) error {
	return run(ctx, "pgctl-volume@"+volume+".service", p, nil, output,
		set("Description", "pgctl "+filepath.Base(p.Path)+" for "+volume))
}

// run runs p in the named unit, which has the given properties in addition, and waits until it has exited.
func run(ctx context.Context, name string, p Command, input io.Reader, output io.Writer, more ...property) error {
	var ours, theirs [3]*os.File // by the task's descriptor
	var copying sync.WaitGroup
	defer copying.Wait()
	defer func() { closeAll(ours[:]); closeAll(theirs[:]) }()
	var errs [3]error
	theirs[0], ours[0], errs[0] = os.Pipe()
	ours[1], theirs[1], errs[1] = os.Pipe()
	ours[2], theirs[2], errs[2] = os.Pipe()
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	p.Path, p.Args, p.Output = "/bin/sh", append([]string{"-c", taskScript, "pgctl-task", p.Path}, p.Args...), nil
	if _, err := start(ctx, name, p, append(taskProperties(p, theirs), more...)); err != nil {
		return err
	}
	closeAll(theirs[:])
	defer context.AfterFunc(ctx, func() { closeAll(ours[:]) })()
	copying.Go(func() {
		if input != nil {
			_, _ = io.Copy(ours[0], input) // the task need not read all of it
		}
		_ = ours[0].Close()
	})
	if _, err := io.Copy(output, ours[1]); err != nil {
		return errors.Join(ctx.Err(), err)
	}
	text, err := io.ReadAll(io.LimitReader(ours[2], 1<<10))
	switch status := strings.TrimSpace(string(text)); {
	case err != nil || status == "0":
		return err
	case status == "":
		return errors.New("interrupted")
	default:
		return fmt.Errorf("exit status %s", status)
	}
}

func taskProperties(p Command, files [3]*os.File) []property {
	return append(commandProperties(p),
		set("Environment", p.Env),
		set("StandardInputFileDescriptor", dbus.UnixFD(files[0].Fd())),
		set("StandardOutputFileDescriptor", dbus.UnixFD(files[1].Fd())),
		set("StandardErrorFileDescriptor", dbus.UnixFD(files[2].Fd())),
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
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	m, err := connect(ctx)
	if err != nil {
		return err
	}
	defer m.close()
	if err := m.call(ctx, "StopUnit", name, "replace").Err; err != nil && !isDBusError(err, "NoSuchUnit") {
		return fmt.Errorf("stop %s: %w", name, err)
	}
	return nil
}
