package backend

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/dryrun"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// Controller passes requests to the failover controller; see [LeaderController]. Tests replace it. Changes return once
// they are accepted, without waiting for them to complete.
type Controller interface {
	ChangePrimary(ctx context.Context, change node.LeaderChange) error
	// PlanPrimary is the dry run of ChangePrimary. It returns the instance that would take over, if that is known.
	PlanPrimary(ctx context.Context, change node.LeaderChange) (string, error)
	RequestMaintenance(ctx context.Context, request node.MaintenanceRequest) error
	// UnloggedTables returns the tables whose rows a switchover would cost now. It works only on servers.
	UnloggedTables(ctx context.Context, cluster *model.Cluster) model.UnloggedTables
	// Reconcile has the primary revert changes made with SQL to what the spec declares, and waits for that.
	Reconcile(ctx context.Context, cluster string) error
	// View returns the input of the controller's latest decision.
	View(ctx context.Context, cluster string) (json.RawMessage, error)
}

// LeaderController reaches the failover controller on the Raft leader.
type LeaderController struct {
	Store   *raftstore.Store
	Node    *node.Node
	Servers *membership.Client
}

// ChangePrimary implements [Controller].
func (c LeaderController) ChangePrimary(ctx context.Context, change node.LeaderChange) error {
	return c.Servers.WithLeader(ctx, func(address string) error {
		if c.Store.IsLeader() {
			return c.Node.RequestLeaderChange(ctx, change)
		}
		return c.Servers.Peers.Call(ctx, address, "request", change, nil)
	})
}

// PlanPrimary implements [Controller].
func (c LeaderController) PlanPrimary(ctx context.Context, change node.LeaderChange) (to string, err error) {
	err = c.Servers.WithLeader(ctx, func(address string) error {
		return c.Servers.Peers.Call(ctx, address, "plan-request", change, &to)
	})
	return to, err
}

// RequestMaintenance implements [Controller].
func (c LeaderController) RequestMaintenance(ctx context.Context, request node.MaintenanceRequest) error {
	return c.Servers.WithLeader(ctx, func(address string) error {
		if c.Store.IsLeader() {
			return c.Node.RequestMaintenance(ctx, request)
		}
		return c.Servers.Peers.Call(ctx, address, "maintenance", request, nil)
	})
}

// Reconcile implements [Controller].
func (c LeaderController) Reconcile(ctx context.Context, cluster string) error {
	return c.Node.ReconcilePrimary(ctx, cluster)
}

// View implements [Controller].
func (c LeaderController) View(ctx context.Context, cluster string) (view json.RawMessage, err error) {
	err = c.Servers.WithLeader(ctx, func(address string) error {
		return c.Servers.Peers.Call(ctx, address, "view", cluster, &view)
	})
	return view, err
}

func (h *handlers) switchover(w http.ResponseWriter, r *http.Request) error {
	state, c, request, err := readPromotion(r)
	if err != nil {
		return err
	}
	if request.AllowDataLoss || request.OldPrimaryIsDead {
		return model.Errorf(model.CodeInvalid, "allowDataLoss and oldPrimaryIsDead do not apply to a switchover").
			At("allowDataLoss").WithHint("use failover")
	}
	if out, holds := h.promotionHolds(state, c.Name, request.To); holds {
		return server.WriteResult(w, r, state.Index(), out)
	}
	op := state.LastOperation(c.Name, model.OpSwitchover)
	if op.Phase == model.OpRunning && request.To != "" && op.Target == request.To {
		message := "the switchover of " + c.Name + " to " + request.To + " is already in progress"
		return server.WriteResult(w, r, state.Index(), api.ChangeResult{Message: message, Operation: op.ID})
	}
	if wait := state.Maintenance().WindowWait(c, time.Now()); wait != nil && !request.Now {
		return wait.Err(c.Name).WithHint("use --now, or schedule it with --at %s", wait.Until.Format(time.RFC3339))
	}

	if err := server.AuditRequest(r.Context(), h.Store); err != nil { // the controller may still refuse it
		return err
	}
	op, err = operations.Start(r.Context(), h.Store, model.Operation{
		Cluster: c.Name,
		Kind:    model.OpSwitchover,
		Target:  request.To,
		Step:    "preparing the primary",
	})
	if err != nil {
		return err
	}

	leadership, _ := h.Store.State().Leadership(c.Name)
	change := node.LeaderChange{
		Cluster:              c.Name,
		Epoch:                leadership.Epoch,
		To:                   request.To,
		AllowSlotLoss:        request.AllowSlotLoss,
		AllowCollationChange: request.AllowCollationChange,
		KeepUnlogged:         request.KeepUnlogged,
	}
	if primary, _ := state.Primary(c.Name); request.Reboot {
		change.Reason = "switchover for the reboot of host " + primary.Host
	}
	if dryrun.Is(r.Context()) {
		return h.planPromotion(w, r, state, change)
	}
	if err := h.Controller.ChangePrimary(r.Context(), change); err != nil && !h.hasBegun(op.ID) {
		// This fails if the switchover has begun after all. If it fails otherwise, the operation times out.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), 2*time.Second)
		defer cancel()
		_ = operations.Update(ctx, h.Store, op.Fail(err))
		return err
	}
	return writeStarted(w, r, op.Index, "switchover of "+c.Name+" requested", op.ID)
}

// hasBegun reports whether a switchover has begun. A Raft leader may commit that and be lost before it can answer.
func (h *handlers) hasBegun(switchover model.OperationID) bool {
	op, _ := h.Store.State().Operation(switchover)
	return op.Instance != "" // the store names the former primary at that moment
}

