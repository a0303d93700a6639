package hosts

import (
	"encoding/binary"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// frameTo returns an Ethernet frame with an IPv4 packet addressed to h.
func frameTo(h Host, number byte) []byte {
	frame := make([]byte, 60)
	binary.BigEndian.PutUint16(frame[etherType:], typeIPv4)
	to := h.Address.As4()
	copy(frame[ipTarget:], to[:])
	frame[59] = number
	return frame
}

func testLab(sites ...int) *Lab {
	return &Lab{Name: "test", Dir: "/nowhere", Layout: layoutVersion, Sites: sites}
}

func TestRouteFrame(t *testing.T) {
	t.Parallel()
	l := testLab(2, 1)
	h := l.Hosts()[2]
	frame := frameTo(h, 1)
	if site := routeFrame(frame, len(l.sites())); site != 1 {
		t.Fatal(site)
	}
	to := net.HardwareAddr(frame[:6])
	from := net.HardwareAddr(frame[6:12])
	if to.String() != macAddress(h.Address).String() ||
		from.String() != macAddress(gateway(1)).String() {
		t.Error(to, from)
	}
	for description, frame := range map[string][]byte{
		"unknown network": frameTo(Host{Address: address(8, 0)}, 1),
		"truncated frame": frame[:20],
		"ARP frame":       append(append(slices.Clone(frame[:12]), 0x08, 0x06), frame[14:]...),
	} {
		if site := routeFrame(frame, len(l.sites())); site != -1 {
			t.Errorf("%s: routed to site %d, want -1", description, site)
		}
	}
}

// testLine returns a line and a function that returns the bytes delivered so far.
func testLine(t *testing.T) (*line, func() []byte) {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = out.Close() })
	return &line{out: out, wake: make(chan struct{}, 1)}, func() []byte {
		text, err := os.ReadFile(out.Name())
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
}

func TestDelayPreservesOrder(t *testing.T) {
	t.Parallel()
	l, arrived := testLine(t)
	l.send([]byte{0}) // without delay
	l.change(func(k *linkFaults) {
		k.delay = time.Hour
		k.jitter = time.Hour
	})
	for n := range byte(100) {
		l.send([]byte{n + 1})
	}
	l.change(func(k *linkFaults) { *k = linkFaults{} })
	l.send([]byte{101}) // must not overtake queued packets
	if got := arrived(); len(got) != 1 {
		t.Fatalf("%d packets arrived before the delay, want 1", len(got))
	}
	now := time.Now()
	if left := l.flush(now); left < 50*time.Minute || len(arrived()) != 1 {
		t.Fatal(left, arrived())
	}
	l.flush(now.Add(3 * time.Hour))
	got := arrived()
	if len(got) != 102 || !slices.IsSorted(got) {
		t.Fatal(got)
	}
}

func TestPacketLoss(t *testing.T) {
	t.Parallel()
	l, arrived := testLine(t)
	l.change(func(k *linkFaults) { k.loss = 30 })
	for range 10000 {
		l.send([]byte{1})
	}
	// Expect 7000, with a tolerance of 30 standard deviations.
	if n := len(arrived()); n < 5600 || n > 8400 {
		t.Errorf("%d of 10000 arrived", n)
	}
	before := len(arrived())
	l.change(func(k *linkFaults) { k.cut = true })
	l.send([]byte{1})
	if len(arrived()) != before {
		t.Error("packet delivered over a cut link")
	}
}

func TestHoldQueue(t *testing.T) {
	t.Parallel()
	l, arrived := testLine(t)
	all := testLab(1, 1).Hosts()
	held := holdQueue{}
	first := frameTo(all[0], 1)
	second := frameTo(all[0], 2)
	other := frameTo(all[1], 3)
	held.hold(all[0].Address)
	held.pass(l, first)
	held.pass(l, other)
	held.release(all[0].Address)
	held.pass(l, second)
	if got := arrived(); !slices.Equal(got, slices.Concat(other, first, second)) {
		t.Error(got)
	}
}

func TestRouterRequests(t *testing.T) {
	t.Parallel()
	r := &router{sites: []string{"a", "b"}}
	for range r.sites {
		r.lines = append(r.lines, []*line{{}, {}})
	}
	for _, req := range []request{
		{Action: "lose", Percent: 5},
		{Action: "delay", From: "a", To: "b", Delay: time.Second},
		{Action: "cut", From: "a", To: "b"},
	} {
		if err := r.apply(req); err != nil {
			t.Fatal(err)
		}
	}
	if got := r.lines[0][1].faults; got != (linkFaults{delay: time.Second, loss: 5, cut: true}) {
		t.Errorf("%+v", got)
	}
	if got := r.lines[1][0].faults; got != (linkFaults{loss: 5}) {
		t.Errorf("reverse direction: %+v", got)
	}
	for _, wrong := range []request{
		{Action: "cut", From: "a", To: "x"}, {Action: "cut", From: "a", To: "a"}, {Action: "dance"},
	} {
		if err := r.apply(wrong); err == nil {
			t.Errorf("%+v succeeded, want an error", wrong)
		}
	}
	if err := r.apply(request{Action: "reset"}); err != nil || r.lines[0][1].faults != (linkFaults{}) {
		t.Errorf("%v %+v", err, r.lines[0][1].faults)
	}
}

func TestHosts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		sites   []int
		hosts   string
		servers string
	}{
		{[]int{1}, "h1 a 10.77.1.11", "h1"},
		{[]int{2}, "h1 a 10.77.1.11, h2 a 10.77.1.12", "h1"},
		{[]int{2, 1}, "h1 a 10.77.1.11, h2 a 10.77.1.12, h3 b 10.77.2.11", "h1 h2 h3"},
		{[]int{1, 1, 2}, "h1 a 10.77.1.11, h2 b 10.77.2.11, h3 c 10.77.3.11, h4 c 10.77.3.12", "h1 h2 h3"},
		{[]int{2, 2, 1}, "", "h1 h3 h5"},
	} {
		l := testLab(c.sites...)
		var hosts, servers []string
		for _, h := range l.Hosts() {
			hosts = append(hosts, h.Name+" "+h.DataCenter+" "+h.Address.String())
			if h.Server {
				servers = append(servers, h.Name)
			}
		}
		if got := strings.Join(hosts, ", "); c.hosts != "" && got != c.hosts {
			t.Errorf("%v: %s", c.sites, got)
		}
		if got := strings.Join(servers, " "); got != c.servers {
			t.Errorf("%v: servers %s", c.sites, got)
		}
	}
}

func TestInvalidConfig(t *testing.T) {
	t.Parallel()
	for _, c := range []Config{
		{Name: "../etc", Sites: []int{1}},
		{Name: "much-too-long-a-name", Sites: []int{1}},
		{Name: "lab-test-x", Sites: []int{0}},
		{Name: "lab-test-x", Sites: []int{21}},
	} {
		if l, err := create(c, ""); err == nil {
			t.Errorf("%+v: created %s, want an error", c, l.Dir)
		}
	}
	if _, err := Open("lab-test-x"); err == nil || !strings.Contains(err.Error(), "lab up") {
		t.Error(err)
	}
}
