package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func TestGroup(t *testing.T) {
	g := newGroup(t, 3, nil)
	leader := g.stores[g.leader()]
	follower := g.stores[g.follower()]
	agent := g.follow()
	ctx := context.Background()

	for i, s := range []*Store{leader, follower} {
		key := fmt.Sprintf("key-%d", i)
		index := apply(t, s, fsm.PutSetting{Key: key, Value: "v"})
		for _, reader := range []*Store{leader, follower, agent} {
			state, err := reader.Wait(ctx, index-1, fsm.Everything)
			must(t, err)
			if got, ok := state.Setting(key); !ok || got.Value != "v" || got.Revision != index {
				t.Fatalf("%+v", got)
			}
		}
		applyFails(t, s, model.CodeConflict, "revision", fsm.PutSetting{Key: key, Value: "w", Expect: ptr(uint64(0))})
		applyFails(t, s, model.CodeInvalid, "key", fsm.PutSetting{Key: "../x"})
	}
	for _, s := range []*Store{leader, follower, agent} {
		index := apply(t, leader, fsm.PutSetting{Key: "fresh", Value: "v"})
		must(t, s.Linearize(ctx))
		if s.State().Index() < index {
			t.Fatalf("linearized at %d, before %d", s.State().Index(), index)
		}
		servers, err := s.Servers()
		must(t, err)
		if len(servers) != 3 || !servers[g.leader()].Leader || !servers[0].Voter ||
			servers[2].Address != g.configs[2].Listen {
			t.Fatalf("%+v", servers)
		}
	}
	must(t, leader.VerifyLeader(ctx))
	wantError(t, follower.VerifyLeader(ctx), model.CodeUnavailable, "")
	wantError(t, agent.VerifyLeader(ctx), model.CodeUnavailable, "")
	if name, address := follower.Leader(); name != leader.name || address != leader.address || follower.IsLeader() {
		t.Fatalf("leader %s at %s", name, address)
	}
	if <-leader.LeaderChanges(); !leader.IsLeader() {
		t.Fatal("IsLeader is false after LeaderChanges was signaled")
	}
	eventually.True(t, "recent contact with the leader", func() bool {
		return leader.Age() == 0 && follower.Age() < time.Second && agent.Age() < 2*time.Second
	})
	testSecretsOf(t, leader, follower, agent)
}

func testSecretsOf(t *testing.T, leader, follower, agent *Store) {
	t.Helper()
	cipher, err := follower.Encrypt([]byte("password"))
	must(t, err)
	plain, err := leader.Decrypt(cipher)
	must(t, err)
	if string(plain) != "password" || bytes.Contains(cipher, []byte("password")) {
		t.Fatalf("%q", plain)
	}
	_, err = agent.Encrypt(nil)
	wantError(t, err, model.CodeRefused, "")
	_, err = agent.Decrypt(cipher)
	wantError(t, err, model.CodeRefused, "")
	_, err = leader.Decrypt([]byte("x"))
	wantError(t, err, model.CodeRefused, "")
	wantError(t, agent.SaveSnapshot(&bytes.Buffer{}), model.CodeRefused, "")

	index := apply(t, follower, fsm.PutCluster{
		Cluster: model.Cluster{Name: "shop"},
		Secrets: []model.Secret{{Cluster: "shop", User: "app", Ciphertext: cipher}},
	})
	for s, want := range map[*Store]bool{leader: true, follower: true, agent: false} {
		state, err := s.Wait(context.Background(), index-1, fsm.ClusterTopic("shop"))
		must(t, err)
		if _, ok := state.Secret("shop", "app"); ok != want {
			t.Fatalf("secret: %v, want %v", ok, want)
		}
	}
}

func TestConcurrentWriters(t *testing.T) {
	g := newGroup(t, 3, nil)
	agent := g.follow()
	var wg sync.WaitGroup
	for w, s := range g.stores {
		for c := range 16 {
			wg.Go(func() {
				for i := range 10 {
					key := fmt.Sprintf("k-%d-%d-%d", w, c, i)
					_, err := s.Apply(context.Background(), fsm.PutSetting{Key: key, Expect: ptr(uint64(0))})
					if err != nil {
						t.Errorf("%s: %v", key, err)
					}
				}
			})
		}
	}
	wg.Wait()
	must(t, agent.Linearize(context.Background()))
	if n := len(slices.Collect(agent.State().Settings())); n != 3*16*10 {
		t.Fatalf("%d settings", n)
	}
	leader := g.stores[g.leader()]
	if entries := leader.raft.LastIndex(); entries > 3*16*10/2 {
		t.Errorf("%d entries for %d changes: writes were not batched", entries, 3*16*10)
	}
}

