package node

import (
	"context"
	"encoding/json"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// failsafeManager records failsafe registrations, or fails to if diskFull is set.
type failsafeManager struct {
	fakeManager
	recorded []model.Incarnation
	diskFull bool
}

func (l *failsafeManager) RecordFailsafePrimary(_ context.Context, primary model.Incarnation) error {
	if l.diskFull {
		return model.Errorf(model.CodeUnavailable, "the disk is full")
	}
	l.recorded = append(l.recorded, primary)
	return nil
}

// leaseCluster is a cluster in lease mode with one Node per host and no Raft leader. Host "one" runs the
// primary.
type leaseCluster struct {
	clock       atomic.Int64
	store       *fakeStore
	agents      map[string]*agent // by host, which is also its address
	managers    map[string]*failsafeManager
	mu          sync.Mutex
	called      []string // hosts
	unreachable string   // calls to this host fail
	deadlines   []model.Instant
}

func (c *leaseCluster) Call(ctx context.Context, address, method string, in, out any) error {
	c.mu.Lock()
	c.called = append(c.called, address)
	away := c.unreachable == address
	c.mu.Unlock()
	data, err := json.Marshal(in)
	if away || err != nil || method != "failsafe" {
		return model.Errorf(model.CodeUnavailable, "%s is unreachable: %v", address, err)
	}
	answer, err := c.agents[address].node.Methods()[method].Serve(ctx, "one", data)
	if err == nil {
		*out.(*ha.FailsafeResponse) = answer.(ha.FailsafeResponse)
	}
	return err
}

func (c *leaseCluster) CallIdempotent(ctx context.Context, address, method string, in, out any) error {
	return c.Call(ctx, address, method, in, out)
}

func newLeaseCluster(t *testing.T, hosts ...string) *leaseCluster {
	t.Helper()
	c := &leaseCluster{agents: map[string]*agent{}, managers: map[string]*failsafeManager{}}
	c.clock.Store(int64(boot))
	p := fakeState{cluster: model.Cluster{Name: "shop"}}
	p.leadership = model.Leadership{
		Cluster: "shop", Mode: model.Lease, Epoch: 3, Phase: model.Steady, Primary: "aaaaaaaa",
	}
	for at, host := range hosts {
		incarnation := model.Incarnation(slices.Repeat([]byte{byte('a' + at)}, 8))
		p.hosts = append(p.hosts, model.Host{Name: host, API: host})
		p.instances = append(p.instances, model.Instance{
			Name: "shop-" + host, Cluster: "shop", Host: host, Incarnation: incarnation,
		})
	}
	c.store = &fakeStore{state: p}
	for _, i := range p.instances {
		manager := &failsafeManager{}
		n := New(Config{
			Host: i.Host, BootID: "boot-" + i.Host, Store: c.store, Peers: c, Log: slog.New(slog.DiscardHandler),
			Clock:     func() time.Duration { return time.Duration(c.clock.Load()) },
			LeaseFile: filepath.Join(t.TempDir(), "leases.json"),
			ExtendGuardDeadline: func(_ model.Incarnation, _ model.Epoch, until model.Instant) {
				c.deadlines = append(c.deadlines, until)
			},
		})
		a := &agent{
			node: n, self: i, manager: manager, log: n.Log, wake: make(chan struct{}, 1),
			failsafe: newFailsafeState(n.Clock()),
		}
		a.report.Incarnation = i.Incarnation // as after the first observation
		n.agents[i.Name] = a
		c.agents[i.Host] = a
		c.managers[i.Host] = manager
	}
	return c
}

func (c *leaseCluster) advance(d time.Duration) { c.clock.Add(int64(d)) }

// round runs one failsafe round on the primary and returns the hosts it called, sorted.
func (c *leaseCluster) round(t *testing.T, extend bool) []string {
	c.called = nil
	l, _ := c.store.State().Leadership("shop")
	c.agents["one"].failsafeRound(t.Context(), c.store.State(), l, extend)
	slices.Sort(c.called)
	return c.called
}

func (c *leaseCluster) remaining() time.Duration {
	return c.agents["one"].node.leaseRemaining("shop", 3)
}

func TestFailsafeExtendsLease(t *testing.T) {
	c := newLeaseCluster(t, "one", "two", "three")
	c.advance(time.Second)
	if got := c.round(t, true); !slices.Equal(got, []string{"three", "two"}) {
		t.Fatalf("called %v", got)
	}
	if c.remaining() != ha.LeaseDuration || len(c.deadlines) != 1 ||
		c.deadlines[0].Up != boot+time.Second+ha.LeaseDuration {
		t.Errorf("lease remaining %s, guard deadlines %v", c.remaining(), c.deadlines)
	}
	now := time.Duration(c.clock.Load())
	c.advance(300 * time.Millisecond)
	for _, host := range []string{"two", "three"} {
		if r := c.agents[host].currentReport(now+300*time.Millisecond, 0); r.FailsafeAge != 300*time.Millisecond {
			t.Errorf("%s reports an approval age of %s", host, r.FailsafeAge)
		}
		if got := c.managers[host].recorded; !slices.Equal(got, []model.Incarnation{"aaaaaaaa"}) {
			t.Errorf("%s recorded %v", host, got)
		}
	}
	alone := newLeaseCluster(t, "one")
	if alone.round(t, true); alone.remaining() != ha.LeaseDuration {
		t.Error("a primary without standbys did not extend its lease")
	}
}

func TestFailsafeRequiresAllMembers(t *testing.T) {
	for name, mutate := range map[string]func(c *leaseCluster){
		"unreachable":         func(c *leaseCluster) { c.unreachable = "three" },
		"unknown host":        func(c *leaseCluster) { c.store.state.hosts = c.store.state.hosts[:2] },
		"newer promise":       func(c *leaseCluster) { c.agents["three"].observed.Local.Promise = 4 },
		"promise in progress": func(c *leaseCluster) { c.agents["three"].rejectEpochsBefore(4) },
		"agent stopped":       func(c *leaseCluster) { delete(c.agents["three"].node.agents, "shop-three") },
		"not yet observed":    func(c *leaseCluster) { c.agents["three"].report.Incarnation = "" },
		"disk full":           func(c *leaseCluster) { c.managers["three"].diskFull = true },
		"new incarnation":     func(c *leaseCluster) { c.agents["three"].self.Incarnation = "dddddddd" },
		"election in progress": func(c *leaseCluster) {
			later := c.store.state
			later.leadership.Epoch = 4
			later.leadership.Phase = model.Recruiting
			later.leadership.Primary = ""
			c.agents["three"].node.Store = &fakeStore{state: later}
		},
		"different primary": func(c *leaseCluster) {
			other := c.store.state
			other.leadership.Primary = "bbbbbbbb"
			c.agents["three"].node.Store = &fakeStore{state: other}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newLeaseCluster(t, "one", "two", "three")
			mutate(c)
			if c.round(t, true); c.remaining() != 0 || len(c.deadlines) != 0 {
				t.Errorf("lease was extended by %s", c.remaining())
			}
		})
	}
}

