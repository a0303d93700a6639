package instance

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/process"
)

// StopUnassigned stops instances that were moved or removed while they were starting or this host was unreachable, and
// that therefore have no agent. It keeps their data and runs until ctx is done.
func (j *Janitor) StopUnassigned(ctx context.Context) {
	reported := map[string]string{} // last reported problem, by directory
	for ctx.Err() == nil {
		if !j.CaughtUp() { // stale state could show an assigned instance as unassigned
			_ = clock.Sleep(ctx, 200*time.Millisecond) // the loop ends with ctx
			continue
		}

		index := j.Store.State().Index()
		j.stopUnassignedOnce(ctx, reported)

		// Failovers change the store many times a second, and need the CPU.
		_ = clock.Sleep(ctx, time.Second)
		waitCtx, cancel := context.WithTimeout(ctx, 10*time.Second) // also retries failed stops
		_, _ = j.Store.Wait(waitCtx, index, fsm.HostTopic(j.Deps.Host), fsm.ClustersTopic)
		cancel()
	}
}

func (j *Janitor) stopUnassignedOnce(ctx context.Context, reported map[string]string) {
	paths, err := j.Deps.Disks.findStateFiles("????????")
	if err != nil {
		j.Deps.Log.Warn("failed to scan for unassigned instances", "error", err)
	}

	assigned := map[string]bool{} // spares the usual case the process check
	for i := range j.Store.State().InstancesOf(j.Deps.Host) {
		assigned[i.Name] = true
	}

	for _, path := range paths {
		dir := filepath.Dir(path)
		local, ok := readLocal(dir)
		if !ok || ctx.Err() != nil || assigned[local.Instance] {
			continue
		}
		if !isRunning(dir) {
			if err := j.keepWAL(local); err != nil && reported[dir] != err.Error() {
				reported[dir] = err.Error()
				j.eventf(model.SeverityError, model.EventArchiveGap, local, "%v", err)
			}
			if j.isUnknown(j.Store.State(), dir, local) && reported[dir] == "" {
				reported[dir] = "unknown"
				j.eventf(model.SeverityError, model.EventInstanceUnassigned, local,
					"the store does not know cluster %s; the data of %s is kept in %s", local.Cluster, local.Instance, dir)
			}
			continue
		}

		// Read the store again after the process check: an agent starts only what is already assigned.
		state := j.Store.State()
		reason, unassigned := checkUnassigned(state, j.Deps.Host, local)
		switch _, purged := j.purgeable(state, dir); {
		case !unassigned, purged: // RemovePurged stops the latter
			continue
		case reason == "":
			j.stopIncarnation(ctx, dir, local)
		case reported[dir] != reason:
			reported[dir] = reason
			j.eventf(model.SeverityError, model.EventInstanceUnassigned, local,
				"%s (incarnation %s) is not assigned to this host but is left running: %s",
				local.Instance, local.Incarnation, reason)
		}
	}
}

// isUnknown reports whether dir has data of a cluster that the store neither has nor allows to be deleted.
func (j *Janitor) isUnknown(state *fsm.State, dir string, local ha.Local) bool {
	if _, known := state.Cluster(model.BaseName(local.Cluster)); known || local.SystemID == "" {
		return false
	}
	_, purged := j.purgeable(state, dir)
	return !purged
}

// checkUnassigned reports whether an incarnation's instance is not assigned to host. A non-empty reason means
// that it must keep running anyway: the store may have lost updates, and applications may still be using it.
func checkUnassigned(state *fsm.State, host string, local ha.Local) (reason string, ok bool) {
	if i, assigned := state.Instance(local.Instance); assigned && i.Host == host {
		return "", false // Open retires the other incarnations of an assigned instance
	}
	cluster := state.ClusterOf(local.Instance)
	if c, _ := state.Cluster(cluster); c.WasReplaced(local.Incarnation) {
		return "", true
	}
	l, found := state.Leadership(cluster)
	if !found {
		return "cluster " + local.Cluster + " is not in the store; restore a newer snapshot or take a dump first, " +
			"because pgctl apply would create an empty cluster with this name", true
	}
	return reasonToKeep(local, l), true
}

func (j *Janitor) stopIncarnation(ctx context.Context, dir string, local ha.Local) {
	pg, err := control.New(control.Options{
		Data:        filepath.Join(dir, "../../.."),
		Name:        local.Instance,
		Cluster:     local.Cluster,
		Incarnation: local.Incarnation,
		SocketDir:   j.Deps.SocketDir,
		OSUser:      j.Deps.OSUser,
		Processes:   process.Local{},
		Log:         j.Deps.Log,
	})
	if err == nil {
		_, err = pg.Stop(ctx, ha.PlannedStopTimeout)
	}
	if err != nil {
		j.Deps.Log.Warn("failed to stop unassigned instance; will retry",
			"instance", local.Instance, "incarnation", local.Incarnation, "error", err)
		return
	}

	// A planned removal can overtake the start of a standby, which reports itself as down until it runs. That happens to
	// a former primary that leaves its host.
	severity := model.SeverityWarning
	if hasStandbySignal(pg) {
		severity = model.SeverityInfo
	}
	j.eventf(severity, model.EventInstanceStopped, local,
		"stopped %s (incarnation %s), which is no longer assigned to this host; its data is kept in %s",
		local.Instance, local.Incarnation, dir)
}

// keepWAL has the last WAL of a stopped primary archived, if a restore has replaced it on another host.
func (j *Janitor) keepWAL(local ha.Local) error {
	state := j.Store.State()
	cluster, _ := state.Cluster(state.ClusterOf(local.Instance))
	if !cluster.WasReplaced(local.Incarnation) {
		return nil
	}

	replaced := model.Instance{Name: local.Instance, Cluster: cluster.Name, Incarnation: local.Incarnation}
	pg, err := j.Deps.Locate(replaced, cluster)
	if err != nil {
		return err
	}

	filled, err := keepReplacedWAL(&cluster, pg, local)
	if filled && j.Deps.Hooks.OnUnarchived != nil {
		j.Deps.Hooks.OnUnarchived()
	}
	return err
}

func (j *Janitor) eventf(severity model.Severity, kind model.EventKind, local ha.Local, format string, args ...any) {
	j.Deps.RecordEvent(model.Event{
		Severity: severity,
		Cluster:  local.Cluster,
		Instance: local.Instance,
		Host:     j.Deps.Host,
		Kind:     kind,
		Message:  fmt.Sprintf(format, args...),
	})
}
