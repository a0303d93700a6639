package raftstore

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
)

// The forward protocol multiplexes requests on one connection; responses arrive in any order. A frame
// consists of length (4 bytes), request ID (8), operation (1) and payload.
const (
	opApply   = 'a' // payload: a unit; response: its index
	opRead    = 'r' // response: the index that a linearizable read must wait for
	opServers = 's' // response: []ServerInfo as JSON
	opStatus  = 'w' // payload: the caller as a Peer; response: ServerStatus; both as JSON
	opInquire = 'q' // payload: inquiry as JSON; response: inquiryResponse as JSON

	opOK        = '+'
	opError     = '-' // errorResponse as JSON
	opNotLeader = '>' // the leader's address, if known

	idAndOpLen   = 8 + 1    // bytes that the length of a frame counts besides the payload
	maxFrame     = 8 << 20  // bytes
	maxUnsent    = 32 << 20 // bytes
	writeTimeout = 5 * time.Second
)

type errorResponse struct {
	Index   uint64       `json:"index,omitempty"`
	Error   *model.Error `json:"error"`
	Unknown bool         `json:"unknown,omitempty"`
}

// notLeaderError is a follower's redirect. The leader's address is empty if unknown.
type notLeaderError struct{ leader string }

func (*notLeaderError) Error() string { return errNotLeader.Error() }

// framer buffers frames and writes them from its own goroutine, so that senders never block.
type framer struct {
	conn   net.Conn
	mu     sync.Mutex
	buffer []byte
	ready  chan struct{}
}

func newFramer(conn net.Conn) *framer { return &framer{conn: conn, ready: make(chan struct{}, 1)} }

// put queues a frame. It returns false if the buffer is full.
func (f *framer) put(id uint64, op byte, payload []byte) bool {
	f.mu.Lock()
	if len(f.buffer)+len(payload) > maxUnsent {
		f.mu.Unlock()
		return false
	}
	f.buffer = binary.BigEndian.AppendUint32(f.buffer, uint32(idAndOpLen+len(payload)))
	f.buffer = binary.BigEndian.AppendUint64(f.buffer, id)
	f.buffer = append(f.buffer, op)
	f.buffer = append(f.buffer, payload...)
	f.mu.Unlock()

	offer(f.ready, struct{}{})
	return true
}

// run sends until the connection fails or done is closed.
func (f *framer) run(done <-chan struct{}) {
	var spare []byte
	for {
		select {
		case <-done:
			return
		case <-f.ready:
		}

		f.mu.Lock()
		out := f.buffer
		f.buffer = spare[:0]
		f.mu.Unlock()

		_ = f.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := f.conn.Write(out); err != nil {
			_ = f.conn.Close()
			return
		}

		spare = out
		if cap(spare) > 1<<20 {
			spare = nil
		}
	}
}

func readFrame(r *bufio.Reader) (id uint64, op byte, payload []byte, err error) {
	var head [4 + idAndOpLen]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size < idAndOpLen || size > maxFrame {
		return 0, 0, nil, fmt.Errorf("invalid frame size %d", size)
	}

	payload = make([]byte, size-idAndOpLen)
	_, err = io.ReadFull(r, payload)
	return binary.BigEndian.Uint64(head[4:]), head[12], payload, err
}

// responseFunc is called once with the response to a request. It must not block.
type responseFunc func(payload []byte, err error)

// client is a connection to a server.
type client struct {
	ready  chan struct{} // closed once connected or err is set
	err    error
	framer *framer
	mu     sync.Mutex
	calls  map[uint64]responseFunc // nil after the connection is lost
	lastID uint64
}

// clientPool holds at most one connection per server.
type clientPool struct {
	dialer *dialer
	mu     sync.Mutex
	open   map[string]*client
	last   string // address to try first
	closed bool
	wg     sync.WaitGroup
}

