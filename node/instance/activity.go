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
	// unchangedAfter is the time without evidence of a change after which audits become rare. Each has run once by then.
	unchangedAfter = auditInterval + ha.CalmInterval
)

// activityTracker queries PostgreSQL's status, but spares an instance in which nothing happens. It is safe for
// concurrent use.
type activityTracker struct {
	env
	watch *control.Watch

	mu        sync.Mutex
	last      control.Observation
	queriedAt time.Duration        // when the query for last began
	listedAt  time.Duration        // when the last query that has listed the sessions began
	lastMark  control.ActivityMark // at that time
	waitUntil time.Duration        // see waitLimit
	mark      control.ActivityMark
	markedAt  time.Duration // when mark was first seen
	changedAt time.Duration // of the last query that found new WAL or settings, or unfinished work
	alteredAt time.Duration // of the last one that found evidence for the audits; see showsAlteration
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
	listedAt := t.listedAt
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

	brief := allowed == whileIdle && !t.isDue(needMinutely, ha.Evidence{}, listedAt)
	seen, listed, err := t.query(ctx, &last, brief)
	t.watch.Note(&seen)

	t.mu.Lock()
	defer t.mu.Unlock()
	replaying := seen.InRecovery && seen.Replay < seen.End.LSN
	unfinished := seen.State != control.Running || seen.Paused || len(seen.WaitingCommits) > 0 || replaying
	changed := seen.PID != last.PID || seen.End != last.End || seen.ConfigLoadTime != last.ConfigLoadTime ||
		(seen.Receiver == nil) != (last.Receiver == nil)
	if unfinished || changed {
		t.changedAt = now
	}
	if showsAlteration(&last, &seen) {
		t.alteredAt = now
	}
	if listed {
		t.listedAt = now
	}

	t.last = seen
	t.queriedAt = now
	t.lastMark = mark
	t.waitUntil = now + waitLimit(&last, &seen)
	if err != nil {
		t.last = control.Observation{}
	}
	return seen, false, err
}

// query asks PostgreSQL. If brief is set, it lists the sessions only if the positions alone leave a doubt.
func (t *activityTracker) query(
	ctx context.Context, last *control.Observation, brief bool,
) (seen control.Observation, listed bool, err error) {
	if brief {
		if seen, ok := t.pg.Advance(ctx, last); ok {
			return seen, false, nil
		}
	}
	seen, err = t.pg.Observe(ctx)
	return seen, true, err
}

// showsAlteration reports whether seen has evidence that the subject of an audit has changed since last. WAL is none.
func showsAlteration(last, seen *control.Observation) bool {
	restarted := seen.State != control.Running || seen.PID != last.PID || seen.InRecovery != last.InRecovery
	configured := seen.ConfigLoadTime != last.ConfigLoadTime || seen.CatalogWrites != last.CatalogWrites ||
		!seen.HasSameFiles(last)
	reconnected := seen.Timeline != last.Timeline || len(seen.Senders) != len(last.Senders) ||
		(seen.Receiver == nil) != (last.Receiver == nil)
	replayStands := seen.InRecovery && (seen.Paused || (seen.Replay == last.Replay && seen.Replay < last.End.LSN))
	return restarted || configured || reconnected || replayStands
}

// showsSign implements node.Executor.ShowsSign.
func (t *activityTracker) showsSign(wal bool) bool {
	if t.watch.Changed() {
		return true
	}
	if !wal {
		return false
	}

	t.mu.Lock()
	last := t.last
	lastMark := t.lastMark
	t.mu.Unlock()
	mark, _ := t.pg.ActivityMark(&last)
	return mark.WALChangedSince(lastMark)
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
	return t.last.State == control.Running && t.now()-max(t.changedAt, t.alteredAt) >= idleAfter
}

// unchanged reports whether no query has found evidence for the audits for unchangedAfter.
func (t *activityTracker) unchanged() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last.State == control.Running && t.now()-t.alteredAt >= unchangedAfter
}

// evidence returns the results of unchanged and idle.
func (t *activityTracker) evidence() ha.Evidence {
	return ha.Evidence{Unchanged: t.unchanged(), Idle: t.idle()}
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
