package ha

import (
	"math"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// A host whose heartbeat is late may be dead or merely slow. Its kernel tells the two apart, because it answers a TCP
// SYN even if no process gets to run. So a server asks other hosts, the checkers, to connect to it.

// HostStatus is what a server knows about a host. The zero value stands for a host that it does not know.
type HostStatus struct {
	State model.HostState `json:"state,omitempty"`
	// Age is the time since the last heartbeat or, if Unheard is set, since the server learned of the host.
	Age time.Duration `json:"age,omitempty"`
	// Unheard is true if no heartbeat has arrived yet.
	Unheard bool `json:"unheard,omitempty"`
	// UpFor is how long heartbeats have been arriving without a gap of StandbyTimeout.
	UpFor time.Duration `json:"upFor,omitempty"`
	// Silence is how long a sign of life has been overdue: a heartbeat of a host that receives the store's updates, or
	// an answer of its kernel.
	Silence time.Duration `json:"silence,omitempty"`
	// Checkers are the hosts that got no answer during Silence.
	Checkers []string `json:"checkers,omitempty"`
	// FailingOver is true for ProgressTimeout after an election has begun for one of the host's primaries.
	FailingOver bool `json:"failingOver,omitempty"`
	// Opening is true if its heartbeats have gained an instance within ProgressTimeout, as those of a new daemon do.
	Opening bool `json:"opening,omitempty"`
	// Overloaded is true if its last reports said so. Timeouts then prove nothing about its link.
	Overloaded bool `json:"overloaded,omitempty"`
	// NoTransferTo lists the hosts that have just failed to fetch data from it, but not from each other.
	NoTransferTo []string `json:"noTransferTo,omitempty"`
	// DiskFaults lists the disks that the host has last reported as stalled or failed.
	DiskFaults model.DiskFaults `json:"diskFaults,omitempty"`
	// RecentStalls lists the disks that it has reported as stalled in the last seconds, even if they work again.
	RecentStalls model.DiskFaults `json:"recentStalls,omitempty"`
}

// Heard reports whether the host has ever sent a heartbeat.
func (s HostStatus) Heard() bool { return s.State != "" && !s.Unheard }

// Responsive reports whether the host's daemon can be expected to act now. It tolerates a restart of the daemon.
func (s HostStatus) Responsive() bool { return s.Heard() && !s.failed(s.Age) }

// Alive reports whether the host has been heard and is not lost, and so may be given new work.
func (s HostStatus) Alive() bool { return s.Heard() && !s.Lost() }

// Absence returns how long the host has sent no heartbeat, or has been unable to receive.
func (s HostStatus) Absence() time.Duration { return max(s.Age, s.Silence) }

// Lost reports whether the host has been absent for HangTimeout, and so its work may be given up.
func (s HostStatus) Lost() bool { return s.Absence() > HangTimeout }

// failed reports whether something on the host that was last heard of age ago should no longer be waited for.
func (s HostStatus) failed(age time.Duration) bool {
	return s.State == model.HostUnreachable || s.State != model.HostUnknown && age > StandbyTimeout
}

// Inquiry is a request to Checker to connect to Host.
type Inquiry struct {
	Checker, Host string
	at            time.Duration
}

// Answer is the result of an Inquiry.
type Answer string

// Values of Answer.
const (
	Abstained Answer = ""         // the checker was late or unreachable, or could not reach the server either
	Accepted  Answer = "accepted" // a connection was established
	Refused   Answer = "refused"  // the kernel answered that nothing listens on the daemon's port
	NoAnswer  Answer = "none"
)

// hostEvidence holds the signs of life of one host, in observer time.
type hostEvidence struct {
	heardAt    time.Duration // last heartbeat
	heardSince time.Duration // see HostStatus.UpFor
	upAt       time.Duration // last heartbeat that was a sign of life
	aliveAt    time.Duration // last sign of life
	due        time.Duration // next sign of life
	answer     Answer        // of its kernel, since the last heartbeat that was a sign of life
	checkers   []string      // see HostStatus.Checkers
	askAt      map[string]time.Duration
	electionAt time.Duration
	disks      diskEvidence
	stalls     diskEvidence // the last report that had any
	link       linkEvidence
}

func (e *hostEvidence) recordLife(now, next time.Duration, answer Answer) {
	e.aliveAt = now
	e.due = now + next
	e.answer = answer
	e.checkers = nil
}

// SetHosts names the hosts of the installation. One that is new is due to send a heartbeat. Others are
// forgotten once they are silent.
func (h *HeartbeatTracker) SetHosts(names []string) {
	h.names = names
	for name, e := range h.evidence {
		if h.now-e.heardAt > HangTimeout && !slices.Contains(names, name) {
			delete(h.evidence, name)
			delete(h.hosts, name)
		}
	}
	for _, name := range names {
		h.evidenceOf(name)
	}
}

func (h *HeartbeatTracker) evidenceOf(host string) *hostEvidence {
	if h.evidence[host] == nil {
		h.evidence[host] = &hostEvidence{
			heardAt: h.now, upAt: -ContactTimeout, due: h.now + HeartbeatInterval, electionAt: -ProgressTimeout,
			askAt: map[string]time.Duration{},
		}
	}
	return h.evidence[host]
}

// Host returns the status of a host.
func (h *HeartbeatTracker) Host(name string) HostStatus {
	e := h.evidenceOf(name)
	s := HostStatus{
		Age: h.now - e.heardAt, Silence: max(h.now-e.due, 0), Checkers: e.checkers,
		FailingOver: h.now-e.electionAt < ProgressTimeout, Unheard: h.hosts[name] == nil, DiskFaults: e.diskFaults(),
		NoTransferTo: e.link.current(h.now),
		RecentStalls: e.recentStalls(h.now),
	}
	if !s.Unheard && s.Age <= StandbyTimeout {
		s.UpFor = h.now - e.heardSince
		s.Overloaded = h.hosts[name].loaded
		s.Opening = h.now < h.hosts[name].openingUntil
	}
	switch {
	case s.Silence >= h.HostTimeout && h.enoughCheckers(name), s.Silence >= h.HostTimeout+HangTimeout:
		s.State = model.HostUnreachable
	case e.answer == Refused && e.aliveAt > e.heardAt:
		s.State = model.HostStopped
	case h.now-e.upAt <= ContactTimeout:
		s.State = model.HostUp
	case e.answer != Abstained && s.Silence < h.HostTimeout:
		s.State = model.HostBusy
	default:
		s.State = model.HostUnknown
	}
	return s
}

// enoughCheckers reports whether two hosts got no answer from host, or one if no second one is in contact.
func (h *HeartbeatTracker) enoughCheckers(host string) bool {
	checkers := h.evidence[host].checkers
	return len(checkers) > 1 || len(checkers) == 1 && !slices.ContainsFunc(h.names, func(other string) bool {
		return other != host && other != checkers[0] && h.canCheck(other)
	})
}

func (h *HeartbeatTracker) canCheck(host string) bool {
	e := h.evidenceOf(host)
	return h.now-e.heardAt <= HangTimeout && len(e.checkers) == 0 && e.answer != Refused
}

// Inquiries returns the inquiries that server self should make now. Each must end with RecordAnswer. next is the time
// after which there may be more, or a host may become unreachable.
//
// The server first tries a late host itself, which usually settles the matter. It then asks the hosts that
// standbyHosts returns: those with a standby of a primary on that host.
func (h *HeartbeatTracker) Inquiries(
	self string, standbyHosts func(host string) []string,
) (due []Inquiry, next time.Duration) {
	next = HeartbeatInterval
	for _, host := range h.names {
		e, checkers := h.evidence[host], []string{self}
		silence := h.now - e.due
		for _, threshold := range [...]time.Duration{TickInterval / 2, TickInterval, h.HostTimeout} {
			if silence < threshold {
				next = min(next, threshold-silence)
			}
		}
		if silence < TickInterval/2 {
			continue
		} else if silence >= TickInterval {
			checkers = h.checkersOf(host, append(checkers, standbyHosts(host)...))
		}
		for _, checker := range checkers {
			if h.now >= e.askAt[checker] {
				e.askAt[checker] = math.MaxInt64
				due = append(due, Inquiry{Checker: checker, Host: host, at: h.now})
			}
		}
	}
	return due, next
}

// checkersOf returns those of wanted that can test host, and others to make three: one may fail at the same time.
func (h *HeartbeatTracker) checkersOf(host string, wanted []string) (checkers []string) {
	for n, name := range slices.Concat(wanted, h.names) {
		if n >= len(wanted) && len(checkers) >= 3 {
			break
		}
		if n == 0 || name != host && h.canCheck(name) && !slices.Contains(checkers, name) {
			checkers = append(checkers, name)
		}
	}
	return checkers
}

// RecordAnswer ends an inquiry. It ignores the answer if the host has shown a sign of life since the inquiry began.
func (h *HeartbeatTracker) RecordAnswer(q Inquiry, answer Answer) {
	e := h.evidenceOf(q.Host)
	switch {
	case answer == Abstained || e.aliveAt > q.at:
	case answer != NoAnswer:
		e.recordLife(h.now, HeartbeatInterval, answer)
	case !slices.Contains(e.checkers, q.Checker):
		e.checkers = append(slices.Clip(e.checkers), q.Checker) // a HostStatus may share the old slice
	}
	if e.askAt[q.Checker] = h.now + TickInterval/2; h.Host(q.Host).State == model.HostUnreachable {
		e.askAt[q.Checker] = h.now + CheckInterval
	}
}

// RecordDecision notes the host whose primary d deposes; see HostStatus.FailingOver.
func (h *HeartbeatTracker) RecordDecision(v *View, d *Decision) {
	if m := v.member(v.Leadership.Primary); m != nil && d.Next != nil && d.Next.Phase == model.Recruiting {
		h.evidenceOf(m.Host).electionAt = h.now
	}
}
