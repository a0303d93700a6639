package node

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// fakeStore is a Raft group of one that keeps what is proposed.
type fakeStore struct {
	mu             sync.Mutex
	state          fakeState
	refuse         bool // every proposal, as after a change by somebody else
	deposed        bool
	calls          []string      // members that were asked to look at their leader
	checkpointDone chan struct{} // nil: a checkpoint takes no time
}

func (g *fakeStore) State() State {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.state
	p.instances = slices.Clone(p.instances)
	return p
}

func (g *fakeStore) Wait(ctx context.Context, _ string, _ uint64) error {
	<-ctx.Done()
	return ctx.Err()
}
func (g *fakeStore) Age() time.Duration              { return 0 }
func (g *fakeStore) IsLeader() bool                  { return !g.deposed }
func (g *fakeStore) LeaderChanges() <-chan struct{}  { return nil }
func (g *fakeStore) Verify(context.Context) error    { return nil }
func (g *fakeStore) Linearize(context.Context) error { return nil }

func (g *fakeStore) SetLeadership(_ context.Context, old, next model.Leadership, _ []model.Event) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refuse || old.Revision != g.state.leadership.Revision {
		return model.Errorf(model.CodeConflict, "changed meanwhile")
	}
	next.Revision = old.Revision + 1
	g.state.leadership = next
	return nil
}

func (g *fakeStore) SetInstances(_ context.Context, _ string, put []model.Instance, removed []string, _ []model.Event) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.state.instances = slices.DeleteFunc(g.state.instances, func(i model.Instance) bool { return slices.Contains(removed, i.Name) })
	for _, i := range put {
		at := slices.IndexFunc(g.state.instances, func(old model.Instance) bool { return old.Name == i.Name })
		if at < 0 {
			g.state.instances = append(g.state.instances, i)
		} else {
			g.state.instances[at] = i
		}
	}
	return nil
}

func (g *fakeStore) LearnHost(_ context.Context, host string, timeout time.Duration, _ []model.Event) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for at := range g.state.hosts {
		if g.state.hosts[at].Name == host {
			g.state.hosts[at].DetectionTimeout = timeout
		}
	}
	return nil
}

func (g *fakeStore) Call(_ context.Context, _, method string, in, _ any) error {
	if method == "checkpoint" && g.checkpointDone != nil {
		<-g.checkpointDone
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.calls = append(g.calls, fmt.Sprint(method, " ", in))
	return nil
}

func (g *fakeStore) NoteKept(_ context.Context, _ string, revision uint64, by time.Duration) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if revision == g.state.cluster.Revision {
		deleted := *g.state.cluster.Deleted
		deleted.Kept += by
		g.state.cluster.Deleted, g.state.cluster.Revision = &deleted, revision+1
	}
	return nil
}

func (g *fakeStore) Purge(context.Context, string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.calls = append(g.calls, "purge")
	return nil
}

// fixture is a cluster of three on three hosts, looked after by one controller.
type fixture struct {
	t        *testing.T
	store    *fakeStore
	node     *Node
	c        *controller
	sequence uint64
}

