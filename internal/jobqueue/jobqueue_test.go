package jobqueue

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// recorder adds named jobs to a queue and records the order of their admission.
type recorder struct {
	*Queue
	t        *testing.T
	tickets  map[string]*Ticket
	admitted []string
}

func newRecorder(t *testing.T, limit int) *recorder {
	return &recorder{Queue: New(limit), t: t, tickets: map[string]*Ticket{}}
}

func (r *recorder) add(name string, p Priority, failures int) {
	owner, _, _ := strings.Cut(name, "/")
	if owner == name {
		owner = ""
	}
	r.tickets[name] = r.Add(Job{Priority: p, Owner: owner, Failures: failures, OnAdmit: func() {
		r.admitted = append(r.admitted, name)
	}})
}

func (r *recorder) expect(want string) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if got := strings.Join(r.admitted, " "); got != want {
		r.t.Fatalf("admitted %q, want %q", got, want)
	}
}

func TestOrder(t *testing.T) {
	r := newRecorder(t, 1)
	r.add("first", Repair, 0)
	r.add("backup", Routine, 0)
	r.add("new", Create, 0)
	r.add("two", Repair+2, 0)
	r.add("one", Repair+1, 0)
	r.add("later", Repair+1, 0)
	r.add("withdrawn", Repair, 0)
	if running, queued := r.Counts(); running != 1 || queued != 6 {
		t.Errorf("Counts = %d, %d", running, queued)
	}
	if got := r.tickets["later"].Waiting(); got != "1 running, 2 ahead in the queue" {
		t.Errorf("Waiting = %q", got)
	}
	r.tickets["withdrawn"].Done()
	r.tickets["two"].SetPriority(Repair)
	r.expect("first")
	for _, name := range []string{"first", "first", "two", "one", "later", "new"} {
		r.tickets[name].Done()
	}
	r.expect("first two one later new backup")
	if running, queued := r.Counts(); running != 1 || queued != 0 || r.tickets["backup"].Waiting() != "" {
		t.Errorf("Counts = %d, %d", running, queued)
	}
}

// A cluster that is down must not wait for the copy of another one.
func TestUrgentJobsDoNotWaitForOthers(t *testing.T) {
	r := newRecorder(t, 1)
	r.add("copy", Repair, 0)
	r.add("next", Repair, 0)
	r.add("down", Blocking, 0)
	r.add("also", Blocking, 0)
	r.add("failover", Immediate, 9)
	r.expect("copy down failover")
	r.tickets["down"].Done()
	r.tickets["failover"].Done()
	r.tickets["copy"].Done()
	r.expect("copy down failover also")
	r.tickets["also"].Done()
	r.expect("copy down failover also next")
}

func TestRoutineWorkHoldsUpNothingElse(t *testing.T) {
	r := newRecorder(t, 1)
	r.add("backup", Routine, 0)
	r.add("drill", Routine, 0)
	r.add("new", Create, 0)
	r.add("repair", Repair+1, 0)
	r.expect("backup new repair")
}

func TestNoOwnerHoldsAllSlots(t *testing.T) {
	r := newRecorder(t, 2)
	for _, name := range []string{"a/1", "a/2", "a/3", "a/4", "b/1", "b/2", "c/1"} {
		r.add(name, Routine, 0)
	}
	r.expect("a/1 a/2 b/1")
	r.tickets["b/1"].Done()
	r.expect("a/1 a/2 b/1 b/2")
	r.tickets["a/1"].Done()
	r.tickets["b/2"].Done()
	r.expect("a/1 a/2 b/1 b/2 c/1") // before a/3, whose owner has a slot
}

func TestBackoff(t *testing.T) {
	for failures, delay := range map[int]time.Duration{2: time.Second, 4: 4 * time.Second, 1000: maxBackoff} {
		synctest.Test(t, func(t *testing.T) {
			r := newRecorder(t, 2)
			r.add("failing", Repair, failures)
			r.add("retry", Routine, 1)
			time.Sleep(delay*3/4 - time.Millisecond)
			synctest.Wait()
			r.expect("retry")
			time.Sleep(delay/4 + time.Millisecond)
			synctest.Wait()
			r.expect("retry failing")
		})
	}
}
