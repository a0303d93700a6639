package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// windowFixture is a cluster with the window 01:00-02:00 in which all instances await a restart.
type windowFixture struct {
	*fixture
	wall    time.Time
	elapsed time.Duration
	pending [3]bool
	stuck   bool // restarts do not complete
}

func newWindowFixture(t *testing.T) *windowFixture {
	f := &windowFixture{
		fixture: newFixture(t), wall: time.Date(2030, 3, 2, 0, 59, 0, 0, time.UTC), pending: [3]bool{true, true, true},
	}
	f.node.WallClock = func() time.Time { return f.wall }
	f.node.Clock = func() time.Duration { return boot + f.elapsed }
	spec := &f.store.state.cluster.Spec
	spec.MaintenanceWindows = []string{"01:00-02:00"}
	return f
}

// steps is a number of rounds in which a rolling restart gets as far as it can.
const steps = 100

// run evaluates the cluster several times, and completes the restarts that the controller orders.
func (f *windowFixture) run(rounds int) {
	for range rounds {
		for at, i := range f.store.state.instances {
			r := ha.Report{Upstream: i.Incarnation.MemberName(1)}
			if at == 0 {
				r = ha.Report{Primary: true, Open: true, RestartInPlace: true, Senders: []ha.WALSender{
					{Incarnation: "bbbbbbbb", Epoch: 1, Streaming: true}, {Incarnation: "cccccccc", Epoch: 1, Streaming: true},
				}}
				if next := f.store.state.leadership.NextRule; next != nil {
					r.Confirmed = &ha.Confirmation{Epoch: 1, Version: next.Version}
				}
			}
			if !f.stuck && i.Restart > 0 {
				r.Restarted = i.Restart
				f.pending[at] = false
			}
			if f.pending[at] {
				r.PendingRestart = []string{"shared_buffers"}
			}
			f.heartbeat(at, r)
		}
		f.round()
	}
}

func (f *windowFixture) want(when string, restarts uint64, running bool) model.Rollout {
	f.t.Helper()
	s := f.store.state
	r := s.maintenance.Rollout("shop", model.WorkRestart)
	if got := CountDisruptions(s.leadership, s.instances).Restarts; got != restarts || r.Running != running {
		f.t.Fatalf("%s: %d restarts, want %d; rollout: %+v", when, got, restarts, r)
	}
	return r
}

func TestRestartOutlastsWindowAndRaftLeader(t *testing.T) {
	f := newWindowFixture(t)
	f.run(steps)
	f.want("before the window", 0, false)
	f.wall = f.wall.Add(time.Minute)
	f.stuck = true
	f.run(steps)
	f.want("in the window", 1, true)
	f.wall = f.wall.Add(2 * time.Hour)
	f.stuck = false
	f.c = newController(f.node)
	f.run(steps)
	if r := f.want("after the window", 3, false); r.Revision != 0 {
		t.Errorf("the rollout remains: %+v", r)
	}
}

func TestStalledRestartFreesWorkerAndWaitsForNextWindow(t *testing.T) {
	f := newWindowFixture(t)
	f.wall = f.wall.Add(time.Hour)
	f.stuck = true
	f.run(steps)
	f.wall = f.wall.Add(16 * time.Minute)
	f.elapsed = 16 * time.Minute
	f.run(2)
	if r := f.want("stalled", 1, false); r.Failure != "no progress for 15 minutes: shop-1 is not ready" {
		t.Errorf("failure: %q", r.Failure)
	}
	f.stuck = false
	f.run(steps)
	f.want("recovered outside the window", 1, false)
	f.wall = f.wall.Add(23 * time.Hour)
	f.run(steps)
	if r := f.want("in the next window", 3, false); r.Failure != "" {
		t.Errorf("the failure remains: %q", r.Failure)
	}
}

