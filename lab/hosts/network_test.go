package hosts

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"
)

// testNetwork is a lab's network and router without any containers.
type testNetwork struct {
	*Lab
	t       *testing.T
	sockets map[string]net.PacketConn // by host and port
	number  int
}

const testPort, otherPort = 9000, 9100

func newTestNetwork(t *testing.T, sites ...int) *testNetwork {
	t.Helper()
	if missing := MissingPrerequisites(); len(missing) > 0 {
		t.Skipf("missing lab prerequisites: %s", strings.Join(missing, "; "))
	}
	w := &testNetwork{
		Lab:     &Lab{Name: "pgctl-wire", Dir: t.TempDir(), Layout: layoutVersion, Sites: sites},
		t:       t,
		sockets: map[string]net.PacketConn{},
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	if err := w.createNetwork(ctx); err != nil {
		t.Fatal(err)
	}
	all := append(w.Hosts(), w.client())
	ended := make(chan error, 1)
	t.Cleanup(func() {
		cancel()
		for _, s := range w.sockets {
			_ = s.Close()
		}
		for _, h := range all {
			if err := w.unplug(context.Background(), h); err != nil {
				t.Error(err)
			}
		}
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if err := removeNetwork(context.Background(), w.Name); err != nil {
			t.Error(err)
		}
	})
	go func() { ended <- RunRouter(ctx, w.Lab) }()
	routerUp := func() bool { return w.callRouter(ctx, request{Action: "ask"}) == nil }
	if err := await(ctx, groupTimeout, "no router", routerUp); err != nil {
		t.Fatal(err)
	}
	for _, h := range w.Hosts() {
		if err := w.connect(ctx, h); err != nil {
			t.Fatal(err)
		}
	}
	for _, h := range all {
		for _, port := range []int{testPort, otherPort} {
			w.sockets[fmt.Sprint(h.Name, port)] = listen(t, h, port)
		}
	}
	return w
}

// listen opens a UDP port on a host.
func listen(t *testing.T, h Host, port int) net.PacketConn {
	t.Helper()
	type result struct {
		conn net.PacketConn
		err  error
	}
	done := make(chan result, 1)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread must exit with the goroutine
		err := enterNet(h.namespace)
		var conn net.PacketConn
		if err == nil {
			conn, err = net.ListenPacket("udp4", fmt.Sprintf("%s:%d", h.Address, port))
		}
		done <- result{conn, err}
	}()
	r := <-done
	if r.err != nil {
		t.Fatal(r.err)
	}
	return r.conn
}

// passes reports whether a datagram arrives within timeout, and its latency.
func (w *testNetwork) passes(from, to Host, port int, timeout time.Duration) (bool, time.Duration) {
	w.t.Helper()
	w.number++
	token := fmt.Sprint("datagram ", w.number)
	in := w.sockets[fmt.Sprint(to.Name, port)]
	out := w.sockets[fmt.Sprint(from.Name, port)]
	sent := time.Now()
	if _, err := out.WriteTo([]byte(token), &net.UDPAddr{IP: to.Address.AsSlice(), Port: port}); err != nil {
		w.t.Fatal(err)
	}
	if err := in.SetReadDeadline(sent.Add(timeout)); err != nil {
		w.t.Fatal(err)
	}
	buffer := make([]byte, 100)
	for {
		n, _, err := in.ReadFrom(buffer)
		if err != nil {
			return false, 0
		}
		if string(buffer[:n]) == token {
			return true, time.Since(sent)
		}
	}
}

// expect checks the reachability of each pair, written as "h1>h2".
func (w *testNetwork) expect(label string, port int, pairs map[string]bool) {
	w.t.Helper()
	for pair, want := range pairs {
		names := strings.Split(pair, ">")
		var ends [2]Host
		for i, name := range names {
			ends[i] = w.client()
			if name != clientName {
				var err error
				ends[i], err = w.Host(name)
				if err != nil {
					w.t.Fatal(err)
				}
			}
		}
		timeout := 10 * time.Second // generous, for busy machines
		if !want {
			timeout = 100 * time.Millisecond
		}
		if got, _ := w.passes(ends[0], ends[1], port, timeout); got != want {
			w.t.Errorf("%s: %s, port %d: delivered = %t", label, pair, port, got)
		}
	}
}

// If fault injection had no effect, every scenario would pass vacuously.
func TestNetworkFaults(t *testing.T) {
	w := newTestNetwork(t, 2, 1)
	ctx := t.Context()
	h := w.Hosts()
	try := func(label string, fault error, port int, pairs map[string]bool) {
		t.Helper()
		if fault != nil {
			t.Fatalf("%s: %v", label, fault)
		}
		w.expect(label, port, pairs)
	}
	heal := func() {
		t.Helper()
		try("healed", w.healNetwork(ctx), testPort, map[string]bool{
			"h1>h2": true, "h2>h1": true, "h1>h3": true, "h3>h1": true, "client>h1": true, "h3>client": true,
		})
	}
	heal()
	try("cut", w.Cut(ctx, h[0], h[1:], BothWays, Ports{}), testPort, map[string]bool{
		"h1>h2": false, "h2>h1": false, "h1>h3": false, "h3>h1": false, "h2>h3": true, "client>h1": true,
	})
	heal()
	try("cut one way", w.Cut(ctx, h[0], h[1:], Outgoing, Ports{}), testPort, map[string]bool{
		"h1>h2": false, "h2>h1": true, "h1>h3": false, "h3>h1": true,
	})
	heal()
	ports := Ports{First: testPort, Last: testPort + 1}
	try("a service cut", w.Cut(ctx, h[0], h[2:], BothWays, ports), testPort, map[string]bool{
		"h1>h3": false, "h3>h1": false, "h1>h2": true,
	})
	w.expect("a service cut", otherPort, map[string]bool{"h1>h3": true, "h3>h1": true})
	heal()
	try("mute", w.Isolate(ctx, h[0], Outgoing), testPort, map[string]bool{
		"h1>h2": false, "h2>h1": true, "client>h1": true, "h1>client": false,
	})
	heal()
	try("deaf", w.Isolate(ctx, h[0], Incoming), testPort, map[string]bool{
		"h1>h2": true, "h2>h1": false, "client>h1": false, "h1>client": true,
	})
	heal()
	try("data centers cut one way", w.CutSites(ctx, "a", "b"), testPort, map[string]bool{
		"h1>h3": false, "h2>h3": false, "h3>h1": true, "client>h3": true,
	})
	heal()
	try("all lost", w.SetPacketLoss(ctx, 100), testPort, map[string]bool{
		"h1>h3": false, "client>h1": false, "h1>h2": true,
	})
	heal()
	if err := w.Delay(ctx, "a", "b", 100*time.Millisecond, 50*time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if ok, took := w.passes(h[0], h[2], testPort, 10*time.Second); !ok || took < 100*time.Millisecond {
		t.Errorf("delayed by %s, %t", took, ok)
	}
	heal()
}