func TestFollowerAndAgentCatchUpBySnapshot(t *testing.T) {
	g := newGroup(t, 3, func(c *Config) {
		c.TrailingLogs = 4
		c.SnapshotThreshold = 1 << 30
	})
	away := g.follower()
	apply(t, g.stores[away], putCluster("shop"))
	g.stop(away)
	leader := g.stores[g.leader()]
	for i := range 50 {
		apply(t, leader, fsm.PutSetting{Key: fmt.Sprint("k", i)})
	}
	must(t, leader.raft.Snapshot().Error())
	agent := g.follow()
	index := apply(t, leader, fsm.PutHost{Host: model.Host{Name: "last"}})
	g.start(away)
	for _, s := range []*Store{g.stores[away], agent} {
		state, err := s.Wait(context.Background(), index-1, fsm.Everything)
		must(t, err)
		if n := len(slices.Collect(state.Settings())); n != 50 {
			t.Fatalf("%d settings", n)
		}
	}
}

func TestRestartAllServers(t *testing.T) {
	g := newGroup(t, 3, nil)
	agent := g.follow()
	apply(t, g.stores[g.leader()], putCluster("shop"))
	apply(t, agent, fsm.RegisterHost{Host: model.Host{Name: "agent"}})
	must(t, g.stores[g.leader()].raft.Snapshot().Error())
	index := apply(t, g.stores[g.leader()], fsm.PutSetting{Key: "after", Value: "snapshot"})
	_, err := agent.Wait(context.Background(), index-1, fsm.Everything)
	must(t, err)
	for i := range g.stores {
		g.stop(i)
	}
	if _, ok := agent.State().Cluster("shop"); !ok {
		t.Fatal("the agent lost its state")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	_, err = agent.Apply(ctx, putCluster("never"))
	wantError(t, err, model.CodeUnavailable, "")
	for i := range g.stores {
		g.start(i)
	}
	s := g.stores[g.leader()]
	if c, ok := s.State().Cluster("shop"); !ok || c.Status.Port != 5432 {
		t.Fatalf("%+v", c)
	}
	index = apply(t, s, fsm.PutSetting{Key: "again"})
	state, err := agent.Wait(context.Background(), index-1, fsm.Everything)
	must(t, err)
	if v, _ := state.Setting("after"); v.Value != "snapshot" {
		t.Fatalf("%+v", v)
	}
}

func TestRestoreReachesAllDaemons(t *testing.T) {
	g := newGroup(t, 3, nil)
	agent := g.follow()
	s := g.stores[g.follower()]
	apply(t, s, largeCluster(1)...)
	must(t, s.Linearize(context.Background()))
	var file bytes.Buffer
	must(t, s.SaveSnapshot(&file))
	wantError(t, s.RestoreSnapshot(context.Background(), bytes.NewReader(file.Bytes()[:300])), model.CodeInvalid, "")
	before := apply(t, s, putCluster("later"))
	must(t, s.RestoreSnapshot(context.Background(), &file))
	for _, s := range append(slices.Clone(g.stores), agent) {
		state, err := s.Wait(context.Background(), before, fsm.ClusterTopic("cluster-00001"))
		must(t, err)
		_, later := state.Cluster("later")
		l, _ := state.Leadership("cluster-00001")
		if later || l.Phase != model.Unknown || l.Rule.Acks != 1 {
			t.Fatalf("%v %+v", later, l)
		}
	}
}

func TestDirectoryIsLocked(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.configs[0]
	c.Listen = "127.0.0.1:0"
	_, err := Open(c)
	wantError(t, err, model.CodeConflict, "")
	if !strings.Contains(err.Error(), fmt.Sprint(os.Getpid())) || !strings.Contains(err.Error(), c.Dir) {
		t.Fatal(err)
	}
	g.stop(0)
	must(t, os.WriteFile(c.Dir+"/VERSION", []byte("pgctl raftstore 9\n"), 0o600))
	_, err = Open(c)
	wantError(t, err, model.CodeRefused, "")
}

func TestOpenRefuses(t *testing.T) {
	file := t.TempDir() + "/file"
	must(t, os.WriteFile(file, nil, 0o600))
	for name, c := range map[string]struct {
		config Config
		code   model.Code
	}{
		"no name": {Config{Dir: t.TempDir(), Listen: "127.0.0.1:0"}, model.CodeInvalid},
		"bad key": {
			Config{Dir: t.TempDir(), Name: "a", Listen: "127.0.0.1:0", SecretKey: "x"}, model.CodeInvalid,
		},
		"dir is a file":   {Config{Dir: file, Name: "a", Listen: "127.0.0.1:0"}, model.CodeUnavailable},
		"foreign address": {Config{Dir: t.TempDir(), Name: "a", Listen: "192.0.2.1:1"}, model.CodeUnavailable},
	} {
		_, err := Open(c.config)
		if model.CodeOf(err) != c.code {
			t.Errorf("%s: %v", name, err)
		}
	}
	_, err := Follow(FollowConfig{Name: "a"})
	wantError(t, err, model.CodeInvalid, "addresses")
}

func TestDiskFailureStopsServer(t *testing.T) {
	g := newGroup(t, 3, nil)
	leader := g.leader()
	s := g.stores[leader]
	must(t, s.disk.BoltStore.Close()) // every write fails from now on
	_, err := s.Apply(context.Background(), fsm.PutSetting{Key: "k"})
	if err != nil && !errors.Is(err, fsm.ErrOutcomeUnknown) && model.CodeOf(err) != model.CodeUnavailable {
		t.Fatal(err)
	}
	wantError(t, <-s.Failed(), model.CodeUnavailable, "")
	eventually.True(t, "stopped Raft", func() bool { return s.raft.Barrier(0).Error() == raft.ErrRaftShutdown })
	g.stop(leader)
	apply(t, g.stores[g.leader()], fsm.PutSetting{Key: "others-go-on"})
}

// logBuffer collects log output and is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) has(part string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), part)
}

