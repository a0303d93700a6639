package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/node/ha"
)

const busyClusters = 60

// newBusyFleet returns calm clusters that commit twice a second, on machines that share two cores.
func newBusyFleet(t *testing.T, seed uint64, budgeted bool) *fleet {
	f := &fleet{}
	for k := range busyClusters {
		f.add(Options{Seed: seed*100 + uint64(k), WriteInterval: 500 * time.Millisecond, Calm: true})
		f.worlds[k].name = fmt.Sprintf("c%02d", k)
	}
	f.run(t, 15*time.Second)

	for m := range f.machines {
		c := &f.machines[m].cpu
		if c.cores = 2.0 / servers; budgeted {
			c.budget = budget.New(2, func() time.Duration { return c.now })
		}
	}
	f.run(t, 10*time.Second)
	return f
}

// work is what pgctl has done on all machines.
type work struct{ observations, logins, starts, promotions int }

// during returns the work of the time in which run runs.
func (f *fleet) during(run func()) work {
	total := func() (sum work) {
		for m := range f.machines {
			sum.observations += f.machines[m].observations
			sum.logins += f.machines[m].logins
		}
		for _, w := range f.worlds {
			sum.starts += w.Tally.Steps[ha.Start]
			sum.promotions += w.Tally.Steps[ha.Promote]
		}
		return sum
	}

	before := total()
	run()
	after := total()
	return work{
		observations: after.observations - before.observations, logins: after.logins - before.logins,
		starts: after.starts - before.starts, promotions: after.promotions - before.promotions,
	}
}

func (f *fleet) workOfAMinute(t *testing.T) work { return f.during(func() { f.run(t, time.Minute) }) }

// serving returns the number of clusters that have an open primary.
func (f *fleet) serving() (n int) {
	for _, w := range f.worlds {
		state := w.raft.latest()
		if h := state.hostOf(state.leadership.Primary); state.leadership.Phase == model.Steady && h >= 0 {
			if p := &w.hosts[h].pg; p.state == ha.Running && p.primary && p.conf.open {
				n++
			}
		}
	}
	return n
}

// cutPower switches the machines off, and on again after 15 s. It returns the number of serving clusters after each
// second from then on, until all serve.
func (f *fleet) cutPower(t *testing.T, machines ...int) (serving []int) {
	each := func(do func(*World, int)) {
		for _, w := range f.worlds {
			for h := range w.hosts {
				for _, m := range machines {
					if w.hosts[h].machine == &f.machines[m] {
						do(w, h)
					}
				}
			}
		}
	}

	each((*World).powerOff)
	f.run(t, 15*time.Second)
	each((*World).boot)
	for len(serving) < 300 && (len(serving) == 0 || serving[len(serving)-1] < len(f.worlds)) {
		f.run(t, time.Second)
		serving = append(serving, f.serving())
	}
	return serving
}

func (f *fleet) expectCalm(t *testing.T, calm work) {
	t.Helper()
	f.run(t, 30*time.Second)
	after := f.workOfAMinute(t)
	if after.observations > calm.observations*11/10 || after.logins > calm.logins*11/10 || after.starts > 0 {
		t.Errorf("the work of a minute is %+v, and was %+v before", after, calm)
	}
	if n := f.serving(); n < len(f.worlds) {
		t.Errorf("%d clusters serve", n)
	}
}

func TestPowerCutOfManyClusters(t *testing.T) {
	t.Parallel()
	f := newBusyFleet(t, 1, true)
	calm := f.workOfAMinute(t)

	var serving []int
	done := f.during(func() { serving = f.cutPower(t, 0, 1, 2) })
	t.Logf("all serve after %d s, and %+v", len(serving), done)
	if done.promotions > 0 || done.starts > servers*busyClusters {
		t.Errorf("%+v; want one start for each instance, and no promotion", done)
	}
	if halfway := serving[len(serving)/2]; halfway < busyClusters/3 {
		t.Errorf("%d clusters serve after half of the time; they should return one after another", halfway)
	}
	f.expectCalm(t, calm)

	// The model must be able to show what the budget prevents.
	f = newBusyFleet(t, 1, false)
	without := f.during(func() { serving = f.cutPower(t, 0, 1, 2) })
	t.Logf("without the budget, all serve after %d s, and %+v", len(serving), without)
	if without.promotions == 0 {
		t.Error("the hosts recover as well without the budget")
	}
}

func TestHostOfManyClustersReturns(t *testing.T) {
	t.Parallel()
	f := newBusyFleet(t, 2, true)
	calm := f.workOfAMinute(t)
	if serving := f.cutPower(t, 0); len(serving) > 1 {
		t.Errorf("serving clusters after the return: %v", serving)
	}

	elections := f.elections()
	for range 60 {
		if f.run(t, time.Second); f.serving() < busyClusters || f.elections() > elections {
			t.Fatalf("%d clusters serve, and %d elections have begun", f.serving(), f.elections()-elections)
		}
	}
	f.expectCalm(t, calm)
}

func TestSlowHostsGetNoMoreWork(t *testing.T) {
	t.Parallel()
	f := newBusyFleet(t, 3, true)
	calm := f.workOfAMinute(t)

	for m := range f.machines {
		f.machines[m].others = 60
	}
	slow := f.workOfAMinute(t)
	t.Logf("calm: %+v; slow: %+v", calm, slow)
	if slow.observations > calm.observations*3/2 || slow.logins > 2*calm.logins || f.elections() > 0 {
		t.Errorf("the work of a minute has gone from %+v to %+v, with %d elections", calm, slow, f.elections())
	}

	for m := range f.machines {
		f.machines[m].others = 0
	}
	f.expectCalm(t, calm)
}

func TestSlowLoginsOnAnOverloadedHostCauseNoElection(t *testing.T) {
	t.Parallel()
	f := newBusyFleet(t, 4, true)
	w := f.movePrimaryOffLeader(t)
	before := f.elections()

	m := w.hosts[0].machine
	m.others = 300 // a standby's probe takes seconds
	f.run(t, 2*time.Second)
	w.hosts[0].agent.loginEnds = w.now + 20*time.Second
	f.run(t, 25*time.Second)
	if n := f.elections() - before; n > 0 {
		t.Errorf("%d elections", n)
	}
}

func TestPrimaryOnAnOverloadedHostIsReplaced(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*World){
		"crash":        func(w *World) { w.exitPostgres(0, false, false); w.wake(0, 0) },
		"power loss":   func(w *World) { w.powerOff(0) },
		"stalled disk": func(w *World) { w.hosts[0].stalledUntil = w.now + time.Hour },
	} {
		f := newBusyFleet(t, 4, true)
		for m := range f.machines {
			f.machines[m].others = 60
		}
		w := f.movePrimaryOffLeader(t)
		f.run(t, 5*time.Second)
		old := w.raft.latest().leadership.Primary

		fault(w)
		f.run(t, 20*time.Second)
		if l := w.raft.latest().leadership; l.Phase != model.Steady || l.Primary == old {
			t.Errorf("%s: the phase is %s, and the primary %q", name, l.Phase, l.Primary)
		}
	}
}
