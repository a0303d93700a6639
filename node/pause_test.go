package node

import (
	"context"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// busyPoolers is a Peers whose poolers have a transaction open until drained is closed.
type busyPoolers struct {
	drained  chan struct{}
	requests chan PoolerPause
}

func (p busyPoolers) Call(ctx context.Context, _, method string, in, _ any) error {
	if method != MethodPausePoolers {
		return nil
	}
	p.requests <- in.(PoolerPause)
	select {
	case <-p.drained:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p busyPoolers) CallIdempotent(ctx context.Context, address, method string, in, out any) error {
	return p.Call(ctx, address, method, in, out)
}

// newPauseFixture returns a healthy cluster with one pooler and a pending switchover request, and a function that
// runs a round without waiting for the pause.
func newPauseFixture(t *testing.T) (i *fixture, poolers busyPoolers, round func() model.Leadership) {
	i = newFixture(t)
	poolers = busyPoolers{make(chan struct{}), make(chan PoolerPause, 100)}
	i.node.Peers = poolers
	i.store.state.cluster.Spec.Pooler = model.Pooler{Primary: true, Instances: 1, Mode: model.PoolTransaction}
	i.reportStreaming()
	i.node.enqueue("shop", vacateSwitchover(""))
	i.round() // probes the port of the target
	i.reportStreaming()
	i.round() // examines the unlogged tables
	i.reportStreaming()
	t.Cleanup(i.c.background.Wait)
	return i, poolers, func() model.Leadership {
		i.node.Observer.tick(i.node.Observer.tracker.LastTick() + ha.TickInterval)
		i.findLateHostsDead()
		i.c.round(t.Context())
		for !i.c.isFree("shop") {
			time.Sleep(time.Millisecond)
		}
		l, _ := i.store.State().Leadership("shop")
		return l
	}
}

func (i *fixture) reportStreaming() {
	i.reportAllHealthy()
	for at := 1; at <= 2; at++ {
		i.heartbeat(at, ha.Report{Upstream: i.store.state.instances[at].Incarnation.MemberName(1)})
	}
}

func TestSwitchoverWaitsForPoolers(t *testing.T) {
	i, poolers, round := newPauseFixture(t)
	round()
	if pause := <-poolers.requests; pause.Before.Epoch != 1 || pause.ReplicaOnly || pause.Timeout <= 0 {
		t.Fatalf("request = %+v", pause)
	}
	for range 20 {
		if i.reportStreaming(); round().Phase != model.Steady {
			t.Fatal("the switchover began while a transaction was open")
		}
	}
	close(poolers.drained)
	for i.reportStreaming(); round().Switchover == nil; i.reportStreaming() {
		if i.node.requestOf("shop") == nil {
			t.Fatal("the switchover was rejected")
		}
	}
}

// The failover begins in the same round as it does in TestFailoverFromSilentPrimary.
func TestPauseDoesNotDelayFailover(t *testing.T) {
	i, poolers, round := newPauseFixture(t)
	round()
	<-poolers.requests
	for tick := 2; round().Phase == model.Steady; tick++ {
		if tick > detectionTicks+1 {
			t.Fatal("no failover after the detection timeout")
		}
		i.heartbeat(1, ha.Report{})
		i.heartbeat(2, ha.Report{})
	}
	if l, _ := i.store.State().Leadership("shop"); l.Switchover != nil {
		t.Errorf("a switchover began instead of an election: %+v", l)
	}
	i.c.background.Wait() // the election ends the pause, although the pooler never drained
}

func TestWithdrawnSwitchoverResumesPoolers(t *testing.T) {
	i, poolers, round := newPauseFixture(t)
	round()
	<-poolers.requests
	i.node.failRequests()
	close(poolers.drained)
	if pause := <-poolers.requests; pause.Timeout != 0 {
		t.Errorf("second request = %+v, want a withdrawal", pause)
	}
}
