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

// group is a Raft group of one that keeps what is proposed.
type group struct {
	mu      sync.Mutex
	now     picture
	refuse  bool // every proposal, as after a change by somebody else
	deposed bool
	asked   []string      // members that were asked to look at their leader
	slow    chan struct{} // nil: a checkpoint takes no time
}

func (g *group) State() State {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.now
	p.instances = slices.Clone(p.instances)
	return p
}

func (g *group) Wait(ctx context.Context, _ string, _ uint64) error { <-ctx.Done(); return ctx.Err() }
func (g *group) Age() time.Duration                                 { return 0 }
func (g *group) IsLeader() bool                                     { return !g.deposed }
func (g *group) LeaderChanges() <-chan struct{}                     { return nil }
func (g *group) Verify(context.Context) error                       { return nil }
func (g *group) Linearize(context.Context) error                    { return nil }

func (g *group) SetLeadership(_ context.Context, old, next model.Leadership, _ []model.Event) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refuse || old.Revision != g.now.leadership.Revision {
		return model.Errorf(model.CodeConflict, "changed meanwhile")
	}
	next.Revision = old.Revision + 1
	g.now.leadership = next
	return nil
}

func (g *group) SetInstances(_ context.Context, _ string, put []model.Instance, gone []string, _ []model.Event) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.now.instances = slices.DeleteFunc(g.now.instances, func(i model.Instance) bool { return slices.Contains(gone, i.Name) })
	for _, i := range put {
		at := slices.IndexFunc(g.now.instances, func(old model.Instance) bool { return old.Name == i.Name })
		if at < 0 {
			g.now.instances = append(g.now.instances, i)
		} else {
			g.now.instances[at] = i
		}
	}
	return nil
}

func (g *group) LearnHost(_ context.Context, host string, detect time.Duration, _ []model.Event) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for at := range g.now.hosts {
		if g.now.hosts[at].Name == host {
			g.now.hosts[at].DetectionTimeout = detect
		}
	}
	return nil
}

func (g *group) Call(_ context.Context, _, method string, in, _ any) error {
	if method == "checkpoint" && g.slow != nil {
		<-g.slow
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.asked = append(g.asked, fmt.Sprint(method, " ", in))
	return nil
}

func (g *group) NoteKept(_ context.Context, _ string, revision uint64, by time.Duration) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if revision == g.now.cluster.Revision {
		deleted := *g.now.cluster.Deleted
		deleted.Kept += by
		g.now.cluster.Deleted, g.now.cluster.Revision = &deleted, revision+1
	}
	return nil
}

func (g *group) Purge(context.Context, string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.asked = append(g.asked, "purge")
	return nil
}

// installation is a cluster of three on three hosts, looked after by one controller.
type installation struct {
	t     *testing.T
	group *group
	node  *Node
	c     *controller
	beat  uint64
}

