package node

import (
	"maps"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
)

// newDrain returns lone instances on the drained host h0, with the given requests of memory, and two hosts with room
// for 3 each.
func newDrain(t *testing.T, memory ...int64) (*fixture, sizedState) {
	in, state := newFleet(t)
	state.hosts = state.hosts[:3]
	state.hosts[0].Drained = true
	state.clusters = state.clusters[:len(memory)]
	for n, amount := range memory {
		c := &state.clusters[n]
		c.Spec.Instances = 1
		c.Spec.Resources.MemoryRequest = amount
		state.instances = append(state.instances, model.Instance{
			Name: c.Name + "-0", Cluster: c.Name, Host: "h0", Incarnation: "aaaaaaaa", Desired: model.DesiredRunning,
		})
		state.leaderships[c.Name] = model.Leadership{Cluster: c.Name, Epoch: 1, Phase: model.Steady, Primary: "aaaaaaaa"}
	}
	return in, sizedState{state}
}

func TestPlanOfDrainAddsUpItsMoves(t *testing.T) {
	in, state := newDrain(t, 2, 2, 2, 1, 1)
	state.hosts[0].Drained = false // as in a dry run
	state.clusters[4].Spec.Instances = 0

	departures := PlanDrain(state, in.c.candidates(state, ""), "h0")
	maps.DeleteFunc(departures, func(cluster string, _ placement.Departure) bool { return departures[cluster].Err == nil })
	if staying := slices.Sorted(maps.Keys(departures)); !slices.Equal(staying, []string{"c2", "c4"}) {
		t.Errorf("%v stay: %v", staying, departures)
	}
}

// If the small instances came first and were spread, the large one would fit nowhere.
func TestDrainFollowsItsPlanInAnyOrder(t *testing.T) {
	in, state := newDrain(t, 3, 1, 1, 1)
	for _, cluster := range slices.Backward(state.clusters) {
		in.c.evaluate(t.Context(), state, cluster)
	}
	in.c.background.Wait()
	if placed := in.store.state.instances; len(placed) != len(state.clusters) {
		t.Errorf("only these were placed: %+v", placed)
	}
}

func TestMovedPrimaryStaysInListOfHosts(t *testing.T) {
	const replacement = "eeeeeeee"
	for name, c := range map[string]struct {
		edit func(*model.ClusterSpec)
		want model.Incarnation
	}{
		"a list of hosts": {func(*model.ClusterSpec) {}, ""},
		"a virtual IP": {func(s *model.ClusterSpec) {
			s.VirtualIPs = map[model.Service][]string{model.ServicePrimary: nil}
		}, replacement},
		"no standby can take over": {func(s *model.ClusterSpec) {
			s.Tags = map[string]model.Tags{"shop-1": {NoFailover: true}, "shop-2": {NoFailover: true}}
		}, replacement},
	} {
		s := newFixture(t).store.state
		c.edit(&s.cluster.Spec)
		s.instances[0].MoveTo = "four"
		s.instances = append(s.instances, model.Instance{
			Name: "shop-3", Host: "four", Incarnation: replacement, Desired: model.DesiredRunning,
		})
		if got := chooseSuccessor(s, &s.cluster, s.leadership, s.instances); got != c.want {
			t.Errorf("%s: the successor is %q, want %q", name, got, c.want)
		}
	}
}
