package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/node/ha"
)

// This file gives a machine a finite CPU, and mirrors node/load.go except for the turns of reconciliations.

// The CPU time of pgctl's work, in the daemon and in PostgreSQL together; see docs/benchmarks.md.
const (
	observationCost = 1500 * time.Microsecond
	fullLoginCost   = 15 * time.Millisecond
	startCost       = 250 * time.Millisecond

	// timeSlice is how long each running job makes another process wait.
	timeSlice = 3 * time.Millisecond
	// daemonWeight is the daemon's CPU weight, in those of an instance.
	daemonWeight = 10
)

// cpu shares its time equally among the jobs that run. The zero value is infinitely fast.
type cpu struct {
	cores  float64
	budget *budget.Budget // nil to see what the budget prevents
	now    time.Duration  // the latest time of any of its worlds

	jobs         []job
	others       int // jobs that are not pgctl's, and never end
	observations int
}

type job struct{ cost, end time.Duration }

// advance forgets the jobs that have ended at now.
func (c *cpu) advance(now time.Duration) {
	c.now = max(c.now, now)
	c.jobs = slices.DeleteFunc(c.jobs, func(j job) bool { return j.end <= now })
}

// run begins a job at now, and returns how long it takes. Each other job gets as much time meanwhile, if it needs that.
func (c *cpu) run(now, cost time.Duration) time.Duration {
	if c.cores == 0 {
		return 0
	}

	c.advance(now)
	all := time.Duration(1+c.others) * cost
	for _, j := range c.jobs {
		all += min(cost, j.cost)
	}
	took := max(time.Duration(float64(all)/c.cores), cost)
	c.jobs = append(c.jobs, job{cost, now + took})
	return took
}

// delay returns the mean wait of an instance's process for the CPU, at now.
func (c *cpu) delay(now time.Duration) time.Duration {
	if c.cores == 0 {
		return 0
	}

	c.advance(now)
	return time.Duration(float64(timeSlice) * float64(len(c.jobs)+c.others) / c.cores)
}

// tick mirrors Node.runBudget.
func (c *cpu) tick(now time.Duration) {
	const wakeups = 1000 // of the daemon, for each sample
	if delay := c.delay(now); c.budget != nil {
		c.budget.RecordWaits(budget.SampleInterval, wakeups*delay/daemonWeight, wakeups)
		c.budget.Tick()
	}
}

// budgetShare is an agent's part of the budget.
type budgetShare struct {
	poller        budget.Poller
	postponed     time.Duration
	startTurn     *budget.Turn
	startTurnUsed bool
	loginDueAt    time.Duration
	loggedInAt    time.Duration
}

// queueStart mirrors agent.queueStart.
func (w *World) queueStart(h int, v *ha.InstanceView, steps []ha.Step) (waiting string) {
	b, a := w.hosts[h].machine.budget, &w.hosts[h].agent.share
	starts := b != nil && len(steps) > 0 && steps[0].Action == ha.Start
	launched := a.startTurn.Admitted() && (v.Postgres.Busy != "" || v.Postgres.State == ha.Starting)
	if !launched && (!starts || a.startTurnUsed) {
		a.startTurn.Done()
		a.startTurn, a.startTurnUsed = nil, false
	}
	if !starts {
		return ""
	}

	if a.startTurn == nil {
		a.startTurn = b.Ask(budget.ToStart(v), w.name, func() { w.wake(h, 0) })
	}
	a.startTurn.Rerank(budget.ToStart(v))
	if a.startTurnUsed = a.startTurn.Admitted(); !a.startTurnUsed {
		return "waiting for its turn to start"
	}
	return ""
}

// spacePoll mirrors agent.spacePoll.
func (w *World) spacePoll(h int, pace ha.Pace, wanted time.Duration) time.Duration {
	b, a := w.hosts[h].machine.budget, &w.hosts[h].agent.share
	if b == nil {
		return wanted
	}
	delay := b.Space(&a.poller, pace, wanted)
	a.postponed = delay - wanted
	return delay
}

// leaveBudget mirrors agent.leaveBudget.
func (w *World) leaveBudget(h int) {
	w.spacePoll(h, ha.Stopped, 0)
	a := &w.hosts[h].agent.share
	a.startTurn.Done()
	a.startTurn = nil
}

// needsLogin reports whether the health check on a finite CPU opens a connection now.
func (w *World) needsLogin(h int) bool {
	x := &w.hosts[h]
	a := &x.agent.share
	if x.machine.cores == 0 {
		return false
	}

	cause := ha.LoginCause{
		Due: w.now >= a.loginDueAt, SinceLast: w.now - a.loggedInAt, Overloaded: x.machine.budget.Overloaded(),
	}
	if !ha.NeedsLogin(x.agent.self.Incarnation, &x.agent.observed, &w.localState(h).leadership, cause) {
		return false
	}
	if a.loggedInAt = w.now; cause.Due {
		a.loginDueAt = w.now + ha.LoginInterval
	}
	return true
}