// A pipeline would bypass the screening and the retries of the transport, and can deadlock.
func TestReplicationIsNotPipelined(t *testing.T) {
	g := newGroup(t, 1, nil)
	_, err := g.stores[g.leader()].net.AppendEntriesPipeline("other", "127.0.0.1:1")
	if !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
		t.Errorf("got %v", err)
	}
}

// Raft must not see the failures to replicate to a stopped server, since it would back off for up to 10 s.
func TestReplicationDoesNotBackOff(t *testing.T) {
	logs := map[string]*logBuffer{}
	g := newGroup(t, 3, func(c *Config) {
		logs[c.Name] = &logBuffer{}
		c.Log = slog.New(slog.NewTextHandler(logs[c.Name], &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	leader := g.stores[g.leader()]
	stopped := g.follower()
	log := logs[g.configs[g.leader()].Name]
	term := leader.raft.CurrentTerm()
	g.stop(stopped)
	index := apply(t, leader, fsm.PutSetting{Key: "missed", Value: `"write"`})
	eventually.True(t, "heartbeats to back off", func() bool { return log.has(`"backoff time"=160ms`) })
	g.start(stopped)
	eventually.True(t, "the server to catch up", func() bool { return g.stores[stopped].State().Index() >= index })
	if log.has("failed to appendEntries to") && leader.raft.CurrentTerm() == term {
		t.Error("Raft saw a failed AppendEntries")
	}
}

func TestCertificateErrorsAreLogged(t *testing.T) {
	var server, client logBuffer
	g := newGroup(t, 1, func(c *Config) { c.Log = slog.New(slog.NewTextHandler(&server, nil)) })
	g.leader()
	all := g.addresses()
	addresses := func() []string { return all }
	try := func(name string, ca *testCA, until time.Time, serverLog, clientLog string) {
		s, err := Follow(FollowConfig{
			Name: "agent", Addresses: addresses, TLS: ca.config(t, name, until),
			Log: slog.New(slog.NewTextHandler(&client, nil)),
		})
		must(t, err)
		for text, log := range map[string]*logBuffer{serverLog: &server, clientLog: &client} {
			eventually.True(t, "log of "+text, func() bool { return log.has(text) && log.has("peer=127.0.0.1:") })
		}
		if s.State().Index() != 0 {
			t.Error("the agent was accepted")
		}
		must(t, s.Close())
	}
	try("expired", g.ca, time.Now().Add(-time.Hour), "has expired", "expired certificate")
	try("foreign", newCA(t), time.Now().Add(time.Hour), "bad certificate", "unknown authority")
}

// Followers must learn of a single non-urgent commit without waiting for Raft's long CommitTimeout.
func TestSingleCommitIsAnnounced(t *testing.T) {
	g := newGroup(t, 3, nil)
	leader := g.stores[g.leader()]
	index := apply(t, leader, fsm.PutSetting{Key: "lone", Value: `"write"`})
	eventually.True(t, "a no-op entry", func() bool { return leader.raft.LastIndex() == index+1 })
	for _, s := range g.stores {
		eventually.True(t, "the write to reach every server", func() bool { return s.State().Index() >= index })
	}
}

// A leader doubles its heartbeat timeout and resets it when it steps down.
func TestLeaderTimeouts(t *testing.T) {
	g := newGroup(t, 3, nil)
	leads := func(s *Store) bool {
		c := s.raft.ReloadableConfig()
		return c.HeartbeatTimeout == 2*s.timeouts.heartbeat && c.ElectionTimeout >= c.HeartbeatTimeout
	}
	follows := func(s *Store) bool {
		c := s.raft.ReloadableConfig()
		return raftTimeouts{c.HeartbeatTimeout, c.ElectionTimeout} == s.timeouts
	}
	old := g.stores[g.leader()]
	eventually.True(t, "leader timeouts on the leader", func() bool { return leads(old) })
	must(t, old.raft.LeadershipTransfer().Error())
	eventually.True(t, "follower timeouts on the former leader", func() bool { return follows(old) })
	eventually.True(t, "leader timeouts on the new leader", func() bool { return leads(g.stores[g.leader()]) })
}

// Latency between distant data centers must not trigger elections.
func TestTimeoutGrowsWithLatency(t *testing.T) {
	g := newGroup(t, 3, nil)
	leader := g.leader()
	for i, s := range g.stores {
		if i != leader {
			eventually.True(t, "a round-trip measurement", func() bool {
				rtt := g.stores[leader].RoundTrip(s.address)
				return rtt > 0 && rtt < time.Second && s.HeartbeatTimeout() == defaultTimeout
			})
		}
		tracker := s.dialer.rtt
		tracker.mu.Lock()
		tracker.measure = func(net.Conn) time.Duration { return 120 * time.Millisecond }
		tracker.mu.Unlock()
		tracker.observe("10.0.9.11:7433", nil)
		expected := 1200 * time.Millisecond
		if i == leader {
			expected = defaultTimeout
		}
		eventually.True(t, "Raft to use the new timeout", func() bool {
			return s.raft.ReloadableConfig().HeartbeatTimeout == expected
		})
		// The heartbeat interval is up to a fifth of the timeout. Responses must arrive within the leader
		// lease.
		if i == leader && expected/5+120*time.Millisecond > defaultTimeout/2 {
			t.Errorf("a distant server responds every %s, but the leader lease is %s",
				expected/5+120*time.Millisecond, defaultTimeout)
		}
	}
	must(t, g.stores[leader].raft.LeadershipTransfer().Error())
	apply(t, g.stores[g.leader()], fsm.PutSetting{Key: "from", Value: `"afar"`})
}

// A bogus round-trip measurement must not prevent elections.
func TestRoundTripIsCapped(t *testing.T) {
	s := &Store{timeouts: raftTimeouts{defaultTimeout, defaultTimeout}, dialer: dialer{rtt: newRTTTracker()}}
	for _, step := range []struct{ measured, want time.Duration }{
		{math.MaxUint32 * time.Microsecond, 3 * time.Second},
		{0, 3 * time.Second}, // unknown: ignored
		{100 * time.Millisecond, time.Second},
		{2 * time.Second, time.Second}, // transient delay: ignored
		{time.Millisecond, defaultTimeout},
	} {
		s.dialer.rtt.measure = func(net.Conn) time.Duration { return step.measured }
		s.dialer.rtt.observe("10.0.9.11:7433", nil)
		if now := s.followerTimeouts().heartbeat; now != step.want {
			t.Errorf("after measuring %s: timeout = %s, want %s", step.measured, now, step.want)
		}
	}
}

func TestTimeoutsFollowTheSchedulingDelay(t *testing.T) {
	g := newGroup(t, 3, nil)
	follower := g.stores[(g.leader()+1)%len(g.stores)]
	usual := follower.HeartbeatTimeout()

	for delay, want := range map[time.Duration]time.Duration{
		0: usual, 4 * time.Millisecond: 2 * time.Second, time.Second: 3 * time.Second,
	} {
		follower.SetSchedulingDelay(delay)
		if got := follower.HeartbeatTimeout(); got != want {
			t.Errorf("with a delay of %s, the timeout is %s, want %s", delay, got, want)
		}
	}

	follower.SetSchedulingDelay(4 * time.Millisecond)
	eventually.True(t, "Raft to use the new timeout", func() bool {
		return follower.raft.ReloadableConfig().HeartbeatTimeout == 2*time.Second
	})
}
