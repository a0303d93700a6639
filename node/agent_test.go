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

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// fakeManager records the steps it is given. Confirm blocks until it is canceled.
type fakeManager struct {
	mu          sync.Mutex
	observation Observation
	actions     []ha.Action
	reconciles  int
	failure     error // result of Do
}

func (f *fakeManager) Observe(context.Context) Observation {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.observation
}

func (f *fakeManager) Do(ctx context.Context, task Task) error {
	f.mu.Lock()
	f.actions = append(f.actions, task.Action)
	if task.Action == ha.ReconcileSlots {
		f.observation.Slots = task.Slots
	}
	failure := f.failure
	f.mu.Unlock()
	if task.Action == ha.Confirm {
		<-ctx.Done()
		return ctx.Err()
	}
	return failure
}

func (f *fakeManager) Reconcile(context.Context, Task) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reconciles++
	return nil
}

func (f *fakeManager) ObserveWaiting(ctx context.Context) Observation     { return f.Observe(ctx) }
func (*fakeManager) ShowsSign(bool) bool                                  { return true }
func (f *fakeManager) ObserveIdle(ctx context.Context) Observation        { return f.Observe(ctx) }
func (f *fakeManager) CheckHealth(context.Context, bool) error            { return nil }
func (f *fakeManager) ProbePrimary(context.Context, string, int) ha.Probe { return ha.Probe{} }
func (f *fakeManager) ApplyFence(context.Context) error                   { return nil }

func (f *fakeManager) RecordFailsafePrimary(context.Context, model.Incarnation) error { return nil }
func (f *fakeManager) Kill(context.Context)                                           {}
func (f *fakeManager) AwaitExit(context.Context) bool                                 { return false }
func (f *fakeManager) Close() error                                                   { return nil }
func (f *fakeManager) count(action ha.Action) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(f.actions), func(a ha.Action) bool { return a != action }))
}

func (p hostState) InstancesOf(host string) iter.Seq[model.Instance] {
	return slices.Values(p.instances[:1])
}

// hostState is a fakeState that assigns the first instance to every host asked for.
type hostState struct{ fakeState }

type hostStore struct{ *fakeStore }

func (g hostStore) Wait(ctx context.Context, _ string, _ uint64) error {
	<-ctx.Done()
	return ctx.Err()
}

func (g hostStore) State() State { return hostState{g.fakeStore.State().(fakeState)} }

// A strict primary can wait indefinitely for its sync rule to be confirmed. Meanwhile a reinitialized standby
// needs its slot, and a diverged one needs the checkpoint from Reconcile. Reconcile must not delay a quick
// confirmation.
func TestSlotsAndReconcileRunDuringConfirm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := newFixture(t)
		manager := &fakeManager{observation: Observation{PostgresStatus: ha.PostgresStatus{
			Directory: ha.ReadyDirectory, State: ha.Running, Primary: true, Open: true,
			Slots: []string{"pgctl_bbbbbbbb", "pgctl_cccccccc"},
		}}}
		n := in.node
		n.openInstance = func(model.Instance, model.Cluster) (InstanceManager, error) { return manager, nil }
		start := time.Now()
		n.Clock = func() time.Duration { return boot + time.Since(start) }
		ctx, cancel := context.WithCancel(t.Context())
		defer n.stopAgents()
		defer cancel()
		n.Store = hostStore{in.store}
		n.ensureAgent(ctx, in.store.state.instances[0], n.Store.State())
		time.Sleep(reconcileInterval / 2)
		if manager.count(ha.Confirm) == 0 || manager.count(ha.ReconcileSlots) != 0 || manager.reconciles != 0 {
			t.Fatalf("actions %v, %d reconciliations", manager.actions, manager.reconciles)
		}
		in.store.mu.Lock()
		in.store.state.instances[2].Incarnation = "dddddddd"
		in.store.mu.Unlock()
		time.Sleep(2 * reconcileInterval)
		if manager.count(ha.ReconcileSlots) != 1 || manager.count(ha.Confirm) != 1 {
			t.Fatalf("no slot for the new incarnation; actions: %v", manager.actions)
		}
		if manager.reconciles == 0 {
			t.Fatal("Reconcile did not run")
		}
	})
}

// An agent briefly outlives its incarnation. If it reported data loss under the new incarnation, that one
// would be replaced too.
func TestAgentReportsOnlyItsOwnIncarnation(t *testing.T) {
	in := newFixture(t)
	a := &agent{node: in.node, self: in.store.state.instances[1], ctx: t.Context()}
	defer a.background.Wait()
	in.store.state.instances[1].Incarnation = "dddddddd"
	v, _ := a.view(in.store.State(), in.store.state.leadership, Observation{})
	if r := a.buildReport(v, Observation{}, ""); r.Incarnation != a.self.Incarnation {
		t.Errorf("the agent of %s reports about %s", a.self.Incarnation, r.Incarnation)
	}
}

// After an undo, the agent of the outgoing data can see the leadership of the incoming data before it is stopped.
func TestAgentLeavesReplacedDataAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := newFixture(t)
		manager := &fakeManager{observation: Observation{PostgresStatus: ha.PostgresStatus{
			Directory: ha.ReadyDirectory, State: ha.Down,
		}}, failure: context.DeadlineExceeded} // a start that succeeds in vain would be repeated without a pause
		n := in.node
		old := in.store.state.instances[1]
		old.Incarnation = "dddddddd"
		in.store.state.cluster.Status.Replaced = []model.Generation{{Instances: []model.Instance{old}}}
		n.openInstance = func(model.Instance, model.Cluster) (InstanceManager, error) { return manager, nil }
		start := time.Now()
		n.Clock = func() time.Duration { return boot + time.Since(start) }
		n.Store = hostStore{in.store}
		n.ensureAgent(t.Context(), old, n.Store.State())
		time.Sleep(time.Second)
		if n.stopAgents(); len(manager.actions) > 0 {
			t.Errorf("actions on the replaced data: %v", manager.actions)
		}
	})
}

