package peer

import (
	"bytes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

const (
	// datagramSize avoids IP fragmentation on common networks, including tunnels.
	datagramSize = 1350
	// PayloadLimit is the maximum size in bytes of a payload or answer, which must fit in one datagram.
	PayloadLimit       = 60_000
	bufferSize         = 1 << 16
	socketBuffer       = 4 << 20
	keyWarningInterval = time.Minute
)

// Config configures a heartbeat socket.
type Config struct {
	Host   string   // name of the local host
	Boot   string   // boot ID of the local host
	Listen string   // ip:port (UDP) to receive on and send from
	Keys   [][]byte // gossip keys; the first encrypts, all are accepted
	Log    *slog.Logger
	Clock  func() time.Duration // defaults to clock.SinceBoot

	HostKey *ecdh.PrivateKey // X25519; authenticates this host
	Hosts   []HostKey        // until SetHosts

	// OnHeartbeat is called for every accepted datagram and may return an answer. It runs on the socket's
	// only reading goroutine, so it must not block. The payloads are valid only until it returns. If it is
	// nil, incoming heartbeats are ignored.
	OnHeartbeat func(Heartbeat) (answer []byte)
	// OnAnswer is called for answers to this socket's heartbeats, under the same conditions.
	OnAnswer func(Answer)
}

// Heartbeat is one datagram received from another host. It is never a replay: it comes from the process of
// that host that most recently passed a challenge, and was sent after all datagrams previously accepted from
// it.
type Heartbeat struct {
	Host, Boot  string
	Number      uint64 // increases with every heartbeat; resets when the sender restarts
	Part, Parts int    // 0-based index of this datagram, and number of datagrams in the heartbeat
	Sequence    uint64 // sequence number of the datagram
	Payloads    [][]byte
	From        netip.AddrPort
}

// Answer is a receiver's reply to one datagram of a heartbeat. Answers from one host are delivered in the
// order of the datagrams they refer to; late and duplicate answers are dropped.
type Answer struct {
	Host      string
	Heartbeat uint64 // number returned by Send
	Part      int    // 0-based index of the answered datagram
	Payload   []byte
	From      netip.AddrPort
}

// Heartbeats is a UDP socket that sends and receives heartbeats. It is safe for concurrent use.
type Heartbeats struct {
	config    Config
	conn      packetConn
	done      chan struct{}
	reader    sync.WaitGroup
	closeOnce sync.Once

	duplicateHeard, superseded, resumed chan struct{}

	mu        sync.Mutex
	keys      []sharedKey // the first encrypts outgoing datagrams
	session   token       // changes whenever the first key does
	aead      cipher.AEAD
	sequence  uint64 // of the last datagram sent
	heartbeat uint64 // number of the last heartbeat sent
	packed    [][][]byte
	lanes     []*lane // indexed by lane number
	byTarget  map[netip.AddrPort]*lane
	scratch   []byte
	pairs     map[string]*pair          // by host
	servers   map[netip.AddrPort]string // names by address
	tenures   map[string]*tenure        // by host

	receiver receiver // owned by the reading goroutine
}

// lane is the sender's state for one receiver.
type lane struct {
	number     uint32
	target     netip.AddrPort
	challenge  token
	challenged uint64  // number of the most recently challenged heartbeat
	verdict    verdict // the latest; 0 if none
	verdictAt  time.Duration
}

// packetConn is the subset of *net.UDPConn in use. Tests substitute a lossy network.
type packetConn interface {
	ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error)
	WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error)
	LocalAddr() net.Addr
	Close() error
}

// Listen opens the socket and starts receiving. It fails with model.CodeInvalid if the address, the names or the keys
// in config are unusable, and with model.CodeUnavailable if the address cannot be bound. No socket stays open then.
func Listen(config Config) (*Heartbeats, error) {
	address, err := netip.ParseAddrPort(config.Listen)
	if err != nil {
		return nil, model.Invalid("heartbeat address", "%q is not an address of the form ip:port", config.Listen)
	}

	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(address))
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "cannot listen for heartbeats: %w", err).
			WithHint("check that the address belongs to this host and is not in use by another daemon")
	}
	if err := conn.SetReadBuffer(socketBuffer); err != nil {
		config.Log.Debug("failed to enlarge the receive buffer of the heartbeat socket", "error", err)
	}
	return start(config, conn)
}

func start(config Config, conn packetConn) (*Heartbeats, error) {
	if len(config.Host) == 0 || len(config.Host) > maxNameLength || len(config.Boot) > maxNameLength ||
		config.HostKey == nil {
		return nil, errors.Join(conn.Close(),
			model.Errorf(model.CodeInvalid, "heartbeats require a host name, a boot ID and a host key"))
	}

	if config.Clock == nil {
		config.Clock = clock.SinceBoot
	}

	h := &Heartbeats{
		config:         config,
		conn:           conn,
		done:           make(chan struct{}),
		duplicateHeard: make(chan struct{}, 1),
		superseded:     make(chan struct{}, 1),
		resumed:        make(chan struct{}, 1),
		byTarget:       map[netip.AddrPort]*lane{},
		tenures:        map[string]*tenure{},
	}
	if err := h.SetKeys(config.Keys); err != nil {
		return nil, errors.Join(conn.Close(), err)
	}
	h.receiver = receiver{
		bySession: map[token]*session{},
		byHost:    map[string]*peerState{},
		answered:  map[string]answerPosition{},
		plain:     make([]byte, bufferSize),
	}
	h.SetHosts(config.Hosts)
	h.reader.Go(h.readLoop)
	return h, nil
}

