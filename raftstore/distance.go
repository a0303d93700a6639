package raftstore

import (
	"crypto/tls"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// timeoutRoundTrips is the heartbeat timeout in round trips to the most distant server. Config.Heartbeat is
// the lower bound. Heartbeats are not pipelined, so each takes a full round trip.
const silentTrips = 10

// maxRoundTrip caps measurements at an intercontinental round trip, and thus the timeout at 3 s. Larger
// values come from a stalled host or are the kernel's "unknown" (2^32-1 µs).
const furthest = 300 * time.Millisecond

// rttTracker records the minimum round-trip time to each server, as measured by the kernel.
type distances struct {
	measure func(net.Conn) time.Duration // roundTrip, except in tests
	changed chan struct{}                // signaled when longest changes

	mu sync.Mutex
	to map[string]time.Duration
}

func newDistances() *distances {
	return &distances{measure: roundTrip, changed: make(chan struct{}, 1), to: map[string]time.Duration{}}
}

// observe records the round-trip time of conn, a connection with the server at address.
func (d *distances) note(address string, conn net.Conn) {
	host, _, _ := net.SplitHostPort(address)
	before := d.longest()
	d.mu.Lock()
	trip := min(d.measure(conn), furthest)
	if known := d.to[host]; trip > 0 && (known == 0 || trip < known) { // the minimum filters out transient delays
		d.to[host] = trip
	}
	d.mu.Unlock()
	if d.longest() != before {
		select {
		case d.changed <- struct{}{}:
		default: // a notification is already pending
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

// roundTrip returns the minimum RTT from TCP_INFO, or 0 if it is unavailable.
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

// RoundTrip returns the minimum measured round-trip time to the server at host:port, or 0 if unknown.
func (s *Store) RoundTrip(address string) time.Duration {
	host, _, _ := net.SplitHostPort(address)
	far := s.dialer.far
	far.mu.Lock()
	defer far.mu.Unlock()
	return far.to[host]
}

// HeartbeatTimeout returns how long this server waits for the Raft leader before it starts an election. It
// returns 0 on agents.
func (s *Store) Timeout() time.Duration {
	if s.raft == nil {
		return 0
	}
	return s.patient().heartbeat
}

// raftTimeouts holds the timeouts of raft.Config that are adjusted at run time.
type raftTimeouts struct{ heartbeat, election time.Duration }

// followerTimeouts returns the configured timeouts, raised to suit the most distant server.
func (s *Store) patient() raftTimeouts {
	floor := silentTrips * s.dialer.far.longest()
	return raftTimeouts{max(s.patience.heartbeat, floor), max(s.patience.election, floor)}
}
