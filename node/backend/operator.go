package backend

import (
	"context"
	"encoding/json"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/raftstore"
)

// operator implements [server.Operator] by passing requests to the failover controller on the Raft leader.
type operator struct {
	store   *raftstore.Store
	node    *node.Node
	servers *membership.Client
}

func (o *operator) Switchover(ctx context.Context, cluster, to string) (uint64, error) {
	return o.changePrimary(ctx, node.LeaderChange{Cluster: cluster, To: to})
}

func (o *operator) Failover(ctx context.Context, cluster string, r api.PromotionRequest) (uint64, error) {
	return o.changePrimary(ctx, node.LeaderChange{
		Cluster: cluster, To: r.To, Failover: true,
		AllowDataLoss: r.AllowDataLoss, OldPrimaryIsDead: r.OldPrimaryIsDead,
	})
}

func (o *operator) changePrimary(ctx context.Context, change node.LeaderChange) (uint64, error) {
	if err := auditRequest(ctx, o.store); err != nil {
		return 0, err
	}
	index := o.store.State().Index()
	if o.store.IsLeader() {
		return index, o.node.RequestLeaderChange(ctx, change)
	}
	return index, o.servers.CallLeader(ctx, "request", change, nil)
}

func (o *operator) RequestMaintenance(ctx context.Context, cluster string, r api.MaintenanceRequest) (uint64, error) {
	request := node.MaintenanceRequest{
		Cluster: cluster, Action: string(r.Action), Instance: r.Instance, Rolling: r.Rolling, Pending: r.Pending,
		Now: r.Now, Upgrade: r.Upgrade, Work: r.Work,
	}
	if r.At != nil {
		request.At = *r.At
	}
	err := auditRequest(ctx, o.store)
	if err != nil {
		return 0, err
	}
	if o.store.IsLeader() {
		err = o.node.RequestMaintenance(ctx, request)
	} else {
		err = o.servers.CallLeader(ctx, "maintenance", request, nil)
	}
	if err == nil {
		// Catch up, so that a client waiting for completion does not mistake the earlier state for the result. The
		// request stands even if this fails.
		_ = o.store.Linearize(ctx)
	}
	return o.store.State().Index(), err
}

func (o *operator) Reconcile(ctx context.Context, cluster string) error {
	return o.node.ReconcilePrimary(ctx, cluster)
}

func (o *operator) View(ctx context.Context, cluster string) (json.RawMessage, error) {
	var view json.RawMessage
	err := o.servers.CallLeader(ctx, "view", cluster, &view)
	return view, err
}

// Replay runs the failover decision and its safety check on the output of "pgctl debug view", and returns both
// results as JSON. It needs no daemon.
func Replay(view []byte) ([]byte, error) {
	var record node.DecisionRecord
	if err := json.Unmarshal(view, &record); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "input is not the output of pgctl debug view: %v", err)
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
