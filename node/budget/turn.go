package budget

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/internal/jobqueue"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// Work is a kind of work that takes turns. The kinds are in the order of their urgency.
type Work int

// Kinds of Work. A turn waits for those of its own and of more urgent kinds. Change and Rejoin count as one kind.
const (
	// Failover is whatever an instance does in a failover, and the start of one that has run since its host booted. It
	// never waits, and holds back all work but Outage.
	Failover Work = iota
	// Outage is the start of an instance whose cluster has no primary.
	Outage
	// Change is a reconciliation that puts a change into effect.
	Change
	// Rejoin is the start of a standby whose cluster is serving.
	Rejoin
	// Routine is work that is only due by the clock: audits, trials, recounts and prewarming.
	Routine
)

var priorities = [...]jobqueue.Priority{
	Failover: jobqueue.Immediate,
	Outage:   jobqueue.Blocking,
	Change:   jobqueue.Repair,
	Rejoin:   jobqueue.Repair + 1,
	Routine:  jobqueue.Routine,
}

// Work that takes longer than these times is waiting for something other than a CPU, such as a disk or a lock. It goes
// on, but the next turn begins.
const (
	startTime     = 2 * time.Second
	reconcileTime = 500 * time.Millisecond
)

// A Turn is a place in the queue of a Budget. Its methods are safe for concurrent use, and do nothing on nil.
type Turn struct {
	budget     *Budget
	ticket     *jobqueue.Ticket
	work       Work // guarded by budget.mu
	admitted   atomic.Bool
	admittedAt atomic.Int64 // clock reading
	holders    atomic.Int64
}

// Ask queues work. Turns of one kind begin in the order of their names, and then in that of their arrival. With the
// cluster as the name, all hosts work on the same clusters at the same time.
//
// onAdmit is called if the turn begins after Ask has returned. It must neither block nor use b. The caller must call
// Done, or else the turn lasts as long as it may.
func (b *Budget) Ask(work Work, name string, onAdmit func()) *Turn {
	t := &Turn{budget: b, work: work}
	t.holders.Store(1)

	var waited atomic.Bool
	t.ticket = b.queue.Add(jobqueue.Job{Priority: priorities[work], Name: name, OnAdmit: func() {
		t.admittedAt.Store(int64(b.clock()))
		t.admitted.Store(true)
		if waited.Load() {
			onAdmit()
		}
	}})
	waited.Store(true)
	if work == Failover {
		t.ticket.SetPriority(priorities[Change])
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.turns = append(b.turns, t)
	return t
}

// Await is like Ask, but blocks until the turn has begun. It returns nil if b is nil, and fails only if ctx is done.
func (b *Budget) Await(ctx context.Context, work Work) (*Turn, error) {
	if b == nil {
		return nil, ctx.Err()
	}

	admitted := make(chan struct{})
	t := b.Ask(work, "", func() { close(admitted) })
	if t.Admitted() {
		return t, nil
	}
	select {
	case <-admitted:
		return t, nil
	case <-ctx.Done():
		t.Done()
		return nil, ctx.Err()
	}
}

// Admitted reports whether the work may begin. That remains so after the turn has run out.
func (t *Turn) Admitted() bool { return t != nil && t.admitted.Load() }

// Rerank changes the kind of a waiting turn, which keeps its time of arrival.
func (t *Turn) Rerank(work Work) {
	if t == nil || t.Admitted() {
		return
	}

	t.budget.mu.Lock()
	changed := t.work != work
	t.work = work
	t.budget.mu.Unlock()
	if changed {
		t.ticket.SetPriority(priorities[work])
	}
}

// Share makes the turn last until one more call of Done, for work that it has started in the background.
func (t *Turn) Share() {
	if t != nil {
		t.holders.Add(1)
	}
}

// Done ends the turn, or gives up its place in the queue.
func (t *Turn) Done() {
	if t == nil || t.holders.Add(-1) != 0 {
		return
	}

	b := t.budget
	b.mu.Lock()
	// On an overloaded host, routine work leaves the CPU to others until the next Tick.
	rests := t.work == Routine && t.Admitted() && b.Overloaded()
	if !rests {
		b.turns = slices.DeleteFunc(b.turns, func(other *Turn) bool { return other == t })
	}
	b.mu.Unlock()

	if !rests {
		t.ticket.Done()
	}
}

// Tick ends the turns that have run out.
func (b *Budget) Tick() {
	var ended []*Turn
	b.mu.Lock()
	b.turns = slices.DeleteFunc(b.turns, func(t *Turn) bool {
		over := t.isOver()
		if over {
			ended = append(ended, t)
		}
		return over
	})
	b.mu.Unlock()

	for _, t := range ended {
		t.ticket.Done()
	}
}

// isOver needs budget.mu.
func (t *Turn) isOver() bool {
	var limit time.Duration
	switch t.work {
	case Failover:
		limit = startTime
	case Outage, Rejoin:
		limit = t.budget.Stretch(startTime)
	case Change, Routine:
		limit = t.budget.Stretch(reconcileTime)
	}
	return t.Admitted() && (t.holders.Load() <= 0 || t.budget.clock()-time.Duration(t.admittedAt.Load()) >= limit)
}

// ToStart returns the kind of work that the start of an instance is.
func ToStart(v *ha.InstanceView) Work {
	switch l := &v.Leadership; {
	case !v.Local.Cold:
		return Failover
	case l.Phase != model.Steady || l.Primary == v.Self.Incarnation:
		return Outage
	}
	return Rejoin
}
