package backups

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/restore"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/userfs"
)

// methodBuild is the peer RPC that Builder.serveStatus answers.
const methodBuild = "restore-build"

// maxBuildAttempts limits the retries of a build. A restore that kept trying would stop its cluster at a time that
// nobody expects.
const maxBuildAttempts = 3

// buildStatus is how far a host has got with a model.Build.
type buildStatus struct {
	Incarnation model.Incarnation `json:"incarnation"`
	Progress    datacopy.Progress `json:"progress"`
	Backup      string            `json:"backup,omitempty"`  // ID of the one that was restored; empty until then
	Copied      bool              `json:"copied,omitempty"`  // it is complete, and comes from a running cluster instead
	Waiting     bool              `json:"waiting,omitempty"` // see restore.RestoreUpdate
	Failure     *model.Error      `json:"failure,omitempty"` // why it was given up
	// Findings is what the attempt that was given up has found.
	Findings model.RestoreFindings `json:"findings,omitzero"`
}

// Builder restores the next incarnations of local instances while the current ones run. Its jobs bypass the job queue:
// an owner is waiting, and they must not hold a slot that a rewind needs.
type Builder struct {
	*Agent
	NewBuild func(model.Instance, model.Cluster) (*control.Handle, error)
	TLS      func(model.Incarnation) (cert, key, ca []byte, err error)

	statuses sync.Map // the latest buildStatus of each instance, by name
}

// Controller returns the controller, which has a key for each build on this host. A job outlives the daemon and its
// key. If the restore is given up, instance.Janitor ends and removes it.
func (b *Builder) Controller() service.Controller {
	return service.Controller{
		Name: "restore-build", Topics: []fsm.Topic{fsm.HostTopic(b.Host)}, Keys: b.keys, New: b.newStep,
	}
}

func (b *Builder) keys(state *fsm.State) service.Keys {
	return b.keysOf(state, func(p *model.PendingRestore) bool { return p.Building && (!p.Stopping || catchesUp(p)) })
}

// keysOf returns a key for each build on this host whose restore is selected.
func (b *Builder) keysOf(state *fsm.State, selected func(*model.PendingRestore) bool) service.Keys {
	keys := service.Keys{}
	for i := range state.InstancesOf(b.Host) {
		c, _ := state.Cluster(i.Cluster)
		pending := c.Status.Restore
		if pending == nil || !selected(pending) {
			continue
		}

		for _, build := range pending.Builds {
			if build.Instance == i.Name && build.Host == b.Host {
				keys[service.Key{Cluster: c.Name, Instance: i.Name, Name: string(build.Incarnation)}] = 0
			}
		}
	}
	return keys
}

func (b *Builder) newStep(key service.Key) service.Step {
	incarnation := model.Incarnation(key.Name)
	report := func(s buildStatus) {
		s.Incarnation = incarnation
		b.statuses.Store(key.Instance, s)
	}

	attempts := 0
	return func(ctx context.Context) (time.Duration, error) {
		state := b.Store.State()
		c, _ := state.Cluster(key.Cluster)
		i, exists := state.Instance(key.Instance)
		if !exists || !c.Status.Restore.Prepares(incarnation) {
			return 0, nil
		}

		i.Incarnation = incarnation
		attempts++
		result, err := b.build(ctx, c, i, report)
		switch {
		case ctx.Err() != nil:
		case err == nil:
			report(buildStatus{Backup: result.Backup, Copied: result.Backup == ""})
		case attempts >= maxBuildAttempts || isFinal(err, result.Findings):
			report(buildStatus{Failure: model.AsError(err).Bounded(), Findings: result.Findings.Bounded()})
		default:
			b.Log.Warn("failed to restore the new data; will retry", "instance", i.Name, "error", err)
			report(buildStatus{Progress: datacopy.Progress{Step: "waiting to try again"}})
			return time.Duration(attempts) * maxErrorDelay, nil
		}
		return 0, nil
	}
}

// isFinal reports whether another attempt would fail in the same way.
func isFinal(err error, found model.RestoreFindings) bool {
	return errors.Is(err, model.ErrPermanent) || errors.Is(err, model.ErrNoSpace) || len(found.BadBackups) > 0
}

