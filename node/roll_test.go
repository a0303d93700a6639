package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// A leader that waits for a restart hands over to a standby; where no standby may lead it restarts in place.
func TestPrimaryRestartPrefersSwitchover(t *testing.T) {
	for _, excluded := range []bool{false, true} {
		i := newFixture(t)
		i.store.state.cluster.Spec.Tags = map[string]model.Tags{"shop-1": {NoFailover: excluded}, "shop-2": {NoFailover: excluded}}
		reportAll := func() {
			senders := []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}, {Incarnation: "cccccccc", Epoch: 1, Streaming: true}}
			i.heartbeat(0, ha.Report{Primary: true, Open: true, Senders: senders, Pending: []string{"max_connections"}})
			i.heartbeat(1, ha.Report{Upstream: model.Incarnation("bbbbbbbb").MemberName(1)})
			i.heartbeat(2, ha.Report{Upstream: model.Incarnation("cccccccc").MemberName(1)})
		}
		reportAll()
		i.round()
		reportAll()
		l := i.round()
		if restarted := i.store.state.instances[0].Restart > 0; restarted != excluded || (l.Switchover != nil) == excluded {
			t.Errorf("nobody else may lead: %v; restarted in place: %v; hands over: %+v", excluded, restarted, l.Switchover)
		}
	}
}

// The stop of a leader that has much to write takes long: it writes before that, and nobody can write only for a moment.
func TestRollingRestartWaitsForCheckpoint(t *testing.T) {
	i := newFixture(t)
	i.store.checkpointDone = make(chan struct{})
	senders := []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}, {Incarnation: "cccccccc", Epoch: 1, Streaming: true}}
	step := func() {
		i.heartbeat(0, ha.Report{Primary: true, Open: true, Senders: senders, Pending: []string{"max_connections"}})
		i.heartbeat(1, ha.Report{Upstream: model.Incarnation("bbbbbbbb").MemberName(1)})
		i.heartbeat(2, ha.Report{Upstream: model.Incarnation("cccccccc").MemberName(1)})
		i.node.Observer.tick(i.node.Observer.tracker.Clock() + ha.Tick)
		i.c.round(t.Context())
	}
	for range 5 {
		if step(); i.node.requestOf("shop") != nil {
			t.Fatal("it hands over while the checkpoint is made")
		}
	}
	close(i.store.checkpointDone)
	i.c.background.Wait()
	if step(); i.node.requestOf("shop") == nil && i.store.State().(fakeState).leadership.Switchover == nil {
		t.Error("it does not hand over after the checkpoint")
	}
	i.c.background.Wait()
}

// What a scheduled restart is for waits for it; ordered restarts that did not happen can be taken back.
func TestPendingSettingsWaitForScheduledRestart(t *testing.T) {
	i := newFixture(t)
	i.store.state.leadership.Scheduled = &model.ScheduledTask{Task: model.TaskRestart, Pending: true, At: time.Now().Add(time.Hour)}
	senders := []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}, {Incarnation: "cccccccc", Epoch: 1, Streaming: true}}
	for range 3 {
		i.heartbeat(0, ha.Report{Primary: true, Open: true, Senders: senders})
		i.heartbeat(1, ha.Report{Upstream: model.Incarnation("bbbbbbbb").MemberName(1), Pending: []string{"max_connections"}})
		i.heartbeat(2, ha.Report{Upstream: model.Incarnation("cccccccc").MemberName(1)})
		i.round()
	}
	if i.store.state.instances[1].Restart > 0 {
		t.Error("it restarts in the daytime")
	}
	i.store.state.instances[2].PendingRestart = model.RestartRolling
	if canceled, err := i.node.cancelRestarts(t.Context(), "shop", i.store.state.instances); !canceled || err != nil || i.store.state.instances[2].PendingRestart != "" {
		t.Errorf("taken back: %v, %v; %+v", canceled, err, i.store.state.instances[2])
	}
}

// Commits do not wait for who is in the leader's data center, where they are to wait for others: that keeps nobody on a drained host.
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
		if got := replacementsReady(i.store.state, i.store.state.cluster, i.store.state.instances, l, i.node.Observer.Reports()); got != across {
			t.Errorf("across data centers: %v, all have joined: %v", across, got)
		}
	}
}
