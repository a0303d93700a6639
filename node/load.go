package node

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/node/ha"
)

// This file connects the agents to the budget of their host. The simulator mirrors it in node/ha/sim/load.go.

// runBudget ends the turns that have run out, and measures the load.
func (n *Node) runBudget(ctx context.Context) {
	waited, times := n.CPUWaits()
	sampledAt := n.Clock()
	overloaded := false
	for sleep(ctx, n.untilNext(ha.HeartbeatInterval), nil) {
		n.Budget.Tick()
		if n.Clock()-sampledAt < budget.SampleInterval {
			continue
		}

		nowWaited, nowTimes := n.CPUWaits()
		n.Budget.RecordWaits(n.Clock()-sampledAt, nowWaited-waited, nowTimes-times)
		waited, times = nowWaited, nowTimes
		sampledAt = n.Clock()

		delay := n.Budget.Delay()
		n.ReportDelay(delay)
		if overloaded != (delay > 0) {
			overloaded = delay > 0
			n.Log.Info("the load of the host has changed", "overloaded", overloaded, "delay", delay)
		}
	}
}

// spacePoll returns the time until the next observation, given the result of an iteration.
func (a *agent) spacePoll(wanted time.Duration) time.Duration {
	delay := a.node.Budget.Space(&a.poller, a.pace, wanted) // only this goroutine writes the pace
	if a.leased {
		delay = max(wanted, min(delay, ha.TickInterval)) // it must begin to stop in time
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.postponed = delay - wanted
	return delay
}

// noteFailover holds back the other work of the host while this agent hurries through a failover, and until its clients
// have reconnected.
func (a *agent) noteFailover(v *ha.InstanceView) {
	phase := v.Leadership.Phase
	if (phase == model.Recruiting || phase == model.Promoting) && v.Leadership.ColdStart == "" &&
		!v.Local.Cold && a.poller.Hurried() {
		previous := a.failoverTurn
		a.failoverTurn = a.node.Budget.Ask(budget.Failover, "", nil)
		previous.Done()
	}
}

// queueStart makes the agent's turn to start PostgreSQL match the steps that ha.Act has returned for v. If the next
// step must wait, it returns the reason. A turn lasts until PostgreSQL accepts connections.
func (a *agent) queueStart(v *ha.InstanceView, steps []ha.Step) (waiting string) {
	starts := len(steps) > 0 && steps[0].Action == ha.Start
	launched := a.startTurn.Admitted() && (v.Postgres.Busy != "" || v.Postgres.State == ha.Starting)
	if !launched && (!starts || a.startTurnUsed) {
		a.startTurn.Done()
		a.startTurn = nil
		a.startTurnUsed = false
	}
	if !starts {
		return ""
	}

	if a.startTurn == nil {
		a.startTurn = a.node.Budget.Ask(budget.ToStart(v), a.self.Cluster, func() { notify(a.wake) })
	}
	a.startTurn.Rerank(budget.ToStart(v))
	if !a.startTurn.Admitted() {
		return "waiting for its turn to start on host " + a.self.Host
	}
	a.startTurnUsed = true
	return ""
}

// takeReconcileTurn returns the turn for a reconciliation, which the caller must end, or nil if it has yet to come.
func (a *agent) takeReconcileTurn(work budget.Work) *budget.Turn {
	if a.reconcileTurn == nil {
		a.reconcileTurn = a.node.Budget.Ask(work, "", func() { notify(a.wake) })
	}
	a.reconcileTurn.Rerank(work)
	if !a.reconcileTurn.Admitted() {
		return nil
	}

	turn := a.reconcileTurn
	a.reconcileTurn = nil
	return turn
}

func (a *agent) giveUpReconcileTurn() {
	a.reconcileTurn.Done()
	a.reconcileTurn = nil
}

// leaveBudget gives back all that an ending agent has of the budget.
func (a *agent) leaveBudget() {
	a.node.Budget.Space(&a.poller, ha.Stopped, 0)
	a.giveUpReconcileTurn()
	a.startTurn.Done()
}