// awaitVacated returns the data directory of a standby whose place pg takes, once that standby has left the cluster for
// good and is stopped. It returns "" if the directory is gone.
func (b *Builder) awaitVacated(
	ctx context.Context, pg *control.Handle, cluster string, standby model.Incarnation,
) (pgdata string, err error) {
	parent := filepath.Dir(pg.Dir())
	err = clock.Poll(ctx, stopInterval/2, func() (bool, error) {
		if !b.Store.State().IsPurged(cluster, "", standby) {
			return false, nil
		}

		entries, err := userfs.Own.ReadDir(parent)
		for _, e := range entries {
			if e.Name() == string(standby) { // its agent renames the directory after the stop
				return false, nil
			}
			if strings.HasPrefix(e.Name(), string(standby)) {
				pgdata = filepath.Join(parent, e.Name(), "pgdata")
			}
		}
		return true, err
	})
	return pgdata, err
}

// build restores the incarnation of i, or collects the result of an earlier daemon's job.
func (b *Builder) build(
	ctx context.Context, c model.Cluster, i model.Instance, report func(buildStatus),
) (result restore.RestoreUpdate, err error) {
	pg, err := b.NewBuild(i, c)
	if err != nil {
		return result, err
	}

	var vacated string
	if c.Status.Restore.Displaces(i.Name) {
		report(buildStatus{Progress: datacopy.Progress{Step: "taking " + i.Name + " out of the cluster"}})
		vacated, err = b.awaitVacated(ctx, pg, c.Name, c.Status.Restore.Vacated)
		if err != nil {
			return result, err
		}
	}

	standby := c.Status.Restore.Builds[0].Incarnation != i.Incarnation
	prepare := func() (control.Restore, error) { return b.buildJob(ctx, c, pg, standby, vacated) }
	err = pg.Stage(ctx, standby, prepare, func(line []byte) {
		if json.Unmarshal(line, &result) == nil {
			report(buildStatus{Progress: result.Progress, Waiting: result.Waiting})
		}
	})
	return result, err
}

// buildJob returns the job of a build. vacated is the data directory whose files it takes over, or "".
func (b *Builder) buildJob(
	ctx context.Context, c model.Cluster, pg *control.Handle, standby bool, vacated string,
) (control.Restore, error) {
	pending := c.Status.Restore
	origin := *pending.Origin
	origin.Clone.LSN = cmp.Or(pending.End, origin.Clone.LSN)
	c.Status.Data.Origin = &origin
	c.Revision = 0 // the Replacer has waited for the flush

	if origin.Live {
		return b.liveBuildJob(ctx, c, pg)
	}
	request, job, err := b.restoreRequest(ctx, c, pg)
	if err != nil {
		return job, err
	}

	if vacated != "" {
		request.Seed = restore.Seed{Dir: vacated, Spare: true}
	}
	if pending.End != 0 && (!standby || !origin.Clone.Salvage) { // the standby of a salvage replays nothing
		request.EndFile = pg.EndFile()
	}
	if standby {
		return withRequest(job, &c, restore.RestoreUnpromoted{
			Goal:     request.Goal,
			Postgres: request.Postgres,
			Layout:   request.Layout,
			EndFile:  request.EndFile,
		})
	}

	for _, other := range pending.Builds[1:] {
		request.Standbys = append(request.Standbys, other.Incarnation)
	}
	return withRequest(job, &c, request)
}

// liveBuildJob returns the job of a build that copies a running cluster.
func (b *Builder) liveBuildJob(ctx context.Context, c model.Cluster, pg *control.Handle) (control.Restore, error) {
	_, _, ca, err := b.TLS(pg.Incarnation)
	if err == nil {
		err = pg.WriteCA(ca)
	}
	if err != nil {
		return control.Restore{}, err
	}
	return b.copyJob(ctx, c, pg)
}

// serveStatus returns the zero value until the build has begun. It never fails.
func (b *Builder) serveStatus(_ context.Context, _ string, build model.Build) (buildStatus, error) {
	state := b.Store.State()
	i, _ := state.Instance(build.Instance)
	if c, _ := state.Cluster(i.Cluster); c.Status.Restore.Prepares(build.Incarnation) && c.Status.Restore.End != 0 {
		if err := checkServersCatchUp(state); err != nil { // the one that asks may be such a server
			return buildStatus{Incarnation: build.Incarnation, Failure: model.AsError(err)}, nil
		}
	}

	stored, _ := b.statuses.Load(build.Instance)
	if status, _ := stored.(buildStatus); status.Incarnation == build.Incarnation {
		return status, nil
	}
	return buildStatus{}, nil
}