// Registration neither extends the lease nor counts as an approval.
func TestFailsafeRegistration(t *testing.T) {
	c := newLeaseCluster(t, "one", "two", "three")
	c.unreachable = "three"
	c.advance(time.Minute)
	if got := c.round(t, false); !slices.Equal(got, []string{"three", "two"}) || c.remaining() != 0 {
		t.Fatalf("called %v, lease remaining %s", got, c.remaining())
	}
	if got := c.agents["two"].currentReport(time.Duration(c.clock.Load()), 0).FailsafeAge; got != time.Minute {
		t.Errorf("registration changed the approval age to %s", got)
	}
	c.unreachable = ""
	if got := c.round(t, false); !slices.Equal(got, []string{"three"}) {
		t.Errorf("called %v, want only the unregistered host", got)
	}
	if got := c.round(t, false); len(got) != 0 {
		t.Errorf("called %v although all are registered", got)
	}
	c.advance(reregisterInterval)
	if got := c.round(t, false); len(got) != 2 {
		t.Errorf("after reregisterInterval: called %v, want both", got)
	}
	c.store.state.leadership.Epoch = 4
	if got := c.round(t, false); len(got) != 2 {
		t.Errorf("in the next epoch: called %v, want both", got)
	}
}

// A member without a data directory approves but cannot store the registration, so the primary repeats it.
func TestFailsafeMemberWithoutData(t *testing.T) {
	c := newLeaseCluster(t, "one", "two")
	c.agents["two"].observed.Directory = ha.NoDirectory
	if c.round(t, true); c.remaining() != ha.LeaseDuration || len(c.managers["two"].recorded) != 0 {
		t.Errorf("lease remaining %s, recorded %v", c.remaining(), c.managers["two"].recorded)
	}
	c.agents["two"].observed.Directory = ha.ReadyDirectory
	if got := c.round(t, false); len(got) != 1 || len(c.managers["two"].recorded) != 1 {
		t.Errorf("called %v, recorded %v", got, c.managers["two"].recorded)
	}
}

func TestStartingStepRejectsOlderEpochs(t *testing.T) {
	c := newLeaseCluster(t, "one", "two")
	a := c.agents["two"]
	a.ctx = t.Context()
	a.startOperation(t.Context(), Task{
		Step: ha.Step{Action: ha.RecordPromise, Epoch: 4},
		View: ha.InstanceView{Leadership: model.Leadership{Epoch: 4}},
	})
	c.round(t, true)
	<-a.op.done
	if c.remaining() != 0 {
		t.Error("a member approved an extension while recording a newer promise")
	}
}

// Within one boot, the lease and the guard's deadline only move forward.
func TestRenewalExtendsGuardDeadline(t *testing.T) {
	c := newLeaseCluster(t, "one")
	n := c.agents["one"].node
	n.leases["shop"] = lease{Epoch: 3, Until: model.Instant{Boot: "before", Up: time.Hour}}
	until := model.Instant{Boot: n.BootID, Up: boot + ha.LeaseDuration}
	n.extendLease("shop", 3, until)
	n.extendLease("shop", 3, model.Instant{Boot: n.BootID, Up: boot})
	n.extendLease("shop", 2, model.Instant{Boot: n.BootID, Up: boot + time.Hour})
	if len(c.deadlines) != 1 || c.deadlines[0] != until || n.leaseExpiry("shop", 3) != until {
		t.Errorf("guard deadlines %v, lease expiry %v", c.deadlines, n.leaseExpiry("shop", 3))
	}
	n.leases["shop"] = lease{Epoch: 9, Until: model.Instant{Boot: n.BootID, Up: boot - 1}}
	if n.extendLease("shop", 1, until); n.leaseExpiry("shop", 1) != until {
		t.Error("a recreated cluster did not get a lease")
	}
	if !n.heldLease("shop", model.Leadership{NextMode: model.Lease}) ||
		n.heldLease("shop", model.Leadership{Mode: model.Quorum}) ||
		n.heldLease("shop", model.Leadership{NextMode: model.Lease}) {
		t.Error("a lease survived a period in quorum mode")
	}
}

func TestRestartedAgentAssumesRecentApproval(t *testing.T) {
	c := newLeaseCluster(t, "one", "two")
	a := c.agents["two"]
	if age := a.currentReport(a.node.Clock(), 0).FailsafeAge; age != 0 {
		t.Errorf("approval age = %s, want 0", age)
	}
}
