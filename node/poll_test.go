package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

func TestAgentsShareTheFastPollingRate(t *testing.T) {
	now := time.Hour
	n := &Node{Config: Config{Clock: func() time.Duration { return now }}}
	agents := make([]agent, 30)
	for i := range agents {
		agents[i].node = n
	}
	expect := func(a *agent, delay, want time.Duration) {
		t.Helper()
		if got := a.spreadPoll(delay); got != want {
			t.Errorf("%d agents in a hurry: spreadPoll(%s) = %s, want %s", n.hurriedAgents.Load(), delay, got, want)
		}
	}
	expect(&agents[0], fastestPoll, fastestPoll)
	expect(&agents[0], fastestPoll, fastestPoll)
	for i := range agents {
		expect(&agents[i], fastestPoll, max(fastestPoll, min(time.Duration(i)*pollSpacing, ha.TickInterval)))
	}
	for i := range agents[1:] {
		expect(&agents[i+1], ha.HeartbeatInterval, ha.HeartbeatInterval)
	}
	expect(&agents[0], fastestPoll, fastestPoll)
	expect(&agents[1], fastestPoll, pollSpacing)
	now += stuckAfter
	expect(&agents[0], slowPoll, slowPoll)
	expect(&agents[1], slowPoll, slowPoll)
	expect(&agents[2], fastestPoll, fastestPoll)
}

func TestOnlyFailoversInAHurryPostponeReconciliation(t *testing.T) {
	now := time.Hour
	n := &Node{Config: Config{Clock: func() time.Duration { return now }}}
	agents := make([]agent, 3)
	postponed := func(hurried int, phase model.Phase) bool {
		for i := range hurried {
			agents[i].node = n
			agents[i].spreadPoll(fastPoll)
			agents[i].noteFailover(phase)
		}
		return now < time.Duration(n.massFailoverUntil.Load())
	}
	if postponed(2, model.Recruiting) || postponed(3, model.Bootstrapping) {
		t.Error("postponed without a mass failover")
	}
	if !postponed(3, model.Promoting) {
		t.Error("not postponed during a mass failover")
	}
	now += stuckAfter
	if postponed(3, model.Recruiting) {
		t.Error("still postponed by elections that are stuck")
	}
}

func TestStartedStandbyIsPolledQuicklyForAMoment(t *testing.T) {
	now := time.Hour
	a := &agent{node: &Node{Config: Config{Clock: func() time.Duration { return now }}}, launchedAt: now}
	v := ha.InstanceView{Leadership: model.Leadership{Phase: model.Steady, Serving: true, Primary: "aaaaaaaa"}}
	v.Postgres.State = ha.Starting
	if got := a.pollInterval(v); got != fastPoll {
		t.Errorf("after its start, a standby is polled every %s", got)
	}

	now += usualStartTime
	if got := a.pollInterval(v); got < ha.HeartbeatInterval {
		t.Errorf("in a long recovery, a standby is polled every %s", got)
	}
}

func TestWhoMayAwaitAChange(t *testing.T) {
	for name, c := range map[string]struct {
		l                model.Leadership
		primary, standby bool
	}{
		"steady":         {model.Leadership{Phase: model.Steady, Serving: true}, false, true},
		"new cluster":    {model.Leadership{Phase: model.Steady}, false, false},
		"election":       {model.Leadership{Phase: model.Recruiting}, false, true},
		"lease election": {model.Leadership{Phase: model.Recruiting, Mode: model.Lease}, false, false},
		"switchover":     {model.Leadership{Phase: model.Recruiting, Switchover: &model.Switchover{}}, false, false},
		"catch-up":       {model.Leadership{Phase: model.Recruiting, CatchUp: &model.CatchUp{}}, false, false},
		"promotion":      {model.Leadership{Phase: model.Promoting}, true, true},
		"restored store": {model.Leadership{Phase: model.Unknown}, false, false},
	} {
		if mayAwaitChange(&c.l, true) != c.primary || mayAwaitChange(&c.l, false) != c.standby {
			t.Errorf("%s: want %t for a primary and %t for a standby", name, c.primary, c.standby)
		}
	}
}
