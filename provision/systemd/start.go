package systemd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/pgctl/pgctl/node/model"
)

const (
	unitPollInterval = 2 * time.Millisecond // between two looks whether the unit of a former server is gone
	callTimeout      = time.Minute          // of systemd, at most; a host can be busy
	cancelTimeout    = time.Second          // for what has to be said when the time is over
)

// Start starts the server of an instance in a unit of its own, and returns when the program runs: its process id, or 0
// when it has ended already. CodeConflict when another one still runs in that unit when the context ends, or after a
// minute.
func Start(ctx context.Context, instance string, p Program, r model.Resources) (pid int, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	name := Name(instance)
	m, err := connect(ctx)
	if err != nil {
		return 0, err
	}
	defer m.close()
	job, err := m.startUnit(ctx, name, unitProperties(instance, p, r))
	if err == nil {
		err = m.awaitJob(ctx, name, job)
	}
	if err == nil {
		pid, err = m.mainPID(ctx, name)
	}
	if err != nil {
		return 0, fmt.Errorf("start %s: %w", name, err)
	}
	return pid, nil
}

// startUnit makes the unit, and returns the job that starts it. systemd forgets the unit of a former server only a moment
// after that has ended.
func (m *manager) startUnit(ctx context.Context, name string, properties []property) (job dbus.ObjectPath, err error) {
	for {
		err := m.call(ctx, "GetUnit", name).Err
		if isDBusError(err, "NoSuchUnit") {
			break
		}
		if err != nil {
			return "", err
		}
		select {
		case <-ctx.Done():
			return "", model.Errorf(model.CodeConflict, "the unit is there already").WithHint("systemctl status %s", name)
		case <-time.After(unitPollInterval):
		}
	}
	var auxiliary []struct { // that would be made together with this one
		Name       string
		Properties []property
	}
	// Not to know whether there is a job would be worse than to wait.
	err = m.call(context.WithoutCancel(ctx), "StartTransientUnit", name, "fail", properties, auxiliary).Store(&job)
	return job, err
}

// awaitJob waits for the end of a job. One that nobody waits for any more is taken back: while the daemon is being stopped
// it would wait for that, and start the server under the hands of the next daemon.
func (m *manager) awaitJob(ctx context.Context, name string, job dbus.ObjectPath) error {
	ran := false
	for {
		select {
		case <-ctx.Done():
			cancelCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
			defer cancel()
			err := m.conn.Object(destination, job).CallWithContext(cancelCtx, destination+".Job.Cancel", 0).Err
			if isDBusError(err, "UnknownObject") { // it has just ended
				err = nil
			}
			return errors.Join(ctx.Err(), err)
		case signal, open := <-m.signals:
			if !open {
				return model.Errorf(model.CodeUnavailable, "systemd closed the connection")
			}
			if exit, ok := parseExitStatus(signal, name); ok { // the last word counts: a former server may have the first
				ran = exit.executed()
			}
			if signal.Name != managerInterface+".JobRemoved" || len(signal.Body) != 4 || signal.Body[1] != job {
				continue
			}
			if result := signal.Body[3]; result != "done" && !ran {
				return model.Errorf(model.CodeUnavailable, "systemd says: %v", result).WithHint("journalctl -u %s", name)
			}
			return nil
		}
	}
}

// exitStatus is how a unit's program ended, as waitid(2) has it: code 0 while it runs.
type exitStatus struct{ code, status int32 }

// executed says whether the program itself ended. systemd may hear of that before it hears that the program runs, and then
// takes the start for a failure. Its own failures, as that there is no such program, have statuses from 200 on:
// systemd.exec(5).
func (e exitStatus) executed() bool {
	const exited = 1 // the others were killed
	return e.code > exited || e.code == exited && e.status < 200
}

// parseExitStatus reads a signal that tells of a unit's program.
func parseExitStatus(signal *dbus.Signal, name string) (e exitStatus, ok bool) {
	if signal.Path != unitPath(name) || signal.Name != "org.freedesktop.DBus.Properties.PropertiesChanged" || len(signal.Body) != 3 {
		return exitStatus{}, false
	}
	changed, _ := signal.Body[1].(map[string]dbus.Variant)
	e.code, ok = changed["ExecMainCode"].Value().(int32)
	e.status, _ = changed["ExecMainStatus"].Value().(int32)
	return e, ok
}

// unitPath is where D-Bus has a unit.
func unitPath(name string) dbus.ObjectPath {
	path := "/org/freedesktop/systemd1/unit/"
	for _, c := range []byte(name) {
		if '0' <= c && c <= '9' || 'A' <= c && c <= 'Z' || 'a' <= c && c <= 'z' {
			path += string(c)
		} else {
			path += fmt.Sprintf("_%02x", c)
		}
	}
	return dbus.ObjectPath(path)
}

// mainPID is the process of a unit; 0 when that is gone.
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

// Limit changes what the server of an instance may use, while it runs. CodeNotFound when it has no unit: an older daemon
// started it, or it does not run.
func Limit(ctx context.Context, instance string, r model.Resources) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	m, err := connect(ctx)
	if err != nil {
		return err
	}
	defer m.close()
	err = m.call(ctx, "SetUnitProperties", Name(instance), true, limits(r)).Err
	switch {
	case isDBusError(err, "NoSuchUnit"):
		return model.Errorf(model.CodeNotFound, "%s has no unit", instance)
	case err != nil:
		return fmt.Errorf("limit %s: %w", Name(instance), err)
	}
	return nil
}
