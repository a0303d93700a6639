package hosts

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// linkFaults describes the faults on one direction of a link between data centers. The zero value has none.
type linkFaults struct {
	delay  time.Duration
	jitter time.Duration // maximum random extra delay per packet
	loss   float64       // percent, independent for each packet
	cut    bool
}

const (
	maxFrameSize = 1 << 16
	etherType    = 12 // offset in the frame
	typeIPv4     = 0x0800
	ipHeader     = 14 // offset in the frame
	ipSource     = ipHeader + 12
	ipTarget     = ipHeader + 16
	minFrameSize = ipHeader + 20
	// maxQueueLen is the number of packets a link buffers before it drops new ones.
	maxQueueLen = 20000
)

// router forwards IPv4 packets between the data centers. It has no IP stack: hosts have a static neighbor
// entry for it, and it derives their MAC addresses from the destination IP address. ARP packets override that, which
// lets virtual IPs move.
type router struct {
	sites     []string
	taps      []*os.File
	lines     [][]*line // [from][to]
	held      holdQueue
	neighbors sync.Map // netip.Addr to [6]byte, learned from ARP
	failed    chan error
}

// line is one direction of a link, with its packets in flight in delivery order.
type line struct {
	out    *os.File
	wake   chan struct{}
	mu     sync.Mutex
	faults linkFaults
	queue  []packet
}

type packet struct {
	due   time.Time
	frame []byte
}

// RunRouter runs the lab's router until ctx is done. `lab up` starts it in a separate process. It fails if a TAP device
// cannot be opened or read, or the control socket cannot be created. The end of ctx is not an error.
func RunRouter(ctx context.Context, l *Lab) error {
	r := &router{sites: l.sites(), failed: make(chan error, 1)}
	if err := r.open(l); err != nil {
		return err
	}

	for from := range r.sites {
		for to := range r.sites {
			if from != to {
				go r.lines[from][to].deliver(ctx)
			}
		}
		go func() { r.failed <- r.forward(from) }()
	}

	socket, err := r.serve(l.file(controlSocket))
	if err != nil {
		return err
	}
	defer socket.Close()

	select {
	case <-ctx.Done():
		return nil
	case err := <-r.failed:
		return err
	}
}

// open opens the router's TAP devices in the lab's namespace.
func (r *router) open(l *Lab) error {
	for _, site := range r.sites {
		device, err := openTap(l.Name, tap(site))
		if err != nil {
			return fmt.Errorf("%s: %w", tap(site), err)
		}
		r.taps = append(r.taps, device)
	}

	for range r.sites {
		var row []*line
		for to := range r.sites {
			row = append(row, &line{out: r.taps[to], wake: make(chan struct{}, 1)})
		}
		r.lines = append(r.lines, row)
	}
	return nil
}

// openTap opens a TAP device of a namespace.
func openTap(namespace, name string) (*os.File, error) {
	type result struct {
		fd  int
		err error
	}
	done := make(chan result, 1)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread must exit with the goroutine
		if err := enterNet(namespace); err != nil {
			done <- result{err: err}
			return
		}
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			done <- result{err: err}
			return
		}

		request, err := unix.NewIfreq(name)
		if err == nil {
			request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
			err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
		}
		if err != nil {
			err = errors.Join(err, unix.Close(fd))
		}
		done <- result{fd, err}
	}()

	r := <-done
	if r.err != nil {
		return nil, r.err
	}
	return os.NewFile(uintptr(r.fd), name), nil
}

// forward routes the frames sent by one site until a read fails.
func (r *router) forward(from int) error {
	frame := make([]byte, maxFrameSize)
	for {
		n, err := r.taps[from].Read(frame)
		if err != nil {
			return fmt.Errorf("%s: %w", r.taps[from].Name(), err)
		}

		r.learn(frame[:n])
		if to := routeFrame(frame[:n], len(r.sites)); to >= 0 && to != from {
			if mac, ok := r.neighbors.Load(netip.AddrFrom4([4]byte(frame[ipTarget:]))); ok {
				*(*[6]byte)(frame) = mac.([6]byte)
			}
			r.held.pass(r.lines[from][to], frame[:n])
		}
	}
}

// learn records the sender of an ARP packet.
func (r *router) learn(frame []byte) {
	const (
		typeARP   = 0x0806
		senderMAC = 22 // offset in the frame
		senderIP  = 28 // offset in the frame
	)
	if len(frame) >= senderIP+4 && binary.BigEndian.Uint16(frame[etherType:]) == typeARP {
		r.neighbors.Store(netip.AddrFrom4([4]byte(frame[senderIP:])), [6]byte(frame[senderMAC:]))
	}
}

// routeFrame rewrites the MAC addresses of frame for the next hop and returns the destination site, or -1 if
// the frame cannot be routed.
func routeFrame(frame []byte, sites int) int {
	if len(frame) < minFrameSize || binary.BigEndian.Uint16(frame[etherType:]) != typeIPv4 {
		return -1
	}
	to := netip.AddrFrom4([4]byte(frame[ipTarget : ipTarget+4]))
	site := siteOf(to)
	if site < 0 || site >= sites {
		return -1
	}

	copy(frame[0:6], macAddress(to))
	copy(frame[6:12], macAddress(gateway(site)))
	return site
}

// send delivers, queues or drops a frame according to the line's faults.
func (l *line) send(frame []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()

	lost := l.faults.loss > 0 && rand.Float64()*100 < l.faults.loss
	if l.faults.cut || lost || len(l.queue) >= maxQueueLen {
		return
	}

	wait := l.faults.delay
	if l.faults.jitter > 0 {
		wait += rand.N(l.faults.jitter)
	}
	if wait == 0 && len(l.queue) == 0 {
		_, _ = l.out.Write(frame) // a full device drops the frame, like a congested link
		return
	}

	due := time.Now().Add(wait)
	if n := len(l.queue); n > 0 && due.Before(l.queue[n-1].due) {
		due = l.queue[n-1].due // jitter must not reorder packets
	}
	l.queue = append(l.queue, packet{due, bytes.Clone(frame)})
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// deliver sends queued packets as they become due, until ctx is done.
func (l *line) deliver(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()

	for {
		timer.Reset(l.flush(time.Now()))
		select {
		case <-ctx.Done():
			return
		case <-l.wake:
		case <-timer.C:
		}
	}
}

// flush sends the packets that are due and returns the time until the next one.
func (l *line) flush(now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()

	for len(l.queue) > 0 {
		if left := l.queue[0].due.Sub(now); left > 0 {
			return left
		}
		next := l.queue[0]
		l.queue = l.queue[1:]
		if !l.faults.cut {
			_, _ = l.out.Write(next.frame)
		}
	}
	return time.Hour
}
