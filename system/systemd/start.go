package systemd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

const (
	unitPollInterval = 2 * time.Millisecond // while waiting for the previous unit to be unloaded
	unloadTimeout    = 5 * time.Second      // a unit that stays for longer is probably running
	callTimeout      = time.Minute          // generous, because the host may be overloaded
	cancelTimeout    = time.Second          // for cancelling a job after the context is done
)

// Start runs p in the instance's transient unit and returns its PID, or 0 if it has already exited. It fails
// with model.CodeConflict if the previous unit still exists after five seconds. If ctx is done before p has been
// executed, p is not left to start later.
func Start(ctx context.Context, instance string, p Command, r model.Resources) (pid int, err error) {
	return start(ctx, UnitName(instance), p, unitProperties(instance, p, r))
}

// StartJob runs p in the instance's job unit, which has low CPU and I/O priority and is independent of the daemon's
// unit. It fails like Start.
func StartJob(ctx context.Context, instance string, p Command) error {
	_, err := start(ctx, "pgctl-job@"+instance+".service", p, jobProperties(instance, p))
	return err
}

func start(ctx context.Context, name string, p Command, properties []property) (pid int, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	if err := ensureAccounts(ctx, p); err != nil {
		return 0, err
	}

	m, err := connect(ctx)
	if err != nil {
		return 0, err
	}
	defer m.close()

	job, err := m.startUnit(ctx, name, properties)
	if isDBusError(err, "PropertyReadOnly") { // also the error for an unknown property
		properties = slices.DeleteFunc(properties, func(p property) bool { return p.Name == protectProc })
		job, err = m.startUnit(ctx, name, properties)
	}
	if err != nil {
		return 0, fmt.Errorf("start %s: %w", name, err)
	}

	if err := m.awaitJob(ctx, name, job); err != nil {
		return 0, fmt.Errorf("start %s: %w", name, err)
	}
	pid, err = m.mainPID(ctx, name)
	if err != nil {
		return 0, fmt.Errorf("start %s: %w", name, err)
	}
	return pid, nil
}

// startUnit creates the unit and returns its start job. It first waits for the previous unit, which systemd
// unloads shortly after its process exits.
func (m *manager) startUnit(ctx context.Context, name string, properties []property) (job dbus.ObjectPath, err error) {
	unloadCtx, cancel := context.WithTimeout(ctx, unloadTimeout)
	defer cancel()

	var auxiliary []struct { // the aux argument of StartTransientUnit, unused
		Name       string
		Properties []property
	}
	for {
		err := m.call(ctx, "GetUnit", name).Err
		if isDBusError(err, "NoSuchUnit") {
			// Not cancellable: the caller must learn whether a job was queued.
			err = m.call(context.WithoutCancel(ctx), "StartTransientUnit", name, "fail", properties, auxiliary).Store(&job)
			if !isDBusError(err, "UnitExists") { // otherwise another caller was faster
				return job, err
			}
		} else if err != nil {
			return "", err
		}

		if clock.Sleep(unloadCtx, unitPollInterval) != nil {
			return "", model.Errorf(model.CodeConflict, "unit already exists").WithHint("systemctl status %s", name)
		}
	}
}

// awaitJob waits for a start job to finish, and cancels it if ctx is done.
func (m *manager) awaitJob(ctx context.Context, name string, job dbus.ObjectPath) error {
	ran := false
	for {
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), m.cancelJob(ctx, name, job))
		case signal, open := <-m.signals:
			if !open {
				return model.Errorf(model.CodeUnavailable, "systemd closed the connection")
			}
			if exit, ok := parseExitStatus(signal, name); ok { // keep the latest; the first may be the previous unit's
				ran = exit.executed()
			}

			if signal.Name != managerInterface+".JobRemoved" || len(signal.Body) != 4 || signal.Body[1] != job {
				continue
			}
			if result := signal.Body[3]; result != "done" && !ran {
				return model.Errorf(model.CodeUnavailable, "systemd job result: %v", result).
					WithHint("journalctl -u %s", name)
			}
			return nil
		}
	}
}

