package node

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// pendingRequest is an operator's wish that waits for the controller.
type pendingRequest struct {
	request   ha.Request
	result    chan error
	scheduled bool // nobody waits for the answer: a refusal is an event
}

// Wish is a Request as it travels between daemons: instances by name.
type Wish struct {
	Cluster  string `json:"cluster"`
	To       string `json:"to,omitempty"`
	Failover bool   `json:"failover,omitempty"`
	Lossy    bool   `json:"lossy,omitempty"`
	OldDead  bool   `json:"oldDead,omitempty"`
}

const requestTimeout = 15 * time.Second

// Ask hands an operator's wish to the controller and waits until it was taken up or refused. It works
// on the Raft leader only; elsewhere it fails with model.CodeUnavailable.
func (n *Node) Ask(ctx context.Context, w Wish) error {
	if err := n.requireRaftLeader(); err != nil {
		return err
	}
	state := n.Store.State()
	r := &pendingRequest{request: ha.Request{Failover: w.Failover, Lossy: w.Lossy, OldDead: w.OldDead}, result: make(chan error, 1)}
	l, hasLeadership := state.Leadership(w.Cluster)
	if !hasLeadership {
		return model.Errorf(model.CodeNotFound, "there is no cluster %q with a leadership", w.Cluster)
	}
	for i := range state.Instances(w.Cluster) {
		if i.Name == w.To {
			r.request.To = i.Incarnation
		}
	}
	if w.To != "" && r.request.To == "" {
		return model.Errorf(model.CodeNotFound, "cluster %s has no instance %q", w.Cluster, w.To).At("to")
	}
	if !w.Failover {
		if err := n.checkpoint(ctx, l, slices.Collect(state.Instances(w.Cluster))); err != nil {
			return err
		}
	}
	return n.submit(ctx, w.Cluster, r)
}

// requireRaftLeader refuses what only the Raft leader may answer. It comes before any look at the state: that of a server
// that has just started is an old one, or empty, and others may still take it for the leader that it was.
func (n *Node) requireRaftLeader() error {
	if n.Quorum == nil || !n.Quorum.IsLeader() {
		return model.Errorf(model.CodeUnavailable, "this daemon does not lead the Raft group")
	}
	return nil
}

// checkpoint makes the leader's stop for a switchover short. That takes its time: model.CodeConflict when another order, or a
// failure, has moved the leader meanwhile. To move it once more is not what was asked for.
func (n *Node) checkpoint(ctx context.Context, l model.Leadership, instances []model.Instance) error {
	for _, i := range instances {
		host, known := n.Store.State().Host(i.Host)
		if i.Incarnation != l.Primary || !known {
			continue
		}
		timeoutCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		if err := n.Peers.Call(timeoutCtx, host.API, "checkpoint", i.Name, nil); err != nil {
			n.Log.Info("the leader did not make a checkpoint before the switchover", "error", err)
		}
		cancel()
	}
	if now, _ := n.Store.State().Leadership(l.Cluster); now.Epoch != l.Epoch {
		return model.Errorf(model.CodeConflict, "another leader was chosen meanwhile").WithHint("see pgctl history %s", l.Cluster)
	}
	return nil
}

// submit hands a request to the controller and waits until it was taken up or refused.
func (n *Node) submit(ctx context.Context, cluster string, r *pendingRequest) error {
	if err := n.requireRaftLeader(); err != nil {
		return err
	}
	if !n.enqueue(cluster, r) {
		return model.Errorf(model.CodeConflict, "another order about %s is being taken up", cluster).WithHint("try again")
	}
	notify(n.wakeController)
	return n.await(ctx, cluster, r)
}

// enqueue puts a request where the controller finds it; false when another one about that cluster is there.
func (n *Node) enqueue(cluster string, r *pendingRequest) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.requests[cluster] != nil {
		return false
	}
	n.requests[cluster] = r
	return true
}

func (n *Node) await(ctx context.Context, cluster string, r *pendingRequest) error {
	timer := time.NewTimer(requestTimeout)
	defer timer.Stop()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.requests[cluster] == r {
			delete(n.requests, cluster)
		}
	}()
	select {
	case err := <-r.result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return model.Errorf(model.CodeUnavailable, "the change of leadership could not be started within %s", requestTimeout).
			WithHint("pgctl status %s says what is in the way", cluster)
	}
}

func (n *Node) serveLeaderChange(ctx context.Context, _ string, body json.RawMessage) (any, error) {
	var w Wish
	if err := json.Unmarshal(body, &w); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "unreadable request: %v", err)
	}
	return struct{}{}, n.Ask(ctx, w)
}

func (n *Node) requestOf(cluster string) *ha.Request {
	n.mu.Lock()
	defer n.mu.Unlock()
	if r := n.requests[cluster]; r != nil {
		req := r.request
		return &req
	}
	return nil
}

// clustersWithRequests are the clusters that an operator asked something of.
func (n *Node) clustersWithRequests() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Collect(maps.Keys(n.requests))
}

// completeRequest tells whoever asked what became of it.
func (n *Node) completeRequest(cluster string, d ha.Decision) {
	if d.Answer == nil && !d.Done {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	r := n.requests[cluster]
	if r == nil {
		return
	}
	delete(n.requests, cluster)
	if d.Answer != nil && r.scheduled {
		n.Log.Warn("what was scheduled is refused", "cluster", cluster, "error", d.Answer)
		n.rejections[cluster] = d.Answer
	}
	if d.Answer != nil {
		r.result <- d.Answer
		return
	}
	r.result <- nil
}

// failRequests ends the wait of whoever asked a daemon that decides no longer.
func (n *Node) failRequests() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for cluster, r := range n.requests {
		r.result <- model.Errorf(model.CodeUnavailable, "the Raft group has another leader now").WithHint("try again")
		delete(n.requests, cluster)
	}
}