func install(t *testing.T) *installation {
	g := &group{now: picture{cluster: model.Cluster{Name: "shop", Spec: model.ClusterSpec{Instances: 3}}}}
	g.now.cluster.Spec.Durability.Mode = model.Quorum
	g.now.leadership = model.Leadership{
		Cluster: "shop", Mode: model.Quorum, Epoch: 1, SteadyEpoch: 1, Phase: model.Steady, Primary: "aaaaaaaa", Serving: true, Revision: 1,
		Rule:    model.SyncRule{Primary: "aaaaaaaa", Standbys: []model.Incarnation{"bbbbbbbb", "cccccccc"}, Acks: 1, Version: 1},
		History: []model.TimelineRecord{{Timeline: 1, Epoch: 1, Primary: "aaaaaaaa", State: model.TimelineSteady}},
	}
	for at, host := range []string{"one", "two", "three"} {
		g.now.hosts = append(g.now.hosts, model.Host{Name: host})
		g.now.instances = append(g.now.instances, model.Instance{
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
	return &installation{t: t, group: g, node: n, c: newController(n)}
}

// hear takes a heartbeat of an instance and returns the answer.
func (i *installation) hear(at int, r ha.Report) answer {
	i.beat++
	incarnation := i.group.now.instances[at].Incarnation
	r.Instance, r.Incarnation, r.Epoch = i.group.now.instances[at].Name, incarnation, i.group.now.leadership.Epoch
	if r.State == "" {
		r.State = ha.Running
	}
	text, err := json.Marshal(r)
	if err != nil {
		i.t.Fatal(err)
	}
	var a answer
	if reply := i.node.Heard(i.group.now.instances[at].Host, i.beat, [][]byte{text}); reply != nil {
		if err := json.Unmarshal(reply, &a); err != nil {
			i.t.Fatal(err)
		}
	}
	return a
}

// round is a tick of the controller and the end of what it proposed.
func (i *installation) round() model.Leadership {
	i.node.Observer.tick(i.node.Observer.heard.Clock() + ha.Tick)
	i.c.round(i.t.Context())
	i.c.working.Wait()
	return i.group.now.leadership
}

func (i *installation) everybody() {
	senders := []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}, {Incarnation: "cccccccc", Epoch: 1, Streaming: true}}
	i.hear(0, ha.Report{Primary: true, Open: true, Senders: senders})
	i.hear(1, ha.Report{})
	i.hear(2, ha.Report{})
}

func TestTheControllerReplacesASilentLeader(t *testing.T) {
	i := install(t)
	i.everybody()
	for tick := 1; i.round().Phase == model.Steady; tick++ {
		if tick > int(ha.DetectLeast/ha.Tick)+1 {
			t.Fatal("the leader is silent for longer than detect, and still leads")
		}
		i.hear(1, ha.Report{})
		i.hear(2, ha.Report{})
	}
	l := i.group.now.leadership
	if l.Phase != model.Recruiting || l.Epoch != 2 || l.Rule.Acks != 1 || !slices.Contains(i.group.asked, "look shop-1") || !slices.Contains(i.group.asked, "look shop-2") {
		t.Fatalf("asked the members: %v; %+v", i.group.asked, l)
	}
	promise := &ha.Promise{Epoch: 2, Position: model.Position{Timeline: 1, LSN: 0x500}}
	i.hear(1, ha.Report{Promise: promise})
	if l = i.round(); l.Phase != model.Recruiting {
		t.Fatalf("one of two is not enough: %+v", l)
	}
	i.hear(2, ha.Report{Promise: promise})
	if l = i.round(); l.Phase != model.Promoting || l.Primary != "bbbbbbbb" {
		t.Fatalf("both pledged: %+v", l)
	}
}

// A host is lost when the first instance of a cluster was placed there: another one is to have it.
func TestANewClusterDoesNotWaitForALostHost(t *testing.T) {
	i := install(t)
	i.everybody()
	i.group.now.leadership, i.group.now.cluster.Spec.Instances = model.Leadership{}, 1
	i.group.now.instances = i.group.now.instances[:1]
	for range int(ha.DetectMost/ha.Tick) + 2 {
		i.node.Observer.tick(i.node.Observer.heard.Clock() + ha.Tick)
	}
	if i.round(); len(i.group.now.instances) > 0 {
		t.Errorf("it waits: %+v", i.group.now.instances)
	}
}

// Its agents say nothing before there is a leadership: that a server has led for long does not mean that they are silent.
func TestANewClusterIsFoundedAtOnce(t *testing.T) {
	i := install(t)
	i.group.now.leadership = model.Leadership{}
	for range int(ha.DetectMost/ha.Tick) + 2 {
		i.beat++
		for _, host := range []string{"one", "two", "three"} {
			i.node.Heard(host, i.beat, nil)
		}
		i.node.Observer.tick(i.node.Observer.heard.Clock() + ha.Tick)
	}
	if l := i.round(); l.Phase != model.Bootstrapping || len(i.group.now.instances) != 3 {
		t.Errorf("%d instances, phase %q", len(i.group.now.instances), l.Phase)
	}
}

// A host died for good, and the servers were started anew since: what it carried can be removed.
func TestWhoIsGoneForGoodIsLetGo(t *testing.T) {
	i := install(t)
	i.group.now.leadership.Rule.Standbys = []model.Incarnation{"bbbbbbbb"}
	i.group.now.instances[2].Desired = model.DesiredRemoved
	i.group.now.cluster.Spec.Instances = 2
	for range int(ha.DetectMost/ha.Tick) + 2 {
		i.hear(0, ha.Report{Primary: true, Open: true, Senders: []ha.Sender{{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}}})
		i.hear(1, ha.Report{})
		i.round()
	}
	if n := len(i.group.now.instances); n != 2 {
		t.Errorf("there are %d instances", n)
	}
}

// Where an instance is placed it stays: a host that is silent for a moment is waited for, a lost one is not.
func TestPlacementWaitsForAHostThatPauses(t *testing.T) {
	i := install(t)
	for at := range i.group.now.hosts {
		i.group.now.hosts[at].Postgres = []model.PostgresVersion{{Major: 15}}
	}
	i.everybody()
	i.node.started -= settleTime
	all := i.group.now.instances
	i.group.now.cluster.Spec.Version, i.group.now.leadership, i.group.now.instances = 15, model.Leadership{}, nil
	for tick := range int(ha.DetectMost/ha.Tick) + 2 {
		i.beat++
		i.node.Heard("one", i.beat, nil)
		i.node.Heard("two", i.beat, nil)
		if i.round(); tick > int(ha.DetectLeast/ha.Tick) && tick < int(ha.DetectMost/ha.Tick)-1 && len(i.group.now.instances) > 0 {
			t.Fatalf("tick %d: the third host pauses, and is left out for good: %+v", tick, i.group.now.instances)
		}
		if tick < int(ha.DetectLeast/ha.Tick) {
			i.group.now.instances = nil // placed while it was still heard
		}
	}
	if n := len(i.group.now.instances); n != len(all)-1 {
		t.Errorf("the third host is lost: %d instances on the others", n)
	}
}

// What was deleted is kept for as long as was asked for, whatever the wall clocks say, and whoever leads the servers.
func TestRetentionIsCounted(t *testing.T) {
	i := install(t)
	now := boot
	i.node.Clock, i.node.Wall = func() time.Duration { return now }, func() time.Time { return time.Now().AddDate(20, 0, 0) }
	i.group.now.cluster.Revision, i.group.now.cluster.Deleted = 1, &model.Deletion{At: time.Now(), Keep: 12 * time.Hour}
	for at := range i.group.now.instances {
		i.group.now.instances[at].Desired = model.DesiredStopped
	}
	hours := 0
	for ; !slices.Contains(i.group.asked, "purge") && hours < 50; hours++ {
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
func TestAStepOfTheWallClockMovesNothing(t *testing.T) {
	i := install(t)
	years := 20
	i.node.Wall = func() time.Time {
		years = -years
		return time.Now().AddDate(years, 0, 0)
	}
	for range 50 {
		i.everybody()
		if l := i.round(); l.Revision != 1 {
			t.Fatalf("everybody is well: %+v", l)
		}
	}
	silent := 0
	for ; i.round().Phase == model.Steady; silent++ {
		i.hear(1, ha.Report{})
		i.hear(2, ha.Report{})
	}
	if least := int(ha.DetectLeast / ha.Tick); silent < least-1 || silent > least+1 {
		t.Errorf("a silent leader is replaced after %d ticks instead of %d", silent, least)
	}
}

func TestALeaderThatItsMembersSeeWorkingStays(t *testing.T) {
	i := install(t)
	i.everybody()
	for range 50 {
		sees := &ha.Probe{Primary: "aaaaaaaa", Epoch: 1, Progress: true}
		i.hear(1, ha.Report{Probe: sees})
		i.hear(2, ha.Report{})
		if l := i.round(); l.Phase != model.Steady || l.Revision != 1 {
			t.Fatalf("a daemon that is upgraded moves the leader: %+v", l)
		}
	}
}

func TestALostLifeIsLetGoThenReplaced(t *testing.T) {
	i := install(t)
	i.everybody()
	i.hear(2, ha.Report{State: ha.Absent, IncarnationLost: "its data directory is gone"})
	l := i.round()
	if !slices.Equal(l.Rule.Lost, []model.Incarnation{"cccccccc"}) || l.Rule.HasStandby("cccccccc") {
		t.Fatalf("the rule still names it: %+v", l.Rule)
	}
	if incarnation := i.group.now.instances[2].Incarnation; incarnation != "dddddddd" {
		t.Fatalf("its instance has the life %s", incarnation)
	}
}

func TestARefusedProposalIsMadeAgain(t *testing.T) {
	i := install(t)
	i.everybody()
	i.group.refuse = true
	i.hear(0, ha.Report{State: ha.Down, Primary: true, Failed: "its Postgres is gone"})
	if l := i.round(); l.Epoch != 1 {
		t.Fatalf("committed although refused: %+v", l)
	}
	i.group.refuse = false
	if l := i.round(); l.Phase != model.Recruiting {
		t.Fatalf("not decided again: %+v", l)
	}
}

func TestARequestIsAnsweredWhenItIsCommitted(t *testing.T) {
	i := install(t)
	i.everybody()
	r := &request{ask: ha.Request{To: "bbbbbbbb"}, answer: make(chan error, 1)}
	i.node.requests["shop"] = r
	i.group.refuse = true
	i.round()
	if len(r.answer) > 0 {
		t.Fatal("answered although nothing was committed")
	}
	i.group.refuse = false
	if l := i.round(); l.Switchover == nil || l.Switchover.To != "bbbbbbbb" {
		t.Fatalf("the switchover did not begin: %+v", l)
	}
	if err := <-r.answer; err != nil {
		t.Fatal(err)
	}
	r = &request{ask: ha.Request{To: "cccccccc"}, answer: make(chan error, 1)}
	i.node.requests["shop"] = r
	i.round()
	if err := <-r.answer; model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("a second one is refused, not %v", err)
	}
}
