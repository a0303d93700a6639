package ha

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// LagTracker measures how stale a standby is for its readers, without comparing clocks: it notes the end of the WAL
// that the standby knows of, and times how long replay takes to get there. The zero value is ready to use.
type LagTracker struct {
	target model.LSN
	since  time.Duration // when target was noted; 0 if there is none
	missed time.Duration // the longest that replay was seen short of target
	last   time.Duration // the same for the previous target
}

// Update records an observation at time now and returns Report.ReplayLag.
func (t *LagTracker) Update(o *Observation, now time.Duration) time.Duration {
	end := max(o.End.LSN, o.PrimaryEnd)
	switch {
	case o.Primary || o.State != Running:
		*t = LagTracker{}
	case t.since == 0, o.Receiver != "" && o.Replayed >= end:
		*t = LagTracker{target: end, since: now}
	case o.Receiver != "" && o.Replayed >= t.target: // a standby that stays a minute behind must not seem to recover
		*t = LagTracker{target: end, since: now, last: t.missed}
	default:
		t.missed = now - t.since
	}
	return max(t.missed, t.last)
}

// Lagging reports whether readers should avoid the standby: its replay is paused, or has been behind for more than
// limit. primaryEnd is the end of a working primary's WAL, or 0 if there is none. A limit of 0 means no limit.
func (r *Report) Lagging(limit time.Duration, primaryEnd model.LSN) bool {
	if r.Upstream != "" { // otherwise its WAL may end within a record, which cannot be replayed
		primaryEnd = max(primaryEnd, r.End.LSN)
	}
	behind := r.ReplayLag > limit && r.Replayed < primaryEnd
	return r.State == Running && !r.Primary && (r.ReplayPaused || limit > 0 && behind)
}
