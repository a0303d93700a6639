package capacity

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/placer"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// NewMove returns the operation that replaces old, which is a repair if that is lost or damaged.
func NewMove(old model.Instance) model.Operation {
	op := model.Operation{Cluster: old.Cluster, Kind: model.OpMove, Target: old.Name}
	if old.Lost || old.Damaged() {
		op.Mode = model.ModeRepair
	}
	return op
}

// StartMove adds the new instance, marks the old one and records e about it, in a single commit. The controller on any
// Raft leader can complete the move from that. It fails like [operations.Start], and with CodeConflict if old has
// changed since it was read.
func StartMove(
	ctx context.Context, store fsm.Store, old, added model.Instance, e model.Event,
) (model.Operation, error) {
	old.MoveTo = added.Host
	e.Cluster = old.Cluster
	e.Instance = old.Name
	e.Host = old.Host
	op := NewMove(old)
	op.Instance = added.Name
	return operations.Start(ctx, store, op,
		fsm.SetInstances{Cluster: old.Cluster, Put: []model.Instance{old, added}},
		fsm.RecordEvents{Events: []model.Event{e}})
}

func (d Deps) startMove(w http.ResponseWriter, r *http.Request, request api.MoveRequest) error {
	server.SetAuditDetail(r.Context(), request)
	server.SetAudited(r.Context(), !request.DryRun)
	view, err := server.CurrentView(r.Context(), true)
	if err != nil {
		return err
	}
	state := view.State
	if out, holds := moveHolds(state, r.PathValue("name"), request); holds {
		server.SetUnchanged(r.Context())
		out.Meta = view.Meta
		return server.WriteJSON(w, out.Meta, out)
	}

	old, ok := state.Instance(request.Instance)
	if !ok || old.Cluster != r.PathValue("name") {
		return model.Errorf(model.CodeNotFound, "cluster %.80s has no instance %.80q", r.PathValue("name"),
			request.Instance).At("instance")
	}
	if request.To == "" {
		return model.Invalid("to", "the host to move to is required")
	}

	c, _ := state.Cluster(old.Cluster)
	op := state.MoveOf(old)
	added, _ := state.Instance(op.Instance)
	joins := op.Active() && added.Host == request.To // the request is a repeated one
	if !joins {
		if err := state.Admit(NewMove(old)); err != nil {
			return err
		}
		if err := checkMovable(state, &c); err != nil {
			return err
		}
		a, err := placement.Move(placer.Request(state, d.HostStatus(), &c), old, request.To)
		if err != nil {
			return err
		}
		added = a.Instance(c.Name, node.NewIncarnation())
	}

	l, _ := state.Leadership(c.Name)
	out := api.InstanceMove{
		Meta:        api.Meta{Index: state.Index()},
		Changed:     !joins,
		Instance:    old.Name,
		From:        old.Host,
		To:          added.Host,
		Replacement: added.Name,
		Primary:     l.Primary == old.Incarnation,
		Warnings:    append(moveWarnings(state, &c, old, added), d.WarnOfNewHost(r.Context(), state, &c, old.Name)...),
	}
	if out.Primary {
		if !old.Damaged() {
			out.ToStandby = node.HasListedSuccessor(state, &c, old.Name, added.Host)
			out.Wait = state.Maintenance().SwitchoverWait(&c, time.Now())
		}
		if wal := api.WALAtRisk(&c, &l, []model.Instance{old}, d.LiveStatus(c.Name)); wal != "" {
			out.Warnings = append(out.Warnings, fmt.Sprintf("the archive lacks %s; host %s keeps the WAL of %s after the "+
				"move, and must stay until it has archived it", wal, old.Host, old.Name))
		}
	}

	if joins {
		out.Operation = op.ID
	} else if !request.DryRun {
		old.Lost = false
		op, err := StartMove(r.Context(), d.Store, old, added, model.Event{
			Severity: model.SeverityInfo, Kind: model.EventInstanceMoving,
			Message: fmt.Sprintf("%s is moving from %s to %s, where %s will replace it",
				old.Name, old.Host, added.Host, added.Name),
		})
		if err != nil {
			return err
		}
		out.Index = op.Index
		out.Operation = op.ID
	}
	return server.WriteJSON(w, out.Meta, out)
}

