package node

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/internal/jobqueue"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// sourcePeers answers the source RPC for a primary on timeline 2, which forked at LSN 100.
type sourcePeers struct{}

func (sourcePeers) Call(_ context.Context, _, _ string, _, out any) error {
	*out.(*ha.Source) = ha.Source{
		Incarnation: "bbbbbbbb", Epoch: 2, Timeline: 2, CheckpointTimeline: 2, End: 500,
		History: model.TimelineHistory{{Timeline: 1, End: 100}}, Streaming: []model.Incarnation{"cccccccc"},
	}
	return nil
}

func (p sourcePeers) CallIdempotent(ctx context.Context, address, method string, in, out any) error {
	return p.Call(ctx, address, method, in, out)
}

// A rewind waits for a slot and says so. Meanwhile the instance stays available for an election.
func TestQueuedRewindDoesNotDelayElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := newFixture(t)
		manager := &fakeManager{observation: Observation{PostgresStatus: ha.PostgresStatus{
			Directory: ha.ReadyDirectory, State: ha.Running, ReplayDone: true, Timeline: 1, Replayed: 200,
			Position: model.Position{Timeline: 1, LSN: 200},
		}}, failure: context.DeadlineExceeded}
		steady := in.store.state.leadership
		steady.Epoch = 2
		steady.Primary = "bbbbbbbb"
		steady.Rule.Primary = "bbbbbbbb"
		steady.Rule.Standbys = []model.Incarnation{"cccccccc"}
		steady.History = append(steady.History,
			model.TimelineRecord{Timeline: 2, Parent: 1, Switch: 100, Epoch: 2, State: model.TimelineSteady})
		electing := steady
		electing.Epoch = 3
		electing.Phase = model.Recruiting
		electing.Primary = ""
		enter := func(l model.Leadership) {
			in.store.mu.Lock()
			in.store.state.leadership = l
			in.store.mu.Unlock()
			time.Sleep(time.Second)
		}
		n := in.node
		start := time.Now()
		n.openInstance = func(model.Instance, model.Cluster) (InstanceManager, error) { return manager, nil }
		n.Clock = func() time.Duration { return boot + time.Since(start) }
		n.Store = hostStore{in.store}
		n.Peers = sourcePeers{}
		n.Jobs = jobqueue.New(1)
		other := n.Jobs.Add(jobqueue.Job{Priority: jobqueue.Repair, OnAdmit: func() {}})
		defer n.stopAgents()
		enter(steady)
		n.ensureAgent(t.Context(), in.store.state.instances[0], n.Store.State())
		enter(steady)
		r := n.agents["shop-0"].currentReport(n.Clock(), 0)
		if manager.count(ha.Rewind) != 0 || r.State != ha.Running || !r.Queued ||
			!strings.HasPrefix(r.Detail, "rewind is queued on host one") {
			t.Fatalf("%d rewinds, report %+v", manager.count(ha.Rewind), r)
		}
		enter(electing)
		if _, queued := n.Jobs.Counts(); queued != 0 || manager.count(ha.RecordPromise) == 0 {
			t.Fatalf("in an election: %d jobs queued, %d promises", queued, manager.count(ha.RecordPromise))
		}
		other.Done()
		n.newJobsFrom.Store(int64(n.Clock() + jobResumeTime))
		if enter(steady); manager.count(ha.Rewind) != 0 {
			t.Error("a new job started before those of the previous daemon could be resumed")
		}
		time.Sleep(time.Minute)
		if attempts := manager.count(ha.Rewind); attempts < 3 || attempts > 10 {
			t.Errorf("%d attempts at a failing rewind within a minute", attempts)
		}
	})
}

func TestJobPriority(t *testing.T) {
	view := func(phase model.Phase, serving bool, acks int, streaming ...model.Incarnation) ha.InstanceView {
		rule := model.SyncRule{Standbys: []model.Incarnation{"a", "b", "c"}, Acks: acks}
		return ha.InstanceView{
			Self: model.Instance{Incarnation: "a"}, Source: &ha.Source{Streaming: streaming},
			Leadership: model.Leadership{Phase: phase, Serving: serving, Rule: rule},
		}
	}
	previous := jobqueue.Immediate - 1
	for _, c := range []struct {
		name string
		view ha.InstanceView
	}{
		{"failover in progress", view(model.Promoting, true, 1, "b")},
		{"commits are blocked", view(model.Steady, true, 1, "a", "d")},
		{"no standby", view(model.Steady, true, 0)},
		{"one standby", view(model.Steady, true, 1, "b")},
		{"two standbys", view(model.Steady, true, 1, "b", "c")},
		{"standby of a new cluster", view(model.Steady, false, 0)},
		{"initdb", view(model.Bootstrapping, false, 0)},
	} {
		p := jobPriority(c.view)
		if p <= previous || p >= jobqueue.Routine {
			t.Errorf("%s: priority %d follows %d", c.name, p, previous)
		}
		previous = p
	}
}
