package node

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node/ha"
)

// sizedState is a fleetState whose hosts each have memory for three instances that request one byte.
type sizedState struct{ fleetState }

func (s sizedState) Cluster(name string) (model.Cluster, bool) {
	for _, c := range s.clusters {
		if c.Name == name {
			return c, true
		}
	}
	return model.Cluster{}, false
}

func (s sizedState) Rooms(...model.Cluster) map[string]placement.Room {
	rooms := map[string]placement.Room{}
	for _, h := range s.hosts {
		rooms[h.Name] = placement.Room{Capacity: &model.Capacity{Memory: 3}, Overcommit: placement.Overcommit{"memory": 1}}
	}
	return rooms
}

func TestOneRoundDoesNotGiveRoomTwice(t *testing.T) {
	in, state := newFleet(t)
	for n := range state.clusters {
		state.clusters[n].Spec.Resources.MemoryRequest = 1
	}
	for _, cluster := range state.clusters {
		in.c.evaluate(t.Context(), sizedState{state}, cluster)
	}
	in.c.background.Wait()
	if got, want := len(in.store.state.instances), 3*len(state.hosts); got != want {
		t.Errorf("%d instances were placed, want %d", got, want)
	}
}

func TestMoveDoesNotDelayFailover(t *testing.T) {
	i := newFixture(t)
	state := &i.store.state
	state.hosts = append(state.hosts, model.Host{Name: "four"})
	state.instances[0].MoveTo = "four"
	state.instances = append(state.instances, model.Instance{
		Name: "shop-3", Cluster: "shop", Ordinal: 3, Host: "four", Incarnation: "eeeeeeee", Desired: model.DesiredRunning,
	})
	i.reportAllHealthy()
	for tick := 1; i.round().Phase == model.Steady; tick++ {
		if tick > detectionTicks+1 {
			t.Fatal("no failover after the detection timeout")
		}
		i.heartbeat(1, ha.Report{})
		i.heartbeat(2, ha.Report{})
	}
	if l := state.leadership; l.Switchover != nil || l.Rule.Acks != 1 {
		t.Errorf("leadership = %+v, want a failover", l)
	}
}
