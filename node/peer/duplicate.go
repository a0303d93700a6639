package peer

import (
	"context"
	"maps"
	"net/netip"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
)

// A clone of a host has its name and its keys. Only the boot ID and the source address tell the two apart, and those
// also change when one machine reboots or moves. What sets a clone apart is that the other machine is still heard
// afterwards. So a receiver stays with the machine that it has, for as long as that sends heartbeats.
const (
	// vacantAfter is the silence after which another machine may report as a host.
	vacantAfter = 2 * time.Second
	// overlapNeeded is for how long two machines must both be heard. It outlasts the delay of a datagram.
	overlapNeeded = time.Second
	// rivalTimeout is the silence after which a second machine is forgotten.
	rivalTimeout = 10 * time.Second

	claimInterval = 100 * time.Millisecond
	claimTimeout  = 400 * time.Millisecond // for a server's verdict
)

// verdict is what a receiver tells a machine that wants to report as a host.
type verdict byte

const (
	verdictFree      verdict = 'f' // it hears no other machine as that host
	verdictWait      verdict = 'w' // it has lately heard another, which may be the same one before a reboot
	verdictDuplicate verdict = 'd' // it keeps hearing another
)

// machine is the sender of a datagram, as far as a receiver can tell.
type machine struct {
	boot    string
	address netip.Addr
}

// rival is a machine that reports as a host while another one does.
type rival struct {
	first, last time.Duration // when it was heard
	confirmed   bool
}

// tenure is a receiver's knowledge of the machines that report as one host.
type tenure struct {
	holder  machine
	heardAt time.Duration // of its last heartbeat that was accepted
	rivals  map[machine]*rival
}

// accept records a heartbeat that has passed the replay protection.
func (t *tenure) accept(m machine, now time.Duration) {
	t.holder = m
	t.heardAt = now
	delete(t.rivals, m)
}

// judge records a datagram of a session other than the active one.
func (t *tenure) judge(m machine, now time.Duration) verdict {
	if m == t.holder {
		return verdictFree
	}

	t.expire(now)
	r := t.rivals[m]
	if r == nil {
		r = &rival{first: now}
		t.rivals[m] = r
	}
	r.last = now

	switch {
	case now-t.heardAt >= vacantAfter:
		return verdictFree
	case t.heardAt-r.first < overlapNeeded:
		return verdictWait
	}
	r.confirmed = true
	return verdictDuplicate
}

func (t *tenure) expire(now time.Duration) {
	maps.DeleteFunc(t.rivals, func(_ machine, r *rival) bool { return now-r.last > rivalTimeout })
}

// judge returns the verdict on a machine that reports as host.
func (h *Heartbeats) judge(host string, m machine) verdict {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := h.tenures[host]
	if t == nil {
		return verdictFree
	}

	v := t.judge(m, h.config.Clock())
	if v == verdictDuplicate {
		select {
		case h.duplicateHeard <- struct{}{}:
		default:
		}
	}
	return v
}

// recordHolder notes that a heartbeat of host was accepted from m.
func (h *Heartbeats) recordHolder(host string, m machine) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.tenures[host] == nil {
		h.tenures[host] = &tenure{rivals: map[machine]*rival{}}
	}
	h.tenures[host].accept(m, h.config.Clock())
}

// Duplicates returns the address of the second machine of each host that has had one in the last ten seconds. Of
// several, it returns the lowest.
func (h *Heartbeats) Duplicates() map[string]netip.Addr {
	h.mu.Lock()
	defer h.mu.Unlock()

	all := map[string]netip.Addr{}
	for host, t := range h.tenures {
		t.expire(h.config.Clock())
		for m, r := range t.rivals {
			if known, found := all[host]; r.confirmed && (!found || m.address.Less(known)) {
				all[host] = m.address
			}
		}
	}
	return all
}

// DuplicateHeard returns a channel that is signaled whenever a second machine is turned away. It supports one receiver.
func (h *Heartbeats) DuplicateHeard() <-chan struct{} { return h.duplicateHeard }

// Superseded returns a channel that is signaled when more of the other servers take this machine for a duplicate than
// accept its heartbeats. It must then stop acting as its host.
func (h *Heartbeats) Superseded() <-chan struct{} { return h.superseded }

// handleVerdict records what a server has last said of this machine. A challenge counts as verdictFree.
func (h *Heartbeats) handleVerdict(laneNumber uint32, v verdict) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lanes[laneNumber].verdict = v
	h.lanes[laneNumber].verdictAt = h.config.Clock()

	count := map[verdict]int{}
	for _, l := range h.lanes {
		if server := h.servers[l.target]; server != "" && server != h.config.Host {
			count[l.verdict]++
		}
	}
	if count[verdictDuplicate] > count[verdictFree] {
		select {
		case h.superseded <- struct{}{}:
		default:
		}
	}
}

// Claim asks servers whether another machine reports as this host, without reporting as it. It is true if one of them
// says so. It takes a round trip, 0.4 s if a server does not answer, and up to 2 s while one has lately heard another
// machine. It is false if ctx ends first.
func (h *Heartbeats) Claim(ctx context.Context, servers []netip.AddrPort) (isDuplicate bool) {
	began := h.config.Clock()
	deadline := began + claimTimeout
	sentAt := began - claimInterval

	for now := began; now < deadline; now = h.config.Clock() {
		if now-sentAt >= claimInterval {
			h.sendClaims(servers)
			sentAt = now
		}
		if clock.Sleep(ctx, 5*time.Millisecond) != nil {
			return false
		}

		count := h.verdictsSince(sentAt, servers)
		switch {
		case count[verdictDuplicate] > 0:
			return true
		case count[verdictFree] == len(servers):
			return false
		case count[verdictWait] > 0:
			deadline = now + claimTimeout
		}
	}
	return false
}

func (h *Heartbeats) sendClaims(servers []netip.AddrPort) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, target := range servers {
		if err := h.write(h.servers[target], target, &frame{kind: kindClaim, lane: h.laneTo(target).number}); err != nil {
			h.config.Log.Debug("failed to send a claim", "to", target, "error", err)
		}
	}
}

// verdictsSince counts the verdicts of servers that have arrived since the given time.
func (h *Heartbeats) verdictsSince(since time.Duration, servers []netip.AddrPort) map[verdict]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	count := map[verdict]int{}
	for _, target := range servers {
		if l := h.laneTo(target); l.verdictAt >= since {
			count[l.verdict]++
		}
	}
	return count
}
