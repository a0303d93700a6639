package monitor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
)

const (
	// longQueue is how long one transaction must have kept others waiting to be reported. Contention for a row, whose
	// holder changes all the time, thus never is.
	longQueue = 30 * time.Second
	// longTransaction is the age from which one is reported although nothing waits for it.
	longTransaction = 3 * time.Hour
	// blockersInterval is the time between two looks at the samples.
	blockersInterval = 5 * time.Second
	// preparedPID is what pg_blocking_pids returns for a prepared transaction.
	preparedPID = 0
	// typeStartup is the type of the process that replays WAL.
	typeStartup = "startup"
)

// A blockerFinder derives model.Blockers from the samples of one instance. Only a lasting wait for a prepared
// transaction costs a query.
type blockerFinder struct {
	found    model.Blockers
	lookedAt time.Time
	since    map[holder]time.Time // when each was first seen to keep others waiting

	preparedWaiter int                 // a process whose prepared transaction the next query is to name, or 0
	prepared       preparedTransaction // the last answer
}

// A holder identifies a transaction.
type holder struct {
	pid   int
	start int64 // colTransactionStart
}

type preparedTransaction struct {
	gid, owner, database string
	at                   time.Time
}

// Blockers returns those of a local instance, or the zero value if it does not answer. It does not block, and does not
// make the sampler look more closely.
func (s *Sampler) Blockers(instance string) model.Blockers {
	if m := s.latest.Load(); m != nil {
		return m.instances[instance].blockers
	}
	return model.Blockers{}
}

// update looks at s, if that is due.
func (f *blockerFinder) update(s *snapshot, now time.Time) {
	if now.Sub(f.lookedAt).Abs() < blockersInterval {
		return
	}
	f.lookedAt = now

	f.found = model.Blockers{}
	if s.Status == pgview.StatusRunning { // otherwise the rows are out of date
		f.found = model.Blockers{Queue: f.longestQueue(s, now), Oldest: s.oldestTransaction(now)}
	}
}

func (f *blockerFinder) longestQueue(s *snapshot, now time.Time) (longest model.LockQueue) {
	previous := f.since
	f.since = nil
	for pid, waiters := range s.queues() {
		h := holder{pid: pid, start: missing}
		if r := s.row(pid); r != nil {
			h.start = r.numbers[colTransactionStart]
		}
		since, known := previous[h]
		if !known {
			since = now
		}
		if f.since == nil {
			f.since = map[holder]time.Time{}
		}
		f.since[h] = since

		lasted := now.Sub(since)
		if pid == preparedPID && lasted >= longQueue-blockersInterval {
			f.preparedWaiter = waiters[0]
		}
		blocker, ok := f.describe(s, pid, now)
		ahead := len(waiters) > longest.Waiting || (len(waiters) == longest.Waiting && pid < longest.Blocker.PID)
		if ok && ahead && lasted >= longQueue {
			longest = model.LockQueue{Blocker: blocker, Waiting: len(waiters), Lasted: coarse(lasted)}
		}
	}
	return longest
}

// describe returns false for a process that the sample lacks, and for prepared transactions that follow one another.
func (f *blockerFinder) describe(s *snapshot, pid int, now time.Time) (model.Blocker, bool) {
	if r := s.row(pid); r != nil {
		return r.blocker(now), true
	}

	p := f.prepared
	age := now.Sub(p.at)
	blocker := model.Blocker{
		Kind: model.BlockerPrepared, GID: p.gid, Role: p.owner, Database: p.database, Age: coarse(age),
	}
	return blocker, pid == preparedPID && !p.at.IsZero() && age >= longQueue
}

// queues returns the waiting processes by the PID at the head of their queue. Direct waiters come first.
func (s *snapshot) queues() map[int][]int {
	var behind map[int][]int
	for _, r := range s.rows {
		if r.texts[colBlockedBy] == "" {
			continue
		}
		if behind == nil {
			behind = map[int][]int{}
		}
		for _, pid := range r.blockedBy() {
			if !s.waitsOnPurpose(r, pid) {
				behind[pid] = append(behind[pid], r.pid)
			}
		}
	}
	if behind == nil {
		return nil
	}

	queues := map[int][]int{}
	for pid := range behind {
		if r := s.row(pid); r != nil && r.texts[colWaitType] == "Lock" {
			continue
		}
		if waiters := slices.DeleteFunc(allBehind(pid, behind), s.isBackground); len(waiters) > 0 {
			queues[pid] = waiters
		}
	}
	return queues
}

