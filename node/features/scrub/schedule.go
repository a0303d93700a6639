// Package scrub finds damaged pages before a query does, and repairs them. Each instance is read regularly. One that is
// damaged hands over the primary's role if it has it, and is then reinitialized, which fetches only the blocks that
// differ and keeps its old files.
//
// A repair relies only on instances that a scrub has found intact since the damage was. Otherwise it could switch to
// worse data, or copy the same damage forever.
package scrub

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore"
)

var (
	interval = settings.Key[settings.Duration]{
		Name: "scrub.interval", Default: settings.Duration(14 * 24 * time.Hour),
		Doc: "Time between scrubs of an instance, or off",
	}
	// rate is in bytes per second, for each host.
	rate = settings.Key[string]{
		Name: "scrub.rate", Default: "20Mi",
		Doc: "Bytes per second that scheduled scrubs read on a host",
		Check: func(text string) error {
			if size, _ := model.ParseSize(text); size < 1e6 {
				return errors.New("must be a size of at least 1M, such as 50Mi")
			}
			return nil
		},
	}
)

// declaredSettings returns the settings of this package.
func declaredSettings() []settings.Declaration { return []settings.Declaration{interval, rate} }

const (
	// How long a scrub or switchover that has failed or was canceled is not repeated by the schedule, and by a repair.
	scheduleRetry = 24 * time.Hour
	repairRetry   = time.Minute
	// firstRepairRetry replaces repairRetry after a single failure, such as a switchover that met another change.
	firstRepairRetry   = 5 * time.Second
	repairPollInterval = time.Second
)

// view is the input of the decision about one cluster.
type view struct {
	cluster    *model.Cluster
	leadership model.Leadership
	instances  []model.Instance
	operations []model.Operation
	running    map[model.Incarnation]bool
	interval   time.Duration
	busyHosts  map[string]bool // have an active scrub
	now        time.Time
}

// action is what to do next in a cluster. Its kind is that of the operation, or empty.
type action struct {
	kind     model.OperationKind
	instance model.Instance
	mode     model.OperationMode
}

func (v view) decide() action {
	c := v.cluster
	if c.Deleted != nil || c.Status.Restore.Stops() || c.Status.Upgrade.Exclusive() || !v.leadership.Phase.Stable() {
		return action{}
	}
	if a := v.repair(); a.kind != "" || v.interval == 0 {
		return a
	}

	for _, i := range v.instances {
		last := cmp.Or(i.LastScrub().Finished, c.Status.Created)
		if v.now.Sub(last).Abs() >= v.interval && !v.busyHosts[i.Host] &&
			v.mayStart(model.OpScrub, i, min(scheduleRetry, v.interval)) {
			return action{model.OpScrub, i, model.ModeSlow}
		}
	}
	return action{}
}

// mayStart reports whether i is fit for an operation of a kind, and none is active or has failed within retry.
func (v view) mayStart(kind model.OperationKind, i model.Instance, retry time.Duration) bool {
	fit := v.running[i.Incarnation] || kind == model.OpReinit
	blocks := func(op model.Operation) bool {
		failedRecently := op.Error != nil && v.now.Sub(op.Finished).Abs() < retry
		return op.Kind == kind && op.Target == i.Name && (op.Active() || failedRecently)
	}
	excluded := model.Operation{Kind: kind, Mode: model.ModeRepair}.Admit(v.cluster, &v.leadership, v.operations)
	return fit && i.Desired == model.DesiredRunning && excluded == nil && !slices.ContainsFunc(v.operations, blocks)
}

// mayRepair is mayStart for a step of a repair, which is repeated soon after its first failure.
func (v view) mayRepair(kind model.OperationKind, i model.Instance) bool {
	failures := 0
	for _, op := range v.operations {
		if op.Kind != kind || op.Target != i.Name || op.Error == nil || v.now.Sub(op.Finished).Abs() > 2*repairRetry {
			continue
		}
		failures++
		if failures > 1 || op.Phase == model.OpCanceled {
			return v.mayStart(kind, i, repairRetry)
		}
	}
	return v.mayStart(kind, i, firstRepairRetry)
}

func (v view) repair() action {
	if slices.ContainsFunc(v.instances, isDisputed) { // the one that would be overwritten may be right
		return action{}
	}

	at := slices.IndexFunc(v.instances, func(i model.Instance) bool { return i.Incarnation == v.leadership.Primary })
	moving := func(op model.Operation) bool {
		return op.Active() && op.Wait == nil && (op.Kind == model.OpReinit || op.Kind == model.OpSwitchover)
	}
	if at < 0 || v.leadership.Phase != model.Steady || v.leadership.Paused || slices.ContainsFunc(v.operations, moving) {
		return action{}
	}

	if primary := v.instances[at]; primary.Damaged() {
		return v.leave(primary)
	}
	if slices.ContainsFunc(v.instances, func(i model.Instance) bool { return !v.running[i.Incarnation] && !i.Damaged() }) {
		return action{} // a damaged standby is better than none
	}

	for _, damaged := range v.instances {
		if !damaged.Damaged() || damaged.Reinit || damaged.LastScrub().RepairObstacle() != "" ||
			!v.mayRepair(model.OpReinit, damaged) {
			continue
		}
		for _, i := range v.instances {
			tags := v.cluster.Spec.Tags[i.Name]
			isSource := !i.Damaged() && (tags.Delay == 0 || tags.CloneFrom)
			if isSource && i.LastScrub().Index < damaged.LastScrub().Index {
				return v.verify(i)
			}
		}
		return action{kind: model.OpReinit, instance: damaged}
	}
	return action{}
}

