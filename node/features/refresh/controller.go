package refresh

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	pollInterval = 250 * time.Millisecond
	// draftLife ends a draft whose operation is lost, as by a restore of the store.
	draftLife = "7d"
)

type refresher struct {
	store      fsm.Store
	handler    http.Handler
	hostStatus func() map[string]ha.HostStatus
}

// controller has a key for each refresh in progress.
func (r refresher) controller() service.Controller {
	return service.Controller{
		Name: "refresh", Topics: []fsm.Topic{fsm.OperationsTopic},
		Keys: func(state *fsm.State) service.Keys {
			keys := service.Keys{}
			for _, op := range state.ActiveOperations() {
				if op.Kind == model.OpRefresh {
					keys[service.Key{Cluster: op.Cluster, Operation: op.ID}] = 0
				}
			}
			return keys
		},
		Reconcile: func(ctx context.Context, key service.Key) (time.Duration, error) {
			state := r.store.State()
			if op, _ := state.Operation(key.Operation); op.Active() {
				return pollInterval, r.advance(ctx, state, op)
			}
			return 0, nil
		},
	}
}

// advance takes the next step of a refresh, or reports on the operation that it waits for.
func (r refresher) advance(ctx context.Context, state *fsm.State, op model.Operation) error {
	c, _ := state.Cluster(op.Cluster)
	draft, hasDraft := state.Cluster(op.Target)
	masking := state.LastOperation(op.Target, model.OpClone)
	switch restore, hasBegun := restoreOf(state, op); {
	case c.Deleted != nil:
		return r.end(ctx, state, op.Cancel("the cluster was deleted"))
	case hasDraft && needsDraft(state, &c, op) && r.isLost(state, draft.Name):
		return r.startOver(ctx, state, op, &c)
	case hasBegun && restore.Active():
		return r.follow(ctx, op, restore, "replacing the data")
	case hasBegun:
		return r.conclude(ctx, state, op, &c, restore, masking)
	case !state.Stands(model.Request(op.Index)):
		return r.fail(ctx, state, op, errors.New("the store has lost changes, which may have canceled it"))
	case !hasDraft:
		return r.failUnlessPassing(ctx, state, op, r.createDraft(ctx, state, &c, op.Target))
	case draft.Deleted != nil:
		return r.fail(ctx, state, op, errors.New("its temporary cluster was deleted"))
	case masking.Active() || masking.ID == 0:
		return r.follow(ctx, op, masking, "making the new data in "+draft.Name)
	case !masking.TookEffect():
		return r.fail(ctx, state, op, masking.Error)
	}

	set, err := backups.ReplaceByCopy(state, &c, &draft)
	if err == nil {
		_, err = operations.Start(ctx, r.store, model.Operation{Cluster: c.Name, Kind: model.OpRestore}, set...)
	}
	return r.failUnlessPassing(ctx, state, op, err)
}

// restoreOf returns the restore in place that has begun since the draft of a refresh was created. A person may have
// requested another.
func restoreOf(state *fsm.State, refresh model.Operation) (restore model.Operation, hasBegun bool) {
	restore = state.LastOperation(refresh.Cluster, model.OpRestore)
	masking := state.LastOperation(refresh.Target, model.OpClone)
	return restore, masking.ID != 0 && restore.Index > masking.Index
}

// needsDraft reports whether the draft is still being made, or being copied while c serves.
func needsDraft(state *fsm.State, c *model.Cluster, refresh model.Operation) bool {
	if _, hasBegun := restoreOf(state, refresh); !hasBegun {
		return true
	}
	pending := c.Status.Restore
	return pending != nil && !pending.Stopping && pending.Origin != nil && pending.Origin.Clone.Cluster == refresh.Target
}

// isLost reports whether a host of a draft is lost. A draft has no standby that could take over.
func (r refresher) isLost(state *fsm.State, draft string) bool {
	hosts := r.hostStatus()
	for i := range state.Instances(draft) {
		if hosts[i.Host].Lost() {
			return true
		}
	}
	return false
}

