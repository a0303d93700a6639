package peer

import (
	"bytes"
	"crypto/ecdh"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
)

var shared = bytes.Repeat([]byte{1}, 32)

// network wraps a real socket and can drop or duplicate outgoing datagrams.
type network struct {
	packetConn
	mu     sync.Mutex
	sent   [][]byte                 // all outgoing datagrams, in order
	copies func(n int) (copies int) // how often to deliver datagram n (0-based); nil means once
}

func (n *network) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	n.mu.Lock()
	copies := 1
	if n.copies != nil {
		copies = n.copies(len(n.sent))
	}
	n.sent = append(n.sent, bytes.Clone(b))
	n.mu.Unlock()
	for range copies {
		if _, err := n.packetConn.WriteToUDPAddrPort(b, to); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// replay resends all recorded datagrams unchanged from a different socket.
func (n *network) replay(t *testing.T, to netip.AddrPort) {
	t.Helper()
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, b := range n.sent {
		if _, err := conn.Write(b); err != nil {
			t.Fatal(err)
		}
	}
}

// log collects received messages.
type log struct {
	mu    sync.Mutex
	lines []string
}

func (l *log) add(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, fmt.Sprintf(format, args...))
}

func (l *log) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.lines)
}

func (l *log) wait(t testing.TB, line string) {
	t.Helper()
	received := func() bool { return slices.Contains(l.all(), line) }
	eventually.TrueOrShow(t, line, received, func() any { return l.all() })
}

func keyOf(host string) *ecdh.PrivateKey {
	seed := sha256.Sum256([]byte(host))
	key, _ := ecdh.X25519().NewPrivateKey(seed[:]) // any 32 bytes will do
	return key
}