func newFixture(t *testing.T) *fixture {
	g := &fakeStore{state: fakeState{cluster: model.Cluster{Name: "shop", Spec: model.ClusterSpec{Instances: 3}}}}
	g.state.cluster.Spec.Durability.Mode = model.Quorum
	g.state.leadership = model.Leadership{
		Cluster: "shop", Mode: model.Quorum, Epoch: 1, SteadyEpoch: 1, Phase: model.Steady, Primary: "aaaaaaaa", Serving: true, Revision: 1,
		Rule:    model.SyncRule{Primary: "aaaaaaaa", Standbys: []model.Incarnation{"bbbbbbbb", "cccccccc"}, Acks: 1, Version: 1},
		History: []model.TimelineRecord{{Timeline: 1, Epoch: 1, Primary: "aaaaaaaa", State: model.TimelineSteady}},
	}
	for at, host := range []string{"one", "two", "three"} {
		g.state.hosts = append(g.state.hosts, model.Host{Name: host})
		g.state.instances = append(g.state.instances, model.Instance{
			Name: "shop-" + string(rune('0'+at)), Cluster: "shop", Ordinal: at, Host: host, Desired: model.DesiredRunning,
			Incarnation: model.Incarnation(strings.Repeat(string(rune('a'+at)), 8)),
		})
	}
	n := New(Config{
		Host: "two", Store: g, Quorum: g, Proposer: g, Peers: g, Log: slog.New(slog.DiscardHandler),
		Clock: func() time.Duration { return boot }, Wall: time.Now, NewIncarnation: func() model.Incarnation { return "dddddddd" },
		Note: func(model.Event) {},
	})
	n.Observer.tick(boot)
	return &fixture{t: t, store: g, node: n, c: newController(n)}
}

// heartbeat takes a heartbeat of an instance and returns the answer.
func (i *fixture) heartbeat(at int, r ha.Report) heartbeatReply {
	i.sequence++
	incarnation := i.store.state.instances[at].Incarnation
	r.Instance, r.Incarnation, r.Epoch = i.store.state.instances[at].Name, incarnation, i.store.state.leadership.Epoch
	if r.State == "" {
		r.State = ha.Running
	}
	data, err := json.Marshal(r)
	if err != nil {
		i.t.Fatal(err)
	}
	var a heartbeatReply
	if reply := i.node.Heard(i.store.state.instances[at].Host, i.sequence, [][]byte{data}); reply != nil {
		if err := json.Unmarshal(reply, &a); err != nil {
			i.t.Fatal(err)
		}
	}
	return a
}

// round is a tick of the controller and the end of what it proposed.
func (i *fixture) round() model.Leadership {
	i.node.Observer.tick(i.node.Observer.tracker.Clock() + ha.Tick)
	i.c.round(i.t.Context())
	i.c.background.Wait()
	return i.store.state.leadership
}

func (i *fixture) reportAllHealthy() {
	senders := []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}, {Incarnation: "cccccccc", Epoch: 1, Streaming: true}}
	i.heartbeat(0, ha.Report{Primary: true, Open: true, Senders: senders})
	i.heartbeat(1, ha.Report{})
	i.heartbeat(2, ha.Report{})
}

func TestFailoverFromSilentPrimary(t *testing.T) {
	i := newFixture(t)
	i.reportAllHealthy()
	for tick := 1; i.round().Phase == model.Steady; tick++ {
		if tick > int(ha.DetectLeast/ha.Tick)+1 {
			t.Fatal("the leader is silent for longer than detect, and still leads")
		}
		i.heartbeat(1, ha.Report{})
		i.heartbeat(2, ha.Report{})
	}
	l := i.store.state.leadership
	if l.Phase != model.Recruiting || l.Epoch != 2 || l.Rule.Acks != 1 || !slices.Contains(i.store.calls, "look shop-1") || !slices.Contains(i.store.calls, "look shop-2") {
		t.Fatalf("asked the members: %v; %+v", i.store.calls, l)
	}
	promise := &ha.Promise{Epoch: 2, Position: model.Position{Timeline: 1, LSN: 0x500}}
	i.heartbeat(1, ha.Report{Promise: promise})
	if l = i.round(); l.Phase != model.Recruiting {
		t.Fatalf("one of two is not enough: %+v", l)
	}
	i.heartbeat(2, ha.Report{Promise: promise})
	if l = i.round(); l.Phase != model.Promoting || l.Primary != "bbbbbbbb" {
		t.Fatalf("both pledged: %+v", l)
	}
}

