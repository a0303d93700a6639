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

// fake is a local server that does what it is told; a rule is never confirmed.
type fake struct {
	mu     sync.Mutex
	seen   Observed
	did    []ha.Action
	tended int
}

func (f *fake) Observe(context.Context) Observed {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.seen
}

func (f *fake) Do(ctx context.Context, task Task) error {
	f.mu.Lock()
	f.did = append(f.did, task.Do)
	if task.Do == ha.MakeSlots {
		f.seen.Slots = task.Slots
	}
	f.mu.Unlock()
	if task.Do == ha.Confirm {
		<-ctx.Done()
		return ctx.Err()
	}
	return nil
}

func (f *fake) Tend(context.Context, Task) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tended++
	return nil
}

func (f *fake) Prove(context.Context) error                         { return nil }
func (f *fake) ProbePrimary(context.Context, string, int) ha.Probe  { return ha.Probe{} }
func (f *fake) NoteListed(context.Context, model.Incarnation) error { return nil }
func (f *fake) AwaitEnd(context.Context) bool                       { return false }
func (f *fake) Close() error                                        { return nil }
func (f *fake) count(do ha.Action) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(f.did), func(a ha.Action) bool { return a != do }))
}

func (p hostPicture) InstancesOf(host string) iter.Seq[model.Instance] {
	return slices.Values(p.instances[:1])
}

// hostPicture is a picture in which this host carries the first instance.
type hostPicture struct{ picture }

type hostGroup struct{ *group }

func (g hostGroup) Wait(ctx context.Context, _ string, _ uint64) error {
	<-ctx.Done()
	return ctx.Err()
}

func (g hostGroup) State() State { return hostPicture{g.group.State().(picture)} }

// TestMembersAreHelpedWhileARuleIsConfirmed: a strict leader waits for whom it has lost. A member that is copied anew
// under a new life needs its slot there before it can acknowledge, and one that has to be rewound the checkpoint that
// the upkeep makes. But that is not in the way of a confirmation that comes at once.
func TestMembersAreHelpedWhileARuleIsConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := install(t)
		server := &fake{seen: Observed{Server: ha.Server{
			Directory: ha.ReadyDirectory, State: ha.Running, Primary: true, Open: true, Slots: []string{"pgctl_bbbbbbbb", "pgctl_cccccccc"},
		}}}
		n := in.node
		n.NewServer = func(model.Instance, model.Cluster) (LocalServer, error) { return server, nil }
		start := time.Now()
		n.Clock = func() time.Duration { return boot + time.Since(start) }
		ctx, cancel := context.WithCancel(t.Context())
		defer n.stopAgents()
		defer cancel()
		n.Store = hostGroup{in.group}
		n.employ(ctx, in.group.now.instances[0], n.Store.State())
		time.Sleep(tendEvery / 2)
		if server.count(ha.Confirm) == 0 || server.count(ha.MakeSlots) != 0 || server.tended != 0 {
			t.Fatalf("did %v, tended %d times", server.did, server.tended)
		}
		in.group.mu.Lock()
		in.group.now.instances[2].Incarnation = "dddddddd"
		in.group.mu.Unlock()
		time.Sleep(2 * tendEvery)
		if server.count(ha.MakeSlots) != 1 || server.count(ha.Confirm) != 1 {
			t.Fatalf("the new life has no slot: did %v", server.did)
		}
		if server.tended == 0 {
			t.Fatal("nobody makes a checkpoint")
		}
	})
}

// TestAFormerLifeDoesNotSpeakForTheNext: its agent goes on until it is retired, and "the data is lost" said in the name of
// the next life had that replaced as well.
func TestAFormerLifeDoesNotSpeakForTheNext(t *testing.T) {
	in := install(t)
	a := &agent{node: in.node, self: in.group.now.instances[1], running: t.Context()}
	defer a.calls.Wait()
	in.group.now.instances[1].Incarnation = "dddddddd"
	v, _ := a.view(in.group.State(), in.group.now.leadership, Observed{})
	if r := a.describe(v, Observed{}); r.Incarnation != a.self.Incarnation {
		t.Errorf("the agent of %s reports about %s", a.self.Incarnation, r.Incarnation)
	}
}

// TestAHostSpeaksWhileAFormerLifeIsStopped: that takes seconds, and its silence would be its other
// instances'.
func TestAHostSpeaksWhileAFormerLifeIsStopped(t *testing.T) {
	in := install(t)
	n := in.node
	opening, opened := make(chan struct{}), make(chan struct{})
	n.NewServer = func(model.Instance, model.Cluster) (LocalServer, error) {
		close(opening)
		<-opened
		return nil, model.Errorf(model.CodeUnavailable, "it does not stop")
	}
	var working sync.WaitGroup
	working.Go(func() { n.employ(t.Context(), in.group.now.instances[0], in.group.State()) })
	<-opening
	if !n.mu.TryLock() {
		t.Fatal("a heartbeat would wait")
	}
	n.mu.Unlock()
	close(opened)
	working.Wait()
}

// TestAGrantIsSaidOnce: the beats of a daemon that is started anew are counted from one again, so an old
// grant would fit one of them by number.
func TestAGrantIsSaidOnce(t *testing.T) {
	o, p := observer(), leased()
	o.hear("one", 7, []ha.Report{leaderWord()})
	o.granted(o.renewals(p), p)
	if a := o.answerTo("one"); a == nil || a.Granted != 7 {
		t.Fatalf("answered %+v", a)
	}
	if a := o.answerTo("one"); a != nil {
		t.Fatalf("said again: %+v", a)
	}
}

// TestAnotherClustersDataIsNotFollowed: the life was to found the cluster, and another one did.
func TestAnotherClustersDataIsNotFollowed(t *testing.T) {
	seen := Observed{Server: ha.Server{Directory: ha.ReadyDirectory, State: ha.Running}, Local: ha.Local{SystemID: "1"}}
	if why := ha.IncarnationLost(ha.InstanceView{Leadership: model.Leadership{SystemID: "2"}}, seen, ""); why == "" {
		t.Error("it would be followed")
	}
	if why := ha.IncarnationLost(ha.InstanceView{Leadership: model.Leadership{SystemID: "1"}}, seen, ""); why != "" {
		t.Error(why)
	}
}

// deaf is a store of which nothing was ever heard.
type deaf struct{ *group }

func (deaf) Age() time.Duration { return math.MaxInt64 }

type unsent struct{}

func (unsent) Send([][]byte, []netip.AddrPort) (uint64, error) { return 0, nil }

// Who has just started, or stood still, has heard nothing yet: the leader of a daemon that counted that as silence
// would close, or be replaced.
func TestOnlyWhoListensIsDeaf(t *testing.T) {
	for _, heartbeatsFirst := range []bool{false, true} { // whichever wakes up first
		clock := boot
		n := New(Config{Store: deaf{&group{}}, Clock: func() time.Duration { return clock }})
		n.beats = unsent{}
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
			if age := n.unheard(); age != step.unheard {
				t.Errorf("after %s more it says %s, not %s", step.passes, age, step.unheard)
			}
			n.send(clock, nil)
		}
	}
}