func TestWaiverEndsWithTheRestart(t *testing.T) {
	f := newWindowFixture(t)
	f.store.state.maintenance = model.Maintenance{Workers: 1, Rollouts: []model.Rollout{{Cluster: "other", Running: true}}}
	if err := f.node.RequestMaintenance(t.Context(), MaintenanceRequest{Cluster: "shop", Action: "start"}); err != nil {
		t.Fatal(err)
	}
	f.run(steps)
	f.want("without a worker", 0, false)
	f.store.state.maintenance.Workers = 2
	f.run(steps)
	f.want("with a worker", 3, false)
	request := MaintenanceRequest{Cluster: "shop", Action: "restart"}
	if err := f.node.RequestMaintenance(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	f.run(steps)
	f.want("a later request", 3, false)
	f.store.state.maintenance.Workers, request.Now = 1, true // an operator's request needs no worker
	if err := f.node.RequestMaintenance(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	f.run(steps)
	f.want("with --now", 6, false)
}

func TestDrainSwitchesOverInWindow(t *testing.T) {
	f := newWindowFixture(t)
	f.pending = [3]bool{}
	f.store.state.cluster.Spec.Instances = 2
	f.store.state.hosts[0].Drained = true
	f.elapsed = time.Minute
	begun := func() bool { return f.store.state.leadership.Switchover != nil }
	if f.run(5); begun() {
		t.Fatal("the primary left its host before the window")
	}
	f.wall = f.wall.Add(time.Minute)
	if f.run(4); !begun() { // the warm-up, the probe of the port, the unlogged tables, and the switchover
		t.Fatal("the primary did not leave its host in the window")
	}
}

func TestSwitchoversOfDrainTakeTurns(t *testing.T) {
	for name, c := range map[string]struct {
		millicores int64
		other      vacating
		waits      bool
	}{
		"two cores":        {2000, vacating{hosts: []string{"one"}, began: boot + time.Minute}, true},
		"four cores":       {4000, vacating{hosts: []string{"one"}, began: boot + time.Minute}, false},
		"no common host":   {2000, vacating{hosts: []string{"four"}, began: boot + time.Minute}, false},
		"other one is old": {2000, vacating{hosts: []string{"one"}, began: boot + time.Minute - vacateTurn}, false},
	} {
		f := newWindowFixture(t)
		f.pending = [3]bool{}
		f.store.state.cluster.Spec.MaintenanceWindows = nil
		f.store.state.cluster.Spec.Instances = 2
		f.store.state.hosts[0].Drained = true
		f.store.state.hosts[0].Capacity = &model.Capacity{CPU: c.millicores}
		f.elapsed = time.Minute
		f.c.vacating["other"] = c.other

		begun := func() bool { return f.store.state.leadership.Switchover != nil }
		if f.run(5); begun() == c.waits {
			t.Errorf("%s: the switchover has begun: %t", name, begun())
		}
		if delete(f.c.vacating, "other"); c.waits {
			if f.run(4); !begun() {
				t.Errorf("%s: the switchover did not get its turn", name)
			}
		}
	}
}

func TestWaiverForSwitchoverDoesNotStartUpgrade(t *testing.T) {
	for only, want := range map[model.Work]bool{model.WorkRestart: false, model.WorkUpgrade: true, "": true} {
		f := newWindowFixture(t)
		f.store.state.cluster.Status.Upgrade = &model.Upgrade{Phase: model.UpgradeWaiting}
		request := MaintenanceRequest{Cluster: "shop", Action: "start", Work: only}
		if err := f.node.RequestMaintenance(t.Context(), request); err != nil {
			t.Fatal(err)
		}
		m := f.store.state.maintenance
		if m.UpgradeRollout("shop").Now != want || m.Rollout("shop", model.WorkRestart).Now != (only != model.WorkUpgrade) {
			t.Errorf("after starting %q: %+v", only, m.Rollouts)
		}
	}
}

func TestRestoreFreesWorker(t *testing.T) {
	f := newWindowFixture(t)
	f.wall = f.wall.Add(time.Minute)
	f.stuck = true
	f.run(steps)
	f.want("in the window", 1, true)
	f.store.state.cluster.Status.Restore = &model.PendingRestore{Stopping: true}
	f.run(steps)
	f.want("stopped for a restore", 1, false)
}
