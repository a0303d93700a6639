package instance

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
	"github.com/pgctl/pgctl/provision/process"
	"github.com/pgctl/pgctl/raftstore"
)

// StopUnassigned stops the Postgres servers of instances that were given to other hosts, or removed, while
// this host could not hear of it: nobody else would. Their data stays.
func (j *Janitor) StopUnassigned(ctx context.Context) {
	left := map[string]string{} // by folder: why it goes on, as last reported
	for ctx.Err() == nil {
		if !j.CaughtUp() { // on an older state an instance may look unassigned that is not
			_ = clock.Sleep(ctx, 200*time.Millisecond) // the loop ends with ctx
			continue
		}
		index := j.Store.State().Index()
		j.stopUnassignedOnce(ctx, left)
		waiting, cancel := context.WithTimeout(ctx, 10*time.Second) // one that could not be stopped is tried again
		_, _ = j.Store.Wait(waiting, index, raftstore.HostTopic(j.Deps.Host), raftstore.ClustersTopic)
		cancel()
	}
}

func (j *Janitor) stopUnassignedOnce(ctx context.Context, left map[string]string) {
	notes, err := j.Deps.Disks.incarnations("????????")
	if err != nil {
		j.Deps.Log.Warn("looking for instances that are not assigned", "error", err)
	}
	for _, path := range notes {
		folder := filepath.Dir(path)
		was, ok := readLocal(folder)
		if !ok || ctx.Err() != nil || !runsIn(folder) {
			continue
		}
		why, unassigned := unassigned(j.Store.State(), j.Deps.Host, was) // after it was seen running: an agent starts nothing that is not assigned
		switch {
		case !unassigned:
			continue
		case why == "":
			j.stopIncarnation(ctx, folder, was)
		case left[folder] != why:
			left[folder] = why
			j.noteIncarnation(model.SeverityError, "instance.unassigned", was, "%s (life %s) is not assigned to this host, but its Postgres goes on: %s", was.Instance, was.Incarnation, why)
		}
	}
}

// unassigned says whether a life that runs here should not, and why it is left running all the same: what
// the store does not know, or knows less of than the life itself, may be what applications work with.
func unassigned(state *raftstore.State, host string, was ha.Local) (why string, ok bool) {
	for i := range state.InstancesOf(host) {
		if i.Name == was.Instance {
			return "", false // another life of an instance of this host is put aside by whoever opens that
		}
	}
	l, led := state.Leadership(was.Cluster)
	if !led {
		return "the store does not know its cluster " + was.Cluster + "; restore a newer snapshot of the state, or take a dump first: " +
			"pgctl apply would make an empty cluster of this name", true
	}
	return newerThan(was, l), true
}

// newerThan says why a life may hold what the store has not heard of, or "".
func newerThan(was ha.Local, l model.Leadership) string {
	switch {
	case was.SystemID != l.SystemID && was.Rule != nil:
		return "it led another cluster of the name " + l.Cluster + ", which the store does not know: take a dump, then stop it with pg_ctl"
	case was.SystemID != l.SystemID:
		return "" // nobody worked with it
	case was.Beyond(&l):
		return "it knows of a later epoch than the store, which must have lost something; pgctl status " + l.Cluster + " says what to do"
	case l.Phase == model.Unknown:
		return "the store was restored; pgctl status " + l.Cluster + " says what to do"
	}
	return ""
}

// readLocal reads what is kept of the life of a folder.
func readLocal(folder string) (was ha.Local, ok bool) {
	text, err := os.ReadFile(filepath.Join(folder, "state.json"))
	if err != nil || json.Unmarshal(text, &was) != nil {
		return ha.Local{}, false
	}
	return was, was.Format == 1 && string(was.Incarnation) == filepath.Base(folder)
}

func runsIn(folder string) bool {
	_, _, _, running := (process.Local{}).Find(filepath.Join(folder, "pgdata"))
	return running
}

func (j *Janitor) stopIncarnation(ctx context.Context, folder string, was ha.Local) {
	pg, err := control.New(control.Options{
		Data: filepath.Join(folder, "../../.."), Name: was.Instance, Cluster: was.Cluster, Incarnation: was.Incarnation, SocketDir: j.Deps.SocketDir,
		OSUser: j.Deps.OSUser, Processes: process.Local{}, Log: j.Deps.Log,
	})
	if err == nil {
		_, err = pg.Stop(ctx, ha.StopPlanned)
	}
	if err != nil {
		j.Deps.Log.Warn("an instance that is not assigned cannot be stopped yet", "instance", was.Instance, "life", was.Incarnation, "error", err)
		return
	}
	j.noteIncarnation(model.SeverityWarning, "instance.stopped", was,
		"%s (life %s) is not assigned to this host any more: its Postgres was stopped, its data is kept in %s", was.Instance, was.Incarnation, folder)
}

func (j *Janitor) noteIncarnation(severity model.Severity, kind string, was ha.Local, format string, args ...any) {
	j.Deps.RecordEvent(model.Event{
		Severity: severity, Cluster: was.Cluster, Instance: was.Instance, Host: j.Deps.Host, Kind: kind,
		Message: fmt.Sprintf(format, args...),
	})
}
