package instance

import (
	"context"
	"os"
	"os/user"
	"syscall"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/systemd"
)

// DaemonUser returns the name of the user that runs this process, or "root" if it cannot be determined.
func DaemonUser() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return "root"
}

// userOf returns the OS user for new incarnations of c, or 0 for Deps.OSUser. Only units can have the former.
func (d Deps) userOf(c *model.Cluster) model.OSUser {
	if !d.Units {
		return 0
	}
	return c.Status.OSUser
}

// processes returns what starts the processes of an instance.
func (d Deps) processes(instance string, resources func() model.Resources) control.Processes {
	if !d.Units {
		return process.Local{}
	}
	return unitProcesses{instance: instance, resources: resources}
}

// unitProcesses starts PostgreSQL in a transient systemd unit and manages it like any other process from then on.
type unitProcesses struct {
	process.Local
	instance  string
	resources func() model.Resources
}

// Start starts the postmaster in the instance's unit.
func (u unitProcesses) Start(
	ctx context.Context, path string, args, env []string, dir, log string, credential *syscall.Credential,
) (pid int, started uint64, err error) {
	out, err := process.OpenLog(log, credential)
	if err != nil {
		return 0, 0, err
	}
	defer func() { _ = out.Close() }() // only the child writes to it

	command := systemd.Command{Path: path, Args: args, Env: env, Dir: dir, Output: out, Credential: credential}
	pid, err = systemd.Start(ctx, u.instance, command, u.resources())
	return pid, process.StartTime(pid), err
}

// StartJob starts a process in the instance's job unit.
func (u unitProcesses) StartJob(
	ctx context.Context, path string, args, env []string, dir string, output *os.File, credential *syscall.Credential,
) error {
	command := systemd.Command{Path: path, Args: args, Env: env, Dir: dir, Output: output, Credential: credential}
	return systemd.StartJob(ctx, u.instance, command)
}

// StartUrgentJob is like StartJob with the normal priorities.
func (u unitProcesses) StartUrgentJob(
	ctx context.Context, path string, args, env []string, dir string, output *os.File, credential *syscall.Credential,
) error {
	command := systemd.Command{Path: path, Args: args, Env: env, Dir: dir, Output: output, Credential: credential}
	command.Urgent = true
	return systemd.StartJob(ctx, u.instance, command)
}

// resourceReconciler applies the spec's CPU and memory limits to the running unit.
type resourceReconciler struct {
	instance string
	enabled  bool
	cluster  *clusterCache
	trial    *specTrial
	errs     *errorReporter

	applied *model.Resources
}

// Reconcile reports a failure as an event and lets the pass continue. An instance without a unit gets its limits at
// its next start.
func (r *resourceReconciler) Reconcile(ctx context.Context, _ node.Task) error {
	_, started, _ := r.trial.current()
	desired := runningLimits(r.cluster.spec(), started)
	if !r.enabled || (r.applied != nil && *r.applied == desired) {
		return nil
	}

	if err := systemd.SetLimits(ctx, r.instance, desired); err != nil && model.CodeOf(err) != model.CodeNotFound {
		r.errs.report(model.EventInstanceResources, err)
		return nil
	}
	r.applied = &desired
	return nil
}

// runningLimits returns the limits for a PostgreSQL that was started with the spec started, which may be nil. A lower
// memory limit waits for the restart that changes shared_buffers. Otherwise it could kill all instances at once.
func runningLimits(spec model.ClusterSpec, started *model.ClusterSpec) model.Resources {
	limits := spec.Resources
	if started == nil || started.Parameters["shared_buffers"] == spec.Parameters["shared_buffers"] {
		return limits
	}
	if before := started.Resources.MemoryLimit; before == 0 || (limits.MemoryLimit != 0 && before > limits.MemoryLimit) {
		limits.MemoryLimit = before
	}
	return limits
}
