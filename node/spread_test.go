package node

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// fleetState is a State with many clusters.
type fleetState struct {
	fakeState
	clusters    []model.Cluster
	leaderships map[string]model.Leadership
}

func (s fleetState) Clusters() iter.Seq[model.Cluster] { return slices.Values(s.clusters) }

func (s fleetState) Leadership(cluster string) (model.Leadership, bool) {
	l, ok := s.leaderships[cluster]
	return l, ok
}

func (s fleetState) filter(keep func(model.Instance) bool) iter.Seq[model.Instance] {
	return slices.Values(slices.DeleteFunc(slices.Clone(s.instances), func(i model.Instance) bool { return !keep(i) }))
}

func (s fleetState) Instances(cluster string) iter.Seq[model.Instance] {
	return s.filter(func(i model.Instance) bool { return i.Cluster == cluster })
}

func (s fleetState) InstancesOf(host string) iter.Seq[model.Instance] {
	return s.filter(func(i model.Instance) bool { return i.Host == host })
}

// newFleet returns twelve clusters of three instances, none of them placed, and six live hosts.
func newFleet(t *testing.T) (*fixture, fleetState) {
	in := newFixture(t)
	state := fleetState{leaderships: map[string]model.Leadership{}}
	in.store.state.instances = nil
	in.node.startedAt = 0
	for n := range 6 {
		host := model.Host{Name: fmt.Sprint("h", n), Postgres: []model.PostgresVersion{{Major: 15}}}
		state.hosts = append(state.hosts, host)
		in.node.Observer.record(host.Name, 1, nil)
	}
	for n := range 12 {
		spec := model.ClusterSpec{Instances: 3, Version: 15, Durability: model.Durability{Mode: model.Quorum}}
		state.clusters = append(state.clusters, model.Cluster{Name: fmt.Sprint("c", n), Spec: spec})
	}
	return in, state
}

// evaluateAll evaluates all clusters against one snapshot, as a round does.
func (i *fixture) evaluateAll(state fleetState) {
	for _, cluster := range state.clusters {
		i.c.evaluate(i.t.Context(), state, cluster)
	}
	i.c.background.Wait()
}

func TestClustersCreatedTogetherAreSpread(t *testing.T) {
	in, state := newFleet(t)
	in.evaluateAll(state)
	instances := map[string]int{}
	first := map[string]int{}
	for _, i := range in.store.state.instances {
		instances[i.Host]++
		if i.Ordinal == 0 {
			first[i.Host]++
		}
	}
	for _, h := range state.hosts {
		if instances[h.Name] != 6 || first[h.Name] != 2 {
			t.Fatalf("instances %v, primaries %v", instances, first)
		}
	}
}

// electionRecorder is a Proposer that counts the elected incarnations.
type electionRecorder struct {
	*fakeStore
	elected map[model.Incarnation]int
}

func (r electionRecorder) SetLeadership(_ context.Context, _, next model.Leadership, _ []model.Event) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.elected[next.Primary]++
	return nil
}

func TestPrimariesOfFailedHostAreSpread(t *testing.T) {
	in, state := newFleet(t)
	recorder := electionRecorder{in.store, map[model.Incarnation]int{}}
	in.node.Proposer = recorder
	l := in.store.state.leadership
	reports := map[string][]ha.Report{}
	l.Epoch = 2
	l.Phase = model.Recruiting
	l.Primary = ""
	end := model.Position{Timeline: 1, LSN: 500}
	for _, c := range state.clusters {
		l.Cluster = c.Name
		state.leaderships[c.Name] = l
		for n, incarnation := range []model.Incarnation{"aaaaaaaa", "bbbbbbbb", "cccccccc"} {
			i := model.Instance{
				Name: fmt.Sprint(c.Name, "-", n), Cluster: c.Name, Ordinal: n, Host: fmt.Sprint("h", n),
				Incarnation: incarnation, Desired: model.DesiredRunning,
			}
			state.instances = append(state.instances, i)
			reports[i.Host] = append(reports[i.Host], ha.Report{
				Instance: i.Name, Incarnation: incarnation, State: ha.Running, Epoch: 2, End: end, Replayed: end.LSN,
				Promise: &ha.Promise{Epoch: 2, Position: end},
			})
		}
	}
	in.node.Observer.record("h1", 2, reports["h1"])
	in.node.Observer.record("h2", 2, reports["h2"])
	in.evaluateAll(state)
	if want := (map[model.Incarnation]int{"bbbbbbbb": 6, "cccccccc": 6}); !maps.Equal(recorder.elected, want) {
		t.Errorf("elected %v, want %v", recorder.elected, want)
	}
	if !in.c.view(state, state.clusters[0], nil, l, ha.NewClusterTracker(0)).MassFailover {
		t.Error("twelve elections do not count as a mass failover")
	}
}
