package node

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// upstreamFetch is the state of an agent's source RPC to its upstream.
type upstreamFetch struct {
	result    chan *ha.Source // non-nil while a call is in flight; receives nil on failure
	notBefore time.Duration   // node clock time of the earliest next call
}

const (
	sourceTimeout      = 2 * time.Second
	sourceRetryDelay   = 20 * time.Millisecond
	sourceRefreshDelay = time.Second // added once the upstream has checkpointed on its current timeline

	sourceGracePeriod = sourceTimeout / 2 // how long an early request waits for the promotion to finish
)

// upstreamRequest asks an instance for the WAL history that a standby needs to follow it in Epoch.
type upstreamRequest struct {
	Instance string         `json:"instance"`
	Epoch    model.Epoch    `json:"epoch"`
	End      model.Position `json:"end"` // the caller's end of WAL; zero until it is stable
}

// fetchUpstream sets v.Source and, when needed, refreshes it in the background. The upstream is the primary of
// the current epoch or the standby to catch up from.
func (a *agent) fetchUpstream(v *ha.InstanceView, hosts map[string]model.Host) {
	needed, stale := a.upstreamCache.Lookup(v)
	if stale {
		a.fetch = upstreamFetch{}
		if followsCandidate(v) && v.Leadership.Switchover == nil { // it has just answered, and is busy with its promotion
			a.fetch.notBefore = a.node.Clock() + ha.HeartbeatInterval
		}
	}
	if next := v.EarlySource(); next != nil {
		a.useEarlyUpstream(next, v, hosts)
		return
	}

	switch {
	case !needed && !a.cascadeBypassed && !a.inconsistent, v.Self.Desired == model.DesiredStopped:
	case a.fetch.result != nil:
		select {
		case upstream := <-a.fetch.result:
			a.fetch = upstreamFetch{notBefore: a.node.Clock() + sourceRetryDelay}
			if upstream != nil && upstream.CheckpointTimeline == upstream.Timeline {
				a.fetch.notBefore += sourceRefreshDelay
			}
			a.upstreamCache.Store(v, upstream)
		default:
		}
	case a.node.Clock() >= a.fetch.notBefore:
		a.requestUpstream(v, hosts)
	}
}

// useEarlyUpstream points v at the target of a switchover. Before its promotion only its address is known.
func (a *agent) useEarlyUpstream(next *ha.Source, v *ha.InstanceView, hosts map[string]model.Host) {
	cluster, _ := a.node.Store.State().Cluster(a.self.Cluster)
	for _, m := range v.Members {
		if host, known := hosts[m.Host]; known && m.Incarnation == next.Incarnation {
			next.Address = host.Address
			next.Port = cluster.Status.Port
			v.Source = next
		}
	}
}

func (a *agent) requestUpstream(v *ha.InstanceView, hosts map[string]model.Host) {
	upstream, _ := ha.Upstream(&v.Leadership, v.Self.Incarnation)
	for _, m := range v.Members {
		host, known := hosts[m.Host]
		if m.Incarnation != upstream || !known {
			continue
		}

		result := make(chan *ha.Source, 1)
		a.fetch.result = result
		req := upstreamRequest{Instance: m.Name, Epoch: v.Leadership.Epoch, End: v.Postgres.Position}
		a.background.Go(func() {
			ctx, cancel := context.WithTimeout(a.ctx, a.node.Budget.Stretch(sourceTimeout))
			defer cancel()
			var upstream ha.Source
			if err := a.node.Peers.Call(ctx, host.API, "source", req, &upstream); err != nil {
				a.log.Debug("failed to fetch the upstream's WAL position", "upstream", m.Name, "error", err)
				result <- nil
				return
			}
			result <- &upstream
			notify(a.wake)
		})
	}
}

// awaitFollowable reports whether this instance can be followed as requested, now or within sourceGracePeriod.
func (a *agent) awaitFollowable(ctx context.Context, req upstreamRequest) bool {
	ctx, cancel := context.WithTimeout(ctx, sourceGracePeriod)
	defer cancel()

	for {
		a.mu.Lock()
		o := a.observed
		if a.published == nil {
			a.published = make(chan struct{})
		}
		published := a.published // also after each change of the cluster in the store
		a.mu.Unlock()

		l, _ := a.node.Store.State().Leadership(a.self.Cluster)
		if ha.Followable(l, a.self.Incarnation, req.Epoch, o, req.End) {
			return true
		}
		if l.Epoch > req.Epoch || !sleep(ctx, sourceGracePeriod, published) {
			return false
		}
	}
}

// describeUpstream returns this instance's timeline history and WAL range if it can be followed in the
// requested epoch.
func (a *agent) describeUpstream(ctx context.Context, req upstreamRequest) (ha.Source, error) {
	epoch := req.Epoch
	if !a.awaitFollowable(ctx, req) {
		return ha.Source{}, model.Errorf(model.CodeConflict, "%s is not ready to be followed in epoch %d", a.self.Name, epoch)
	}

	state := a.node.Store.State()
	cluster, _ := state.Cluster(a.self.Cluster)
	host, _ := state.Host(a.self.Host)

	// Observe again. The caller stopped receiving before it asked, so a fresh end of WAL covers everything it
	// received from here; the cached one might not.
	ctx, cancel := context.WithTimeout(ctx, a.node.Budget.Stretch(ha.CheckInterval))
	defer cancel()
	o := a.manager.Observe(ctx)
	l, _ := state.Leadership(a.self.Cluster)
	if !ha.Followable(l, a.self.Incarnation, epoch, o, req.End) {
		return ha.Source{}, model.Errorf(model.CodeUnavailable, "PostgreSQL instance %s is not responding", a.self.Name)
	}

	if l.Phase == model.Promoting && !o.Primary {
		o.OldestWAL = 0 // keep the caller off the archive, which may continue this timeline past the promotion
	}
	var streaming []model.Incarnation
	for _, s := range o.Senders {
		if s.Epoch == epoch && s.Streaming {
			streaming = append(streaming, s.Incarnation)
		}
	}

	return ha.Source{
		Streaming:          streaming,
		Incarnation:        a.self.Incarnation,
		Epoch:              epoch,
		SystemID:           o.Local.SystemID,
		Timeline:           o.Position.Timeline,
		History:            o.History,
		Origins:            o.Origins,
		End:                o.Position.LSN,
		OldestWAL:          o.OldestWAL,
		CheckpointTimeline: o.CheckpointTimeline,
		Address:            host.Address,
		Port:               cluster.Status.Port,
	}, nil
}
