package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

func TestDryRunGetsTheAnswerOfTheController(t *testing.T) {
	f := newFixture(t)
	f.heartbeat(0, ha.Report{Primary: true, Open: true})

	var pause, failover error
	done := make(chan struct{})
	go func() {
		defer close(done)
		pause = f.node.RequestMaintenance(t.Context(), MaintenanceRequest{Cluster: "shop", Action: "pause", DryRun: true})
		_, failover = f.node.PlanLeaderChange(t.Context(), LeaderChange{Cluster: "shop", To: "shop-1", Failover: true})
	}()
	for waiting := true; waiting; {
		select {
		case <-done:
			waiting = false
		case <-time.After(time.Millisecond):
			f.c.serveViews()
		}
	}

	if pause != nil || model.CodeOf(failover) != model.CodeRefused {
		t.Errorf("pause: %v; failover from a healthy primary: %v", pause, failover)
	}
	if f.store.state.leadership.Paused || f.node.requestOf("shop") != nil || len(f.c.trackers) > 0 {
		t.Error("a dry run has left a trace")
	}
}
