package peer

import (
	"bytes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

const (
	// datagramSize is what passes every usual network in one piece, tunnels included.
	datagramSize = 1350
	// PayloadLimit bounds one payload or answer, in bytes: it must fit into one datagram.
	PayloadLimit       = 60_000
	bufferSize         = 1 << 16
	socketBuffer       = 4 << 20
	keyWarningInterval = time.Minute
)

// Config says how heartbeats are sent and received.
type Config struct {
	Host   string   // our name
	Boot   string   // id of this boot of our host
	Listen string   // ip:port (UDP) to receive on and send from
	Keys   [][]byte // shared by all daemons of the installation, the gossip keys: the one to send with, and others to accept
	Log    *slog.Logger

	// OnHeartbeat takes what another host says, and may answer. It is called by the one reading goroutine,
	// so it must not block; the beat's payloads are valid only until it returns. Nil: not a receiver.
	OnHeartbeat func(Heartbeat) (answer []byte)
	// OnAnswer takes answers to our beats, under the same conditions.
	OnAnswer func(Answer)
}

// Heartbeat is one datagram of another host. It is fresh: it was sent by the process that last proved to be
// that host's, after everything heard from it before, and not recorded and sent again by somebody.
type Heartbeat struct {
	Host, Boot  string
	Number      uint64 // of the beat; grows, and begins anew with every start of the sender
	Part, Parts int    // which of the beat's datagrams this is, from 0
	Sequence    uint64 // of the datagram
	Payloads    [][]byte
	From        netip.AddrPort
}

// Answer is what a receiver said to one datagram of our beat of that number. Answers of one host come in
// the order of what they answer; an older or repeated one is dropped.
type Answer struct {
	Host      string
	Heartbeat uint64
	Part      int // of the beat's datagrams, from 0
	Payload   []byte
	From      netip.AddrPort
}

// Heartbeats is a socket that sends beats and receives those of others.
type Heartbeats struct {
	config    Config
	conn      packetConn
	done      chan struct{}
	reader    sync.WaitGroup
	closeOnce sync.Once

	mu        sync.Mutex
	keys      []sharedKey // the first is sent with
	session   token       // another one with each key that is sent with
	aead      cipher.AEAD
	sequence  uint64 // of the last datagram sent
	heartbeat uint64 // number of the last beat
	packed    [][][]byte
	lanes     []*lane // index: lane number
	byTarget  map[netip.AddrPort]*lane
	scratch   []byte

	receiver receiver // belongs to the reading goroutine
}

// lane is what a sender knows about one receiver.
type lane struct {
	number     uint32
	target     netip.AddrPort
	challenge  token
	challenged uint64 // the beat that was challenged last
}

// packetConn is what is used of *net.UDPConn; tests put a lossy network in between.
type packetConn interface {
	ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error)
	WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error)
	LocalAddr() net.Addr
	Close() error
}

// Listen opens the socket and begins to receive.
func Listen(config Config) (*Heartbeats, error) {
	address, err := netip.ParseAddrPort(config.Listen)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%q is not an address ip:port", config.Listen).At("heartbeat address")
	}
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(address))
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "heartbeats: %v", err).
			WithHint("another daemon on this address, or an address that is not this host's?")
	}
	if err := conn.SetReadBuffer(socketBuffer); err != nil {
		config.Log.Debug("heartbeats: the socket keeps its buffer", "error", err)
	}
	return start(config, conn)
}

func start(config Config, conn packetConn) (*Heartbeats, error) {
	if len(config.Host) == 0 || len(config.Host) > maxNameLength || len(config.Boot) > maxNameLength {
		return nil, errors.Join(conn.Close(),
			model.Errorf(model.CodeInvalid, "heartbeats need a host name and a boot id"))
	}
	h := &Heartbeats{config: config, conn: conn, done: make(chan struct{}), byTarget: map[netip.AddrPort]*lane{}}
	if err := h.SetKeys(config.Keys); err != nil {
		return nil, errors.Join(conn.Close(), err)
	}
	h.receiver = receiver{bySession: map[token]*session{}, byHost: map[string]*peerState{}, answered: map[string]answerPosition{}}
	h.reader.Go(h.readLoop)
	return h, nil
}

// SetKeys replaces the keys: the first is sent with, all are accepted. Receivers take another one to send with for a start of
// this process: they challenge it, which takes a moment and no beat.
func (h *Heartbeats) SetKeys(shared [][]byte) error {
	var next []sharedKey
	for _, key := range shared {
		derived, err := newSharedKey(key)
		if err != nil || len(key) < 16 {
			return errors.Join(err, model.Errorf(model.CodeInvalid, "heartbeats need keys of 16 bytes or more"))
		}
		next = append(next, derived)
	}
	if len(next) == 0 {
		return model.Errorf(model.CodeInvalid, "heartbeats need a key of 16 bytes or more")
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.keys) == 0 || !bytes.Equal(h.keys[0].root, next[0].root) {
		var session token
		_, _ = rand.Read(session[:]) // never fails: documented
		aead, err := next[0].sessionCipher(session)
		if err != nil {
			return err
		}
		h.session, h.aead = session, aead
	}
	h.keys = next
	return nil
}

