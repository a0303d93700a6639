package backups

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// restore plans a restore in place or its undoing and, unless it is a dry run, leaves it to the [Replacer].
func (h handlers) restore(w http.ResponseWriter, r *http.Request, request api.RestoreRequest) error {
	server.SetAuditDetail(r.Context(), request)
	awaitRediscovery(r.Context(), h.store, r.PathValue("name"))
	view, err := server.CurrentView(r.Context(), request.Undo)
	if err != nil {
		return err
	}

	state := view.State
	c, ok := state.Cluster(r.PathValue("name"))
	if !ok {
		return model.Errorf(model.CodeNotFound, "cluster %.80s does not exist", r.PathValue("name"))
	}
	if request.Database != "" || request.Table != "" {
		return h.restoreObject(w, r, state, &c, request)
	}
	if last := state.LastOperation(c.Name, model.OpRestore); repeatsUndo(request, last) {
		server.SetUnchanged(r.Context())
		return server.WriteJSON(w, view.Meta, api.RestorePlan{
			Meta:      view.Meta,
			Summary:   "the revert has been requested already; --revert --again takes it back",
			Revision:  c.Revision,
			Repeated:  true,
			Operation: last.ID,
		})
	}

	pending, plan, err := planRestore(state, &c, request)
	if err != nil {
		return err
	}
	if pending != nil && pending.Origin != nil {
		plan.Steps, err = h.planReplacement(r.Context(), state, &c, pending, request.UseStandby)
		if err != nil {
			return err
		}
		plan.Steps = append(plan.Steps, "leave any unlogged tables empty, since no backup has their rows")
	}
	if pending != nil {
		if err := confirmSuccessor(r.Context(), h.peers, state, &c, pending, h.liveStatus(c.Name)); err != nil {
			return err
		}
		if predicted, ok := predictRestore(state, pending.Origin, h.live); ok {
			plan.RestoreTime = predicted
			plan.Summary += "; it takes " + predicted.String()
		}
		if warning := LastWALWarning(state, pending.Origin, h.live); warning != "" {
			plan.Summary += "; " + warning
		}
		plan.Steps = slices.Concat(plan.Steps, c.Status.Data.SlotLossSteps(), c.Spec.StreamingClientSteps())
	}
	plan.Index = state.Index()
	plan.Revision = c.Revision
	if request.DryRun {
		return server.WriteJSON(w, plan.Meta, plan)
	}

	set := fsm.SetRestore{Cluster: c.Name, Expect: c.Revision, Restore: pending}
	if request.Revision != 0 {
		set.Expect = request.Revision
	}
	op := model.Operation{Cluster: c.Name, Kind: model.OpRestore}
	if request.Undo {
		op.Mode = model.ModeRevert
	}
	op, err = operations.Start(r.Context(), h.store, op, set, requestEvent(c.Name, pending, plan.Summary))
	if err != nil {
		return err
	}

	plan.Index = op.Index
	plan.Revision = op.Index
	plan.Operation = op.ID
	return server.WriteJSON(w, plan.Meta, plan)
}

// requestEvent records the request for a restore. pending is nil if it cancels one.
func requestEvent(cluster string, pending *model.PendingRestore, summary string) fsm.RecordEvents {
	event := model.Event{
		Severity: model.SeverityWarning, Cluster: cluster, Kind: model.EventRestoreRequested,
		Message: "requested to " + summary,
	}
	if pending != nil && pending.Origin != nil {
		event.Details.BackupOf = pending.Origin.Clone.Cluster
		if !catchesUp(pending) {
			event.Details.Reached = pending.Origin.Clone.DescribeWAL()
		}
	}
	return fsm.RecordEvents{Events: []model.Event{event}}
}

// repeatsUndo reports whether a request asks for what the last restore operation does. Carrying it out would exchange
// the data once more.
func repeatsUndo(request api.RestoreRequest, last model.Operation) bool {
	if !request.Undo || request.Again || last.Mode != model.ModeRevert {
		return false
	}
	if last.Active() {
		return !request.OldPrimaryIsDead // which the operation may be waiting for
	}
	return last.Phase == model.OpSucceeded
}

