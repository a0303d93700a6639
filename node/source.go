package node

import (
	"context"
	"encoding/json"
	"net"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// sourceFetch is one question to the leader's agent under way.
type sourceFetch struct {
	result    chan *ha.Source
	notBefore time.Duration // on the node's clock: not before
}

const (
	sourceTimeout      = 2 * time.Second
	sourceRetryDelay   = 20 * time.Millisecond
	sourceRefreshDelay = time.Second // while nothing comes from a leader that said everything

	sourceGracePeriod  = sourceTimeout / 2 // who asks early is answered at the end of the promotion
	sourcePollInterval = 2 * time.Millisecond
)

// sourceRequest asks for data that is to be followed in an epoch.
type sourceRequest struct {
	Instance string         `json:"instance"`
	Epoch    model.Epoch    `json:"epoch"`
	End      model.Position `json:"end"` // of the log of whoever asks; unknown while that is not settled
}

// fetchSource asks the leader of this epoch about its data when that is needed, or from whom to catch up.
func (a *agent) fetchSource(v *ha.InstanceView, hosts map[string]model.Host) {
	req, stale := a.source.Look(v)
	if stale {
		a.fetch = sourceFetch{}
	}
	if next := v.Ahead(); next != nil {
		a.useEarlySource(next, v, hosts)
		return
	}
	switch {
	case !req && !a.cascadeBypassed && !a.inconsistent:
	case a.fetch.result != nil:
		select {
		case source := <-a.fetch.result:
			a.fetch = sourceFetch{notBefore: a.node.Clock() + sourceRetryDelay}
			if source != nil && source.Checkpoint == source.Timeline {
				a.fetch.notBefore += sourceRefreshDelay
			}
			a.source.Take(v, source)
		default:
		}
	case a.node.Clock() >= a.fetch.notBefore:
		a.requestSource(v, hosts)
	}
}

// useEarlySource turns to the next leader of a switchover, which has nothing to say yet but where it is.
func (a *agent) useEarlySource(next *ha.Source, v *ha.InstanceView, hosts map[string]model.Host) {
	cluster, _ := a.node.Store.State().Cluster(a.self.Cluster)
	for _, m := range v.Members {
		if host, known := hosts[m.Host]; known && m.Incarnation == next.Incarnation {
			next.Address, next.Port = host.Address, cluster.Port
			v.Source = next
		}
	}
}

func (a *agent) requestSource(v *ha.InstanceView, hosts map[string]model.Host) {
	upstream, _ := ha.Upstream(&v.Leadership, v.Self.Incarnation)
	for _, m := range v.Members {
		host, known := hosts[m.Host]
		if m.Incarnation != upstream || !known {
			continue
		}
		answer := make(chan *ha.Source, 1)
		a.fetch.result = answer
		req := sourceRequest{Instance: m.Name, Epoch: v.Leadership.Epoch, End: v.Server.Position}
		a.background.Go(func() {
			ctx, cancel := context.WithTimeout(a.ctx, sourceTimeout)
			defer cancel()
			var source ha.Source
			if err := a.node.Peers.Call(ctx, host.API, "source", req, &source); err != nil {
				a.log.Debug("nobody says where its upstream's log is", "upstream", m.Name, "error", err)
				answer <- nil
				return
			}
			answer <- &source
			notify(a.wake)
		})
	}
}

// describeSource answers with what this instance holds, if its data can be followed in that epoch.
func (a *agent) describeSource(ctx context.Context, req sourceRequest) (ha.Source, error) {
	epoch := req.Epoch
	var o Observed
	for deadline := a.node.Clock() + sourceGracePeriod; ; {
		l, _ := a.node.Store.State().Leadership(a.self.Cluster)
		a.mu.Lock()
		o = a.observed
		a.mu.Unlock()
		if ha.Followable(l, a.self.Incarnation, epoch, o, req.End) {
			break
		}
		if l.Epoch > epoch || a.node.Clock() > deadline || !sleep(ctx, sourcePollInterval, nil) {
			return ha.Source{}, model.Errorf(model.CodeConflict, "%s is not ready to be followed in epoch %d", a.self.Name, epoch)
		}
	}
	state := a.node.Store.State()
	cluster, _ := state.Cluster(a.self.Cluster)
	host, _ := state.Host(a.self.Host)
	// The end is that of the last look, at most a moment old: whoever asks has stopped receiving before
	// it asked, and what it received was flushed here earlier. So look again if it may be older.
	ctx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	o = a.manager.Observe(ctx)
	l, _ := state.Leadership(a.self.Cluster)
	if !ha.Followable(l, a.self.Incarnation, epoch, o, req.End) {
		return ha.Source{}, model.Errorf(model.CodeUnavailable, "%s does not answer", a.self.Name)
	}
	if l.Phase == model.Promoting && !o.Primary {
		o.Oldest = 0 // or an archive would be read, which goes on where the leader is about to leave this timeline
	}
	var streaming []model.Incarnation
	for _, s := range o.Senders {
		if s.Epoch == epoch && s.Streaming {
			streaming = append(streaming, s.Incarnation)
		}
	}
	return ha.Source{
		Streaming:   streaming,
		Incarnation: a.self.Incarnation, Epoch: epoch, SystemID: o.Local.SystemID, Timeline: o.Position.Timeline, History: o.History,
		End: o.Position.LSN, Oldest: o.Oldest, Checkpoint: o.Checkpoint, Address: host.Address, Port: cluster.Port,
	}, nil
}

// serveCheckpoint makes the leader's stop for a switchover short.
func (n *Node) serveCheckpoint(ctx context.Context, _ string, body json.RawMessage) (any, error) {
	return n.runAction(ctx, body, ha.Checkpoint)
}

// runAction carries a step out on an instance of this host that needs no decision.
func (n *Node) runAction(ctx context.Context, body json.RawMessage, action ha.Action) (any, error) {
	a, err := n.agentOf(body)
	if err != nil {
		return nil, err
	}
	return struct{}{}, a.manager.Do(ctx, Task{Step: ha.Step{Do: action}})
}

// agentOf finds the agent of the instance that a request names.
func (n *Node) agentOf(body json.RawMessage) (*agent, error) {
	var name string
	if err := json.Unmarshal(body, &name); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "unreadable request: %v", err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if a := n.agents[name]; a != nil {
		return a, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "no instance %s here", name)
}

// probePrimary looks at the leader as a member does, when a server asked for it.
func (a *agent) probePrimary(ctx context.Context) {
	state := a.node.Store.State()
	l, _ := state.Leadership(a.self.Cluster)
	cluster, _ := state.Cluster(a.self.Cluster)
	for m := range state.Instances(a.self.Cluster) {
		host, known := state.Host(m.Host)
		if m.Incarnation != l.Primary || m.Incarnation == a.self.Incarnation || !known {
			continue
		}
		timeoutCtx, cancel := context.WithTimeout(ctx, observeTimeout)
		p := a.manager.ProbePrimary(timeoutCtx, host.Address, cluster.Port)
		cancel()
		p.Primary, p.Epoch = l.Primary, l.Epoch
		a.mu.Lock()
		a.probe, a.probedAt = &p, a.node.Clock()
		a.mu.Unlock()
		a.log.Info("probed the leader", "at", net.JoinHostPort(host.Address, strconv.Itoa(cluster.Port)),
			"progress", p.Progress, "answered", p.Answered, "refused", p.Refused)
		notify(a.node.wakeHeartbeat)
	}
}
