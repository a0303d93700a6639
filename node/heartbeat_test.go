package node

import (
	"context"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// countingSender counts all heartbeats and the keepalives among them.
type countingSender struct {
	mu              sync.Mutex
	all, keepalives int
}

func (s *countingSender) Send(payloads [][]byte, _ []netip.AddrPort) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all++
	if payloads == nil {
		s.keepalives++
	}
	return uint64(s.all), nil
}

// busyManager reports progress in every observation.
type busyManager struct{ fakeManager }

func (w *busyManager) Observe(ctx context.Context) Observation {
	w.mu.Lock()
	w.observation.Progress++
	w.mu.Unlock()
	return w.fakeManager.Observe(ctx)
}

// A host with a busy primary sends three times as often as an idle host.
func TestBusyPrimarySendsKeepalives(t *testing.T) {
	for name, busy := range map[string]bool{"busy": true, "idle": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in := newFixture(t)
				n := in.node
				began := time.Now()
				beats := &countingSender{}
				manager := &busyManager{fakeManager{observation: Observation{PostgresStatus: ha.PostgresStatus{
					Directory: ha.ReadyDirectory, State: ha.Running, Primary: busy, Open: true,
				}}}}
				n.Clock = func() time.Duration { return boot + time.Since(began) }
				n.sender = beats
				agent := &agent{node: n, self: in.store.state.instances[0], manager: manager}
				n.agents["shop-0"] = agent
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second-time.Millisecond)
				defer cancel()
				var running sync.WaitGroup
				running.Go(func() { n.runHeartbeats(ctx) })
				running.Go(func() { n.runKeepalives(ctx) })
				for sleep(ctx, n.untilNext(ha.HeartbeatInterval), nil) {
					seen := manager.Observe(ctx)
					agent.publish(ha.InstanceView{Self: agent.self, Leadership: in.store.state.leadership}, seen, "")
				}
				running.Wait()
				full := beats.all - beats.keepalives
				if full < 10 || full > 22 || (busy && beats.keepalives < 17) || (!busy && beats.keepalives > 0) {
					t.Errorf("%d heartbeats in 3 s, including %d keepalives", beats.all, beats.keepalives)
				}
			})
		})
	}
}
