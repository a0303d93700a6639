package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// The primary kept committing during a heartbeat gap that caused a failover, so its host gets a longer
// timeout.
func TestFalseFailoverRaisesDetectionTimeout(t *testing.T) {
	in := newFixture(t)
	in.heartbeat(0, ha.Report{Primary: true, Open: true})
	for range 20 {
		in.node.Observer.tick(in.node.Observer.tracker.LastTick() + ha.TickInterval)
	}
	in.store.mu.Lock()
	in.store.state.leadership.Epoch, in.store.state.leadership.Primary = 2, "bbbbbbbb"
	in.store.mu.Unlock()
	in.sequence += 7
	in.heartbeat(0, ha.Report{Primary: true, Open: true, UnackedFor: 500 * time.Millisecond})
	in.c.adaptDetectionTimeouts(t.Context(), hostStore{in.store}.State())
	in.c.background.Wait()
	host, _ := in.store.State().Host("one")
	if host.DetectionTimeout != 3*time.Second {
		t.Errorf("stored detection timeout = %s, want 3s", host.DetectionTimeout)
	}
	s := in.store.state
	v := in.c.view(s, s.cluster, s.instances, s.leadership, ha.NewClusterTracker(0))
	if m := findMember(v.Members, model.Incarnation("aaaaaaaa")); m.DetectionTimeout != 3*time.Second {
		t.Errorf("detection timeout in the view = %s, want 3s", m.DetectionTimeout)
	}
}
