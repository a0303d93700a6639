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
// the lower bound. Each heartbeat takes a full round trip.
const timeoutRoundTrips = 10

// maxRoundTrip caps measurements at an intercontinental round trip, and thus the timeout at 3 s. Larger
// values come from a stalled host or are the kernel's "unknown" (2^32-1 µs).
const maxRoundTrip = 300 * time.Millisecond

// rttTracker records the minimum round-trip time to each server, as measured by the kernel.
type rttTracker struct {
	measure func(net.Conn) time.Duration // roundTrip, except in tests
	changed chan struct{}                // signaled when longest changes

	mu     sync.Mutex
	byHost map[string]time.Duration
}

func newRTTTracker() *rttTracker {
	return &rttTracker{measure: roundTrip, changed: make(chan struct{}, 1), byHost: map[string]time.Duration{}}
}

// observe records the round-trip time of conn, a connection with the server at address.
func (d *rttTracker) observe(address string, conn net.Conn) {
	host, _, _ := net.SplitHostPort(address)
	before := d.longest()

	d.mu.Lock()
	rtt := min(d.measure(conn), maxRoundTrip)
	if known := d.byHost[host]; rtt > 0 && (known == 0 || rtt < known) { // the minimum filters out transient delays
		d.byHost[host] = rtt
	}
	d.mu.Unlock()

	if d.longest() != before {
		offer(d.changed, struct{}{})
	}
}

func (d *rttTracker) longest() (rtt time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, t := range d.byHost {
		rtt = max(rtt, t)
	}
	return rtt
}

// roundTrip returns the minimum RTT from TCP_INFO, or 0 if it is unavailable.
func roundTrip(conn net.Conn) time.Duration {
	if tlsConn, ok := conn.(*tls.Conn); ok {
		conn = tlsConn.NetConn()
	}
	if accepted, ok := conn.(*trackedConn); ok {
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

	var rtt time.Duration
	_ = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			rtt = time.Duration(info.Min_rtt) * time.Microsecond
		}
	})
	return rtt
}

// RoundTrip returns the minimum measured round-trip time to the server at host:port, or 0 if unknown.
func (s *Store) RoundTrip(address string) time.Duration {
	host, _, _ := net.SplitHostPort(address)
	tracker := s.dialer.rtt
	tracker.mu.Lock()
	defer tracker.mu.Unlock()
	return tracker.byHost[host]
}

// HeartbeatTimeout returns how long this server waits for the Raft leader before it starts an election. It
// returns 0 on agents.
func (s *Store) HeartbeatTimeout() time.Duration {
	if s.raft == nil {
		return 0
	}
	return s.followerTimeouts().heartbeat
}

// timeoutDelays is the heartbeat timeout in scheduling delays, which are means: the longest wait of the goroutines that
// send and receive a heartbeat is hundreds of times as long.
const timeoutDelays = 500

// SetSchedulingDelay makes Raft's timeouts follow the mean time for which the threads of this process wait for a CPU,
// up to 3 s. An election would only add to the load. Zero restores the timeouts.
func (s *Store) SetSchedulingDelay(delay time.Duration) {
	if s.schedulingDelay.Swap(int64(delay)) != int64(delay) && s.raft != nil {
		offer(s.dialer.rtt.changed, struct{}{})
	}
}

// raftTimeouts holds the timeouts of raft.Config that are adjusted at run time.
type raftTimeouts struct{ heartbeat, election time.Duration }

// followerTimeouts returns the configured timeouts, raised to suit the most distant server and the load of this host.
func (s *Store) followerTimeouts() raftTimeouts {
	floor := timeoutRoundTrips * s.dialer.rtt.longest()
	floor = max(floor, min(timeoutDelays*time.Duration(s.schedulingDelay.Load()), timeoutRoundTrips*maxRoundTrip))
	return raftTimeouts{max(s.timeouts.heartbeat, floor), max(s.timeouts.election, floor)}
}
