package node

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// A leader of a lease cluster that hears no server of the store goes on if all members confirm to it that
// they have pledged nothing newer. They can only be asked by a leader that knows them: so a leader tells
// each of them that it will be asked, and until it was told a member may not lead.

// reregisterInterval is when a member is told once more: it may have heard something else from a deposed leader.
const reregisterInterval = 5 * time.Second

// failsafeState is what an agent knows about that. The agent's mu guards it.
type failsafeState struct {
	approvedAt      time.Duration                       // on the node's clock: when a leader was last let go on; at first when the agent began
	minEpoch        model.Epoch                         // no leader of an older epoch may go on: a pledge is under way, or noted
	registeredAt    map[model.Incarnation]time.Duration // on the node's clock: when members were told last in this epoch
	registeredEpoch model.Epoch
	lastError       string // why the leader may not go on, as it was logged last; of the asking goroutine alone
}

// assumedApprovalTime is when an agent that just started may have let a leader go on: it does not know.
func (n *Node) assumedApprovalTime() time.Duration {
	if planted.VouchForgotten.On() {
		return -time.Hour
	}
	return n.Clock()
}

// runFailsafe runs beside an agent's loop. While its instance leads by a lease it tells the members, and
// asks them whenever the lease was not renewed for a while.
func (a *agent) runFailsafe(ctx context.Context) {
	for sleep(ctx, a.node.untilNext(ha.Heartbeat), nil) {
		state := a.node.Store.State()
		l, _ := state.Leadership(a.self.Cluster)
		leads := l.UsesLease() && l.Primary == a.self.Incarnation && (l.Phase == model.Steady || l.Phase == model.Unknown)
		if !leads {
			continue
		}
		extend := a.node.leaseRemaining(a.self.Cluster, l.Epoch) < ha.LeaseTime-ha.VouchAfter
		a.failsafeRound(ctx, state, l, extend)
	}
}

// failsafeRound asks all members at once, or only tells those who do not know yet. When all let it go on, the
// lease holds from the moment before they were asked.
func (a *agent) failsafeRound(ctx context.Context, state State, l model.Leadership, extend bool) {
	sent := model.Instant{Boot: a.node.Boot, Up: a.node.Clock()}
	req := ha.VouchRequest{Primary: a.self.Incarnation, Epoch: l.Epoch, GoOn: extend}
	var members []model.Instance
	for i := range state.Instances(a.self.Cluster) {
		if i.Incarnation != a.self.Incarnation {
			members, req.Members = append(members, i), append(req.Members, i.Incarnation)
		}
	}
	timeoutCtx, cancel := context.WithTimeout(ctx, ha.VouchTimeout)
	defer cancel()
	var wg sync.WaitGroup
	refused := make(chan error, len(members))
	for _, m := range members {
		if host, known := state.Host(m.Host); !known {
			refused <- model.Errorf(model.CodeNotFound, "the host of %s is not known", m.Name)
		} else if extend || !a.isRegistered(m.Incarnation, l.Epoch) {
			wg.Go(func() {
				if err := a.callFailsafe(timeoutCtx, host.API, m, req); err != nil {
					refused <- err
				}
			})
		}
	}
	wg.Wait()
	close(refused)
	err, failed := <-refused
	switch {
	case !extend:
	case failed && err.Error() == a.failsafe.lastError:
	case failed:
		a.failsafe.lastError = err.Error()
		a.log.Warn("the lease is not renewed, and not all members let the leader go on", "error", err)
	default:
		a.failsafe.lastError = ""
		a.node.extendLease(a.self.Cluster, l.Epoch, sent.Add(ha.LeaseTime))
	}
}