func socket(t testing.TB, config Config, copies func(int) int) (*Heartbeats, *network) {
	t.Helper()
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	if config.Keys == nil {
		config.Keys = [][]byte{shared}
	}
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	if config.HostKey == nil {
		config.HostKey = keyOf(config.Host)
	}
	for _, name := range []string{"server", "db-1", "gone", "x", "y", "a", "b"} {
		config.Hosts = append(config.Hosts, HostKey{Host: name, Public: keyOf(name).PublicKey().Bytes()})
	}
	n := &network{packetConn: conn, copies: copies}
	h, err := start(config, n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	return h, n
}

// server starts a receiver that logs "host boot payload" for each payload and echoes the first one.
func server(t testing.TB) (*Heartbeats, *log, []netip.AddrPort) { return serverWith(t, nil) }

func serverWith(t testing.TB, clock func() time.Duration) (*Heartbeats, *log, []netip.AddrPort) {
	heartbeats := &log{}
	h, _ := socket(t, Config{Host: "server", Boot: "s", Clock: clock, OnHeartbeat: func(b Heartbeat) []byte {
		for _, p := range b.Payloads {
			heartbeats.add("%s %s %s", b.Host, b.Boot, p[:min(len(p), 20)])
		}
		if len(b.Payloads) == 0 {
			return nil
		}
		return append([]byte("re "), b.Payloads[0][:min(len(b.Payloads[0]), 20)]...)
	}}, nil)
	return h, heartbeats, []netip.AddrPort{h.Addr()}
}

func send(t testing.TB, h *Heartbeats, to []netip.AddrPort, payloads ...string) uint64 {
	t.Helper()
	raw := make([][]byte, len(payloads))
	for i, p := range payloads {
		raw[i] = []byte(p)
	}
	h.SetHosts(append(slices.Clone(h.config.Hosts), HostKey{"server", keyOf("server").PublicKey().Bytes(), to[0]}))
	n, err := h.Send(raw, to)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestHeartbeatsAndAnswers(t *testing.T) {
	t.Parallel()
	answers := &log{}
	_, heartbeats, to := server(t)
	h, network := socket(t, Config{Host: "db-1", Boot: "b1", OnAnswer: func(a Answer) {
		answers.add("%s %d.%d %s", a.Host, a.Heartbeat, a.Part, a.Payload)
	}}, nil)
	big := strings.Repeat("y", 50_000)
	small := strings.Repeat("x", 600)
	send(t, h, to, "first")
	heartbeats.wait(t, "db-1 b1 first") // retransmitted after the challenge, so not lost
	answers.wait(t, "server 1.0 re first")
	before := len(network.sent)
	if n := send(t, h, to, "a"+small, "b"+small, "c"+small, big, "d"); n != 2 {
		t.Errorf("heartbeat number = %d, want 2", n)
	}
	for _, first := range []string{"a", "b", "c"} {
		heartbeats.wait(t, "db-1 b1 "+first+small[:19])
	}
	heartbeats.wait(t, "db-1 b1 "+big[:20])
	heartbeats.wait(t, "db-1 b1 d")
	answers.wait(t, "server 2.3 re d")
	sizes := []int{}
	for _, d := range network.sent[before:] {
		sizes = append(sizes, len(d))
	}
	if len(sizes) != 4 || sizes[0] > datagramSize || sizes[0] < 1200 || sizes[2] < 50_000 {
		t.Errorf("datagrams of %v bytes", sizes)
	}
	if _, err := h.Send([][]byte{make([]byte, PayloadLimit+1), []byte("rest")}, to); err == nil {
		t.Error("a payload beyond the limit was accepted")
	}
	heartbeats.wait(t, "db-1 b1 rest")
}

func TestReplayedDatagramsAreIgnored(t *testing.T) {
	t.Parallel()
	clock := &manualClock{}
	_, heartbeats, to := serverWith(t, clock.read)
	old, recorded := socket(t, Config{Host: "db-1", Boot: "b1"}, nil)
	for _, p := range []string{"1", "2", "3"} {
		send(t, old, to, p)
		heartbeats.wait(t, "db-1 b1 "+p)
	}
	recorded.replay(t, to[0])
	// An accepted replay would be logged before this heartbeat.
	send(t, old, to, "4")
	heartbeats.wait(t, "db-1 b1 4")

	// After the sender restarts, datagrams of its old session remain invalid.
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	clock.advance(vacantAfter)
	restarted, _ := socket(t, Config{Host: "db-1", Boot: "b2"}, nil)
	send(t, restarted, to, "5")
	heartbeats.wait(t, "db-1 b2 5")
	recorded.replay(t, to[0])
	send(t, restarted, to, "6")
	heartbeats.wait(t, "db-1 b2 6")

	want := []string{"db-1 b1 1", "db-1 b1 2", "db-1 b1 3", "db-1 b1 4", "db-1 b2 5", "db-1 b2 6"}
	if got := heartbeats.all(); !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}

	// A restarted receiver rejects replays too.
	_, fresh, address := server(t)
	recorded.replay(t, address[0])
	send(t, restarted, address, "7")
	fresh.wait(t, "db-1 b2 7")
	if got := fresh.all(); len(got) != 1 {
		t.Errorf("%q", got)
	}
}

func TestLossAndDuplication(t *testing.T) {
	t.Parallel()
	_, heartbeats, to := server(t)
	answers := &log{}
	// Drop a third of the datagrams and duplicate another third.
	h, _ := socket(t, Config{Host: "db-1", Boot: "b", OnAnswer: func(a Answer) { answers.add("%s", a.Payload) }},
		func(n int) int { return n % 3 })
	arrived := 0
	for i := range 60 {
		payload := fmt.Sprint(i)
		send(t, h, to, payload)
		time.Sleep(time.Millisecond)
	}
	for arrived == 0 || !slices.Contains(heartbeats.all(), "db-1 b last") {
		send(t, h, to, "last")
		arrived++
		time.Sleep(time.Millisecond)
	}
	seen := map[string]int{}
	for _, l := range heartbeats.all() {
		seen[l]++
		if seen[l] > 1 && l != "db-1 b last" {
			t.Errorf("%s counted %d times", l, seen[l])
		}
	}
	if len(seen) < 20 {
		t.Errorf("only %d of 60 arrived", len(seen))
	}
	answers.wait(t, "re last")
}

func TestUnknownKeyIsRejected(t *testing.T) {
	t.Parallel()
	warnings := &log{}
	heartbeats := &log{}
	h, _ := socket(t, Config{
		Host: "server", Log: slog.New(slog.NewTextHandler(writer{warnings}, nil)),
		OnHeartbeat: func(b Heartbeat) []byte { heartbeats.add("%s", b.Host); return nil },
	}, nil)
	to := []netip.AddrPort{h.Addr()}
	stranger, _ := socket(t, Config{Host: "x", Keys: [][]byte{bytes.Repeat([]byte{2}, 32)}}, nil)
	friend, _ := socket(t, Config{Host: "y"}, nil)
	send(t, stranger, to, "1")
	send(t, stranger, to, "2")
	send(t, friend, to, "1")
	heartbeats.wait(t, "y")
	lines := warnings.all()
	if len(lines) != 1 || !strings.Contains(lines[0], "encrypted with another key") || len(heartbeats.all()) != 1 {
		t.Errorf("%q %q", lines, heartbeats.all())
	}
}

// Every host has the shared key, so that must not suffice to speak for another.
func TestHostCannotSpeakForAnother(t *testing.T) {
	t.Parallel()
	answers := &log{}
	s, heartbeats, to := server(t)
	h, _ := socket(t, Config{Host: "db-1", Boot: "b1", OnAnswer: func(a Answer) { answers.add("%s", a.Payload) }}, nil)
	send(t, h, to, "first")
	answers.wait(t, "re first")

	forger, _ := socket(t, Config{Host: "db-1", Boot: "forged", HostKey: keyOf("x")}, nil)
	unknown, _ := socket(t, Config{Host: "removed", Boot: "forged"}, nil)
	thief, _ := socket(t, Config{Host: "x", Boot: "forged"}, nil)
	thief.mu.Lock()
	thief.session = h.session
	thief.aead = h.aead
	thief.mu.Unlock()
	for _, other := range []*Heartbeats{forger, unknown, thief} {
		send(t, other, to, "lie")
	}
	y, _ := socket(t, Config{Host: "y"}, nil) // answers in the server's place
	y.reply(h.Addr(), h.session, kindAnswer, &frame{host: []byte("db-1"), heartbeat: 9, part: 1}, []byte("forged"))
	send(t, h, to, "last")
	answers.wait(t, "re last")
	s.Close()
	if all := slices.Concat(heartbeats.all(), answers.all()); strings.Contains(strings.Join(all, " "), "forged") {
		t.Errorf("accepted: %q", all)
	}
	if len(s.receiver.byHost) != 1 || s.receiver.byHost["db-1"].candidate != nil {
		t.Errorf("forged heartbeats have left state behind: %v", s.receiver.byHost)
	}
}

type writer struct{ log *log }

func (w writer) Write(b []byte) (int, error) { w.log.add("%s", b); return len(b), nil }

// No heartbeat is lost while a new key is added, made primary and the old key removed. Afterwards, even an
// established session is rejected if it uses the old key.
func TestKeyRotation(t *testing.T) {
	t.Parallel()
	fresh := bytes.Repeat([]byte{9}, 32)
	answers := &log{}
	s, heartbeats, to := server(t)
	h, _ := socket(t, Config{Host: "db-1", Boot: "b1", OnAnswer: func(a Answer) { answers.add("%s", a.Payload) }}, nil)
	gone, _ := socket(t, Config{Host: "gone", Boot: "b2"}, nil)
	send(t, gone, to, "hello")
	heartbeats.wait(t, "gone b2 hello")
	for n, step := range [][][]byte{{shared}, {shared, fresh}, {fresh, shared}, {fresh}} {
		for _, side := range []*Heartbeats{s, h} {
			if err := side.SetKeys(step); err != nil {
				t.Fatal(err)
			}
			text := fmt.Sprintf("%d of %s", n, side.config.Host) // also covers the time when only one side has switched
			send(t, h, to, text)
			heartbeats.wait(t, "db-1 b1 "+text)
			answers.wait(t, "re "+text)
		}
	}
	send(t, gone, to, "again")
	send(t, h, to, "last")
	heartbeats.wait(t, "db-1 b1 last")
	if slices.Contains(heartbeats.all(), "gone b2 again") {
		t.Error("the old key is still accepted")
	}
	if err := h.SetKeys(nil); err == nil {
		t.Error("SetKeys accepted an empty key list")
	}
}

func TestListenErrors(t *testing.T) {
	t.Parallel()
	h, _ := socket(t, Config{Host: "a"}, nil)
	for what, config := range map[string]Config{
		"is not an address": {Host: "a", Keys: [][]byte{shared}, Listen: "nowhere"},
		"in use by another": {Host: "a", Keys: [][]byte{shared}, Listen: h.Addr().String()},
		"a key of 16 bytes": {Host: "a", Listen: "127.0.0.1:0"},
	} {
		config.Log = slog.New(slog.DiscardHandler)
		config.HostKey = keyOf("a")
		if _, err := Listen(config); err == nil || !strings.Contains(err.Error(), what) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func FuzzHandle(f *testing.F) {
	h, _ := socket(f, Config{
		Host: "a", OnHeartbeat: func(Heartbeat) []byte { return nil }, OnAnswer: func(Answer) {},
	}, nil)
	aead, err := h.keys[0].sessionCipher(token{9})
	if err != nil {
		f.Fatal(err)
	}
	good := seal(nil, aead, token{9}, 5, &frame{
		kind: kindHeartbeat, host: []byte("b"), payloads: [][]byte{[]byte("x"), {}},
	})
	f.Add(append(slices.Clone(good), make([]byte, macSize)...), false)
	f.Add(slices.Clone(good[headerSize:len(good)-tagSize]), true)
	f.Add([]byte{1, 0, 255}, true)
	f.Fuzz(func(_ *testing.T, data []byte, inside bool) {
		// Random datagrams fail authentication, so fuzz the plaintext decoder separately.
		if inside {
			_ = decode(data, &frame{})
			return
		}
		blackhole := &network{packetConn: h.conn, copies: func(int) int { return 0 }}
		other := Heartbeats{config: h.config, conn: blackhole, keys: h.keys, aead: h.aead, receiver: receiver{
			bySession: map[token]*session{}, byHost: map[string]*peerState{}, answered: map[string]answerPosition{},
		}}
		_ = other.handle(slices.Clone(data), netip.AddrPort{})
	})
}

// BenchmarkReceive measures one datagram from a known host. 1,000 hosts send about 3,000 per second.
func BenchmarkReceive(b *testing.B) {
	h, _ := socket(b, Config{Host: "a", OnHeartbeat: func(Heartbeat) []byte { return nil }}, nil)
	var id token
	*(*[sessionOwnerSize]byte)(id[:]) = sessionOwner("db-1")
	aead, err := h.keys[0].sessionCipher(id)
	if err != nil {
		b.Fatal(err)
	}
	own := &Heartbeats{config: h.config, keys: h.keys, pairs: h.pairs, receiver: receiver{
		plain:     make([]byte, bufferSize),
		bySession: map[token]*session{id: {id: id, aead: aead, root: h.keys[0].root, challenge: token{1}}},
		byHost:    map[string]*peerState{},
	}}
	own.receiver.byHost["db-1"] = &peerState{name: "db-1", active: own.receiver.bySession[id]}
	payload := bytes.Repeat([]byte("p"), 300)
	f := &frame{
		kind: kindHeartbeat, token: token{1}, host: []byte("db-1"), boot: []byte("b"),
		payloads: [][]byte{payload, payload},
	}
	counted := 0
	own.config.OnHeartbeat = func(Heartbeat) []byte { counted++; return nil }
	var buf []byte
	sequence := uint64(0)
	b.ReportAllocs()
	for b.Loop() {
		sequence++
		buf = seal(buf, aead, id, sequence, f)
		buf, _ = own.appendMAC(buf, buf, "db-1") // the key is the same in both directions
		if err := own.handle(buf, netip.AddrPort{}); err != nil {
			b.Fatal(err)
		}
	}
	if counted != int(sequence) {
		b.Fatal(counted, sequence)
	}
}
