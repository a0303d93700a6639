package node

import (
	"context"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// A primary that cannot renew its lease with the Raft leader may extend it by a failsafe check: every other
// member must confirm that it has not promised a newer epoch. The primary can only check members it knows of,
// so it registers with each one in advance, and a member is not eligible for promotion until then.

// reregisterInterval is how often registration is repeated, since a deposed primary may have overwritten it.
const reregisterInterval = 5 * time.Second

// failsafeState is an agent's state for both sides of the failsafe check. Except for lastError, it is guarded
// by agent.mu.
type failsafeState struct {
	// As a standby.
	approvedAt time.Duration // last approval of a lease extension; initially the agent's start
	minEpoch   model.Epoch   // older primaries are rejected, because a promise may be in progress

	// As the primary.
	registeredAt    map[model.Incarnation]time.Duration // last registration with each member in registeredEpoch
	registeredEpoch model.Epoch
	lastError       string // last logged failure; owned by runFailsafe
}

// newFailsafeState returns the state of an agent that starts at now. Approvals are not persisted, so a new agent
// must assume that its predecessor has just given one.
func newFailsafeState(now time.Duration) failsafeState {
	return failsafeState{approvedAt: now}
}

// runFailsafe registers with the other members while the instance is a primary that uses a lease, and runs a
// failsafe check whenever the lease renewal is overdue.
func (a *agent) runFailsafe(ctx context.Context) {
	for sleep(ctx, a.node.untilNext(ha.HeartbeatInterval), nil) {
		state := a.node.Store.State()
		l, _ := state.Leadership(a.self.Cluster)
		isPrimary := l.UsesLease() && l.Primary == a.self.Incarnation &&
			(l.Phase == model.Steady || l.Phase == model.Unknown)
		if !isPrimary {
			_ = a.node.Store.Wait(ctx, a.self.Cluster, state.Index()) // an error shortens only the wait
			continue
		}

		extend := a.node.leaseRemaining(a.self.Cluster, l.Epoch) < ha.LeaseDuration-ha.FailsafeAfter
		a.failsafeRound(ctx, state, l, extend)
	}
}

// failsafeRound calls the other members concurrently. If extend is set and all approve, the lease is renewed
// from the time before the calls. Otherwise it only registers with the members for which that is due.
func (a *agent) failsafeRound(ctx context.Context, state State, l model.Leadership, extend bool) {
	sent := model.Instant{Boot: a.node.BootID, Up: a.node.Clock()}
	req := ha.FailsafeRequest{Primary: a.self.Incarnation, Epoch: l.Epoch, Extend: extend}
	var members []model.Instance
	for i := range state.Instances(a.self.Cluster) {
		if i.Incarnation != a.self.Incarnation {
			members = append(members, i)
			req.Members = append(req.Members, i.Incarnation)
		}
	}

	timeoutCtx, cancel := context.WithTimeout(ctx, ha.FailsafeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	errs := make(chan error, len(members))
	for _, m := range members {
		if host, known := state.Host(m.Host); !known {
			errs <- model.Errorf(model.CodeNotFound, "host of instance %s is unknown", m.Name)
		} else if extend || !a.isRegistered(m.Incarnation, l.Epoch) {
			wg.Go(func() {
				if err := a.callFailsafe(timeoutCtx, host.API, m, req); err != nil {
					errs <- err
				}
			})
		}
	}
	wg.Wait()
	close(errs)

	err, failed := <-errs
	switch {
	case !extend:
	case failed && err.Error() == a.failsafe.lastError:
	case failed:
		a.failsafe.lastError = err.Error()
		a.log.Warn("lease renewal is overdue and the failsafe check failed", "error", err)
	default:
		a.failsafe.lastError = ""
		a.node.extendLease(a.self.Cluster, l.Epoch, sent.Add(ha.LeaseDuration))
	}
}

func (a *agent) callFailsafe(ctx context.Context, address string, m model.Instance, req ha.FailsafeRequest) error {
	req.Instance = m.Name
	var resp ha.FailsafeResponse
	if err := a.node.Peers.Call(ctx, address, "failsafe", req, &resp); err != nil || !resp.Registered {
		return err
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failsafe.registeredEpoch != req.Epoch || a.failsafe.registeredAt == nil {
		a.failsafe.registeredAt = map[model.Incarnation]time.Duration{}
		a.failsafe.registeredEpoch = req.Epoch
	}
	a.failsafe.registeredAt[m.Incarnation] = a.node.Clock()
	return nil
}

func (a *agent) isRegistered(incarnation model.Incarnation, epoch model.Epoch) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, ok := a.failsafe.registeredAt[incarnation]
	return ok && a.failsafe.registeredEpoch == epoch && a.node.Clock()-at < reregisterInterval
}

// handleFailsafe registers the calling primary and, if requested, approves a lease extension. Both are
// recorded before the reply is sent.
func (a *agent) handleFailsafe(ctx context.Context, req ha.FailsafeRequest) (ha.FailsafeResponse, error) {
	if err := a.checkFailsafe(req, false); err != nil {
		return ha.FailsafeResponse{}, err
	}

	a.mu.Lock()
	listed := a.observed.Local.FailsafePrimary
	noData := a.observed.Directory == ha.NoDirectory
	a.mu.Unlock()
	if listed != req.Primary && !noData {
		if err := a.manager.RecordFailsafePrimary(ctx, req.Primary); err != nil {
			return ha.FailsafeResponse{}, err
		}
		notify(a.wake) // report the registration promptly
	}

	if !req.Extend {
		return ha.FailsafeResponse{Registered: !noData}, nil
	}
	return ha.FailsafeResponse{Registered: !noData}, a.checkFailsafe(req, true)
}

// checkFailsafe returns an error if this member must reject req. Otherwise, if extend is set, it records the
// approval. It holds mu throughout so that a promise cannot start between the check and the approval.
func (a *agent) checkFailsafe(req ha.FailsafeRequest, extend bool) error {
	known, _ := a.node.Store.State().Leadership(a.self.Cluster)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.report.Incarnation == "" {
		return model.Errorf(model.CodeUnavailable, "instance %s has not been observed yet", a.self.Name)
	}
	local := a.observed.Local
	if err := ha.CheckFailsafe(req, a.self.Incarnation, max(local.Promise, a.failsafe.minEpoch), known); err != nil {
		return err
	}

	if extend {
		a.failsafe.approvedAt = a.node.Clock()
	}
	return nil
}

// rejectEpochsBefore makes failsafe checks from older epochs fail. It must be called before a step starts.
func (a *agent) rejectEpochsBefore(epoch model.Epoch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.failsafe.minEpoch = max(a.failsafe.minEpoch, epoch)
}
