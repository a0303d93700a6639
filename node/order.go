package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// Order is what an operator asks of a cluster besides a change of leadership, as it travels between daemons.
type Order struct {
	Cluster  string    `json:"cluster"`
	Do       string    `json:"do"`                 // pause, resume, reload, restart, reinit, switchover (with At), cancel
	Instance string    `json:"instance,omitempty"` // restart, reinit: which; switchover: who is to lead
	Rolling  bool      `json:"rolling,omitempty"`  // restart: a leader hands over first
	Pending  bool      `json:"pending,omitempty"`  // restart: only what has settings that wait for it
	At       time.Time `json:"at,omitzero"`        // restart, switchover: not before
}

// Order carries an order out, or sees to it that it will be. It works on the Raft leader only; elsewhere it
// fails with model.CodeUnavailable.
func (n *Node) Order(ctx context.Context, o Order) error {
	if err := n.requireRaftLeader(); err != nil {
		return err
	}
	state := n.Store.State()
	instances := slices.Collect(state.Instances(o.Cluster))
	switch {
	case o.Instance != "" && !slices.ContainsFunc(instances, func(i model.Instance) bool { return i.Name == o.Instance }):
		return model.Errorf(model.CodeNotFound, "cluster %s has no instance %q", o.Cluster, o.Instance).At("instance")
	case !o.At.IsZero() && !o.At.After(n.Wall()):
		return model.Errorf(model.CodeInvalid, "%s is over", o.At.UTC().Format(time.RFC3339)).At("at").WithHint("leave it out to have it done at once")
	}
	req := ha.Request{}
	switch paused := o.Do == "pause"; {
	case o.Do == "pause" || o.Do == "resume":
		req.Pause = &paused
	case o.Do == "cancel":
		req.Schedule = &model.ScheduledTask{}
		if l, _ := state.Leadership(o.Cluster); l.Scheduled == nil {
			if canceled, err := n.cancelRestarts(ctx, o.Cluster, instances); canceled || err != nil {
				return err
			}
		}
	case !o.At.IsZero() && (o.Do == "switchover" || o.Do == "restart"):
		req.Schedule = &model.ScheduledTask{Task: model.Task(o.Do), Rolling: o.Rolling, Pending: o.Pending, At: o.At.UTC().Truncate(time.Second)}
		for _, i := range instances {
			if i.Name == o.Instance {
				req.Schedule.To = i.Incarnation
			}
		}
	case o.Do == "restart":
		return n.requestRestart(ctx, o)
	case o.Do == "reinit":
		return n.requestReinit(ctx, o)
	case o.Do == "reload":
		return n.reload(ctx, state, instances)
	default:
		return model.Errorf(model.CodeInvalid, "there is no order %q", o.Do).At("action")
	}
	return n.submit(ctx, o.Cluster, &pendingRequest{request: req, result: make(chan error, 1)})
}

func (n *Node) serveMaintenance(ctx context.Context, _ string, body json.RawMessage) (any, error) {
	var o Order
	if err := json.Unmarshal(body, &o); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "unreadable order: %v", err)
	}
	return struct{}{}, n.Order(ctx, o)
}

// requestRestart notes which instances are to restart; the controller does it, one at a time.
func (n *Node) requestRestart(ctx context.Context, o Order) error {
	reports := n.Observer.Reports()
	kind := model.RestartInPlace
	if o.Rolling {
		kind = model.RestartRolling
	}
	var put []model.Instance
	for i := range n.Store.State().Instances(o.Cluster) {
		pending := len(reports[i.Name].Report.Pending) > 0
		if i.Desired == model.DesiredRunning && (o.Instance == "" || o.Instance == i.Name) && (pending || !o.Pending) {
			i.PendingRestart = kind
			put = append(put, i)
		}
	}
	if len(put) == 0 {
		return model.Errorf(model.CodeConflict, "nothing of %s waits for a restart", o.Cluster)
	}
	return n.Proposer.SetInstances(ctx, o.Cluster, put, nil, []model.Event{{
		Severity: model.SeverityInfo, Cluster: o.Cluster, Instance: o.Instance, Kind: "restart.ordered",
		Message: fmt.Sprintf("an operator ordered a restart of %d instances, %s", len(put), kind),
	}})
}

// cancelRestarts takes back ordered restarts that did not happen yet; true when there were any.
func (n *Node) cancelRestarts(ctx context.Context, cluster string, instances []model.Instance) (canceled bool, err error) {
	var put []model.Instance
	for _, i := range instances {
		if i.PendingRestart != "" {
			i.PendingRestart = ""
			put = append(put, i)
		}
	}
	if len(put) == 0 {
		return false, nil
	}
	return true, n.Proposer.SetInstances(ctx, cluster, put, nil, []model.Event{{
		Severity: model.SeverityInfo, Cluster: cluster, Kind: "restart.cancelled", Message: fmt.Sprintf("the restart of %d instances is cancelled", len(put)),
	}})
}

