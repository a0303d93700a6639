package node

import (
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// largeState is a State with many single-instance clusters.
type largeState struct {
	State
	clusters []model.Cluster
}

func (f *largeState) Clusters() iter.Seq[model.Cluster] {
	return func(yield func(model.Cluster) bool) {
		for _, c := range f.clusters {
			if !yield(c) {
				return
			}
		}
	}
}

func (f *largeState) InstancesOf(host string) iter.Seq[model.Instance] {
	return func(yield func(model.Instance) bool) {
		for i := range f.clusters {
			if i%100 == len(host) && !yield(model.Instance{Cluster: f.clusters[i].Name}) {
				return
			}
		}
	}
}

// Idle clusters are swept in rotation. Clusters with a new spec, a changed report or a silent host are due at
// once.
func TestWorkQueueSelectsDueClusters(t *testing.T) {
	f := &largeState{}
	for i := range 1000 {
		f.clusters = append(f.clusters, model.Cluster{Name: fmt.Sprintf("c%04d", i), Revision: 1})
	}
	clock := time.Hour
	n := New(Config{Host: "one", Clock: func() time.Duration { return clock }, Log: slog.New(slog.DiscardHandler)})
	c := newController(n)
	round := func() map[string]bool {
		clock += ha.TickInterval
		n.Observer.tick(clock)
		c.refreshClusters(f)
		return c.dueClusters(f)
	}
	seen := map[string]bool{}
	for range 4 {
		maps.Copy(seen, round())
	}
	if len(seen) != 1000 {
		t.Fatalf("a new controller evaluated %d of 1000 clusters in its first rounds", len(seen))
	}
	clear(c.queue.active) // all clusters are idle
	clear(seen)
	for range 20 {
		due := round()
		if len(due) > sweepBudget {
			t.Fatalf("one round evaluated %d idle clusters", len(due))
		}
		maps.Copy(seen, due)
	}
	if len(seen) != 1000 {
		t.Errorf("evaluated %d of 1000 clusters in two seconds", len(seen))
	}
	f.clusters[7].Revision = 2
	n.stateChanged.Store(true)
	if !round()["c0007"] {
		t.Error("cluster with a changed spec is not due")
	}
	n.Observer.record("h", 1, []ha.Report{{Instance: "c0500-0", Incarnation: "aaaaaaaa"}})
	if !round()["c0500"] {
		t.Error("cluster with a changed report is not due")
	}
	for range 10 {
		round()
	}
	if due := round(); !due["c0001"] || !due["c0901"] {
		t.Error("clusters on a silent host are not due")
	}
	f.clusters = f.clusters[:500]
	n.stateChanged.Store(true)
	if round(); len(c.queue.revisions) != 500 {
		t.Errorf("tracking %d clusters, want 500", len(c.queue.revisions))
	}
}

// More clusters are active than fit into one round, as after the loss of a data center.
func TestWorkQueueRotatesBacklog(t *testing.T) {
	now := time.Hour
	n := New(Config{Host: "one", Clock: func() time.Duration { return now }, Log: slog.New(slog.DiscardHandler)})
	c := newController(n)
	for n := range 2*roundBudget + 1 {
		c.queue.active[fmt.Sprintf("cluster-%04d", n)] = true
	}
	seen := map[string]bool{}
	for _, want := range []int{roundBudget, roundBudget, 1, 0, roundBudget} {
		due := c.dueClusters(&largeState{})
		if len(due) != want {
			t.Fatalf("round has %d clusters, want %d", len(due), want)
		}
		maps.Copy(seen, due)
		if want == 0 { // the next pass is not due yet
			now += ha.TickInterval
		}
	}
	if len(seen) != len(c.queue.active) {
		t.Errorf("one pass covered %d of %d clusters", len(seen), len(c.queue.active))
	}
	clear(c.queue.active)
	now += ha.TickInterval
	for range 3 {
		c.dueClusters(&largeState{})
	}
	c.queue.active["a"] = true
	c.queue.active["b"] = true
	for range 2 {
		if due := c.dueClusters(&largeState{}); len(due) != 2 {
			t.Errorf("%d clusters are due, want 2", len(due))
		}
	}
}

func TestReportDuringProposalIsNotLeftToThePass(t *testing.T) {
	in := newFixture(t)
	in.reportAllHealthy()
	in.round()
	in.c.queue.nextPassAt = boot + time.Hour
	in.c.busy["shop"] = true
	in.heartbeat(0, ha.Report{State: ha.Down, Primary: true, Failure: "PostgreSQL exited"})
	in.round()
	clear(in.c.busy)
	in.c.queue.names = []string{"other"} // the sweep is elsewhere
	if l := in.round(); l.Phase != model.Recruiting {
		t.Errorf("phase is %s in the round after the proposal", l.Phase)
	}
}

func TestStuckElectionsAreNoMassFailover(t *testing.T) {
	q := newWorkQueue()
	now := time.Hour
	massFailover := func(clusters ...string) bool {
		for _, name := range clusters {
			q.notePhase(name, model.Recruiting, now)
		}
		return now < q.massFailoverUntil
	}
	if massFailover("a") || !massFailover("a", "b") {
		t.Error("a mass failover must take two clusters")
	}
	now += stuckAfter
	if massFailover("a", "b", "c") || !massFailover("d") {
		t.Error("only recent elections must count")
	}
}
