package node

import (
	"context"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// refreshTimeout bounds the wait of a request for fresh reports. After it, the last ones are used.
const refreshTimeout = 250 * time.Millisecond

// updatePace decides the pace after an observation. working tells whether a step has run or is to run.
func (a *agent) updatePace(v *ha.InstanceView, observed *Observation, working bool) {
	now := a.node.Clock()
	changed := a.clusterChanged.Swap(false)
	if changed {
		a.changePending = true
		a.poller.NoteNews(now)
	}
	if changed || working {
		a.paceTracker.Suspect(now)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.pace = a.paceTracker.Update(v, observed, now-a.healthyAt, now)
	switch {
	case a.pace == ha.Stopped && a.resumed == nil:
		a.resumed = make(chan struct{})
	case a.pace != ha.Stopped && a.resumed != nil:
		close(a.resumed)
		a.resumed = nil
	}
}

// waitWhileStopped returns once the pace is not ha.Stopped, or ctx is done.
func (a *agent) waitWhileStopped(ctx context.Context) {
	a.mu.Lock()
	resumed := a.resumed
	a.mu.Unlock()
	if resumed == nil {
		return
	}

	select {
	case <-resumed:
	case <-ctx.Done():
	}
}

// awaitIteration waits until the instance is to be observed again. delay is the result of the last iteration. It
// returns false if ctx is done.
func (a *agent) awaitIteration(ctx context.Context, delay time.Duration) bool {
	switch {
	case a.pace == ha.Calm: // only this goroutine writes it
		return a.awaitSign(ctx)
	case a.pace == ha.Stopped:
		delay = a.untilOwn(ha.StoppedInterval)
	case a.expectsWakeup():
		delay = max(delay, ha.HeartbeatInterval)
	case delay >= ha.TickInterval:
		delay = a.untilOwn(delay)
	}
	return sleep(ctx, delay, a.wake)
}

// untilOwn is like Node.untilNext, but the periods of each agent begin with another heartbeat. The goroutines of Raft
// would otherwise wait behind the observations of all instances.
func (a *agent) untilOwn(period time.Duration) time.Duration {
	return period - (a.node.Clock()+a.phase)%period
}

// awaitSign waits for up to ha.CalmInterval, and looks for a reason to observe sooner with every heartbeat.
func (a *agent) awaitSign(ctx context.Context) bool {
	due := a.node.Clock() + a.untilOwn(ha.CalmInterval)
	timer := time.NewTimer(a.node.untilNext(ha.HeartbeatInterval))
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return false
		case <-a.wake:
			return true
		case <-timer.C:
		}

		if a.node.Clock() >= due || a.seesSign() {
			return true
		}
		timer.Reset(a.node.untilNext(ha.HeartbeatInterval))
	}
}

// seesSign reports whether a calm instance must be observed now. If its daemon suspects something, the calm ends before
// that, because the observation may take long. On an overloaded host, all instances would show signs.
func (a *agent) seesSign() bool {
	if a.node.Budget.Overloaded() {
		return false
	}

	primary := a.observed.Primary
	var storeAge time.Duration
	if primary {
		storeAge = a.node.storeAge()
	}

	a.mu.Lock()
	now := a.node.Clock()
	alarming := ha.Alarming(primary, storeAge, now-a.healthyAt)
	if alarming {
		a.pace = ha.Suspicious
	}
	writing := a.pace.IsWriting(now - a.progressAt)
	a.mu.Unlock()

	return alarming || a.manager.ShowsSign(primary && !writing) // the first WAL starts the keepalives
}

// Refresh has the instances of a steady cluster observed and reported now, since the reports of calm ones are up to
// ha.CalmInterval old. It leaves out those on the hosts for which skip is true, and returns within refreshTimeout.
func (n *Node) Refresh(ctx context.Context, cluster string, skip func(host string) bool) {
	state := n.Store.State()
	if l, _ := state.Leadership(cluster); !l.Phase.Stable() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	var all sync.WaitGroup
	for i := range state.Instances(cluster) {
		if host, known := state.Host(i.Host); known && !skip(i.Host) {
			all.Go(func() { _ = n.Peers.Call(ctx, host.API, "refresh", i.Name, nil) }) // its last report then stands
		}
	}
	all.Wait()
}

// serveRefresh returns once a heartbeat has been sent with a recent report of a local instance.
func (n *Node) serveRefresh(ctx context.Context, _, instance string) (struct{}, error) {
	a, err := n.agentOf(instance)
	if err != nil {
		return struct{}{}, err
	}

	a.mu.Lock()
	isFresh := (a.pace != ha.Calm && a.postponed == 0) || n.Clock()-a.publishedAt < ha.TickInterval
	if !isFresh && a.refresh == nil {
		a.refresh = make(chan struct{})
	}
	sent := a.refresh
	a.mu.Unlock()
	if isFresh {
		return struct{}{}, nil
	}

	notify(a.wake)
	select {
	case <-sent:
		return struct{}{}, nil
	case <-ctx.Done():
		return struct{}{}, ctx.Err()
	}
}

// takeRefresh returns what must be closed after the report of the next observation has been sent, or nil.
func (a *agent) takeRefresh() chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	sent := a.refresh
	a.refresh = nil
	return sent
}

// announceRefresh sends a heartbeat, and then closes sent. It does nothing if that is nil.
func (n *Node) announceRefresh(sent chan struct{}) {
	if sent == nil {
		return
	}

	n.mu.Lock()
	n.refreshed = append(n.refreshed, sent)
	n.mu.Unlock()
	notify(n.wakeHeartbeat)
}