// leave returns the next step of a switchover from a damaged primary.
func (v view) leave(primary model.Instance) (next action) {
	for _, i := range v.instances {
		switch tags := v.cluster.Spec.Tags[i.Name]; {
		case i.Damaged() || tags.NoFailover || tags.Delay > 0:
		case i.LastScrub().Index < primary.LastScrub().Index:
			if next.kind == "" {
				next = v.verify(i)
			}
		case v.mayRepair(model.OpSwitchover, i):
			return action{kind: model.OpSwitchover, instance: i}
		}
	}
	return next
}

// verify starts a scrub of i at full speed, unless one is running. That replaces a slow one.
func (v view) verify(i model.Instance) action {
	v.operations = slices.DeleteFunc(slices.Clone(v.operations), isSlow)
	if !v.mayRepair(model.OpScrub, i) {
		return action{}
	}
	return action{kind: model.OpScrub, instance: i}
}

func isDisputed(i model.Instance) bool { return i.LastScrub().Dispute != "" }

func isSlow(op model.Operation) bool { return op.Kind == model.OpScrub && op.Mode == model.ModeSlow }

// Scheduler starts the scrubs that are due, and the steps of repairs.
type Scheduler struct {
	Store         server.Store
	LiveStatus    func(cluster string) []api.LiveStatus
	ChangePrimary func(context.Context, node.LeaderChange) error
}

// Controller returns the leader controller.
func (s Scheduler) Controller() service.Controller {
	return service.Controller{
		Name: "scrub-schedule", Reconcile: s.reconcile, Pause: repairPollInterval,
		Topics: []raftstore.Topic{raftstore.OperationsTopic, raftstore.SettingsTopic},
	}
}

func (s Scheduler) reconcile(ctx context.Context, _ service.Key) (again time.Duration, failed error) {
	state := s.Store.State()
	v := view{interval: time.Duration(interval.Get(state.SettingValue)), busyHosts: map[string]bool{}, now: time.Now()}
	again = time.Minute
	if v.interval > 0 {
		again = min(again, max(v.interval/4, repairPollInterval))
	}

	for _, op := range state.ActiveOperations() {
		if i, exists := state.Instance(op.Target); exists && op.Kind == model.OpScrub {
			v.busyHosts[i.Host] = true
		}
	}

	for c := range state.Clusters() {
		v.cluster = &c
		v.instances = slices.Collect(state.Instances(c.Name))
		v.operations = state.Operations(c.Name)
		v.leadership, _ = state.Leadership(c.Name)
		v.running = map[model.Incarnation]bool{}
		for _, i := range v.instances {
			v.running[i.Incarnation] = true
			if i.Damaged() {
				again = repairPollInterval
			}
		}
		if v.decide().kind == "" { // the usual case, which needs no heartbeats
			continue
		}

		clear(v.running)
		for _, l := range s.LiveStatus(c.Name) {
			v.running[l.Incarnation] = l.Current().State == api.StateRunning
		}
		if a := v.decide(); a.kind != "" {
			v.busyHosts[a.instance.Host] = true
			failed = errors.Join(failed, s.start(ctx, a))
		}
	}
	return again, failed
}

func (s Scheduler) start(ctx context.Context, a action) error {
	i := a.instance
	switch a.kind {
	case model.OpScrub:
		_, err := start(ctx, s.Store, i, a.mode)
		return err
	case model.OpReinit:
		i.Reinit = true
		_, err := server.Commit(ctx, s.Store, raftstore.SetInstances{Cluster: i.Cluster, Put: []model.Instance{i}},
			raftstore.Eventf(i.Cluster, model.SeverityWarning, "repair.started",
				"repairing %s from an intact instance; its damaged files are kept", i.Name))
		return err
	}

	op, err := operations.Start(ctx, s.Store, model.Operation{
		Cluster: i.Cluster, Kind: model.OpSwitchover, Mode: model.ModeRepair, Target: i.Name, Step: "preparing the primary",
	})
	if err != nil {
		return err
	}
	err = s.ChangePrimary(ctx, node.LeaderChange{
		Cluster: i.Cluster, To: i.Name, Reason: "the primary is damaged: switching over",
	})
	if err != nil {
		return errors.Join(err, operations.Update(ctx, s.Store, op.Fail(err)))
	}
	return nil
}

// start returns the active scrub of an instance, or starts one. One at full speed replaces a slow one.
func start(
	ctx context.Context, store server.Store, i model.Instance, mode model.OperationMode,
) (model.Operation, error) {
	var commands []raftstore.Command
	if op := activeOn(store.State().Operations(i.Cluster), i.Name); isSlow(op) {
		commands = append(commands, raftstore.CancelOperation{ID: op.ID, Reason: "a faster scrub took precedence"})
	} else if op.ID != 0 {
		return op, nil
	}
	return operations.Start(ctx, store, model.Operation{
		Cluster: i.Cluster, Kind: model.OpScrub, Mode: mode, Target: i.Name, Instance: i.Name,
	}, commands...)
}

// activeOn returns the active scrub of an instance, or the zero value.
func activeOn(all []model.Operation, instance string) model.Operation {
	for _, op := range all {
		if op.Kind == model.OpScrub && op.Target == instance && op.Active() {
			return op
		}
	}
	return model.Operation{}
}

// Track is [operations.Kind.Track]. It ends a scrub whose host cannot.
func Track(v operations.View) model.Operation {
	const abandonAfter = 30 * time.Second
	for _, i := range v.Instances {
		silent := slices.ContainsFunc(v.Live, func(l api.LiveStatus) bool {
			return l.Instance == i.Name && l.AgeMs > abandonAfter.Milliseconds()
		})
		if i.Name == v.Operation.Target && !silent {
			return v.Operation
		}
	}
	return v.Operation.Fail(model.Errorf(model.CodeUnavailable, "%s is unreachable or removed", v.Operation.Target))
}