// requestReinit notes that an instance is to be copied anew. The rule lets go of it first, as of one that leaves.
func (n *Node) requestReinit(ctx context.Context, o Order) error {
	state := n.Store.State()
	l, _ := state.Leadership(o.Cluster)
	for i := range state.Instances(o.Cluster) {
		switch {
		case i.Name != o.Instance:
			continue
		case l.Primary == i.Incarnation || l.Phase != model.Steady:
			return model.Errorf(model.CodeConflict, "%s leads, or nobody does: its data is what the others are copied from", i.Name).
				WithHint("pgctl switchover %s first", o.Cluster)
		case i.Reinit:
			return model.Errorf(model.CodeConflict, "%s is about to be copied anew already", i.Name)
		}
		i.Reinit = true
		return n.Proposer.SetInstances(ctx, o.Cluster, []model.Instance{i}, nil, []model.Event{{
			Severity: model.SeverityWarning, Cluster: o.Cluster, Instance: i.Name, Host: i.Host, Kind: "reinit.ordered",
			Message: "an operator ordered that " + i.Name + " is copied anew",
		}})
	}
	return model.Errorf(model.CodeInvalid, "which instance is to be copied anew?").At("instance")
}

// reload has every running server of a cluster read its files again.
func (n *Node) reload(ctx context.Context, state State, instances []model.Instance) error {
	var failed []error
	for _, i := range instances {
		host, known := state.Host(i.Host)
		if !known || i.Desired != model.DesiredRunning {
			continue
		}
		timeoutCtx, cancel := context.WithTimeout(ctx, sourceTimeout)
		if err := n.Peers.Call(timeoutCtx, host.API, "reload", i.Name, nil); err != nil {
			failed = append(failed, model.Errorf(model.CodeUnavailable, "%s: %v", i.Name, err))
		}
		cancel()
	}
	return errors.Join(failed...)
}

// serveReload has one server of this host read its files again.
func (n *Node) serveReload(ctx context.Context, _ string, body json.RawMessage) (any, error) {
	return n.runAction(ctx, body, ha.Reload)
}

// isHealthyPrimary says whether a leader has what others could be copied from: until then nobody's data is put aside.
func isHealthyPrimary(primary ha.Report, age time.Duration) bool {
	return age <= ha.Fresh && primary.Primary && primary.State == ha.Running && primary.Failed == "" && primary.IncarnationLost == ""
}

// readyForReinit are lives that an operator wants to go, and that nobody counts on any more.
func readyForReinit(l model.Leadership, v ha.View, instances []model.Instance) (incarnations []model.Incarnation) {
	primary := findMember(v.Members, l.Primary)
	if l.Phase != model.Steady || primary == nil || !isHealthyPrimary(primary.Report, primary.Age) {
		return nil
	}
	for _, i := range instances {
		inRule := i.Incarnation == l.Primary || i.Incarnation == l.Rule.Primary || ha.Joint(ha.Binding(&l), l.EffectiveRule()).HasStandby(i.Incarnation)
		if i.Reinit && !inRule {
			incarnations = append(incarnations, i.Incarnation)
		}
	}
	return incarnations
}

// runScheduled submits what is scheduled when its time has come; true when there was something to do. It is taken
// off the schedule first: an order that comes twice is worse than one that has to be given again.
func (c *controller) runScheduled(ctx context.Context, name string, l model.Leadership, instances []model.Instance) bool {
	s := l.Scheduled
	if s == nil || c.node.Wall().Before(s.At) {
		return false
	}
	next := l
	next.Scheduled = nil
	c.propose(ctx, name, func(timeoutCtx context.Context) error {
		err := c.node.Proposer.SetLeadership(timeoutCtx, l, next, []model.Event{{
			Severity: model.SeverityInfo, Cluster: name, Epoch: l.Epoch, Kind: "schedule.due", Message: fmt.Sprintf("the scheduled %s begins", s.Task),
		}})
		if err != nil {
			return err
		}
		if s.Task == model.TaskRestart {
			err := c.node.requestRestart(timeoutCtx, Order{Cluster: name, Rolling: s.Rolling, Pending: s.Pending})
			if err != nil {
				c.node.Note(model.Event{Severity: model.SeverityWarning, Cluster: name, Kind: "schedule.refused", Message: "the scheduled restart does not happen: " + err.Error()})
			}
			return err
		}
		begin := func(reason error) {
			if reason == nil && !c.node.enqueue(name, &pendingRequest{request: ha.Request{To: s.To}, result: make(chan error, 1), scheduled: true}) {
				reason = model.Errorf(model.CodeConflict, "another order is being carried out")
			}
			if reason != nil {
				c.node.Note(model.Event{Severity: model.SeverityWarning, Cluster: name, Kind: "schedule.refused", Message: "the scheduled switchover does not happen: " + reason.Error()})
			}
		}
		if c.isFree(checkpointKey(name)) {
			c.afterCheckpoint(ctx, l, instances, begin)
		} else {
			begin(nil) // one is being made
		}
		return nil
	})
	return true
}
