package instance

import (
	"context"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
)

const (
	// settleTime is how long queries continue after the last sign of activity, to see its effects: a new WAL sender
	// must authenticate, and a reload must reach all processes.
	settleTime = time.Second
	// idleAfter is the time without WAL or a reload after which an instance is idle. It leaves every periodic check time
	// to run once more.
	idleAfter = 15 * time.Second
	// streamingWaitLimit outlasts the detection of a lost primary, in which its standbys have nothing new to tell.
	streamingWaitLimit = ha.DefaultHostTimeout + ha.HeartbeatInterval
	// slowQuery is the duration from which a status query, which needs about 1 ms, must have waited for a CPU.
	slowQuery = 50 * time.Millisecond
)

// activityTracker queries PostgreSQL's status, but spares an instance in which nothing happens. It is safe for
// concurrent use.
type activityTracker struct {
	env

	mu        sync.Mutex
	last      control.Observation
	queriedAt time.Duration        // when the query for last began
	took      time.Duration        // the duration of that query
	lastMark  control.ActivityMark // at that time
	waitUntil time.Duration        // see waitLimit
	mark      control.ActivityMark
	markedAt  time.Duration // when mark was first seen
	changedAt time.Duration // of the last query that found new WAL or settings, or unfinished work
}

// reuse says when the previous answer may stand in for a query. Any sign of activity rules that out.
type reuse int

const (
	never        reuse = iota
	whileWaiting       // briefly; see waitLimit
	whileIdle          // also for longer, once the instance has settled
)

// waitLimit returns for how long seen is reused without time to settle, and so by how much a change that leaves no sign
// can be noticed late. previous is the answer before it.
func waitLimit(previous, seen *control.Observation) time.Duration {
	switch {
	case seen.InRecovery && seen.Settled():
		return streamingWaitLimit
	case previous.Drained() && seen.Drained(): // the end of WAL must be seen twice
		return ha.HeartbeatInterval
	case seen.State == control.Running && !seen.InRecovery && !seen.Open:
		return ha.TickInterval
	}
	return 0
}

// status returns the result of control.Instance.Observe, or the previous one if allowed.
func (t *activityTracker) status(ctx context.Context, allowed reuse) (_ control.Observation, reused bool, _ error) {
	t.mu.Lock()
	last := t.last
	lastMark := t.lastMark
	waitUntil := t.waitUntil
	t.mu.Unlock()

	now := t.now()
	mark, ok := t.pg.ActivityMark(&last) // before the query, so that the next mark shows what the query missed
	idle := t.updateMark(mark, ok, now) && last.Settled()
	waiting := ok && mark == lastMark && now < waitUntil
	reusesIdle := idle && allowed == whileIdle
	reusesWaiting := waiting && allowed != never
	if reusesIdle || reusesWaiting {
		return last, true, nil
	}

	seen, err := t.pg.Observe(ctx)

	t.mu.Lock()
	defer t.mu.Unlock()
	replaying := seen.InRecovery && seen.Replay < seen.End.LSN
	unfinished := seen.State != control.Running || seen.Paused || len(seen.WaitingCommits) > 0 || replaying
	changed := seen.PID != last.PID || seen.End != last.End || seen.ConfigLoadTime != last.ConfigLoadTime ||
		(seen.Receiver == nil) != (last.Receiver == nil)
	if unfinished || changed {
		t.changedAt = now
	}

	t.last = seen
	t.queriedAt = now
	t.took = t.now() - now
	t.lastMark = mark
	t.waitUntil = now + waitLimit(&last, &seen)
	if err != nil {
		t.last = control.Observation{}
	}
	return seen, false, err
}

// updateMark records the current mark, and reports whether the last result is still current. Its age is
// limited, because some things leave no sign, such as a hang of all processes.
func (t *activityTracker) updateMark(mark control.ActivityMark, ok bool, now time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !ok || mark != t.mark {
		t.mark = mark
		t.markedAt = now
	}
	return t.queriedAt-t.markedAt >= settleTime && now-t.queriedAt < ha.HangTimeout
}

// currentMark returns the mark of the last observation.
func (t *activityTracker) currentMark() control.ActivityMark {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mark
}

// latest returns the result of the last query, or the zero value if that has failed.
func (t *activityTracker) latest() control.Observation {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last
}

// idle reports whether the instance has neither written WAL nor reloaded its configuration for idleAfter.
func (t *activityTracker) idle() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last.State == control.Running && t.now()-t.changedAt >= idleAfter
}

// overloaded reports whether the last query was slow. Routine checks should then be rarer, or those of many instances
// would keep their host saturated.
func (t *activityTracker) overloaded() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.took >= slowQuery
}

// configLoadTime returns a value that changes with every reload.
func (t *activityTracker) configLoadTime() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last.ConfigLoadTime
}

// isDetached reports whether a standby has no upstream, as in an election. The leader of a standby cluster needs none.
func isDetached(seen *control.Observation, cluster *clusterCache) bool {
	return seen.InRecovery && seen.Upstream == "" && !cluster.spec().Standby.Enabled()
}
