package backups

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// commonEnd returns model.PendingRestore.End: how far the archive reaches after the flush that the restore has asked
// for, or 0 if the builds agree without that.
func commonEnd(state *fsm.State, c *model.Cluster) model.LSN {
	origin := c.Status.Restore.Origin
	if !followsArchive(state, origin) {
		return 0
	}
	end, _ := knownEnd(sourcesOf(state, origin), origin)
	return end.LSN
}

// followsArchive reports whether a restore from origin wants all of an archive that is still growing.
func followsArchive(state *fsm.State, origin *model.Origin) bool {
	return !origin.Clone.HasTarget() && lastWALOf(state, origin).running && !plannedBackup(state, origin).Detached
}

// restoreWatch is what the Raft leader remembers about a restore, in times since boot.
type restoreWatch struct {
	heard map[model.Incarnation]time.Duration // when the host of each build last answered, or was first asked
	built time.Duration                       // when the builds were first seen ready, or 0
	// closed is since when no primary has been open, or 0.
	closed time.Duration
}

// holdsUpPrimary reports whether a restore that has taken a standby must give it back. Without it the next primary may
// be unable to open, and the restore needs that primary to let the standby go, or to archive the last commits.
func (w *restoreWatch) holdsUpPrimary(pending *model.PendingRestore, isVacated, isOpen bool, now time.Duration) bool {
	if isOpen || pending.Vacated == "" || (isVacated && pending.End == 0) {
		w.closed = 0
		return false
	}
	w.closed = cmp.Or(w.closed, now)
	return now-w.closed > tolerance
}

// buildView is what the Raft leader knows about a build.
type buildView struct {
	build  model.Build
	status buildStatus
	lost   bool // its instance was removed, or its host is silent for too long
}

// buildsDecision is how a restore goes on. One of failure, awaited and ready is set.
type buildsDecision struct {
	failure  error
	findings model.RestoreFindings // of the build that has failed
	awaited  *buildView
	ready    []model.Build
}

// decideBuilds does without a standby that is lost, as the running cluster does. One that has failed fails the restore:
// its copy would most likely fail too, after the stop. That does not hold if the backup was to blame. If the archive
// is growing, a build is ready once it waits for the end.
func decideBuilds(views []buildView, growing bool) buildsDecision {
	var ready []model.Build
	var awaited *buildView
	for n, v := range views {
		switch {
		case v.lost && n == 0:
			return buildsDecision{failure: fmt.Errorf("%s on %s, which was to become the primary, is no longer available; "+
				"repeat the command", v.build.Instance, v.build.Host)}
		case v.lost:
		case n > 0 && len(v.status.Findings.BadBackups) > 0: // the primary's files may have the lost blocks
			ready = append(ready, v.build)
		case v.status.Failure != nil:
			return buildsDecision{
				failure:  fmt.Errorf("the restore on %s has failed: %w", v.build.Host, v.status.Failure),
				findings: v.status.Findings,
			}
		case growing && n == 0 && v.status.Backup != "":
			return buildsDecision{failure: fmt.Errorf("the older pgctl on %s would drop the commits made during the "+
				"restore; upgrade it, or choose a target", v.build.Host)}
		case v.status.Backup == "" && !v.status.Copied && (!growing || !v.status.Waiting):
			awaited = cmp.Or(awaited, &v)
		default:
			ready = append(ready, v.build)
		}
	}

	if awaited != nil {
		return buildsDecision{awaited: awaited}
	}
	return buildsDecision{ready: ready}
}

// awaitBuilds stops the cluster once the builds are ready, and the stop would lose no commit that they need.
func (r *Replacer) awaitBuilds(ctx context.Context, state *fsm.State, c *model.Cluster, w *restoreWatch) error {
	pending := c.Status.Restore
	isVacated := state.IsPurged(c.Name, "", pending.Vacated)
	if w.holdsUpPrimary(pending, isVacated, hasOpenPrimary(r.LiveStatus(c.Name)), r.Clock.Now()) {
		return r.giveUp(ctx, state, c, "no primary is open, and the cluster may need "+pending.Builds[0].Instance+
			" for that; repeat the command")
	}
	if changed, err := r.vacate(ctx, state, c); changed {
		return err
	}

	next, err := r.completeBuilds(ctx, state, c, w)
	if next == nil {
		return err
	}

	w.built = cmp.Or(w.built, r.Clock.Now())
	op := state.LastOperation(c.Name, model.OpRestore)
	live := r.LiveStatus(c.Name)
	switch obstacle := checkReadyToStop(state, c, live); {
	case obstacle == nil || next.End == 0:
		return r.stop(ctx, state, c, *next, true) // a host that stays silent loses its build
	case r.Clock.Now()-w.built > flushPatience(c, live):
		return r.fail(ctx, op, c, obstacle)
	default:
		return operations.Update(ctx, r.Store, op.Await(model.WaitCluster, "does not stop the cluster yet: %s", obstacle))
	}
}

