package sim

import (
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// breakLink makes the link of h lose large packets for some time. Heartbeats, handshakes and the store's updates pass.
func (w *World) breakLink(h int, duration time.Duration) {
	w.hosts[h].linkFaultyUntil = max(w.hosts[h].linkFaultyUntil, w.now+duration)
}

// carriesData reports whether large packets pass between two hosts that reach each other.
func (w *World) carriesData(a, b int) bool {
	return w.hosts[a].linkFaultyUntil <= w.now && w.hosts[b].linkFaultyUntil <= w.now
}

// linkTest is the test of a link that a controller is waiting for.
type linkTest struct {
	host       string        // empty if there is none
	ends, next time.Duration // next is when another may begin
}

// testLink mirrors node/link.go. host is empty if no decision asks for a test.
func (w *World) testLink(s int, host string) {
	x := &w.hosts[s]
	t := &x.controller.linkTest
	if t.ends != 0 && w.now >= t.ends {
		x.heartbeats.RecordLinkTest(t.host, w.failedTransfers(s, w.hostNamed(t.host)))
		t.ends = 0
		t.next = w.now + ha.CheckInterval
		if x.heartbeats.Host(t.host).LinkIsFaulty() {
			w.count("link faulty")
			t.next = w.now + ha.LinkTestInterval
		}
	}

	if host == "" && t.host != "" && x.heartbeats.Host(t.host).LinkIsFaulty() {
		host = t.host
	}
	if host != "" && t.ends == 0 && w.now >= t.next {
		*t = linkTest{host: host, ends: w.now + ha.TransferTimeout}
	}
}

// failedTransfers returns the hosts that server s can ask, and that get data from each other but not from h.
func (w *World) failedTransfers(s, h int) (failedFor []string) {
	connects := func(a, b int) bool { return w.running(b) && w.reaches(a, b) && w.reaches(b, a) }
	var checkers []int
	for c := range w.hosts {
		if c != h && connects(s, c) {
			checkers = append(checkers, c)
		}
	}

	for k, c := range checkers {
		reference := checkers[(k+1)%len(checkers)]
		referenceWorks := reference != c && connects(c, reference) && w.carriesData(c, reference)
		if referenceWorks && connects(c, h) && !w.carriesData(c, h) {
			failedFor = append(failedFor, w.hosts[c].name)
		}
	}
	return failedFor
}

// isSuspended reports whether the postmaster on h has got SIGSTOP. Its sessions and WAL senders go on.
func (w *World) isSuspended(h int) bool {
	x := &w.hosts[h]
	return x.suspendedPID != 0 && x.suspendedPID == x.pg.pid && x.pg.state != ha.Down
}