// send queues a request. If it returns an error, the request was definitely not sent.
func (c *clientPool) send(ctx context.Context, address string, op byte, payload []byte, response responseFunc) error {
	conn := c.get(ctx, address)
	select {
	case <-conn.ready:
	case <-ctx.Done():
		return errNotLeader
	}
	if conn.err != nil {
		return errNotLeader
	}

	conn.mu.Lock()
	if conn.calls == nil {
		conn.mu.Unlock()
		return errNotLeader
	}
	conn.lastID++
	id := conn.lastID
	conn.calls[id] = response
	conn.mu.Unlock()

	if !conn.framer.put(id, op, payload) && conn.take(id) != nil {
		return errNotLeader
	}
	return nil
}

// get returns the client for address, dialing in the background if there is none.
func (c *clientPool) get(ctx context.Context, address string) *client {
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn, ok := c.open[address]; ok {
		return conn
	}

	conn := &client{ready: make(chan struct{}), calls: map[uint64]responseFunc{}}
	if c.closed {
		conn.err = errNotLeader
		close(conn.ready)
		return conn
	}

	c.open[address] = conn
	c.wg.Go(func() { c.run(context.WithoutCancel(ctx), conn, address) })
	return conn
}

func (c *clientPool) run(ctx context.Context, conn *client, address string) {
	socket, err := c.dialer.dial(ctx, address, forwardProtocol)
	c.mu.Lock()
	if err == nil && c.closed {
		err = errNotLeader
		_ = socket.Close()
	}
	if err != nil {
		delete(c.open, address)
		conn.err = err
	} else {
		conn.framer = newFramer(socket)
	}
	close(conn.ready)
	c.mu.Unlock()
	if err != nil {
		return
	}

	done := make(chan struct{})
	c.wg.Go(func() { conn.framer.run(done) })
	err = conn.read(func() { c.prefer(address) })
	_ = socket.Close()
	close(done)

	c.mu.Lock()
	delete(c.open, address)
	c.mu.Unlock()

	conn.mu.Lock()
	calls := conn.calls
	conn.calls = nil
	conn.mu.Unlock()
	for _, response := range calls {
		response(nil, outcomeUnknown(fmt.Sprintf("the connection to %s was lost: %v", address, err)))
	}
}

// prefer records the address of a server that handled a request successfully.
func (c *clientPool) prefer(address string) {
	c.mu.Lock()
	c.last = address
	c.mu.Unlock()
}

// preferred returns all, with the address recorded by prefer first.
func (c *clientPool) preferred(all []string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == "" {
		return all
	}
	return append([]string{c.last}, slices.DeleteFunc(slices.Clone(all), func(a string) bool { return a == c.last })...)
}

func (c *clientPool) close() {
	c.mu.Lock()
	c.closed = true
	for _, conn := range c.open {
		if conn.framer != nil {
			_ = conn.framer.conn.Close()
		}
	}
	c.mu.Unlock()
	c.wg.Wait()
}

func (c *client) take(id uint64) responseFunc {
	c.mu.Lock()
	defer c.mu.Unlock()
	response := c.calls[id]
	delete(c.calls, id)
	return response
}

// read dispatches responses until the connection fails. It calls onSuccess for the first successful one.
func (c *client) read(onSuccess func()) error {
	r := bufio.NewReaderSize(c.framer.conn, 64<<10)
	first := true
	for {
		id, op, payload, err := readFrame(r)
		if err != nil {
			return err
		}
		response := c.take(id)
		if response == nil {
			continue
		}

		switch op {
		case opNotLeader:
			response(nil, &notLeaderError{string(payload)})
		case opError:
			response(nil, decodeError(payload))
		default:
			if first {
				onSuccess()
				first = false
			}
			response(payload, nil)
		}
	}
}

func decodeError(payload []byte) error {
	var r errorResponse
	if err := json.Unmarshal(payload, &r); err != nil || r.Error == nil {
		return outcomeUnknown("malformed response from the Raft leader")
	}
	if r.Unknown {
		return outcomeUnknownError{r.Error}
	}
	return r.Error
}