func (a *agent) callFailsafe(ctx context.Context, address string, m model.Instance, req ha.VouchRequest) error {
	req.Instance = m.Name
	var answer ha.VouchAnswer
	if err := a.node.Peers.Call(ctx, address, "vouch", req, &answer); err != nil || !answer.Listed {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failsafe.registeredEpoch != req.Epoch || a.failsafe.registeredAt == nil {
		a.failsafe.registeredAt, a.failsafe.registeredEpoch = map[model.Incarnation]time.Duration{}, req.Epoch
	}
	a.failsafe.registeredAt[m.Incarnation] = a.node.Clock()
	return nil
}

func (a *agent) isRegistered(incarnation model.Incarnation, epoch model.Epoch) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, told := a.failsafe.registeredAt[incarnation]
	return told && a.failsafe.registeredEpoch == epoch && a.node.Clock()-at < reregisterInterval
}

// extendLease makes a lease that members let the leader have last longer.
func (n *Node) extendLease(cluster string, epoch model.Epoch, until model.Instant) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.renewLease(cluster, epoch, until) {
		n.saveLeases()
	}
}

// renewLease moves the end of a lease forward, and the guard's deadlines with it. Called with mu held.
func (n *Node) renewLease(cluster string, epoch model.Epoch, until model.Instant) bool {
	old := n.leases[cluster]
	_, unexpired := old.Until.Since(model.Instant{Boot: n.Boot, Up: n.Clock()})
	if old.Epoch > epoch && unexpired || old.Epoch == epoch && old.Until.Boot == until.Boot && old.Until.Up >= until.Up {
		return false // a cluster that was deleted and made anew begins with the first epoch again
	}
	n.leases[cluster] = lease{epoch, until}
	for _, a := range n.agents {
		if a.self.Cluster == cluster && n.MoveDeadline != nil {
			n.MoveDeadline(a.self.Incarnation, epoch, until)
		}
	}
	return true
}

// serveFailsafe answers a leader that goes by a lease.
func (n *Node) serveFailsafe(ctx context.Context, _ string, body json.RawMessage) (any, error) {
	var req ha.VouchRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "unreadable request: %v", err)
	}
	n.mu.Lock()
	a := n.agents[req.Instance]
	n.mu.Unlock()
	if a == nil {
		return nil, model.Errorf(model.CodeNotFound, "no instance %s here", req.Instance)
	}
	return a.handleFailsafe(ctx, req)
}

// handleFailsafe notes that this member will be asked, and when it let the leader go on. Whatever it notes is noted
// before the leader hears of it.
func (a *agent) handleFailsafe(ctx context.Context, req ha.VouchRequest) (ha.VouchAnswer, error) {
	if err := a.checkFailsafe(req, false); err != nil {
		return ha.VouchAnswer{}, err
	}
	a.mu.Lock()
	listed, noData := a.observed.Local.Listed, a.observed.Directory == ha.NoDirectory
	a.mu.Unlock()
	if listed != req.Primary && !noData {
		if err := a.manager.NoteListed(ctx, req.Primary); err != nil {
			return ha.VouchAnswer{}, err
		}
		notify(a.wake) // so that it is seen and reported
	}
	if !req.GoOn {
		return ha.VouchAnswer{Listed: !noData}, nil
	}
	return ha.VouchAnswer{Listed: !noData}, a.checkFailsafe(req, true)
}

// checkFailsafe says why the leader may not count on this member, or lets it go on: no pledge can come
// between the look and the note.
func (a *agent) checkFailsafe(req ha.VouchRequest, extend bool) error {
	known, _ := a.node.Store.State().Leadership(a.self.Cluster)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.report.Incarnation == "" {
		return model.Errorf(model.CodeUnavailable, "%s was not looked at yet", a.self.Name)
	}
	local := a.observed.Local
	if err := ha.RefuseVouch(req, a.self.Incarnation, max(local.Promise, a.failsafe.minEpoch), known); err != nil {
		return err
	}
	if extend {
		a.failsafe.approvedAt = a.node.Clock()
	}
	return nil
}

// rejectEpochsBefore is said before a step is begun: from here on no leader of an older epoch is let go on.
func (a *agent) rejectEpochsBefore(epoch model.Epoch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.failsafe.minEpoch = max(a.failsafe.minEpoch, epoch)
}
