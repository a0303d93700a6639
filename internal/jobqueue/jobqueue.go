// Package jobqueue limits how much heavy work, such as initdb, base backups and rewinds, runs on a host at once.
//
// The queue only decides when a job may start; it runs nothing. A caller adds a job, starts the work once its ticket
// is admitted, and calls Done when the work has ended or is no longer wanted. No method blocks, so the caller can do
// more urgent things while it waits.
//
// The limit applies to each class of priority: a job counts only the running jobs of its own class and of more urgent
// ones, so it never waits for less urgent work, which may take hours. An owner that has filled the slots leaves one
// more to the others.
package jobqueue

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/backoff"
)

// Priority orders the waiting jobs. Lower values start first. Of equal ones, that of the owner with the fewest
// running jobs starts first, then the one with the lowest name, and then the one that arrived first.
type Priority int

// Priorities. Each begins a class, within which callers may use higher values for finer distinctions.
const (
	// Immediate jobs are admitted at once, even beyond the limit. It is for work that is already running, or that a
	// failover is waiting for.
	Immediate Priority = 0
	// Blocking jobs end an outage.
	Blocking Priority = 1
	// Repair jobs restore the redundancy of a cluster. Add the number of its working standbys.
	Repair Priority = 100
	// Create jobs set up a cluster that has no data to lose yet.
	Create Priority = 200
	// Routine jobs, such as scheduled backups, start when nothing else is waiting.
	Routine Priority = 300
)

// maxBackoff is the longest time for which failures hold a job back.
const maxBackoff = 30 * time.Second

// Job describes one attempt at a piece of heavy work.
type Job struct {
	Priority Priority
	Owner    string // the team
	Name     string // may be empty
	// Failures is the number of attempts that have failed in a row. The first retry is not delayed. Later ones are
	// held back for 1 s, 2 s, 4 s and so on, up to 30 s, and other jobs go first meanwhile.
	Failures int
	// OnAdmit is called once, when the job may start. It must neither block nor call the queue.
	OnAdmit func()
}

// Queue is the job queue of a host. It is safe for concurrent use.
type Queue struct {
	limit int

	mu      sync.Mutex
	running []*Ticket
	waiting []*Ticket // in the order of admission
	added   uint64
}

// Ticket is a job's place in a queue.
type Ticket struct {
	queue  *Queue
	number uint64

	// Guarded by queue.mu.
	job     Job
	backoff *time.Timer // not nil while failures hold the job back
}

// New returns a queue that admits limit jobs at a time. The limit must be positive.
func New(limit int) *Queue { return &Queue{limit: limit} }

// Add queues a job, which may be admitted before Add returns. The caller must call Done on the result.
func (q *Queue) Add(job Job) *Ticket {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.added++
	t := &Ticket{queue: q, number: q.added, job: job}
	if job.Failures > 1 {
		t.backoff = time.AfterFunc(backoff.Delay(job.Failures-1, time.Second, maxBackoff), func() {
			q.update(func() { t.backoff = nil })
		})
	}
	q.waiting = append(q.waiting, t)
	q.admit()
	return t
}

// Counts returns the number of admitted jobs and of those that wait for a slot or for their backoff to end.
func (q *Queue) Counts() (running, queued int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.running), len(q.waiting)
}

// update applies a change under the lock and admits the jobs that can start as a result.
func (q *Queue) update(change func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	change()
	q.admit()
}

func (q *Queue) admit() {
	for {
		held := map[string]int{}
		for _, t := range q.running {
			held[t.job.Owner]++
		}
		slices.SortFunc(q.waiting, func(a, b *Ticket) int {
			return cmp.Or(cmp.Compare(a.job.Priority, b.job.Priority), cmp.Compare(held[a.job.Owner], held[b.job.Owner]),
				cmp.Compare(a.job.Name, b.job.Name), cmp.Compare(a.number, b.number))
		})

		next := slices.IndexFunc(q.waiting, q.canStart)
		if next < 0 {
			return
		}
		t := q.waiting[next]
		q.waiting = slices.Delete(q.waiting, next, next+1)
		q.running = append(q.running, t)
		t.job.OnAdmit()
	}
}

// class counts Immediate and Blocking as one.
func (p Priority) class() int { return int(p / Repair) }

func (q *Queue) canStart(t *Ticket) bool {
	competing := 0
	owners := map[string]bool{}
	for _, other := range q.running {
		if other.job.Priority.class() <= t.job.Priority.class() {
			competing++
			owners[other.job.Owner] = true
		}
	}

	monopoly := len(owners) == 1 && !owners[t.job.Owner]
	return t.job.Priority == Immediate || (t.backoff == nil && (competing < q.limit || monopoly))
}

// SetPriority changes the priority of the job. It keeps its time of arrival.
func (t *Ticket) SetPriority(p Priority) { t.queue.update(func() { t.job.Priority = p }) }

// Waiting returns "" once the job is admitted. Until then it returns a phrase for status output that says why not.
func (t *Ticket) Waiting() string {
	running, _ := t.queue.Counts()
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()
	switch ahead := slices.Index(t.queue.waiting, t); {
	case ahead < 0:
		return ""
	case t.backoff != nil:
		return fmt.Sprintf("backing off after %d failed attempts", t.job.Failures)
	default:
		return fmt.Sprintf("%d running, %d ahead in the queue", running, ahead)
	}
}

// Done removes the job from the queue and frees its slot, if it has one. Further calls do nothing.
func (t *Ticket) Done() {
	q := t.queue
	same := func(other *Ticket) bool { return other == t }
	q.update(func() {
		if t.backoff != nil {
			t.backoff.Stop()
		}
		q.running = slices.DeleteFunc(q.running, same)
		q.waiting = slices.DeleteFunc(q.waiting, same)
	})
}