// cancelJob undoes a start job, even though ctx is done. A job queued behind the daemon's own shutdown would otherwise
// start PostgreSQL without the next daemon's knowledge.
func (m *manager) cancelJob(ctx context.Context, name string, job dbus.ObjectPath) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
	defer cancel()

	err := m.conn.Object(destination, job).CallWithContext(ctx, destination+".Job.Cancel", 0).Err
	if err == nil {
		// Cancelling does not stop a job that has begun, and until its exec, the process is not found by its directory.
		err = m.call(ctx, "KillUnit", name, "all", int32(syscall.SIGKILL)).Err
	}
	if isDBusError(err, "UnknownObject", "NoSuchUnit", "NoSuchProcess") { // the job has just finished, or never began
		return nil
	}
	return err
}

// exitStatus holds si_code and si_status of a unit's main process; see waitid(2). The code is 0 while it
// runs.
type exitStatus struct{ code, status int32 }

// executed reports whether the binary ran and has exited. systemd fails the start job if it sees the exit
// before the exec. Its own failures, such as a missing binary, have statuses of 200 and above; see
// systemd.exec(5).
func (e exitStatus) executed() bool {
	const exited = 1 // CLD_EXITED; higher codes mean a signal
	return e.code > exited || (e.code == exited && e.status < 200)
}

// parseExitStatus extracts the exit status from a PropertiesChanged signal of the named unit.
func parseExitStatus(signal *dbus.Signal, name string) (e exitStatus, ok bool) {
	const propertiesChanged = "org.freedesktop.DBus.Properties.PropertiesChanged"
	if signal.Path != unitPath(name) || signal.Name != propertiesChanged || len(signal.Body) != 3 {
		return exitStatus{}, false
	}

	changed, _ := signal.Body[1].(map[string]dbus.Variant)
	e.code, ok = changed["ExecMainCode"].Value().(int32)
	e.status, _ = changed["ExecMainStatus"].Value().(int32)
	return e, ok
}

// unitPath returns the D-Bus object path of a unit.
func unitPath(name string) dbus.ObjectPath {
	path := "/org/freedesktop/systemd1/unit/"
	for _, c := range []byte(name) {
		if ('0' <= c && c <= '9') || ('A' <= c && c <= 'Z') || ('a' <= c && c <= 'z') {
			path += string(c)
		} else {
			path += fmt.Sprintf("_%02x", c)
		}
	}
	return dbus.ObjectPath(path)
}

// mainPID returns the PID of a unit's main process, or 0 if the unit no longer exists.
func (m *manager) mainPID(ctx context.Context, name string) (int, error) {
	var path dbus.ObjectPath
	var pid uint32
	err := m.call(ctx, "GetUnit", name).Store(&path)
	if err == nil {
		err = m.conn.Object(destination, path).CallWithContext(ctx, "org.freedesktop.DBus.Properties.Get", 0,
			"org.freedesktop.systemd1.Service", "MainPID").Store(&pid)
	}
	if isDBusError(err, "NoSuchUnit", "UnknownObject") {
		return 0, nil
	}
	return int(pid), err
}

// SetLimits changes the resource limits of a running instance. It fails with model.CodeNotFound if the
// instance is stopped or was started without a unit.
func SetLimits(ctx context.Context, instance string, r model.Resources) error {
	return setLimits(ctx, UnitName(instance), r)
}

func setLimits(ctx context.Context, unit string, r model.Resources) error {
	return withManager(ctx, func(ctx context.Context, m *manager) error {
		err := m.call(ctx, "SetUnitProperties", unit, true, limits(r)).Err
		switch {
		case isDBusError(err, "NoSuchUnit"):
			return model.Errorf(model.CodeNotFound, "there is no systemd unit %s", unit)
		case err != nil:
			return fmt.Errorf("set resource limits of %s: %w", unit, err)
		}
		return nil
	})
}