// Stopping a previous incarnation takes seconds, during which the host's other instances must keep reporting.
func TestOpeningInstanceDoesNotBlockHeartbeats(t *testing.T) {
	in := newFixture(t)
	n := in.node
	opening := make(chan struct{})
	opened := make(chan struct{})
	n.openInstance = func(model.Instance, model.Cluster) (InstanceManager, error) {
		close(opening)
		<-opened
		return nil, model.Errorf(model.CodeUnavailable, "previous incarnation did not stop")
	}
	var working sync.WaitGroup
	working.Go(func() { n.ensureAgent(t.Context(), in.store.state.instances[0], in.store.State()) })
	<-opening
	if !n.mu.TryLock() {
		t.Fatal("mu is held, which blocks heartbeats")
	}
	n.mu.Unlock()
	close(opened)
	working.Wait()
}

// A restarted daemon numbers its heartbeats from one again, so a repeated grant could match the wrong
// heartbeat.
func TestGrantIsSentOnce(t *testing.T) {
	o := startedObserver()
	p := leaseState()
	o.record("one", 7, []ha.Report{primaryReport()})
	o.recordGrants(o.renewals(p), p)
	if a := o.takeReply("one"); a.Granted != 7 {
		t.Fatalf("answered %+v", a)
	}
	if a := o.takeReply("one"); a.Granted != 0 {
		t.Fatalf("grant was sent twice: %+v", a)
	}
}

// The instance ran initdb, but another instance ended up bootstrapping the cluster.
func TestSystemIDMismatchLosesIncarnation(t *testing.T) {
	seen := Observation{
		PostgresStatus: ha.PostgresStatus{Directory: ha.ReadyDirectory, State: ha.Running}, Local: ha.Local{SystemID: "1"},
	}
	v := ha.InstanceView{Leadership: model.Leadership{SystemID: "2"}}
	if reason := ha.IncarnationLost(v, seen, ""); reason == "" {
		t.Error("data with a different system identifier was accepted")
	}
	v.Leadership.SystemID = "1"
	if reason := ha.IncarnationLost(v, seen, ""); reason != "" {
		t.Error(reason)
	}
}

// unreachableStore has never had contact with a server.
type unreachableStore struct{ *fakeStore }

func (unreachableStore) Age() time.Duration { return math.MaxInt64 }

type discardSender struct{}

func (discardSender) Send([][]byte, []netip.AddrPort) (uint64, error) { return 0, nil }

// Time before the daemon started, or while the host was paused, must not count as lost contact with the
// store.
func TestStoreAgeExcludesHostPauses(t *testing.T) {
	for _, heartbeatsFirst := range []bool{false, true} { // either goroutine may run first after a pause
		clock := boot
		n := New(Config{Store: unreachableStore{&fakeStore{}}, Clock: func() time.Duration { return clock }})
		n.sender = discardSender{}
		for _, step := range []struct{ passes, unheard time.Duration }{
			{0, 0},
			{ha.HeartbeatInterval, ha.HeartbeatInterval},
			{ha.HeartbeatInterval, 2 * ha.HeartbeatInterval},
			{5 * time.Second, 0},
			{ha.HeartbeatInterval, ha.HeartbeatInterval},
		} {
			clock += step.passes
			if heartbeatsFirst {
				n.send(clock, nil)
			}
			if age := n.storeAge(); age != step.unheard {
				t.Errorf("after another %s: age = %s, want %s", step.passes, age, step.unheard)
			}
			n.send(clock, nil)
		}
	}
}

// silentStore has not heard from a server for a minute.
type silentStore struct{ *fakeStore }

func (silentStore) Age() time.Duration { return time.Minute }

// reusingManager marks the results of ObserveIdle.
type reusingManager struct{ fakeManager }

func (*reusingManager) ObserveIdle(context.Context) Observation { return Observation{Reused: true} }

// Only a primary must find out whether it is cut off.
func TestOnlyPrimariesAreQueriedWhileTheStoreIsSilent(t *testing.T) {
	for _, primary := range []bool{true, false} {
		in := newFixture(t)
		in.node.Store = silentStore{in.store}
		in.node.awakeSince = boot - time.Minute
		a := &agent{node: in.node, manager: &reusingManager{}, progressAt: boot - time.Minute}
		a.observed.Primary = primary
		v := ha.InstanceView{Leadership: in.store.state.leadership, StoreAge: time.Minute}
		v.Postgres.Primary = primary
		if a.atRest(v) == primary {
			t.Errorf("primary = %t: at rest = %[1]t", primary)
		}
		a.resting = true
		if a.observe(t.Context(), v.Leadership).Reused == primary {
			t.Errorf("primary = %t: reused = %[1]t", primary)
		}
	}
}

func (*fakeManager) FetchFrom(context.Context, string, int) error { return nil }

func (*fakeManager) ConfirmReadiness(context.Context) (model.Readiness, error) {
	return model.Readiness{}, nil
}
