package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/rollout"
)

// A restarted server has empty state while peers may still address it as the Raft leader. It must return a
// retryable error, not "cluster not found".
func TestRequestsRequireRaftLeader(t *testing.T) {
	i := newFixture(t)
	i.store.deposed = true
	i.store.state = fakeState{}
	agent := &Node{Config: Config{Store: i.store}}
	for name, n := range map[string]*Node{"a server": i.node, "an agent": agent} {
		_, viewed := n.View("shop")
		for what, err := range map[string]error{
			"a switchover": n.RequestLeaderChange(t.Context(), LeaderChange{Cluster: "shop"}),
			"a restart": n.RequestMaintenance(t.Context(), MaintenanceRequest{
				Cluster: "shop", Action: "restart", Instance: "shop-0",
			}),
			"a view": viewed,
		} {
			if model.CodeOf(err) != model.CodeUnavailable {
				t.Errorf("%s on %s that is not the Raft leader: %v", what, name, err)
			}
		}
	}
}

// Of three simultaneous switchover requests only one succeeds. The second finds the first pending, and the
// third finds a new epoch after its checkpoint.
func TestConcurrentSwitchovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := newFixture(t)
		i.reportAllHealthy()
		i.store.checkpointDone = make(chan struct{})
		answers := make(chan error)
		for range 3 {
			go func() { answers <- i.node.RequestLeaderChange(t.Context(), LeaderChange{Cluster: "shop"}) }()
		}
		checkpointed := func() { synctest.Wait(); i.store.checkpointDone <- struct{}{} }
		checkpointed()
		checkpointed()
		if err := <-answers; model.CodeOf(err) != model.CodeConflict {
			t.Errorf("the second: %v", err)
		}
		i.round() // probes the port of the target
		i.round() // examines the unlogged tables
		if l, err := i.round(), <-answers; err != nil || l.Switchover == nil {
			t.Errorf("the first: %v, %+v", err, l)
		}
		checkpointed()
		if err := <-answers; model.CodeOf(err) != model.CodeConflict {
			t.Errorf("the third: %v", err)
		}
	})
}

// A request is repeated if its answer is lost with the Raft leader. It must not move the primary a second time.
func TestRepeatedSwitchoverIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := newFixture(t)
		i.reportAllHealthy()
		before, _ := i.store.State().Leadership("shop")
		change := LeaderChange{Cluster: "shop", Epoch: before.Epoch}

		answer := make(chan error)
		go func() { answer <- i.node.RequestLeaderChange(t.Context(), change) }()
		synctest.Wait()
		i.round() // probes the port of the target
		i.round() // examines the unlogged tables
		i.round()
		if err := <-answer; err != nil {
			t.Fatal(err)
		}

		if err := i.node.RequestLeaderChange(t.Context(), change); model.CodeOf(err) != model.CodeConflict {
			t.Errorf("the repeated request: %v", err)
		}
	})
}

// Each kind of planned switchover waits for the cache of its target, but only for WarmUpTimeout. A failover never does.
func TestSwitchoverWaitsForWarmUp(t *testing.T) {
	for _, kind := range []string{"request", "rolling restart", "drain", "failover"} {
		synctest.Test(t, func(t *testing.T) {
			i := newFixture(t)
			i.reportAllHealthy()
			i.node.WarmUp = func(ctx context.Context, _ string, _ model.Incarnation) { <-ctx.Done() }
			cluster, _ := i.store.State().Cluster("shop")
			l, _ := i.store.State().Leadership("shop")

			switch kind {
			case "rolling restart":
				i.c.takeRestartStep(t.Context(), cluster, nil, l, rollout.Step{Kind: rollout.Switchover}, "")
			case "drain":
				i.c.vacatePrimary(t.Context(), i.store.State(), &cluster, l, nil)
			default:
				change := LeaderChange{Cluster: "shop", Failover: kind == "failover"}
				go func() { _ = i.node.RequestLeaderChange(t.Context(), change) }()
			}

			synctest.Wait()
			if waits := i.node.requestOf("shop") == nil; waits == (kind == "failover") {
				t.Errorf("%s: waits is %v", kind, waits)
			}
			time.Sleep(WarmUpTimeout + time.Second)
			if kind != "failover" && i.node.requestOf("shop") == nil {
				t.Errorf("%s: still waits", kind)
			}
		})
	}
}
