package node

import (
	"testing"
	"testing/synctest"

	"github.com/pgctl/pgctl/node/model"
)

// A server that has just started knows nothing yet, and others may take it for the leader that it was before. It
// says that it does not lead, so that they ask again, and never that there is no such cluster.
func TestRequestsRequireRaftLeader(t *testing.T) {
	i := newFixture(t)
	i.store.deposed = true
	i.store.state = fakeState{}
	agent := &Node{Config: Config{Store: i.store}}
	for name, n := range map[string]*Node{"a server": i.node, "an agent": agent} {
		_, viewed := n.View("shop")
		for what, err := range map[string]error{
			"a switchover": n.Ask(t.Context(), Wish{Cluster: "shop"}),
			"a restart":    n.Order(t.Context(), Order{Cluster: "shop", Do: "restart", Instance: "shop-0"}),
			"a view":       viewed,
		} {
			if model.CodeOf(err) != model.CodeUnavailable {
				t.Errorf("%s asked of %s that does not lead: %v", what, name, err)
			}
		}
	}
}

// Three operators order a switchover in the same moment. The leader moves once: neither who comes while the first order is taken
// up, nor who still waits for a checkpoint by then, moves it again.
func TestConcurrentSwitchovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := newFixture(t)
		i.reportAllHealthy()
		i.store.checkpointDone = make(chan struct{})
		answers := make(chan error)
		for range 3 {
			go func() { answers <- i.node.Ask(t.Context(), Wish{Cluster: "shop"}) }()
		}
		checkpointed := func() { synctest.Wait(); i.store.checkpointDone <- struct{}{} }
		checkpointed()
		checkpointed()
		if err := <-answers; model.CodeOf(err) != model.CodeConflict {
			t.Errorf("the second: %v", err)
		}
		if l, err := i.round(), <-answers; err != nil || l.Switchover == nil {
			t.Errorf("the first: %v, %+v", err, l)
		}
		checkpointed()
		if err := <-answers; model.CodeOf(err) != model.CodeConflict {
			t.Errorf("the third: %v", err)
		}
	})
}
