package ha

import (
	"slices"
	"time"
)

// HeartbeatTracker records the heartbeats that a Raft server receives, and judges each host; see [HostStatus]. It
// measures ages in observer time, which leaves out pauses of the local process so that they are not mistaken for
// failures of other hosts. It is not safe for concurrent use.
type HeartbeatTracker struct {
	// TickInterval is the expected time between calls to Tick.
	TickInterval time.Duration
	// HostTimeout is the silence after which a host is unreachable: the setting failover.host_timeout.
	HostTimeout time.Duration

	now       time.Duration // observer time
	lastTick  time.Duration // host clock at the last tick; zero before the first
	graceFrom time.Duration // failover decisions count no report as older; see BecomeLeader
	hosts     map[string]*HostHeartbeat
	names     []string // see SetHosts
	evidence  map[string]*hostEvidence
}

// HostHeartbeat is the heartbeat state of one host. All times are in observer time.
type HostHeartbeat struct {
	// At is when the last heartbeat arrived.
	At time.Duration
	// ChangedAt is when the state in one of the reports last changed.
	ChangedAt time.Duration
	// Sequence is the number of that heartbeat. It restarts at 1 with the daemon.
	Sequence uint64
	// Reports holds the latest report of each instance, by name.
	Reports map[string]Report
	// ReportedAt is when each report was last known to be current. A heartbeat may omit an instance.
	ReportedAt map[string]time.Duration

	writing bool // keepalives follow the last reports
	stale   bool // they showed that the host receives no updates of the store
	loaded  bool // they showed that it is overloaded

	openingUntil time.Duration // see HostStatus.Opening
}

// NewHeartbeatTracker returns an empty tracker.
func NewHeartbeatTracker() HeartbeatTracker {
	return HeartbeatTracker{
		TickInterval: TickInterval, HostTimeout: DefaultHostTimeout,
		hosts: map[string]*HostHeartbeat{}, evidence: map[string]*hostEvidence{},
	}
}

// Tick advances observer time, given the host's monotonic clock. Call it periodically and before recording anything.
// It reports whether the tick was the first or late, in which case only the expected interval counts.
func (h *HeartbeatTracker) Tick(clock time.Duration) (late bool) {
	elapsed := clock - h.lastTick
	if elapsed <= 0 {
		return false
	}
	if late = h.lastTick == 0 || elapsed > h.TickInterval+TickInterval; late {
		elapsed = h.TickInterval
	}
	h.lastTick = clock
	h.now += elapsed
	return late
}

// BecomeLeader must be called when this server becomes the Raft leader. What it saw as a follower still counts, so a
// primary that failed together with the previous Raft leader is replaced promptly. But it may have been cut off itself,
// so every report gets the time for another heartbeat, and checkers are asked again.
func (h *HeartbeatTracker) BecomeLeader() {
	h.graceFrom = h.now - (ContactTimeout - HeartbeatInterval)
	for _, e := range h.evidence {
		e.due, e.checkers = max(e.due, h.now-h.HostTimeout), nil
		for checker, at := range e.askAt {
			if at <= h.now+CheckInterval { // otherwise its answer is yet to come
				delete(e.askAt, checker)
			}
		}
	}
}

// Record registers one datagram of a heartbeat. If reports is nil, it is a keepalive, which refreshes the reports of
// the immediately preceding heartbeat provided that one arrived. Record returns the instances that need the
// controller's attention now, and whether this is the host's first heartbeat.
func (h *HeartbeatTracker) Record(host string, sequence uint64, reports []Report) (changed []string, newHost bool) {
	from := h.hosts[host]
	if newHost = from == nil; newHost {
		from = &HostHeartbeat{Reports: map[string]Report{}, ReportedAt: map[string]time.Duration{}}
		h.hosts[host] = from
	}
	if reports == nil && sequence == from.Sequence+1 && h.now-from.At <= ContactTimeout {
		for instance, at := range from.ReportedAt {
			if from.At-at < TickInterval { // it was in one of the previous heartbeat's datagrams
				from.ReportedAt[instance] = h.now
			}
		}
	}
	if reports != nil && sequence != from.Sequence {
		from.loaded = len(reports) > 0 && reports[0].Overloaded
		// A host that was paused has received nothing meanwhile either.
		from.writing, from.stale = false, len(reports) > 0 && reports[0].StoreAge-(h.now-from.At) > MaxStoreAge
	}
	from.writing = from.writing || slices.ContainsFunc(reports, func(r Report) bool { return r.Writing })
	from.At, from.Sequence = h.now, sequence
	e, next := h.evidenceOf(host), HeartbeatInterval
	if newHost || h.now-e.heardAt > StandbyTimeout {
		e.heardSince = h.now
	}
	if e.heardAt = h.now; from.writing {
		next = TickInterval
	}
	if !from.stale { // a host that can send but not receive is of no use
		e.upAt = h.now
		e.recordLife(h.now, next, Abstained)
	}
	for _, r := range reports {
		old, known := from.Reports[r.Instance]
		if !known {
			from.openingUntil = h.now + ProgressTimeout
		}
		differs := !known || !old.SameState(&r)
		if differs {
			from.ChangedAt = h.now
		}
		awaitsFlushes := len(r.Senders) > 0 && (r.Promoted != nil || !r.Primary)
		if differs || awaitsFlushes && !old.SameStateAndProgress(&r) || r.Probe != nil {
			changed = append(changed, r.Instance)
		}
		from.Reports[r.Instance], from.ReportedAt[r.Instance] = r, h.now
	}
	return changed, newHost
}

// Report returns the latest report of an instance and its age for failover decisions, which BecomeLeader reduces. If
// there is none, the age counts from since.
func (h *HeartbeatTracker) Report(host, instance string, since time.Duration) (Report, time.Duration) {
	if from := h.hosts[host]; from != nil {
		if at, known := from.ReportedAt[instance]; known {
			return from.Reports[instance], h.now - max(at, h.graceFrom)
		}
	}
	return Report{}, h.now - since
}

// Hosts returns the heartbeats of every host that has sent one, by name. The map is not a copy.
func (h *HeartbeatTracker) Hosts() map[string]*HostHeartbeat { return h.hosts }

// Now returns the current observer time.
func (h *HeartbeatTracker) Now() time.Duration { return h.now }

// LastTick returns the host's clock at the last tick.
func (h *HeartbeatTracker) LastTick() time.Duration { return h.lastTick }
