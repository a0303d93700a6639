package node

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// runLeaseGrants renews the leases of primaries while this server is the Raft leader. A heartbeat is granted
// only after a quorum check that began after its arrival, so a deposed or paused Raft leader grants nothing.
func (n *Node) runLeaseGrants(ctx context.Context) {
	for sleep(ctx, n.untilNext(ha.HeartbeatInterval), nil) {
		if n.Quorum.IsLeader() {
			n.grantRound(ctx)
		}
	}
}

func (n *Node) grantRound(ctx context.Context) {
	state := n.Store.State()
	renewals := n.Observer.renewals(state)
	if len(renewals) == 0 {
		return
	}

	timeoutCtx, cancel := context.WithTimeout(ctx, time.Second)
	err := n.Quorum.Verify(timeoutCtx)
	cancel()
	if err == nil {
		n.Observer.recordGrants(renewals, n.Store.State())
	}
}

// renewals returns, by host, the candidate grants for steady primaries that use a lease and have reported
// recently.
func (o *Observer) renewals(state State) map[string]grant {
	renewals := map[string]grant{}
	for _, name := range o.leaseClusters(state) {
		l, hasLeadership := state.Leadership(name)
		if !hasLeadership || !l.UsesLease() || l.Phase != model.Steady {
			continue
		}
		for i := range state.Instances(name) {
			if i.Incarnation == l.Primary {
				o.addRenewal(renewals, i, l.Epoch)
			}
		}
	}
	return renewals
}

// leaseClusters returns the names of the clusters that use leases. The result is cached by state index to
// avoid scanning thousands of clusters on every tick.
func (o *Observer) leaseClusters(state State) []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if index := state.Index(); o.leasedIndex == 0 || o.leasedIndex != index {
		o.leasedIndex = index
		o.leased = nil
		for cluster := range state.Clusters() {
			if l, hasLeadership := state.Leadership(cluster.Name); hasLeadership && l.UsesLease() {
				o.leased = append(o.leased, cluster.Name)
			}
		}
	}
	return o.leased
}

func (o *Observer) addRenewal(renewals map[string]grant, i model.Instance, epoch model.Epoch) {
	o.mu.Lock()
	defer o.mu.Unlock()
	h := o.tracker.Hosts()[i.Host]
	report, age := o.tracker.Report(i.Host, i.Name, 0)
	if h == nil || age > ha.ContactTimeout || report.Incarnation != i.Incarnation || report.Epoch != epoch {
		return
	}

	g := renewals[i.Host]
	if g.leases == nil {
		g = grant{number: h.Sequence, leases: map[string]model.Epoch{}}
	}
	g.leases[i.Cluster] = epoch
	renewals[i.Host] = g
}

// recordGrants queues renewals for the next heartbeat replies, except for clusters that are no longer steady
// in that epoch. The controller measures the lease from this moment.
func (o *Observer) recordGrants(renewals map[string]grant, state State) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for host, g := range renewals {
		for cluster, epoch := range g.leases {
			l, _ := state.Leadership(cluster)
			if l.Epoch != epoch || l.Phase != model.Steady {
				delete(g.leases, cluster)
				continue
			}
			o.grantedAt[cluster] = o.tracker.Now()
		}
		o.grants[host] = g
	}
}

// leaseAge returns the observer time elapsed since the cluster's last grant or since the given time,
// whichever is later.
func (o *Observer) leaseAge(cluster string, since time.Duration) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tracker.Now() - max(o.grantedAt[cluster], since)
}
