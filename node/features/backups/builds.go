package backups

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore"
)

// commonEnd returns model.PendingRestore.End: how far the archive reaches after the flush that the restore has asked
// for, or 0 if the builds agree without that.
func commonEnd(state *raftstore.State, c *model.Cluster) model.LSN {
	origin := c.Status.Restore.Origin
	if origin.Clone.HasTarget() || !lastWALOf(state, origin).running || plannedBackup(state, origin).Detached {
		return 0
	}
	end, _ := knownEnd(sourcesOf(state, origin), origin)
	return end.LSN
}

// lastAnswers has the time since boot at which the host of each build last answered, or was first asked.
type lastAnswers map[model.Incarnation]time.Duration

// buildView is what the Raft leader knows about a build.
type buildView struct {
	build  model.Build
	status buildStatus
	lost   bool // its instance was removed, or its host has been silent for abandonAfter
}

// buildsDecision is how a restore goes on. One of failure, awaited and ready is set.
type buildsDecision struct {
	failure  error
	findings model.RestoreFindings // of the build that has failed
	awaited  *buildView
	ready    []model.Build
}

// decideBuilds does without a standby that is lost, as the running cluster does. One that has failed fails the restore:
// its copy would most likely fail too, after the stop. That does not hold if the backup was to blame.
func decideBuilds(views []buildView) buildsDecision {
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
		case v.status.Backup == "":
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

// awaitBuilds reports the progress of the builds, and stops the cluster once they are complete.
func (r *Replacer) awaitBuilds(ctx context.Context, state *raftstore.State, c *model.Cluster, heard lastAnswers) error {
	if changed, err := r.vacate(ctx, state, c); changed {
		return err
	}

	views := r.viewBuilds(ctx, state, c.Status.Restore.Builds, heard)
	d := decideBuilds(views)
	switch {
	case d.failure != nil:
		return r.fail(ctx, state.LastOperation(c.Name, model.OpRestore).WithFindings(d.findings), c, d.failure)
	case d.awaited != nil:
		p := d.awaited.status.Progress
		op := state.LastOperation(c.Name, model.OpRestore)
		op.Progress = model.Progress{Done: p.Done, Total: p.Total}
		return operations.Update(ctx, r.Store, op.Run("%.200s on %s, beside the running cluster",
			cmp.Or(p.Step, "waiting for the restore"), d.awaited.build.Host))
	case c.Spec.Durability.Strict && lacksStandbys(&c.Spec, d.ready):
		return r.giveUp(ctx, state, c, "too many standbys were lost for the strict synchronous mode")
	}

	next := *c.Status.Restore
	next.Builds = d.ready
	next.Origin = new(*next.Origin)
	next.Origin.Backup = views[0].status.Backup // the planned one may have been bad
	return r.stop(ctx, state, c, next, true)    // a host that stays silent loses its build
}

func (r *Replacer) viewBuilds(
	ctx context.Context, state *raftstore.State, builds []model.Build, heard lastAnswers,
) []buildView {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	views := make([]buildView, len(builds))
	errs := make([]error, len(builds))
	service.Each(builds, func(n int, b model.Build) {
		views[n].status, errs[n] = askHost[buildStatus](ctx, r.Peers, state, b.Host, methodBuild, b)
	})

	now := clock.SinceBoot()
	for n, b := range builds {
		if _, asked := heard[b.Incarnation]; errs[n] == nil || !asked {
			heard[b.Incarnation] = now
		}
		i, _ := state.Instance(b.Instance)
		views[n].build = b
		views[n].lost = i.Host != b.Host || now-heard[b.Incarnation] > abandonAfter
	}
	return views
}

// vacate takes the next step in freeing the place of a standby, and reports whether there was one.
func (r *Replacer) vacate(ctx context.Context, state *raftstore.State, c *model.Cluster) (changed bool, err error) {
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

	_, err = r.Store.Apply(ctx, raftstore.VacateStandby{Cluster: c.Name, Expect: c.Revision})
	return true, err
}
