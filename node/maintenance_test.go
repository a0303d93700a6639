package node

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// The primary has failed and failover is paused, so the standbys hold the only readable data.
func TestStandbyDataIsKeptWhilePrimaryIsDown(t *testing.T) {
	i := newFixture(t)
	l := &i.store.state.leadership
	l.Mode = model.Lease
	l.NextMode = model.Lease
	l.Paused = true
	l.Rule = model.SyncRule{Primary: "aaaaaaaa", Version: 1}
	i.store.state.cluster.Spec.Durability.Mode = model.Lease
	i.store.state.cluster.Spec.Instances = 2
	i.store.state.instances[1].Reinit = true
	discarded := func() bool {
		return i.store.state.instances[1].Incarnation != "bbbbbbbb" ||
			i.store.state.instances[2].Desired == model.DesiredRemoved
	}
	for range 10 {
		i.heartbeat(0, ha.Report{State: ha.Down, Failure: "its disk cannot be read"})
		i.heartbeat(1, ha.Report{})
		i.heartbeat(2, ha.Report{})
		if i.round(); discarded() {
			t.Fatalf("%+v", i.store.state.instances)
		}
	}
	for range 10 {
		i.reportAllHealthy()
		i.round()
	}
	if !discarded() {
		t.Error("requests were not executed after the primary recovered")
	}
}