// startOver gives up the draft of a refresh and any copy of it, and names the next draft.
func (r refresher) startOver(ctx context.Context, state *fsm.State, op model.Operation, c *model.Cluster) error {
	const reason = "the host of the temporary cluster is down"
	commands := deleteDraft(state, op)
	if restore, hasBegun := restoreOf(state, op); hasBegun {
		commands = append(commands,
			fsm.UpdateOperation{Operation: restore.Cancel(reason)}, fsm.SetRestore{Cluster: c.Name, Expect: c.Revision})
	}

	op.Target = newOperation(c).Target
	op.Wait = nil
	return operations.Update(ctx, r.store, op.Run("%s; starting again on another", reason), commands...)
}

func (r refresher) follow(ctx context.Context, op, part model.Operation, step string) error {
	op = op.Run("%s: %.200s", step, cmp.Or(part.Step, "waiting"))
	op.Progress = part.Progress
	op.Wait = part.Wait
	if op.Queued() { // the store would clear that
		op.Wait = nil
	}
	return operations.Update(ctx, r.store, op)
}

// createDraft clones the source of c as pgctl clone does, so that nothing of c but its mask has a say in the draft.
func (r refresher) createDraft(ctx context.Context, state *fsm.State, c *model.Cluster, name string) error {
	var source *model.Cluster
	if found, exists := state.Cluster(c.Spec.Clone.Cluster); exists {
		source = &found
	}
	if err := checkRefresh(c, source); err != nil {
		return err
	}

	request := api.CloneRequest{Name: name, Expires: draftLife}
	if mask := c.Spec.Clone.Mask; mask != "" {
		// On the first line, so that errors have the numbers of the user's lines.
		request.Mask = `\connect -reuse-previous=on ` + quoteArgument(c.Spec.MaskDatabase()) + ` \\ ` + mask
		request.MaskUser = c.Spec.MaskUser()
	}

	ctx = server.WithCaller(ctx, model.Caller{Name: "refresh:" + c.Name, Role: model.Admin}, "pgctl")
	daemon := client.NewInProcess(server.Transport{Handler: r.handler})
	draft, err := daemon.CloneManifest(ctx, c.Spec.Clone.Cluster, request)
	if err == nil {
		_, err = daemon.Apply(ctx, "temporary cluster", []byte(draft.Manifest), false)
	}
	return err
}

// quoteArgument quotes a name for a meta-command of psql, which must not take it for a connection string.
func quoteArgument(database string) string {
	value := strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(database)
	return `"dbname='` + strings.ReplaceAll(value, `"`, `""`) + `'"`
}

// conclude ends a refresh whose restore has ended. masking is the operation that has made the draft.
func (r refresher) conclude(
	ctx context.Context, state *fsm.State, op model.Operation, c *model.Cluster, restore, masking model.Operation,
) error {
	if origin := c.Status.Data.Origin; !restore.TookEffect() || origin == nil || origin.Clone.Cluster != op.Target {
		return r.fail(ctx, state, op, cmp.Or(restore.Error, model.Errorf(model.CodeConflict, "another restore came first")))
	}

	op = op.Succeed("%s has the data of %s up to %s", c.Name, c.Spec.Clone.Cluster, pointReached(state, op.Target))
	if incomplete := cmp.Or(masking.Error, restore.Error); incomplete != nil {
		op.Phase = model.OpFailed
		op.Error = incomplete
	}

	if !state.Stands(model.Request(op.Index)) {
		return r.end(ctx, state, op)
	}
	earlier := fsm.DiscardData{Cluster: c.Name}
	for _, g := range c.Status.Replaced[:max(len(c.Status.Replaced)-1, 0)] {
		for _, i := range g.Instances {
			earlier.Incarnations = append(earlier.Incarnations, i.Incarnation)
		}
	}
	return r.end(ctx, state, op, earlier)
}

