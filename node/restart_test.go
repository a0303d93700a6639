package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// The primary restarts in place only if no standby can be promoted.
func TestPrimaryRestartPrefersSwitchover(t *testing.T) {
	for _, excluded := range []bool{false, true} {
		i := newFixture(t)
		i.store.state.cluster.Spec.Tags = map[string]model.Tags{
			"shop-1": {NoFailover: excluded}, "shop-2": {NoFailover: excluded},
		}
		reportAll := func() {
			senders := []ha.WALSender{
				{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true},
				{Incarnation: "cccccccc", Epoch: 1, Streaming: true},
			}
			i.heartbeat(0, ha.Report{Primary: true, Open: true, Senders: senders, PendingRestart: []string{"max_connections"}})
			i.heartbeat(1, ha.Report{Upstream: model.Incarnation("bbbbbbbb").MemberName(1)})
			i.heartbeat(2, ha.Report{Upstream: model.Incarnation("cccccccc").MemberName(1)})
		}
		reportAll()
		i.round()
		reportAll()
		l := i.round()
		restarted := i.store.state.instances[0].Restart > 0
		if restarted != excluded || (l.Switchover != nil) == excluded {
			t.Errorf("noFailover: %v; restarted in place: %v; switchover: %+v", excluded, restarted, l.Switchover)
		}
	}
}

// Checkpointing first keeps the primary's shutdown, and thus the write outage, short.
func TestRollingRestartWaitsForCheckpoint(t *testing.T) {
	i := newFixture(t)
	i.store.checkpointDone = make(chan struct{})
	senders := []ha.WALSender{
		{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true},
		{Incarnation: "cccccccc", Epoch: 1, Streaming: true},
	}
	step := func() {
		i.heartbeat(0, ha.Report{Primary: true, Open: true, Senders: senders, PendingRestart: []string{"max_connections"}})
		i.heartbeat(1, ha.Report{Upstream: model.Incarnation("bbbbbbbb").MemberName(1)})
		i.heartbeat(2, ha.Report{Upstream: model.Incarnation("cccccccc").MemberName(1)})
		i.node.Observer.tick(i.node.Observer.tracker.LastTick() + ha.TickInterval)
		i.c.round(t.Context())
	}
	for range 5 {
		if step(); i.node.requestOf("shop") != nil {
			t.Fatal("switchover was requested during the checkpoint")
		}
	}
	close(i.store.checkpointDone)
	i.c.background.Wait()
	if step(); i.node.requestOf("shop") == nil && i.store.State().(fakeState).leadership.Switchover == nil {
		t.Error("no switchover after the checkpoint")
	}
	i.c.background.Wait()
}

// Pending settings wait for a scheduled restart, and requested restarts can be canceled before they begin.
func TestPendingSettingsWaitForScheduledRestart(t *testing.T) {
	i := newFixture(t)
	i.store.state.leadership.Scheduled = &model.ScheduledTask{
		Task: model.TaskRestart, Pending: true, At: time.Now().Add(time.Hour),
	}
	senders := []ha.WALSender{
		{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true},
		{Incarnation: "cccccccc", Epoch: 1, Streaming: true},
	}
	for range 3 {
		i.heartbeat(0, ha.Report{Primary: true, Open: true, Senders: senders})
		i.heartbeat(1, ha.Report{
			Upstream: model.Incarnation("bbbbbbbb").MemberName(1), PendingRestart: []string{"max_connections"},
		})
		i.heartbeat(2, ha.Report{Upstream: model.Incarnation("cccccccc").MemberName(1)})
		i.round()
	}
	if i.store.state.instances[1].Restart > 0 {
		t.Error("restarted before the scheduled time")
	}
	i.store.state.instances[2].PendingRestart = model.RestartRolling
	canceled, err := i.node.cancelRestarts(t.Context(), "shop", i.store.state.instances)
	if !canceled || err != nil || i.store.state.instances[2].PendingRestart != "" {
		t.Errorf("cancelRestarts = %v, %v; %+v", canceled, err, i.store.state.instances[2])
	}
}

// With acrossDataCenters, a standby in the primary's data center never joins the sync rule. It must not block
// a drain.
func TestReplacementsReadyAcrossDataCenters(t *testing.T) {
	i := newFixture(t)
	for at, center := range []string{"a", "a", "b"} {
		i.store.state.hosts[at].DataCenter = center
	}
	i.reportAllHealthy()
	i.heartbeat(1, ha.Report{Upstream: "x"})
	i.heartbeat(2, ha.Report{Upstream: "x"})
	l := i.store.state.leadership
	l.Rule.Standbys = l.Rule.Standbys[1:]
	for _, across := range []bool{false, true} {
		i.store.state.cluster.Spec.Durability.AcrossDataCenters = across
		s := i.store.state
		if got := replacementsReady(s, s.cluster, s.instances, l, i.node.Observer.Reports()); got != across {
			t.Errorf("acrossDataCenters %v: replacementsReady = %v", across, got)
		}
	}
}
