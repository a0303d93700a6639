package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

func TestAgentsShareTheFastPollingRate(t *testing.T) {
	now := time.Hour
	n, agents := &Node{Config: Config{Clock: func() time.Duration { return now }}}, make([]agent, 30)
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