// pointReached describes how far a draft has replayed the WAL of its source.
func pointReached(state *fsm.State, draft string) string {
	for _, e := range state.Events(fsm.EventFilter{Cluster: draft}) {
		if e.Kind == model.EventBackupRestored && e.Details.Reached != "" {
			return e.Details.Reached
		}
	}
	return "the start of the refresh"
}

// failUnlessPassing fails a refresh for an error that trying again would not cure.
func (r refresher) failUnlessPassing(ctx context.Context, state *fsm.State, op model.Operation, err error) error {
	if err == nil || ctx.Err() != nil || model.CodeOf(err) == model.CodeUnavailable {
		return err
	}
	return r.fail(ctx, state, op, err)
}

func (r refresher) fail(ctx context.Context, state *fsm.State, op model.Operation, cause error) error {
	failure := model.Errorf(model.CodeRefused, "%s was not refreshed: %s", op.Cluster, model.AsError(cause).Message)
	return r.end(ctx, state, op.Fail(failure),
		fsm.Eventf(op.Cluster, model.SeverityError, model.EventRefreshFailed, "%.1000s", failure.Message))
}

// end stores an operation that has ended, and deletes its draft.
func (r refresher) end(ctx context.Context, state *fsm.State, op model.Operation, commands ...fsm.Command) error {
	return operations.Update(ctx, r.store, op, append(commands, deleteDraft(state, op)...)...)
}

// deleteDraft leaves the draft to its expiry after a revert of the store.
func deleteDraft(state *fsm.State, op model.Operation) []fsm.Command {
	draft, exists := state.Cluster(op.Target)
	if exists && draft.Deleted == nil && state.Stands(model.Request(op.Index)) {
		return []fsm.Command{fsm.DeleteCluster{Name: draft.Name, DiscardWAL: true}}
	}
	return nil
}

// cancel implements operations.Kind.Cancel.
func cancel(state *fsm.State, op model.Operation) ([]fsm.Command, error) {
	if restore, hasBegun := restoreOf(state, op); hasBegun && restore.Active() {
		return nil, model.Errorf(model.CodeRefused, "the data of %s is being replaced", op.Cluster).
			WithHint("run pgctl operation cancel %d, which also ends the refresh", restore.ID)
	}
	return deleteDraft(state, op), nil
}

// scheduler has a key for each copy with a schedule. A time that was missed is made up once.
func (r refresher) scheduler() service.Controller {
	return service.Controller{
		Name: "refresh-schedule", Topics: []fsm.Topic{fsm.ClustersTopic}, Workers: 1,
		Keys: func(state *fsm.State) service.Keys {
			keys := service.Keys{}
			for c := range state.Clusters() {
				if c.Spec.Clone.Refresh != "" && c.Deleted == nil && c.Spec.Instances > 0 {
					keys[service.Key{Cluster: c.Name}] = c.Revision
				}
			}
			return keys
		},
		Reconcile: func(ctx context.Context, key service.Key) (time.Duration, error) {
			return r.startIfDue(ctx, r.store.State(), key.Cluster, time.Now())
		},
	}
}

func (r refresher) startIfDue(
	ctx context.Context, state *fsm.State, cluster string, now time.Time,
) (again time.Duration, err error) {
	c, _ := state.Cluster(cluster)
	last := state.LastOperation(cluster, model.OpRefresh)
	due, err := manifest.NextTime(c.Spec.Clone.Refresh, cmp.Or(last.Finished, c.Status.Created))
	switch {
	case err != nil:
		return 0, err
	case now.Before(due):
		return min(due.Sub(now), time.Minute), nil // the wall clock may be set
	case last.Active() || !state.Stands(model.Declared): // a lost change may have removed the schedule
		return time.Minute, nil
	}

	_, err = operations.Start(ctx, r.store, newOperation(&c)) // createDraft reports what stands in its way
	return time.Minute, err
}