// planRestore returns the cluster's next pending restore, which is nil if the request cancels one.
func planRestore(
	state *fsm.State, c *model.Cluster, request api.RestoreRequest,
) (pending *model.PendingRestore, plan api.RestorePlan, err error) {
	pending = &model.PendingRestore{OldPrimaryIsDead: request.OldPrimaryIsDead, Stopping: c.Status.Restore.Stops()}
	target, err := targetOf(c.Name, request.RecoveryTarget)
	if err != nil {
		return pending, plan, err
	}

	switch {
	case c.Spec.DeletionProtection && c.Status.Restore == nil && !isRestoring(state, c):
		err = c.CheckUnprotected("replace the data of")
	case c.Deleted != nil:
		err = model.Errorf(model.CodeRefused, "cluster %s is deleted", c.Name).
			WithHint("run pgctl cluster undelete %s", c.Name)
	case c.CheckNotMigrating("restore") != nil:
		err = c.CheckNotMigrating("restore")
	case c.Spec.Standby.Enabled():
		err = model.Errorf(model.CodeRefused, "%s is a standby cluster, which has no backups of its own", c.Name)
	case request.Undo && (target.HasTarget() || target.Backup != "" || target.UID != ""):
		err = model.Invalid("undo", "cannot be combined with a target")
	case request.Undo && request.UseStandby:
		err = model.Invalid("undo", "cannot be combined with useStandby")
	case request.Undo && c.Status.Restore != nil && (c.Status.Restore.Origin != nil || !request.OldPrimaryIsDead):
		return nil, api.RestorePlan{Summary: "cancel the pending restore"}, nil
	case request.Undo:
		pending.Stopping = pending.Stopping || isRestoring(state, c) // otherwise the old data is looked for first
		plan, err = planUndo(state, c)
	case !c.Spec.Backup.Enabled():
		err = noRepositoryError(c.Name).
			WithHint("set spec.pgctl.backup.repository, or restore any earlier backups with pgctl clone %s NEW-CLUSTER", c.Name)
	case isRestoring(state, c):
		err = model.Errorf(model.CodeConflict, "cluster %s is still being restored", c.Name).
			WithHint("wait for it, or give up with %s", abandonRestoreCommand(c))
	default:
		pending.Origin = newOrigin(target)
		plan.Summary, err = chooseOwn(state, c, pending.Origin)
		plan.Summary = "restore " + plan.Summary
		err = cmp.Or(checkArchiveHasAll(state, c.Name, pending), err, checkUndamaged(state, pending.Origin))
	}
	return pending, plan, err
}

// chooseOwn completes the origin of a restore into c itself, and describes where the data will come from.
func chooseOwn(state *fsm.State, c *model.Cluster, origin *model.Origin) (string, error) {
	if err := cmp.Or(checkTarget(origin.Clone, "time", "lsn"), checkChange(state, &origin.Clone)); err != nil {
		return "", err
	}

	history := state.History(c.Name, c.Team)
	wantsLatest := !origin.Clone.HasTarget() && origin.Clone.Backup == "" && origin.Clone.UID == ""
	if latest, found := forgottenSeries(history); found && wantsLatest && isHeld(state, c.Name) {
		origin.Clone.UID = latest.UID
	}

	// Blocks that a backup lacks may be in the cluster's own files, or belong to another table.
	target := origin.Clone
	target.Salvage = true
	chosen, err := chooseFor(history, target, c.Spec.Version)
	switch {
	case err != nil:
		return "", err
	case chosen.Version != c.Spec.Version:
		return "", model.Errorf(model.CodeRefused, "at the target, %s had PostgreSQL %d instead of %d",
			c.Name, chosen.Version, c.Spec.Version).
			WithHint("restore it as a new cluster of PostgreSQL %d with %s", chosen.Version,
				cloneCommand(chosen.SeriesEntry))
	case chosen.OSUser != c.Status.OSUser:
		origin.SourceUser = &chosen.OSUser
	}
	return chosen.use(origin), nil
}

// cloneCommand returns the command that restores a series as a new cluster, apart from the target.
func cloneCommand(e model.SeriesEntry) string {
	if e.IsSetAside() {
		return api.CloneSeriesCommand(e.Cluster, e.UID)
	}
	return "pgctl clone " + e.Cluster + " NEW-CLUSTER"
}

// planReplacement decides where the new data is built, completes pending with that, and returns the steps.
func (h handlers) planReplacement(
	ctx context.Context, state *fsm.State, c *model.Cluster, pending *model.PendingRestore, useStandby bool,
) ([]string, error) {
	if continues(c.Status.Restore, pending, useStandby) {
		isDead := pending.OldPrimaryIsDead
		*pending = *c.Status.Restore
		pending.OldPrimaryIsDead = isDead
		return append([]string{"go on with the restore that is in progress"}, lastSteps(state, c, pending)...), nil
	}

	site := h.measureSite(ctx, state, c, pending.Origin)
	layout, err := site.layOut(useStandby)
	if err != nil {
		return nil, err
	}

	if err := checkServersCatchUp(state); err != nil && site.keepsAll && len(layout.builds) > 0 {
		return nil, err
	}

	pending.Vacated = layout.vacated.Incarnation
	for _, b := range layout.builds {
		b.Incarnation = node.NewIncarnation()
		pending.Builds = append(pending.Builds, b)
	}
	return slices.Concat(site.firstSteps(layout), lastSteps(state, c, pending), site.warnings(layout)), nil
}