// waitsOnPurpose reports whether r waits for an advisory lock that a session holds outside of a transaction. That is
// how applications elect a leader.
func (s *snapshot) waitsOnPurpose(r *row, pid int) bool {
	holder := s.row(pid)
	return r.texts[colWait] == "advisory" && holder != nil && holder.numbers[colTransactionStart] == missing
}

// isBackground reports whether no client notices that a process waits.
func (s *snapshot) isBackground(pid int) bool {
	r := s.row(pid)
	return !r.isApplication() && r.texts[colType] != typeStartup
}

// allBehind returns the processes that wait for root, the nearest first.
func allBehind(root int, behind map[int][]int) []int {
	queue := []int{root}
	seen := map[int]bool{root: true}
	for n := 0; n < len(queue); n++ {
		for _, pid := range behind[queue[n]] {
			if !seen[pid] {
				seen[pid] = true
				queue = append(queue, pid)
			}
		}
	}
	return queue[1:]
}

// row returns that of a process, or nil.
func (s *snapshot) row(pid int) *row {
	n, found := slices.BinarySearchFunc(s.rows, pid, func(r *row, pid int) int { return r.pid - pid })
	if !found {
		return nil
	}
	return s.rows[n]
}

// oldestTransaction returns model.Blockers.Oldest.
func (s *snapshot) oldestTransaction(now time.Time) (oldest model.Blocker) {
	limit := longTransaction
	for _, r := range s.rows {
		if age := r.transactionAge(now); age >= limit && r.isApplication() {
			oldest = r.blocker(now)
			limit = age
		}
	}
	return oldest
}

func (r *row) isApplication() bool {
	return r.texts[colType] == pgview.TypeClient && !isInternal(r.texts[colUser])
}

// transactionAge returns 0 outside of a transaction.
func (r *row) transactionAge(now time.Time) time.Duration {
	if r.numbers[colTransactionStart] == missing {
		return 0
	}
	return now.Sub(time.UnixMilli(r.numbers[colTransactionStart] * startUnit))
}

func (r *row) blocker(now time.Time) model.Blocker {
	t := &r.texts
	b := model.Blocker{
		Kind:     model.BlockerProcess,
		PID:      r.pid,
		Role:     t[colUser],
		Database: t[colDatabase],
		State:    t[colType],
		Age:      coarse(r.transactionAge(now)),
	}
	if r.isApplication() {
		b.Kind = model.BlockerSession
		b.State = t[colState]
	} else if t[colType] == typeStartup {
		b.Kind = model.BlockerReplay
	}
	return b
}

// coarse rounds an age down.
func coarse(age time.Duration) time.Duration {
	switch {
	case age >= time.Hour:
		return age.Truncate(10 * time.Minute)
	case age >= time.Minute:
		return age.Truncate(time.Minute)
	}
	return max(age, 0).Truncate(longQueue)
}

// preparedSQL finds the oldest prepared transaction that has a lock on what process $1 waits for. The locks of such a
// transaction have no PID, and one of them is on its own ID.
const preparedSQL = `with locks as materialized (select * from pg_locks where pid is null or (pid = $1 and not granted))
select p.gid, p.owner::text, p.database::text, p.prepared
from locks w
	join locks h on h.pid is null
		and (h.locktype, h.database, h.relation, h.page, h.tuple, h.transactionid, h.classid, h.objid, h.objsubid)
		is not distinct from
		(w.locktype, w.database, w.relation, w.page, w.tuple, w.transactionid, w.classid, w.objid, w.objsubid)
	join locks own on own.pid is null and own.virtualtransaction = h.virtualtransaction
	join pg_prepared_xacts p on p.transaction = own.transactionid
where w.pid = $1 order by p.prepared limit 1`

// queryPrepared returns the zero value if the process no longer waits for a prepared transaction.
func queryPrepared(ctx context.Context, conn *pgx.Conn, waiter int) (*preparedTransaction, error) {
	var p preparedTransaction
	err := conn.QueryRow(ctx, preparedSQL, prepared, waiter).Scan(&p.gid, &p.owner, &p.database, &p.at)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return nil, err
	}
	return &p, nil
}