// SetKeys replaces the keys. The first encrypts outgoing datagrams; all are accepted. Changing the first key
// starts a new session, which receivers challenge as after a restart. That costs a round trip but loses no
// heartbeat. It fails with model.CodeInvalid, and keeps the current keys, if there is no key or one is shorter than 16
// bytes.
func (h *Heartbeats) SetKeys(shared [][]byte) error {
	var next []sharedKey
	for _, key := range shared {
		derived, err := newSharedKey(key)
		if err != nil || len(key) < 16 {
			return errors.Join(err, model.Errorf(model.CodeInvalid, "heartbeat keys must be at least 16 bytes long"))
		}
		next = append(next, derived)
	}
	if len(next) == 0 {
		return model.Errorf(model.CodeInvalid, "heartbeats require a key of 16 bytes or more")
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.keys) == 0 || !bytes.Equal(h.keys[0].root, next[0].root) {
		var session token
		_, _ = rand.Read(session[:]) // documented never to fail
		*(*[sessionOwnerSize]byte)(session[:]) = sessionOwner(h.config.Host)
		aead, err := next[0].sessionCipher(session)
		if err != nil {
			return err
		}
		h.session = session
		h.aead = aead
	}
	h.keys = next
	return nil
}

// keysAndSession returns the accepted keys and the ID of the local session.
func (h *Heartbeats) keysAndSession() ([]sharedKey, token) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.keys, h.session
}

// Addr returns the local address of the socket.
func (h *Heartbeats) Addr() netip.AddrPort { return h.conn.LocalAddr().(*net.UDPAddr).AddrPort() }

// Close closes the socket, waits for running callbacks to end, and returns the socket's error. Further calls do nothing
// and return nil.
func (h *Heartbeats) Close() error {
	var err error
	h.closeOnce.Do(func() {
		close(h.done)
		err = h.conn.Close()
		h.reader.Wait()
	})
	return err
}

// Send sends one heartbeat to every target, packing the payloads into datagrams in order, and returns the
// heartbeat's number. The caller must not modify the payloads before the next Send, because they are
// retransmitted if a receiver replies with a challenge. An error for one payload or target does not affect
// the others. The errors are joined: model.CodeInvalid for a payload above PayloadLimit, and one for each datagram that
// cannot be written or whose target has no registered key. The number is valid in any case.
func (h *Heartbeats) Send(payloads [][]byte, targets []netip.AddrPort) (uint64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	var errs []error
	h.heartbeat++
	h.packed = h.packed[:0]
	remaining := 0
	for i, p := range payloads {
		need := len(p) + 3 // the uvarint length prefix takes at most 3 bytes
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
			overhead := headerSize + fixedSize + tagSize + macSize + 2 + len(h.config.Host) + len(h.config.Boot)
			remaining = datagramSize - overhead - need
		}
	}
	if len(h.packed) == 0 {
		h.packed = append(h.packed, nil) // an empty heartbeat still signals liveness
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

// sendTo sends the latest heartbeat on l. The caller must hold h.mu.
func (h *Heartbeats) sendTo(l *lane) error {
	var errs []error
	for i, payloads := range h.packed {
		errs = append(errs, h.write(h.servers[l.target], l.target, &frame{
			kind:      kindHeartbeat,
			token:     l.challenge,
			lane:      l.number,
			heartbeat: h.heartbeat,
			part:      uint16(i + 1),
			parts:     uint16(len(h.packed)),
			payloads:  payloads,
		}))
	}
	return errors.Join(errs...)
}

func (h *Heartbeats) write(host string, to netip.AddrPort, f *frame) error {
	f.host = []byte(h.config.Host)
	f.boot = []byte(h.config.Boot)
	h.sequence++
	h.scratch = seal(h.scratch, h.aead, h.session, h.sequence, f)
	datagram, err := h.appendMAC(h.scratch, h.scratch, host)
	if err != nil {
		return err
	}

	h.scratch = datagram
	_, err = h.conn.WriteToUDPAddrPort(datagram, to)
	return err
}

// reply sends a frame of the given kind in response to a datagram of a remote session.
func (h *Heartbeats) reply(to netip.AddrPort, sessionID token, kind byte, request *frame, payload []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	err := h.write(string(request.host), to, &frame{
		kind:      kind,
		token:     sessionID,
		lane:      request.lane,
		heartbeat: request.heartbeat,
		part:      request.part,
		parts:     request.parts,
		payloads:  [][]byte{payload},
	})
	if err != nil {
		h.config.Log.Debug("failed to send heartbeat reply", "to", to, "error", err)
	}
}

// handleChallenge records a receiver's challenge and retransmits the latest heartbeat with it.
func (h *Heartbeats) handleChallenge(f *frame) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(f.payloads) != 1 || len(f.payloads[0]) != tokenSize {
		return
	}
	l := h.lanes[f.lane]
	challenge := token(f.payloads[0])
	if f.heartbeat > h.heartbeat || f.heartbeat < l.challenged || challenge == l.challenge {
		return // stale or duplicate: every datagram of a heartbeat is challenged
	}

	l.challenge = challenge
	l.challenged = f.heartbeat
	if err := h.sendTo(l); err != nil {
		h.config.Log.Debug("failed to retransmit heartbeat after a challenge", "to", l.target, "error", err)
	}
}
