package ha

import (
	"time"

	"github.com/pgctl/pgctl/internal/planted"
)

// LateTick is by how much a tick of the observer may be late and still count: beyond it the silence
// may have been the observer's own.
const LateTick = 150 * time.Millisecond

// Hearing is what a server remembers of heartbeats. Its clock counts punctual ticks only, so that the
// observer's own pauses are nobody's silence. NewHearing makes one.
type Hearing struct {
	Every time.Duration // between two ticks

	now      time.Duration // punctual time
	lastTick time.Duration // the host's clock at the last tick; 0 before the first
	resetAt  time.Duration // punctual time at which all silences began anew
	hosts    map[string]*Heard
}

// Heard is the last word of one host. Times are punctual ones.
type Heard struct {
	At      time.Duration
	Number  uint64 // of its last beat
	Reports map[string]Report
	Silent  time.Duration            // the longest silence that ended and after which nothing was reported yet
	Ended   time.Duration            // the longest that nobody has asked for yet
	Each    map[string]time.Duration // by instance: a host that speaks may be silent about one
}

// NewHearing has heard nobody.
func NewHearing() Hearing { return Hearing{Every: Tick, hosts: map[string]*Heard{}} }

// Tick advances the punctual clock; clock is the host's. A late tick restarts every silence, and says so. What is
// heard is a tick, too.
func (h *Hearing) Tick(clock time.Duration) (late bool) {
	elapsed := clock - h.lastTick
	if elapsed <= 0 {
		return false
	}
	if late = h.lastTick == 0 || elapsed > h.Every+LateTick && !planted.OwnPauseIsSilence.On(); late {
		h.reset(0)
		elapsed = h.Every
	}
	h.lastTick = clock
	h.now += elapsed
	return late
}

// Decide is called when this server begins to decide. It has listened all the time, as the one before it did, so what
// it heard counts, and a leader that was lost together with that one is replaced as soon. But nobody has asked the
// members yet: no silence is longer than one after which they are, so that they have as long to answer as ever.
func (h *Hearing) Decide() {
	longest := AskAfter - (Heartbeat - Tick)
	if planted.SilenceUnasked.On() {
		longest = DetectMost
	}
	h.reset(longest)
}

// reset lets no silence be longer than this by now.
func (h *Hearing) reset(longest time.Duration) {
	h.resetAt = h.now
	since := h.now - longest
	for _, host := range h.hosts {
		host.At, host.Silent, host.Ended = max(host.At, since), 0, 0
		for instance, at := range host.Each {
			host.Each[instance] = max(at, since)
		}
	}
}

// Hear notes a beat. Without reports (nil) it says that all is as in the beat before it, if that was heard. News are
// the instances about which it brings something that a controller should look at now, strange that the host was never
// heard before.
func (h *Hearing) Hear(host string, sequence uint64, reports []Report) (changed []string, newHost bool) {
	from := h.hosts[host]
	if newHost = from == nil; newHost {
		from = &Heard{Reports: map[string]Report{}, Each: map[string]time.Duration{}}
		h.hosts[host] = from
	}
	gap := h.now - from.At
	if !newHost && sequence > from.Number && gap > Fresh { // a daemon that was started anew counts from one
		from.Silent = max(from.Silent, gap)
	}
	if reports != nil {
		from.Ended, from.Silent = max(from.Ended, from.Silent), 0
	}
	if reports == nil && sequence == from.Number+1 && gap <= Fresh {
		for instance, at := range from.Each {
			if from.At-at < Tick { // it was spoken of; a beat may have several parts
				from.Each[instance] = h.now
			}
		}
	}
	from.At, from.Number = h.now, sequence
	for _, r := range reports {
		old, known := from.Reports[r.Instance]
		if !known || !old.Same(&r) || len(r.Senders) > 0 && (r.Promoted != nil || !r.Primary) || r.Probe != nil {
			changed = append(changed, r.Instance)
		}
		from.Reports[r.Instance], from.Each[r.Instance] = r, h.now
	}
	return changed, newHost
}

// Report is the last word about an instance, and for how long its host has been silent about it. What
// was never heard has been silent since the observer's clocks began, or since then.
func (h *Hearing) Report(host, instance string, since time.Duration) (Report, time.Duration) {
	if from := h.hosts[host]; from != nil {
		if at, known := from.Each[instance]; known {
			return from.Reports[instance], h.now - at
		}
	}
	return Report{}, h.now - max(since, h.resetAt)
}

// Hosts are the hosts that were heard of.
func (h *Hearing) Hosts() map[string]*Heard { return h.hosts }

// Began is when all silences last began anew.
func (h *Hearing) Began() time.Duration { return h.resetAt }

// Punctual is the time that the observer's clock shows.
func (h *Hearing) Punctual() time.Duration { return h.now }

// Clock is the host's clock at the last tick.
func (h *Hearing) Clock() time.Duration { return h.lastTick }