// A host is lost when the first instance of a cluster was placed there: another one is to have it.
func TestNewClusterAbandonsLostHost(t *testing.T) {
	i := newFixture(t)
	i.reportAllHealthy()
	i.store.state.leadership, i.store.state.cluster.Spec.Instances = model.Leadership{}, 1
	i.store.state.instances = i.store.state.instances[:1]
	for range int(ha.DetectMost/ha.Tick) + 2 {
		i.node.Observer.tick(i.node.Observer.tracker.Clock() + ha.Tick)
	}
	if i.round(); len(i.store.state.instances) > 0 {
		t.Errorf("it waits: %+v", i.store.state.instances)
	}
}

// Its agents say nothing before there is a leadership: that a server has led for long does not mean that they are silent.
func TestNewClusterBootstrapsImmediately(t *testing.T) {
	i := newFixture(t)
	i.store.state.leadership = model.Leadership{}
	for range int(ha.DetectMost/ha.Tick) + 2 {
		i.sequence++
		for _, host := range []string{"one", "two", "three"} {
			i.node.Heard(host, i.sequence, nil)
		}
		i.node.Observer.tick(i.node.Observer.tracker.Clock() + ha.Tick)
	}
	if l := i.round(); l.Phase != model.Bootstrapping || len(i.store.state.instances) != 3 {
		t.Errorf("%d instances, phase %q", len(i.store.state.instances), l.Phase)
	}
}

// A host died for good, and the servers were started anew since: what it carried can be removed.
func TestInstanceOnDeadHostIsRemoved(t *testing.T) {
	i := newFixture(t)
	i.store.state.leadership.Rule.Standbys = []model.Incarnation{"bbbbbbbb"}
	i.store.state.instances[2].Desired = model.DesiredRemoved
	i.store.state.cluster.Spec.Instances = 2
	for range int(ha.DetectMost/ha.Tick) + 2 {
		i.heartbeat(0, ha.Report{Primary: true, Open: true, Senders: []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}}})
		i.heartbeat(1, ha.Report{})
		i.round()
	}
	if n := len(i.store.state.instances); n != 2 {
		t.Errorf("there are %d instances", n)
	}
}

// Where an instance is placed it stays: a host that is silent for a moment is waited for, a lost one is not.
func TestPlacementWaitsForPausedHost(t *testing.T) {
	i := newFixture(t)
	for at := range i.store.state.hosts {
		i.store.state.hosts[at].Postgres = []model.PostgresVersion{{Major: 15}}
	}
	i.reportAllHealthy()
	i.node.startedAt -= settleTime
	all := i.store.state.instances
	i.store.state.cluster.Spec.Version, i.store.state.leadership, i.store.state.instances = 15, model.Leadership{}, nil
	for tick := range int(ha.DetectMost/ha.Tick) + 2 {
		i.sequence++
		i.node.Heard("one", i.sequence, nil)
		i.node.Heard("two", i.sequence, nil)
		if i.round(); tick > int(ha.DetectLeast/ha.Tick) && tick < int(ha.DetectMost/ha.Tick)-1 && len(i.store.state.instances) > 0 {
			t.Fatalf("tick %d: the third host pauses, and is left out for good: %+v", tick, i.store.state.instances)
		}
		if tick < int(ha.DetectLeast/ha.Tick) {
			i.store.state.instances = nil // placed while it was still heard
		}
	}
	if n := len(i.store.state.instances); n != len(all)-1 {
		t.Errorf("the third host is lost: %d instances on the others", n)
	}
}

// What was deleted is kept for as long as was asked for, whatever the wall clocks say, and whoever leads the servers.
func TestRetentionIgnoresWallClock(t *testing.T) {
	i := newFixture(t)
	now := boot
	i.node.Clock, i.node.Wall = func() time.Duration { return now }, func() time.Time { return time.Now().AddDate(20, 0, 0) }
	i.store.state.cluster.Revision, i.store.state.cluster.Deleted = 1, &model.Deletion{At: time.Now(), Keep: 12 * time.Hour}
	for at := range i.store.state.instances {
		i.store.state.instances[at].Desired = model.DesiredStopped
	}
	hours := 0
	for ; !slices.Contains(i.store.calls, "purge") && hours < 50; hours++ {
		if hours == 6 { // another server leads: it does not know what the one before it has not committed
			i.c = newController(i.node)
		}
		i.round()
		i.round() // the revision that this made, if it did
		now += time.Hour
	}
	if hours < 13 || hours > 15 {
		t.Errorf("purged after %d hours", hours-1)
	}
}