// writeStarted is server.WriteResult for a change that an operation carries out.
func writeStarted(w http.ResponseWriter, r *http.Request, index uint64, message string, id model.OperationID) error {
	return server.WriteResult(w, r, index, api.ChangeResult{Changed: true, Message: message, Operation: id})
}

// promotionHolds reports whether the instance to is a primary that accepts connections, and returns the response.
func (h *handlers) promotionHolds(state *fsm.State, cluster, to string) (api.ChangeResult, bool) {
	if primary, _ := state.Primary(cluster); to == "" || primary.Name != to {
		return api.ChangeResult{}, false
	}

	detail := api.ClusterDetail{
		Leadership: leadershipOf(state, cluster),
		Instances:  instanceDetails(state, cluster, h.Live.Instances(cluster)),
	}
	role := "primary"
	if detail.Leadership.Phase == model.Following {
		role = "standby leader"
	}
	return api.ChangeResult{Message: to + " is already the " + role}, detail.OpenPrimary() == to
}

// planPromotion answers the dry run of a switchover or failover.
func (h *handlers) planPromotion(
	w http.ResponseWriter, r *http.Request, state *fsm.State, change node.LeaderChange,
) error {
	name, err := h.Controller.PlanPrimary(r.Context(), change)
	if err != nil {
		return err
	}

	line := "the standby is chosen when the switchover begins"
	if to, chosen := state.Instance(name); chosen {
		from, _ := state.Primary(change.Cluster)
		line = fmt.Sprintf("%s on %s takes over from %s", to.Name, to.Host, cmp.Or(from.Name, "the last primary"))
	}

	out := api.ChangeResult{Changed: true, Plan: []string{line}, Successor: name}
	if c, _ := state.Cluster(change.Cluster); !change.Failover {
		out.Unlogged = h.Controller.UnloggedTables(r.Context(), &c)
	}
	if out.Unlogged.AtRisk() && change.KeepUnlogged {
		return out.Unlogged.Refusal(change.Cluster)
	}
	if out.Unlogged.AtRisk() {
		out.Plan = append(out.Plan, out.Unlogged.Warning())
	}
	return server.WriteResult(w, r, state.Index(), out)
}

func (h *handlers) failover(w http.ResponseWriter, r *http.Request) error {
	state, c, request, err := readPromotion(r)
	if err != nil {
		return err
	}
	if request.To == "" {
		return model.Errorf(model.CodeInvalid, "a failover requires the instance to promote").At("to")
	}
	if out, holds := h.promotionHolds(state, c.Name, request.To); holds {
		return server.WriteResult(w, r, state.Index(), out)
	}

	if err := server.AuditRequest(r.Context(), h.Store); err != nil {
		return err
	}
	index := h.Store.State().Index() // from before the change
	change := node.LeaderChange{
		Cluster:          c.Name,
		To:               request.To,
		Failover:         true,
		AllowDataLoss:    request.AllowDataLoss,
		OldPrimaryIsDead: request.OldPrimaryIsDead,
	}
	if dryrun.Is(r.Context()) {
		return h.planPromotion(w, r, state, change)
	}
	if err := h.Controller.ChangePrimary(r.Context(), change); err != nil {
		return err
	}
	return server.WriteChanged(w, index, "failover of "+c.Name+" to "+request.To+" requested")
}

// readPromotion returns the cluster and the body of a switchover or failover request. It checks that the target
// instance exists.
func readPromotion(r *http.Request) (_ *fsm.State, _ *model.Cluster, request api.PromotionRequest, _ error) {
	if err := server.ReadJSON(r, &request); err != nil {
		return nil, nil, request, err
	}
	server.SetAuditDetail(r.Context(), request)

	view, c, err := server.LatestCluster(r)
	if err != nil {
		return nil, nil, request, err
	}
	server.SetAuditOperation(r.Context(), path.Base(r.URL.Path))
	return view.State, c, request, checkInstance(view.State, c.Name, request.To, "to")
}

// checkInstance returns an error about field unless name is empty or an instance of the cluster.
func checkInstance(state *fsm.State, cluster, name, field string) error {
	var all []string
	for i := range state.Instances(cluster) {
		all = append(all, i.Name)
	}
	if name == "" || slices.Contains(all, name) {
		return nil
	}
	return model.Errorf(model.CodeNotFound, "cluster %s has no instance %q", cluster, name).At(field).Suggest(name, all)
}

// view sends the input of the failover controller's latest decision, for debugging.
func (h *handlers) view(w http.ResponseWriter, r *http.Request) error {
	view, c, err := server.ReadCluster(r)
	if err != nil {
		return err
	}
	if err := server.RequireQuorum(r.Context()); err != nil {
		return err
	}

	record, err := h.Controller.View(r.Context(), c.Name)
	if err != nil {
		return err
	}
	return server.WriteJSON(w, view.Meta, record)
}

// Replay runs the failover decision and its safety check on the output of "pgctl system debug view", and returns both
// results as JSON. It needs no daemon. It fails with model.CodeInvalid if view cannot be decoded; a failed safety check
// is part of the result.
func Replay(view []byte) ([]byte, error) {
	var record node.DecisionRecord
	if err := json.Unmarshal(view, &record); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "input is not the output of pgctl system debug view: %w", err)
	}

	result := struct {
		Decision ha.Decision `json:"decision"`
		Check    string      `json:"check"`
	}{ha.Decide(record.View), "holds"}
	if err := ha.Check(record.View, result.Decision); err != nil {
		result.Check = err.Error()
	}
	return json.MarshalIndent(result, "", "  ")
}
