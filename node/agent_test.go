package node

import (
	"context"
	"iter"
	"math"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// fakeManager is a local server that does what it is told; a rule is never confirmed.
type fakeManager struct {
	mu          sync.Mutex
	observation Observed
	actions     []ha.Action
	reconciles  int
}

func (f *fakeManager) Observe(context.Context) Observed {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.observation
}

func (f *fakeManager) Do(ctx context.Context, task Task) error {
	f.mu.Lock()
	f.actions = append(f.actions, task.Do)
	if task.Do == ha.MakeSlots {
		f.observation.Slots = task.Slots
	}
	f.mu.Unlock()
	if task.Do == ha.Confirm {
		<-ctx.Done()
		return ctx.Err()
	}
	return nil
}

func (f *fakeManager) Tend(context.Context, Task) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reconciles++
	return nil
}

func (f *fakeManager) Prove(context.Context) error                         { return nil }
func (f *fakeManager) ProbePrimary(context.Context, string, int) ha.Probe  { return ha.Probe{} }
func (f *fakeManager) NoteListed(context.Context, model.Incarnation) error { return nil }
func (f *fakeManager) AwaitEnd(context.Context) bool                       { return false }
func (f *fakeManager) Close() error                                        { return nil }
func (f *fakeManager) count(action ha.Action) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(f.actions), func(a ha.Action) bool { return a != action }))
}

func (p hostState) InstancesOf(host string) iter.Seq[model.Instance] {
	return slices.Values(p.instances[:1])
}

// hostState is a picture in which this host carries the first instance.
type hostState struct{ fakeState }

type hostStore struct{ *fakeStore }

func (g hostStore) Wait(ctx context.Context, _ string, _ uint64) error {
	<-ctx.Done()
	return ctx.Err()
}

func (g hostStore) State() State { return hostState{g.fakeStore.State().(fakeState)} }

// TestSlotsAndReconcileRunDuringConfirm: a strict leader waits for whom it has lost. A member that is copied anew
// under a new life needs its slot there before it can acknowledge, and one that has to be rewound the checkpoint that
// the upkeep makes. But that is not in the way of a confirmation that comes at once.
func TestSlotsAndReconcileRunDuringConfirm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := newFixture(t)
		manager := &fakeManager{observation: Observed{Server: ha.Server{
			Directory: ha.ReadyDirectory, State: ha.Running, Primary: true, Open: true, Slots: []string{"pgctl_bbbbbbbb", "pgctl_cccccccc"},
		}}}
		n := in.node
		n.NewServer = func(model.Instance, model.Cluster) (LocalServer, error) { return manager, nil }
		start := time.Now()
		n.Clock = func() time.Duration { return boot + time.Since(start) }
		ctx, cancel := context.WithCancel(t.Context())
		defer n.stopAgents()
		defer cancel()
		n.Store = hostStore{in.store}
		n.ensureAgent(ctx, in.store.state.instances[0], n.Store.State())
		time.Sleep(reconcileInterval / 2)
		if manager.count(ha.Confirm) == 0 || manager.count(ha.MakeSlots) != 0 || manager.reconciles != 0 {
			t.Fatalf("did %v, tended %d times", manager.actions, manager.reconciles)
		}
		in.store.mu.Lock()
		in.store.state.instances[2].Incarnation = "dddddddd"
		in.store.mu.Unlock()
		time.Sleep(2 * reconcileInterval)
		if manager.count(ha.MakeSlots) != 1 || manager.count(ha.Confirm) != 1 {
			t.Fatalf("the new life has no slot: did %v", manager.actions)
		}
		if manager.reconciles == 0 {
			t.Fatal("nobody makes a checkpoint")
		}
	})
}

