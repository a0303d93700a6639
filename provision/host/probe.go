package host

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"
)

// Listeners stands in for the daemon on its ports during preflight checks, so that other hosts can probe
// them. The zero value is ready to use.
type Listeners struct {
	closers []func() error
	wg      sync.WaitGroup
}

const (
	probeTimeout       = 3 * time.Second
	probeRetryInterval = 300 * time.Millisecond // for lost datagrams
	probePayload       = "pgctl"
)

func (l *Listeners) open(ctx context.Context, ports []Port) map[string]string {
	taken := map[string]string{}
	for _, p := range ports {
		if err := l.listen(ctx, p); err != nil {
			taken[p.String()] = reason(err)
		}
	}
	return taken
}

// reason returns the cause of a network error without the addresses.
func reason(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		return "timed out"
	}
	return err.Error()
}

func (l *Listeners) listen(ctx context.Context, p Port) error {
	var config net.ListenConfig
	if p.Network == "udp" {
		conn, err := config.ListenPacket(ctx, "udp", p.Address)
		if err != nil {
			return err
		}
		l.closers = append(l.closers, conn.Close)
		l.wg.Go(func() { echo(conn) })
		return nil
	}

	listener, err := config.Listen(ctx, "tcp", p.Address)
	if err != nil {
		return err
	}
	l.closers = append(l.closers, listener.Close)
	l.wg.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_ = conn.Close() // the probe only needs to connect
		}
	})
	return nil
}

func echo(conn net.PacketConn) {
	buffer := make([]byte, len(probePayload)) // no amplification: the reply is never larger than the request
	for {
		n, from, err := conn.ReadFrom(buffer)
		if err != nil {
			return
		}
		_, _ = conn.WriteTo(buffer[:n], from) // the prober retries
	}
}

// Close closes all listeners and waits for their goroutines. It goes on after a failure, and joins the errors.
func (l *Listeners) Close() error {
	var failures []error
	for _, end := range l.closers {
		failures = append(failures, end())
	}
	l.closers = nil
	l.wg.Wait()
	return errors.Join(failures...)
}

// Probe checks concurrently that the ports are reachable. It returns the cause of each failure, keyed by
// Port.String.
func Probe(ctx context.Context, ports []Port) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	unreachable := map[string]string{}
	for _, p := range ports {
		wg.Go(func() {
			if err := probePort(ctx, p); err != nil {
				mu.Lock()
				defer mu.Unlock()
				unreachable[p.String()] = reason(err)
			}
		})
	}
	wg.Wait()
	return unreachable
}

func probePort(ctx context.Context, p Port) error {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, p.Network, p.Address)
	if err != nil {
		return err
	}
	defer conn.Close()
	if p.Network != "udp" {
		return nil
	}

	buffer := make([]byte, len(probePayload))
	exchange := func() error {
		if _, err := conn.Write([]byte(probePayload)); err != nil {
			return err
		}
		if err := conn.SetReadDeadline(time.Now().Add(probeRetryInterval)); err != nil {
			return err
		}
		_, err := conn.Read(buffer)
		return err
	}

	for {
		err := exchange()
		if err == nil || ctx.Err() != nil {
			return err
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			time.Sleep(probeRetryInterval) // the listener may not be up yet
		}
	}
}
