package raftstore

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgctl/pgctl/internal/eventually"
)

func TestSilenceFollowsHeartbeats(t *testing.T) {
	g := newGroup(t, 3, nil)
	leader := g.stores[g.leader()]
	follower := g.follower()
	anySilent := func() bool {
		servers, err := leader.Servers()
		must(t, err)
		return slices.ContainsFunc(servers, func(s ServerInfo) bool { return s.Silence > 0 })
	}

	g.stop(follower)
	eventually.True(t, "the stopped server is silent", anySilent)
	g.start(follower)
	eventually.True(t, "its silence has ended", func() bool { return !anySilent() })
}

// Under packet loss, a server can lead again before a heartbeat of its last term has timed out.
func TestLateFailureOfEarlierTermBeginsNoSilence(t *testing.T) {
	const peer = raft.ServerID("h3")
	var silent silentServers
	sent := time.Now().Add(-time.Minute)

	silent.record(peer, 8, time.Now(), true)
	silent.record(peer, 7, sent, false)
	if d := silent.of(peer, 8); d != 0 {
		t.Errorf("the server has answered in this term, but is silent for %s", d)
	}

	silent.record(peer, 8, sent, false)
	silent.record(peer, 8, time.Now(), false)
	silent.record(peer, 7, time.Now(), true)
	if d := silent.of(peer, 8); d < time.Minute {
		t.Errorf("the server has not answered for a minute, but is silent for %s", d)
	}
}