// completeBuilds returns the pending restore with the builds that remain, once those are ready. Until then it returns
// nil, and reports their progress or fails the restore.
func (r *Replacer) completeBuilds(
	ctx context.Context, state *fsm.State, c *model.Cluster, w *restoreWatch,
) (*model.PendingRestore, error) {
	next := *c.Status.Restore
	views := r.viewBuilds(ctx, state, &next, w)
	d := decideBuilds(views, next.End != 0)
	op := state.LastOperation(c.Name, model.OpRestore)
	switch {
	case d.failure != nil:
		return nil, r.fail(ctx, op.WithFindings(d.findings), c, d.failure)
	case d.awaited != nil:
		when := "beside the running cluster"
		if next.Stopping {
			when = "while the cluster is stopped"
		}
		p := d.awaited.status.Progress
		op.Progress = model.Progress{Done: p.Done, Total: p.Total}
		return nil, operations.Update(ctx, r.Store, op.Run("%.200s on %s, %s",
			cmp.Or(p.Step, "waiting for the restore"), d.awaited.build.Host, when))
	case c.Spec.Durability.Strict && lacksStandbys(&c.Spec, d.ready) && !next.Origin.Live:
		return nil, r.giveUp(ctx, state, c, "too many standbys were lost for the strict synchronous mode")
	}

	next.Builds = d.ready
	next.Origin = new(*next.Origin)
	next.Origin.Backup = cmp.Or(views[0].status.Backup, next.Origin.Backup) // the planned one may have been bad
	return &next, nil
}

func (r *Replacer) viewBuilds(
	ctx context.Context, state *fsm.State, pending *model.PendingRestore, w *restoreWatch,
) []buildView {
	builds := pending.Builds
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	views := make([]buildView, len(builds))
	errs := make([]error, len(builds))
	service.Each(builds, func(n int, b model.Build) {
		views[n].status, errs[n] = askHost[buildStatus](ctx, r.Peers, state, b.Host, methodBuild, b)
	})

	now := r.Clock.Now()
	for n, b := range builds {
		if _, asked := w.heard[b.Incarnation]; errs[n] == nil || !asked {
			w.heard[b.Incarnation] = now
		}
		patience := abandonAfter
		if pending.Stopping && n > 0 { // clients are waiting
			patience = tolerance
		}
		i, _ := state.Instance(b.Instance)
		views[n].build = b
		views[n].lost = i.Host != b.Host || now-w.heard[b.Incarnation] > patience
	}
	return views
}

// vacate takes the next step in freeing the files of a standby, and reports whether there was one.
func (r *Replacer) vacate(ctx context.Context, state *fsm.State, c *model.Cluster) (changed bool, err error) {
	pending := c.Status.Restore
	if pending.Vacated == "" || state.IsPurged(c.Name, "", pending.Vacated) {
		return false, nil
	}

	standby, _ := state.Instance(pending.Builds[0].Instance)
	hold := standby.HoldReason(slices.Collect(state.Instances(c.Name)))
	switch primary, _ := state.Primary(c.Name); {
	case primary.Incarnation == pending.Vacated:
		return true, r.giveUp(ctx, state, c, standby.Name+" has become the primary; repeat the command")
	case hold != "":
		return true, r.giveUp(ctx, state, c, standby.Name+" is kept, because "+hold)
	case standby.Incarnation == pending.Vacated && standby.Reinit, !hasOpenPrimary(r.LiveStatus(c.Name)):
		return false, nil
	}

	_, err = r.Store.Apply(ctx, fsm.VacateStandby{Cluster: c.Name, Expect: c.Revision})
	return true, err
}