// continues reports whether a request repeats the restore that is being built, as it must to declare a host dead.
func continues(current, requested *model.PendingRestore, useStandby bool) bool {
	return current != nil && len(current.Builds) > 0 && (current.Vacated != "" || !useStandby) &&
		sameClone(current.Origin.Clone, requested.Origin.Clone)
}

func planUndo(state *fsm.State, c *model.Cluster) (api.RestorePlan, error) {
	if len(c.Status.Replaced) == 0 {
		return api.RestorePlan{}, model.Errorf(model.CodeRefused, "cluster %s has not been restored in place", c.Name)
	}
	last := c.Status.Replaced[len(c.Status.Replaced)-1]
	if c.VersionOf(last) != c.Spec.Version {
		return api.RestorePlan{}, model.Errorf(model.CodeRefused, "the previous data of %s is of PostgreSQL %d",
			c.Name, last.Version).WithHint("see pgctl upgrade rollback --help")
	}
	if c.WasDiscarded(last.Leadership.Rule.Primary) {
		return api.RestorePlan{}, model.Errorf(model.CodeRefused, "the previous data of %s has been dismissed", c.Name).
			WithHint("restore to a time before %s instead", last.Until.Format(time.RFC3339))
	}
	for _, i := range last.Instances {
		if _, known := state.Host(i.Host); !known {
			return api.RestorePlan{}, model.Errorf(model.CodeRefused, "%s had its data on %s, which has been removed",
				i.Name, i.Host).WithHint("restore to a time before %s instead", last.Until.Format(time.RFC3339))
		}
	}

	plan := api.RestorePlan{
		Summary: "return to the data that was replaced at " + last.Until.Format(time.RFC3339),
		Steps:   []string{"stop all instances"},
	}
	if !isRestoring(state, c) {
		plan.Steps = append(plan.Steps, "keep the current data in "+describeKept(state, c.Name, nil))
	}
	plan.Steps = append(plan.Steps, describeReturn(last))
	return plan, nil
}

// describeReturn says what the instances of g start from. One outside the sync rule may have had no data, as when a
// restore has rewritten it.
func describeReturn(g model.Generation) string {
	var members []model.Instance
	var others []string
	for _, i := range g.Instances {
		if rule := g.Leadership.Rule; i.Incarnation == rule.Primary || rule.HasStandby(i.Incarnation) {
			members = append(members, i)
		} else {
			others = append(others, i.Name)
		}
	}

	if len(members) == 0 || len(others) == 0 {
		return "start the instances from " + model.ReplacedDirs(g.Instances)
	}
	return "start the instances from " + model.ReplacedDirs(members) + "; copy " + strings.Join(others, " and ") +
		" again, unless the data was kept"
}

// lastSteps describes a restore from the stop of its cluster on.
func lastSteps(state *fsm.State, c *model.Cluster, pending *model.PendingRestore) []string {
	keep := "keep the current data in " + describeKept(state, c.Name, pending)
	if pending.OldPrimaryIsDead {
		keep += "; the last commits of a dead primary are not archived, and exist only there"
	}
	return withWorkerStep(c.Spec, []string{
		keep,
		"start with the same addresses and passwords, all subscriptions disabled, and a new series of backups",
	})
}

// describeKept says where the data stays that is replaced, and how to get it back. pending may be nil.
func describeKept(state *fsm.State, cluster string, pending *model.PendingRestore) string {
	isDisplaced := func(i model.Instance) bool { return pending.Displaces(i.Name) }
	kept := slices.DeleteFunc(slices.Collect(state.Instances(cluster)), isDisplaced)
	return model.ReplacedDirs(kept) + "; " + revertCommand(cluster, pending) + " returns to it"
}

// revertCommand returns the command that takes back a restore. pending is nil, or has no origin, if that is an undo.
func revertCommand(cluster string, pending *model.PendingRestore) string {
	if pending == nil || pending.Origin == nil {
		return "pgctl restore " + cluster + " --revert --again"
	}
	return "pgctl restore " + cluster + " --revert"
}
