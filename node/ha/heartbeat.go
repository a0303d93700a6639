package ha

import "time"

// MaxTickDelay is how late a tick may be before a [HeartbeatTracker] assumes that its own process was paused.
const MaxTickDelay = 150 * time.Millisecond

// HeartbeatTracker records the heartbeats that a Raft server receives. It measures their age in observer
// time, which leaves out pauses of the local process so that they are not mistaken for failures of other
// hosts. It is not safe for concurrent use.
type HeartbeatTracker struct {
	// TickInterval is the expected time between calls to Tick.
	TickInterval time.Duration

	now      time.Duration // observer time
	lastTick time.Duration // host clock at the last tick; zero before the first
	resetAt  time.Duration // observer time of the last reset
	hosts    map[string]*HostHeartbeat
}

// HostHeartbeat is the heartbeat state of one host. All times are in observer time.
type HostHeartbeat struct {
	// At is when the last heartbeat arrived.
	At time.Duration
	// Sequence is the number of that heartbeat. It restarts at 1 with the daemon.
	Sequence uint64
	// Reports holds the latest report of each instance, by name.
	Reports map[string]Report
	// PendingGap is the longest heartbeat gap that has ended since reports last arrived. It moves to Gap with
	// the next reports, which are needed to interpret it.
	PendingGap time.Duration
	// Gap is the longest gap that TakeGaps has not returned yet.
	Gap time.Duration
	// ReportedAt is when each report was last known to be current. A heartbeat may omit an instance.
	ReportedAt map[string]time.Duration
}

// NewHeartbeatTracker returns an empty tracker.
func NewHeartbeatTracker() HeartbeatTracker {
	return HeartbeatTracker{TickInterval: TickInterval, hosts: map[string]*HostHeartbeat{}}
}

// Tick advances observer time, given the host's monotonic clock. Call it periodically and before Record. It
// reports whether the tick was the first or late, in which case all heartbeat ages are reset to zero.
func (h *HeartbeatTracker) Tick(clock time.Duration) (late bool) {
	elapsed := clock - h.lastTick
	if elapsed <= 0 {
		return false
	}
	if late = h.lastTick == 0 || elapsed > h.TickInterval+MaxTickDelay; late {
		h.reset(0)
		elapsed = h.TickInterval
	}
	h.lastTick = clock
	h.now += elapsed
	return late
}

// BecomeLeader must be called when this server becomes the Raft leader. Heartbeats received as a follower
// still count, so a primary that failed together with the previous Raft leader is replaced promptly. Their
// ages are capped at the probe threshold, so that standbys get the usual time to probe the primary.
func (h *HeartbeatTracker) BecomeLeader() {
	h.reset(ProbeAfter - (HeartbeatInterval - TickInterval))
}

// reset caps all heartbeat ages at longest and discards recorded gaps.
func (h *HeartbeatTracker) reset(longest time.Duration) {
	h.resetAt = h.now
	since := h.now - longest
	for _, host := range h.hosts {
		host.At, host.PendingGap, host.Gap = max(host.At, since), 0, 0
		for instance, at := range host.ReportedAt {
			host.ReportedAt[instance] = max(at, since)
		}
	}
}

// Record registers a heartbeat. If reports is nil, it is a keepalive, which refreshes the reports of the
// immediately preceding heartbeat provided that one arrived. Record returns the instances that need the
// controller's attention now, and whether this is the host's first heartbeat.
func (h *HeartbeatTracker) Record(host string, sequence uint64, reports []Report) (changed []string, newHost bool) {
	from := h.hosts[host]
	if newHost = from == nil; newHost {
		from = &HostHeartbeat{Reports: map[string]Report{}, ReportedAt: map[string]time.Duration{}}
		h.hosts[host] = from
	}
	gap := h.now - from.At
	if !newHost && sequence > from.Sequence && gap > ContactTimeout { // a daemon restart is not a gap
		from.PendingGap = max(from.PendingGap, gap)
	}
	if reports != nil {
		from.Gap, from.PendingGap = max(from.Gap, from.PendingGap), 0
	}
	if reports == nil && sequence == from.Sequence+1 && gap <= ContactTimeout {
		for instance, at := range from.ReportedAt {
			if from.At-at < TickInterval { // it was in one of the previous heartbeat's datagrams
				from.ReportedAt[instance] = h.now
			}
		}
	}
	from.At, from.Sequence = h.now, sequence
	for _, r := range reports {
		old, known := from.Reports[r.Instance]
		if !known || !old.SameState(&r) || len(r.Senders) > 0 && (r.Promoted != nil || !r.Primary) || r.Probe != nil {
			changed = append(changed, r.Instance)
		}
		from.Reports[r.Instance], from.ReportedAt[r.Instance] = r, h.now
	}
	return changed, newHost
}

// Report returns the latest report of an instance and its age. If there is none, the age counts from since or
// from the last reset, whichever is later.
func (h *HeartbeatTracker) Report(host, instance string, since time.Duration) (Report, time.Duration) {
	if from := h.hosts[host]; from != nil {
		if at, known := from.ReportedAt[instance]; known {
			return from.Reports[instance], h.now - at
		}
	}
	return Report{}, h.now - max(since, h.resetAt)
}

// Hosts returns the state of every known host, by name. The map is not a copy.
func (h *HeartbeatTracker) Hosts() map[string]*HostHeartbeat { return h.hosts }

// ResetAt returns the observer time at which heartbeat ages were last reset.
func (h *HeartbeatTracker) ResetAt() time.Duration { return h.resetAt }

// Now returns the current observer time.
func (h *HeartbeatTracker) Now() time.Duration { return h.now }

// LastTick returns the host's clock at the last tick.
func (h *HeartbeatTracker) LastTick() time.Duration { return h.lastTick }
