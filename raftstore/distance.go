package raftstore

import (
	"crypto/tls"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// silentTrips is for how many round trips to the furthest other server the leader may be silent before another one is
// elected; nearby Config.Heartbeat counts. A heartbeat and its answer take one, and the next one waits for that.
const silentTrips = 10

// furthest bounds the round trips that count, and with them the patience to 3 s: hosts on two continents are not further apart.
// What takes longer was measured while a host stood still, or is the kernel's word for "not known yet" (2^32-1 µs).
const furthest = 300 * time.Millisecond

// distances are the shortest round trips to other servers, by host. The kernel measures them with every connection.
type distances struct {
	measure func(net.Conn) time.Duration // roundTrip, but for tests
	changed chan struct{}                // the longest one did

	mu sync.Mutex
	to map[string]time.Duration
}

func newDistances() *distances {
	return &distances{measure: roundTrip, changed: make(chan struct{}, 1), to: map[string]time.Duration{}}
}

// note takes the distance of a server from a connection with it.
func (d *distances) note(address string, conn net.Conn) {
	host, _, _ := net.SplitHostPort(address)
	before := d.longest()
	d.mu.Lock()
	trip := min(d.measure(conn), furthest)
	if known := d.to[host]; trip > 0 && (known == 0 || trip < known) { // hosts do not move; delays come and go
		d.to[host] = trip
	}
	d.mu.Unlock()
	if d.longest() != before {
		select {
		case d.changed <- struct{}{}:
		default: // whoever is told looks at all of them
		}
	}
}

func (d *distances) longest() (trip time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, t := range d.to {
		trip = max(trip, t)
	}
	return trip
}

// roundTrip is 0 when it is not known.
func roundTrip(conn net.Conn) time.Duration {
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	if accepted, ok := conn.(*tracked); ok {
		conn = accepted.Conn
	}
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return 0
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0
	}
	var trip time.Duration
	_ = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			trip = time.Duration(info.Min_rtt) * time.Microsecond
		}
	})
	return trip
}

// RoundTrip is the time to a server at host:port and back; 0 when it is not known here.
func (s *Store) RoundTrip(address string) time.Duration {
	host, _, _ := net.SplitHostPort(address)
	far := s.dialer.far
	far.mu.Lock()
	defer far.mu.Unlock()
	return far.to[host]
}

// Timeout is how long this server hears nothing of the leader before it wants another one; 0 for agents.
func (s *Store) Timeout() time.Duration {
	if s.raft == nil {
		return 0
	}
	return s.patient()[0]
}

// patient are Raft's heartbeat and election timeouts as a follower.
func (s *Store) patient() [2]time.Duration {
	far := silentTrips * s.dialer.far.longest()
	return [2]time.Duration{max(s.patience[0], far), max(s.patience[1], far)}
}