// keysAndSession are the keys that are accepted, and our own session.
func (h *Heartbeats) keysAndSession() ([]sharedKey, token) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.keys, h.session
}

// Addr is the address that the socket listens on.
func (h *Heartbeats) Addr() netip.AddrPort { return h.conn.LocalAddr().(*net.UDPAddr).AddrPort() }

// Close closes the socket and waits until nothing is being handled any more. Only the first call counts.
func (h *Heartbeats) Close() error {
	var err error
	h.closeOnce.Do(func() {
		close(h.done)
		err = h.conn.Close()
		h.reader.Wait()
	})
	return err
}

// Send sends one beat with all payloads to every target, in as few datagrams as they fit into, and
// returns the beat's number, by which answers name it. The payloads must not be changed until the next
// Send: a receiver that does not know this process yet is sent them again at once. Errors do not
// keep the rest from being sent.
func (h *Heartbeats) Send(payloads [][]byte, targets []netip.AddrPort) (uint64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var errs []error
	h.heartbeat++
	h.packed = h.packed[:0]
	remaining := 0
	for i, p := range payloads {
		need := len(p) + 3 // length of its length, as far as it fits into a datagram with others
		switch {
		case len(p) > PayloadLimit:
			errs = append(errs, model.Errorf(model.CodeInvalid, "heartbeat payload %d has %d bytes, the limit is %d",
				i, len(p), PayloadLimit))
		case len(h.packed) > 0 && need <= remaining:
			last := len(h.packed) - 1
			h.packed[last] = append(h.packed[last], p)
			remaining -= need
		default:
			h.packed = append(h.packed, [][]byte{p})
			remaining = datagramSize - headerSize - fixedSize - tagSize - 2 - len(h.config.Host) - len(h.config.Boot) - need
		}
	}
	if len(h.packed) == 0 {
		h.packed = append(h.packed, nil) // a beat without payloads still says that we live
	}
	for _, t := range targets {
		errs = append(errs, h.sendTo(h.laneTo(t)))
	}
	return h.heartbeat, errors.Join(errs...)
}

func (h *Heartbeats) laneTo(target netip.AddrPort) *lane {
	l, ok := h.byTarget[target]
	if !ok {
		l = &lane{number: uint32(len(h.lanes)), target: target}
		h.lanes = append(h.lanes, l)
		h.byTarget[target] = l
	}
	return l
}

// sendTo sends the last beat.
func (h *Heartbeats) sendTo(l *lane) error {
	var errs []error
	for i, payloads := range h.packed {
		errs = append(errs, h.write(l.target, &frame{
			kind: kindHeartbeat, token: l.challenge, lane: l.number, heartbeat: h.heartbeat,
			part: uint16(i + 1), parts: uint16(len(h.packed)), payloads: payloads,
		}))
	}
	return errors.Join(errs...)
}

func (h *Heartbeats) write(to netip.AddrPort, f *frame) error {
	f.host, f.boot = []byte(h.config.Host), []byte(h.config.Boot)
	h.sequence++
	h.scratch = seal(h.scratch, h.aead, h.session, h.sequence, f)
	_, err := h.conn.WriteToUDPAddrPort(h.scratch, to)
	return err
}

// reply answers a datagram of another session.
func (h *Heartbeats) reply(to netip.AddrPort, sessionID token, kind byte, request *frame, payload []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	err := h.write(to, &frame{
		kind: kind, token: sessionID, lane: request.lane, heartbeat: request.heartbeat, part: request.part, parts: request.parts,
		payloads: [][]byte{payload},
	})
	if err != nil {
		h.config.Log.Debug("heartbeats: an answer was not sent", "to", to, "error", err)
	}
}

// handleChallenge takes a receiver's challenge: the last beat goes out again with it.
func (h *Heartbeats) handleChallenge(f *frame) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if int(f.lane) >= len(h.lanes) || len(f.payloads) != 1 || len(f.payloads[0]) != tokenSize {
		return
	}
	l := h.lanes[f.lane]
	challenge := token(f.payloads[0])
	if f.heartbeat > h.heartbeat || f.heartbeat < l.challenged || challenge == l.challenge {
		return // an old challenge, or one already heeded (each datagram of a beat is challenged)
	}
	l.challenge, l.challenged = challenge, f.heartbeat
	if err := h.sendTo(l); err != nil {
		h.config.Log.Debug("heartbeats: a beat was not sent again", "to", l.target, "error", err)
	}
}