// The wall clock is put years forward or back whenever somebody looks at it.
func TestFailoverIgnoresWallClock(t *testing.T) {
	i := newFixture(t)
	years := 20
	i.node.Wall = func() time.Time {
		years = -years
		return time.Now().AddDate(years, 0, 0)
	}
	for range 50 {
		i.reportAllHealthy()
		if l := i.round(); l.Revision != 1 {
			t.Fatalf("everybody is well: %+v", l)
		}
	}
	silent := 0
	for ; i.round().Phase == model.Steady; silent++ {
		i.heartbeat(1, ha.Report{})
		i.heartbeat(2, ha.Report{})
	}
	if least := int(ha.DetectLeast / ha.Tick); silent < least-1 || silent > least+1 {
		t.Errorf("a silent leader is replaced after %d ticks instead of %d", silent, least)
	}
}

func TestSuccessfulProbesPreventFailover(t *testing.T) {
	i := newFixture(t)
	i.reportAllHealthy()
	for range 50 {
		probe := &ha.Probe{Primary: "aaaaaaaa", Epoch: 1, Progress: true}
		i.heartbeat(1, ha.Report{Probe: probe})
		i.heartbeat(2, ha.Report{})
		if l := i.round(); l.Phase != model.Steady || l.Revision != 1 {
			t.Fatalf("a daemon that is upgraded moves the leader: %+v", l)
		}
	}
}

func TestLostIncarnationIsReplaced(t *testing.T) {
	i := newFixture(t)
	i.reportAllHealthy()
	i.heartbeat(2, ha.Report{State: ha.Absent, IncarnationLost: "its data directory is gone"})
	l := i.round()
	if !slices.Equal(l.Rule.Lost, []model.Incarnation{"cccccccc"}) || l.Rule.HasStandby("cccccccc") {
		t.Fatalf("the rule still names it: %+v", l.Rule)
	}
	if incarnation := i.store.state.instances[2].Incarnation; incarnation != "dddddddd" {
		t.Fatalf("its instance has the life %s", incarnation)
	}
}

func TestRejectedProposalIsRetried(t *testing.T) {
	i := newFixture(t)
	i.reportAllHealthy()
	i.store.refuse = true
	i.heartbeat(0, ha.Report{State: ha.Down, Primary: true, Failed: "its Postgres is gone"})
	if l := i.round(); l.Epoch != 1 {
		t.Fatalf("committed although refused: %+v", l)
	}
	i.store.refuse = false
	if l := i.round(); l.Phase != model.Recruiting {
		t.Fatalf("not decided again: %+v", l)
	}
}

func TestRequestCompletesAfterCommit(t *testing.T) {
	i := newFixture(t)
	i.reportAllHealthy()
	r := &pendingRequest{request: ha.Request{To: "bbbbbbbb"}, result: make(chan error, 1)}
	i.node.requests["shop"] = r
	i.store.refuse = true
	i.round()
	if len(r.result) > 0 {
		t.Fatal("answered although nothing was committed")
	}
	i.store.refuse = false
	if l := i.round(); l.Switchover == nil || l.Switchover.To != "bbbbbbbb" {
		t.Fatalf("the switchover did not begin: %+v", l)
	}
	if err := <-r.result; err != nil {
		t.Fatal(err)
	}
	r = &pendingRequest{request: ha.Request{To: "cccccccc"}, result: make(chan error, 1)}
	i.node.requests["shop"] = r
	i.round()
	if err := <-r.result; model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("a second one is refused, not %v", err)
	}
}