// TestAgentReportsOnlyItsOwnIncarnation: its agent goes on until it is retired, and "the data is lost" said in the name of
// the next life had that replaced as well.
func TestAgentReportsOnlyItsOwnIncarnation(t *testing.T) {
	in := newFixture(t)
	a := &agent{node: in.node, self: in.store.state.instances[1], ctx: t.Context()}
	defer a.background.Wait()
	in.store.state.instances[1].Incarnation = "dddddddd"
	v, _ := a.view(in.store.State(), in.store.state.leadership, Observed{})
	if r := a.buildReport(v, Observed{}); r.Incarnation != a.self.Incarnation {
		t.Errorf("the agent of %s reports about %s", a.self.Incarnation, r.Incarnation)
	}
}

// TestOpeningInstanceDoesNotBlockHeartbeats: that takes seconds, and its silence would be its other
// instances'.
func TestOpeningInstanceDoesNotBlockHeartbeats(t *testing.T) {
	in := newFixture(t)
	n := in.node
	opening, opened := make(chan struct{}), make(chan struct{})
	n.NewServer = func(model.Instance, model.Cluster) (LocalServer, error) {
		close(opening)
		<-opened
		return nil, model.Errorf(model.CodeUnavailable, "it does not stop")
	}
	var working sync.WaitGroup
	working.Go(func() { n.ensureAgent(t.Context(), in.store.state.instances[0], in.store.State()) })
	<-opening
	if !n.mu.TryLock() {
		t.Fatal("a heartbeat would wait")
	}
	n.mu.Unlock()
	close(opened)
	working.Wait()
}

// TestGrantIsSentOnce: the beats of a daemon that is started anew are counted from one again, so an old
// grant would fit one of them by number.
func TestGrantIsSentOnce(t *testing.T) {
	o, p := startedObserver(), leaseState()
	o.record("one", 7, []ha.Report{primaryReport()})
	o.recordGrants(o.renewals(p), p)
	if a := o.takeReply("one"); a == nil || a.Granted != 7 {
		t.Fatalf("answered %+v", a)
	}
	if a := o.takeReply("one"); a != nil {
		t.Fatalf("said again: %+v", a)
	}
}

// TestSystemIDMismatchLosesIncarnation: the life was to found the cluster, and another one did.
func TestSystemIDMismatchLosesIncarnation(t *testing.T) {
	seen := Observed{Server: ha.Server{Directory: ha.ReadyDirectory, State: ha.Running}, Local: ha.Local{SystemID: "1"}}
	if reason := ha.IncarnationLost(ha.InstanceView{Leadership: model.Leadership{SystemID: "2"}}, seen, ""); reason == "" {
		t.Error("it would be followed")
	}
	if reason := ha.IncarnationLost(ha.InstanceView{Leadership: model.Leadership{SystemID: "1"}}, seen, ""); reason != "" {
		t.Error(reason)
	}
}

// unreachableStore is a store of which nothing was ever heard.
type unreachableStore struct{ *fakeStore }

func (unreachableStore) Age() time.Duration { return math.MaxInt64 }

type discardSender struct{}

func (discardSender) Send([][]byte, []netip.AddrPort) (uint64, error) { return 0, nil }

// Who has just started, or stood still, has heard nothing yet: the leader of a daemon that counted that as silence
// would close, or be replaced.
func TestStoreAgeExcludesHostPauses(t *testing.T) {
	for _, heartbeatsFirst := range []bool{false, true} { // whichever wakes up first
		clock := boot
		n := New(Config{Store: unreachableStore{&fakeStore{}}, Clock: func() time.Duration { return clock }})
		n.sender = discardSender{}
		for _, step := range []struct{ passes, unheard time.Duration }{
			{0, 0},
			{ha.Heartbeat, ha.Heartbeat},
			{ha.Heartbeat, 2 * ha.Heartbeat},
			{5 * time.Second, 0},
			{ha.Heartbeat, ha.Heartbeat},
		} {
			clock += step.passes
			if heartbeatsFirst {
				n.send(clock, nil)
			}
			if age := n.storeAge(); age != step.unheard {
				t.Errorf("after %s more it says %s, not %s", step.passes, age, step.unheard)
			}
			n.send(clock, nil)
		}
	}
}
