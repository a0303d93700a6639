package node

import (
	"context"
	"encoding/json"
	"time"

	"github.com/pgctl/pgctl/node/voters"
)

// voterChangeTimeout is how long one change of the servers may take: a new one gets the whole state before it votes.
const voterChangeTimeout = 2 * time.Minute

// Group is the set of servers. Only the Raft leader's can change it.
type Group interface {
	// Servers are the members, and the operator's wishes; the hosts are left out.
	Servers() (voters.View, error)
	// Change carries one change out, and records it as an event.
	Change(ctx context.Context, c voters.Change) error
}

// reconcileVoters looks who was heard, every presenceInterval. The Raft leader has the next change of the servers made.
func (n *Node) reconcileVoters(ctx context.Context, leads bool) {
	now := n.Clock()
	if n.Group == nil || !n.presence.due(now) {
		return
	}
	view, err := n.Group.Servers()
	if err != nil {
		n.Log.Info("the servers are not known now", "error", err)
		return
	}
	state := n.Store.State()
	n.presence.update(now, state, view.Members, n.Observer.sequences())
	if leads {
		n.startVoterChange(ctx, voters.Next(n.presence.addHosts(view, state)))
	}
}

// startVoterChange has a change of the servers made, beside the control loop: who ceases to lead in its middle need not wait for it.
func (n *Node) startVoterChange(ctx context.Context, next voters.Change) {
	if !n.changingVoters.CompareAndSwap(false, true) {
		return // one at a time
	}
	n.setVoterChange(next)
	if next.Do == voters.Nothing {
		n.changingVoters.Store(false)
		return
	}
	n.voterChanges.Go(func() {
		defer n.changingVoters.Store(false)
		timeoutCtx, cancel := context.WithTimeout(ctx, voterChangeTimeout)
		defer cancel()
		if err := n.Group.Change(timeoutCtx, next); err != nil && ctx.Err() == nil {
			n.Log.Info("the servers were not changed; it is tried again", "do", next.Do, "host", next.Host, "error", err)
		}
	})
}

func (n *Node) setVoterChange(c voters.Change) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.voterChange = c
}

// serveVoterChange is what the Raft leader is doing about the servers, or waits for: a voters.Change.
func (n *Node) serveVoterChange(context.Context, string, json.RawMessage) (any, error) {
	if err := n.requireRaftLeader(); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.voterChange, nil
}

// sequences are the numbers of the last beats of all hosts that were heard.
func (o *Observer) sequences() map[string]uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	all := map[string]uint64{}
	for host, h := range o.tracker.Hosts() {
		all[host] = h.Number
	}
	return all
}
