package node

import (
	"context"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/voters"
)

// voterChangeTimeout bounds one membership change. A new server must receive the whole state before it can
// vote.
const voterChangeTimeout = 2 * time.Minute

// Membership reads and changes the set of Raft servers.
type Membership interface {
	// Servers returns the current members and settings. It leaves View.Hosts empty.
	Servers() (voters.View, error)
	// Change applies c and records an event. It succeeds only on the Raft leader.
	Change(ctx context.Context, c voters.Change) error
}

// reconcileVoters samples host presence every presenceInterval and, on the Raft leader, starts the next
// membership change.
func (n *Node) reconcileVoters(ctx context.Context, leads bool) {
	now := n.Clock()
	if n.Membership == nil || !n.presence.due(now) {
		return
	}

	view, err := n.Membership.Servers()
	if err != nil {
		n.Log.Info("failed to read Raft membership", "error", err)
		return
	}
	state := n.Store.State()
	n.presence.update(now, state, view.Members, n.Observer.sequences())

	if leads {
		view = n.presence.addHosts(view, state)
		n.mu.Lock()
		view = n.joinBackoff.apply(view, now)
		n.mu.Unlock()
		n.startVoterChange(ctx, voters.Next(view))
	}
}

// startVoterChange applies next in the background, so that the control loop need not wait for it even when
// Raft leadership is lost.
func (n *Node) startVoterChange(ctx context.Context, next voters.Change) {
	if !n.changingVoters.CompareAndSwap(false, true) {
		return // one at a time
	}

	n.setVoterChange(next)
	if next.Action == voters.Nothing {
		n.changingVoters.Store(false)
		return
	}

	n.background.Go(func() {
		defer n.changingVoters.Store(false)
		timeoutCtx, cancel := context.WithTimeout(ctx, voterChangeTimeout)
		defer cancel()
		switch err := n.Membership.Change(timeoutCtx, next); {
		case ctx.Err() != nil:
		case next.Action == voters.Add:
			n.recordJoin(next.Host, err)
		case err != nil:
			n.Log.Info("failed to change Raft membership; will retry",
				"action", next.Action, "host", next.Host, "error", err)
		}
	})
}

// recordJoin records the outcome of an attempt to make host a server.
func (n *Node) recordJoin(host string, err error) {
	n.mu.Lock()
	if err == nil {
		delete(n.joinBackoff, host)
		n.mu.Unlock()
		return
	}
	delay := n.joinBackoff.fail(host, n.Clock())
	n.mu.Unlock()

	n.RecordEvent(model.Event{
		Severity: model.SeverityWarning,
		Host:     host,
		Kind:     model.EventServerJoinFailed,
		Message:  fmt.Sprintf("%s failed to join the Raft group: %v; will retry within %v", host, err, delay),
	})
}

func (n *Node) setVoterChange(c voters.Change) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.voterChange = c
}