// moveHolds reports whether the instance, or the one that a move has replaced it with, is on the requested host and
// stays there. It also returns the response.
func moveHolds(state *fsm.State, cluster string, request api.MoveRequest) (api.InstanceMove, bool) {
	i, exists := state.Instance(request.Instance)
	if !exists {
		i, _ = state.Instance(state.MoveOf(model.Instance{Cluster: cluster, Name: request.Instance}).Instance)
	}
	stays := i.MoveTo == "" && i.Desired != model.DesiredRemoved
	out := api.InstanceMove{Instance: request.Instance, From: i.Host, To: i.Host, Replacement: i.Name}
	return out, i.Cluster == cluster && i.Host == request.To && stays
}

// TrackMove follows a move until the old instance, the operation's Target, is gone and its replacement runs.
func TrackMove(v operations.View) model.Operation {
	if op, halted := v.Halted(); halted {
		return op
	}

	op := v.Operation
	old, _ := v.State.Instance(op.Target)
	added, exists := v.State.Instance(op.Instance)
	switch live := v.Status(added); {
	case !exists || added.Desired == model.DesiredRemoved:
		return op.Fail(model.Errorf(model.CodeConflict, "its replacement %s was removed", op.Instance))
	case live.State != api.StateRunning:
		return v.Copying(added)
	case old.MoveTo == "":
		op = op.Succeed("%s on %s has replaced %s", added.Name, added.Host, op.Target)
		if w, failed := v.Cluster.FailedWAL(); failed {
			op.Result += "; the archive still lacks " + w.String()
		}
		return op
	case old.Desired == model.DesiredRemoved:
		return v.Run("removing %s", old.Name)
	case old.Incarnation != v.Leadership.Primary && v.Leadership.Phase.Stable():
		op = v.Run("removing %s", old.Name)
		if reason := old.HoldReason(v.Instances); reason != "" {
			return op.Await(model.WaitCluster, "keeps %s, because %s", old.Name, reason)
		}
		return op.Await(model.WaitCluster, "waits until %s can be removed without loss of redundancy", old.Name)
	case old.Damaged():
		return v.Run("switching over once %s has caught up and passed a scrub", added.Name)
	}

	op = v.Run("switching over once %s has caught up", added.Name)
	op.Wait = v.State.Maintenance().SwitchoverWait(&v.Cluster, v.Now)
	return op
}

// CancelMove refuses during an election, which the new instance may win. The store withdraws the move.
func CancelMove(state *fsm.State, op model.Operation) ([]fsm.Command, error) {
	if l, _ := state.Leadership(op.Cluster); !l.Phase.Stable() {
		return nil, model.Errorf(model.CodeConflict, "cluster %s is changing its primary", op.Cluster).WithHint("try again")
	}
	return nil, nil
}

// checkMovable returns an error unless c is running and its instances are not changing.
func checkMovable(state *fsm.State, c *model.Cluster) error {
	count := 0
	leaving := false
	for i := range state.Instances(c.Name) {
		count++
		leaving = leaving || i.Desired == model.DesiredRemoved || i.MoveTo != ""
	}

	reason := ""
	switch l, _ := state.Leadership(c.Name); {
	case c.Deleted != nil || c.Spec.Instances == 0:
		reason = "is stopped"
	case c.Spec.Standby.Enabled():
		reason = "is a standby cluster, whose instances cannot be moved on request"
	case l.Phase != model.Steady:
		reason = "has no primary to copy from"
	case leaving || count != c.Spec.Instances:
		reason = "is adding or removing an instance"
	default:
		return nil
	}
	return model.Errorf(model.CodeConflict, "cluster %s %s", c.Name, reason).WithHint("see pgctl status %s", c.Name)
}

func moveWarnings(state *fsm.State, c *model.Cluster, old, added model.Instance) (warnings []string) {
	if c.Spec.Tags[old.Name].Delay > 0 {
		warnings = append(warnings, fmt.Sprintf("%s starts from today's data, and takes %s to build up the delay of %s",
			added.Name, model.FormatDuration(c.Spec.Tags[old.Name].Delay), old.Name))
	}

	var others []string // data centers
	for i := range state.Instances(c.Name) {
		if h, _ := state.Host(i.Host); i.Name != old.Name && i.Name != added.Name {
			others = append(others, h.DataCenter)
		}
	}
	from, _ := state.Host(old.Host)
	to, _ := state.Host(added.Host)
	if slices.Contains(others, to.DataCenter) && !slices.Contains(others, from.DataCenter) {
		warnings = append(warnings, fmt.Sprintf("%s will have no instance in data center %s, and several in %s",
			c.Name, from.DataCenter, to.DataCenter))
	}
	return warnings
}
