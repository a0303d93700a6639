package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// A leader that waits for a restart hands over to a standby; where no standby may lead it restarts in place.
func TestWhoeverIsDueRestarts(t *testing.T) {
	for _, revoked := range []bool{false, true} {
		i := install(t)
		i.group.now.cluster.Spec.Tags = map[string]model.Tags{"shop-1": {NoFailover: revoked}, "shop-2": {NoFailover: revoked}}
		everybody := func() {
			senders := []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}, {Incarnation: "cccccccc", Epoch: 1, Streaming: true}}
			i.hear(0, ha.Report{Primary: true, Open: true, Senders: senders, Pending: []string{"max_connections"}})
			i.hear(1, ha.Report{Upstream: model.Incarnation("bbbbbbbb").MemberName(1)})
			i.hear(2, ha.Report{Upstream: model.Incarnation("cccccccc").MemberName(1)})
		}
		everybody()
		i.round()
		everybody()
		l := i.round()
		if restarted := i.group.now.instances[0].Restart > 0; restarted != revoked || (l.Switchover != nil) == revoked {
			t.Errorf("nobody else may lead: %v; restarted in place: %v; hands over: %+v", revoked, restarted, l.Switchover)
		}
	}
}

// The stop of a leader that has much to write takes long: it writes before that, and nobody can write only for a moment.
func TestARollingRestartWaitsForTheCheckpoint(t *testing.T) {
	i := install(t)
	i.group.slow = make(chan struct{})
	senders := []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}, {Incarnation: "cccccccc", Epoch: 1, Streaming: true}}
	look := func() {
		i.hear(0, ha.Report{Primary: true, Open: true, Senders: senders, Pending: []string{"max_connections"}})
		i.hear(1, ha.Report{Upstream: model.Incarnation("bbbbbbbb").MemberName(1)})
		i.hear(2, ha.Report{Upstream: model.Incarnation("cccccccc").MemberName(1)})
		i.node.Observer.tick(i.node.Observer.heard.Clock() + ha.Tick)
		i.c.round(t.Context())
	}
	for range 5 {
		if look(); i.node.requestOf("shop") != nil {
			t.Fatal("it hands over while the checkpoint is made")
		}
	}
	close(i.group.slow)
	i.c.working.Wait()
	if look(); i.node.requestOf("shop") == nil && i.group.State().(picture).leadership.Switchover == nil {
		t.Error("it does not hand over after the checkpoint")
	}
	i.c.working.Wait()
}

// What a scheduled restart is for waits for it; ordered restarts that did not happen can be taken back.
func TestPendingSettingsWaitForTheNight(t *testing.T) {
	i := install(t)
	i.group.now.leadership.Scheduled = &model.ScheduledTask{Task: model.TaskRestart, Pending: true, At: time.Now().Add(time.Hour)}
	senders := []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}, {Incarnation: "cccccccc", Epoch: 1, Streaming: true}}
	for range 3 {
		i.hear(0, ha.Report{Primary: true, Open: true, Senders: senders})
		i.hear(1, ha.Report{Upstream: model.Incarnation("bbbbbbbb").MemberName(1), Pending: []string{"max_connections"}})
		i.hear(2, ha.Report{Upstream: model.Incarnation("cccccccc").MemberName(1)})
		i.round()
	}
	if i.group.now.instances[1].Restart > 0 {
		t.Error("it restarts in the daytime")
	}
	i.group.now.instances[2].PendingRestart = model.RestartRolling
	if taken, err := i.node.notDue(t.Context(), "shop", i.group.now.instances); !taken || err != nil || i.group.now.instances[2].PendingRestart != "" {
		t.Errorf("taken back: %v, %v; %+v", taken, err, i.group.now.instances[2])
	}
}

// Commits do not wait for who is in the leader's data center, where they are to wait for others: that keeps nobody on a drained host.
func TestWhoStandsInAcrossDataCenters(t *testing.T) {
	i := install(t)
	for at, center := range []string{"a", "a", "b"} {
		i.group.now.hosts[at].DataCenter = center
	}
	i.everybody()
	i.hear(1, ha.Report{Upstream: "x"})
	i.hear(2, ha.Report{Upstream: "x"})
	l := i.group.now.leadership
	l.Rule.Standbys = l.Rule.Standbys[1:]
	for _, across := range []bool{false, true} {
		i.group.now.cluster.Spec.Durability.AcrossDataCenters = across
		if got := joined(i.group.now, i.group.now.cluster, i.group.now.instances, l, i.node.Observer.Reports()); got != across {
			t.Errorf("across data centers: %v, all have joined: %v", across, got)
		}
	}
}
