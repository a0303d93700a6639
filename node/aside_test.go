package node

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// asideFixture is a cluster of three instances in which shop-1 awaits a restart, which lasts until the test ends it.
type asideFixture struct {
	*fixture
	Proposer
	elapsed   time.Duration
	restarted bool
	failed    bool     // shop-2
	warnings  []string // kinds and instances
}

func newAsideFixture(t *testing.T) *asideFixture {
	f := &asideFixture{fixture: newFixture(t)}
	f.Proposer = f.store
	f.node.Proposer = f
	f.node.Clock = func() time.Duration { return boot + f.elapsed }
	return f
}

func (f *asideFixture) SetLeadership(ctx context.Context, old, next model.Leadership, events []model.Event) error {
	for _, e := range events {
		if e.Severity != model.SeverityInfo {
			f.warnings = append(f.warnings, e.Kind.String()+" "+e.Instance)
		}
	}
	return f.store.SetLeadership(ctx, old, next, events)
}

// run plays the agents for a while. The leader's clock advances by pause between two rounds.
func (f *asideFixture) run(d, pause time.Duration) {
	for range d / ha.TickInterval {
		s := &f.store.state
		primary := ha.Report{Primary: true, Open: true}
		if next := s.leadership.NextRule; next != nil {
			primary.Confirmed = &ha.Confirmation{Epoch: 1, Version: next.Version}
		}

		for at, i := range s.instances[1:] {
			r := ha.Report{Upstream: i.Incarnation.MemberName(1), Restarted: i.Restart}
			switch {
			case at == 0 && i.Restart == 0:
				r.PendingRestart = []string{"shared_buffers"}
			case at == 0 && !f.restarted, at == 1 && f.failed:
				r = ha.Report{State: ha.Down}
			}
			if r.Upstream != "" {
				primary.Senders = append(primary.Senders, ha.WALSender{Incarnation: i.Incarnation, Epoch: 1, Streaming: true})
			}
			f.heartbeat(at+1, r)
		}

		f.heartbeat(0, primary)
		f.round()
		f.elapsed += pause
	}
}

func TestSlowRestartOfSpareStandbyWarnsNobody(t *testing.T) {
	for name, c := range map[string]struct {
		strict bool
		pause  time.Duration
	}{
		"default":     {pause: ha.TickInterval},
		"strict":      {pause: ha.TickInterval, strict: true},
		"busy leader": {pause: 2 * asideTime},
	} {
		f := newAsideFixture(t)
		s := &f.store.state
		s.cluster.Spec.Durability.Strict = c.strict

		f.run(2*ha.StallTimeout, c.pause)
		if s.instances[1].Restart != 1 || s.leadership.Rule.HasStandby("bbbbbbbb") {
			t.Fatalf("%s: the standby is %+v under the rule %+v", name, s.instances[1], s.leadership.Rule)
		}

		f.restarted = true
		f.run(3*ha.MinJoinDelay, ha.TickInterval)
		if !s.leadership.Rule.HasStandby("bbbbbbbb") || len(s.maintenance.Rollouts) > 0 || len(f.warnings) > 0 {
			t.Errorf("%s: rule %+v, rollouts %+v, warnings %v", name, s.leadership.Rule, s.maintenance.Rollouts, f.warnings)
		}
	}
}

func TestFailureDuringRestartWarns(t *testing.T) {
	f := newAsideFixture(t)
	f.run(2*time.Second, ha.TickInterval)
	f.failed = true
	f.restarted = true
	f.run(2*ha.StallTimeout, ha.TickInterval)
	if !slices.Contains(f.warnings, "standby.removed shop-2") || slices.Contains(f.warnings, "standby.removed shop-1") {
		t.Errorf("warnings: %v", f.warnings)
	}
}

// Commits wait for two of three remote standbys, and for one of the two that remain.
func TestRestartAcrossDataCentersWarnsNobody(t *testing.T) {
	f := newAsideFixture(t)
	s := &f.store.state
	s.hosts[0].DataCenter = "home"
	s.hosts = append(s.hosts, model.Host{Name: "four"})
	s.instances = append(s.instances, model.Instance{
		Name: "shop-3", Cluster: "shop", Ordinal: 3, Host: "four", Incarnation: "eeeeeeee", Desired: model.DesiredRunning,
	})
	s.cluster.Spec.Instances = 4
	s.cluster.Spec.Durability.AcrossDataCenters = true
	s.leadership.Rule.Standbys = append(s.leadership.Rule.Standbys, "eeeeeeee")
	s.leadership.Rule.Acks = 2

	f.run(2*time.Second, ha.TickInterval)
	if s.instances[1].Restart != 1 || s.leadership.Rule.Acks != 1 || len(f.warnings) > 0 {
		t.Errorf("rule %+v, warnings %v", s.leadership.Rule, f.warnings)
	}
}

// A daemon that has restarted, as in an upgrade of pgctl, sends heartbeats before it has opened all its instances.
func TestStreamingStandbyOutlastsRestartOfItsDaemon(t *testing.T) {
	for _, streams := range []bool{true, false} {
		f := newFixture(t)
		f.reportAllHealthy()
		senders := []ha.WALSender{
			{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}, {Incarnation: "cccccccc", Epoch: 1, Streaming: streams},
		}
		stays := func(d time.Duration) bool {
			for range d / ha.TickInterval {
				f.heartbeat(0, ha.Report{Primary: true, Open: true, Senders: senders})
				f.heartbeat(1, ha.Report{})
				f.node.HandleHeartbeat("three", f.sequence, nil)
				f.round()
			}
			return f.store.state.leadership.NextRule == nil
		}

		if got := stays(2 * ha.StandbyTimeout); got != streams {
			t.Errorf("streams: %v; stays in the rule: %v", streams, got)
		}
		if stays(ha.HangTimeout) {
			t.Errorf("streams: %v; it stays without an agent", streams)
		}
	}
}
