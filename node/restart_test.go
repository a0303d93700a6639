package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// The primary restarts in place only if no standby can be promoted.
func TestPrimaryRestartPrefersSwitchover(t *testing.T) {
	for _, obstacle := range []string{"", "noFailover", "unchecked indexes", "data center", "added later"} {
		i := newFixture(t)
		excluded := obstacle != ""
		tags := model.Tags{NoFailover: obstacle == "noFailover"}
		collations := model.CollationReport{Mismatch: obstacle == "unchecked indexes"}
		i.store.state.cluster.Spec.Tags = map[string]model.Tags{"shop-1": tags, "shop-2": tags}
		if obstacle == "data center" {
			i.store.state.hosts[0].DataCenter = "home"
			i.store.state.cluster.Spec.Placement.PrimaryDataCenter = "home"
		}
		if obstacle == "added later" { // so the applications' lists of hosts lack them
			i.store.state.instances[1].Added = time.Now()
			i.store.state.instances[2].Added = time.Now()
		}
		reportAll := func() {
			senders := []ha.WALSender{
				{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true},
				{Incarnation: "cccccccc", Epoch: 1, Streaming: true},
			}
			i.heartbeat(0, ha.Report{Primary: true, Open: true, Senders: senders, PendingRestart: []string{"max_connections"}})
			i.heartbeat(1, ha.Report{Upstream: model.Incarnation("bbbbbbbb").MemberName(1), Collations: collations})
			i.heartbeat(2, ha.Report{Upstream: model.Incarnation("cccccccc").MemberName(1), Collations: collations})
		}
		rounds := 3 // the rollout is recorded first, and the primary's host asked
		if !excluded {
			rounds += 2 // the port of the target is probed, and the unlogged tables are examined
		}
		for range rounds {
			reportAll()
			i.round()
		}
		reportAll()
		l := i.round()
		restarted := i.store.state.instances[0].Restart > 0
		if restarted != excluded || (l.Switchover != nil) == excluded {
			t.Errorf("obstacle %q; restarted in place: %v; switchover: %+v", obstacle, restarted, l.Switchover)
		}
	}
}

// After a failover, the former primary streams for a while before it enters the sync rule. Restarting the only
// synchronous standby meanwhile would block commits.
func TestRestartSparesOnlySynchronousStandby(t *testing.T) {
	both := []model.Incarnation{"bbbbbbbb", "cccccccc"}
	for _, c := range []struct {
		name   string
		rule   []model.Incarnation
		tags   model.Tags // of shop-2
		leaves bool       // shop-1, in order to restart
	}{
		{"another is joining", both[:1], model.Tags{}, false},
		{"another has joined", both, model.Tags{}, true},
		{"no other will join", both[:1], model.Tags{NoSync: true}, true},
	} {
		i := newFixture(t)
		i.store.state.leadership.Rule.Standbys = c.rule
		i.store.state.cluster.Spec.Tags = map[string]model.Tags{"shop-2": c.tags}
		senders := []ha.WALSender{
			{Incarnation: both[0], Epoch: 1, Streaming: true}, {Incarnation: both[1], Epoch: 1, Streaming: true},
		}
		pending := []string{"shared_buffers"}
		for range 3 {
			i.heartbeat(0, ha.Report{Primary: true, Open: true, Senders: senders, PendingRestart: pending})
			i.heartbeat(1, ha.Report{Upstream: both[0].MemberName(1), PendingRestart: pending})
			i.heartbeat(2, ha.Report{Upstream: both[1].MemberName(1)})
			i.round()
		}
		next := i.store.state.leadership.NextRule
		if leaves := next != nil && !next.HasStandby(both[0]); leaves != c.leaves || i.store.state.instances[1].Restart > 0 {
			t.Errorf("%s: the next rule is %+v, and the standby %+v", c.name, next, i.store.state.instances[1])
		}
		if i.store.state.leadership.Switchover != nil || i.node.requestOf("shop") != nil {
			t.Errorf("%s: a switchover began before the standby restarted", c.name)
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
	for confirmed := false; !confirmed; {
		step()
		i.c.background.Wait()
		_, confirmed = i.c.restartChecks.Load("shop-0")
	}
	for range 5 {
		if step(); i.node.requestOf("shop") != nil {
			t.Fatal("switchover was requested during the checkpoint")
		}
	}
	close(i.store.checkpointDone)
	i.c.background.Wait()
	step()
	i.c.background.Wait() // for the commit of the request that the round has taken
	if i.node.requestOf("shop") == nil && i.store.State().(fakeState).leadership.Switchover == nil {
		t.Error("no switchover after the checkpoint")
	}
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

// Replacements take turns, so the first must not wait for a second standby that is lost too.
func TestReplacementIgnoresAnotherLostStandby(t *testing.T) {
	s := newFixture(t).store.state
	l := s.leadership
	first := &s.instances[1]
	added := model.Instance{Name: "shop-4", Host: "new", Incarnation: "dddddddd", Desired: model.DesiredRunning}
	first.MoveTo = added.Host
	for _, c := range []struct{ lost, inRule bool }{{true, true}, {true, false}, {false, true}} {
		first.Lost = c.lost
		l.Rule.Standbys = nil
		if c.inRule {
			l.Rule.Standbys = []model.Incarnation{added.Incarnation}
		}
		if got := replacementsReady(s, s.cluster, append(s.instances, added), l, nil); got != (c.lost && c.inRule) {
			t.Errorf("%+v: replacementsReady = %v", c, got)
		}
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
