package raftstore

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// The stream protocol replicates the state to agents. A frame consists of length (4 bytes), type (1) and
// payload. The agent sends its index; the server responds with a snapshot or the missing changes and then
// keeps streaming.
const (
	frameResume   = 'H' // index of the agent's state (0: none), and any receipt as JSON
	frameSnapshot = 'S' // a part of a snapshot
	frameEnd      = 'E' // the snapshot is complete
	frameChange   = 'C' // the changes of one entry
	frameAge      = 'K' // the agent has caught up; payload: the server's Age in nanoseconds
	frameReceipt  = 'R' // the receipt for the state that the agent now has, as JSON
	frameReverted = 'V' // the servers have lost the state that the agent has; the stream ends
	// frameResumeServer is frameResume from a server whose disk has stalled. It also gets serverOnlyTables.
	frameResumeServer = 'M'

	maxStreamFrame     = 64 << 20
	ageInterval        = 500 * time.Millisecond
	streamWriteTimeout = 10 * time.Second // per write
)

// streamWriter writes frames of the stream protocol.
type streamWriter struct {
	conn net.Conn
	out  *bufio.Writer
}

func (w *streamWriter) frame(kind byte, payload []byte) error {
	_ = w.conn.SetWriteDeadline(time.Now().Add(streamWriteTimeout))
	head := append(binary.BigEndian.AppendUint32(nil, uint32(1+len(payload))), kind)
	_, _ = w.out.Write(head) // a bufio.Writer keeps its first error
	_, err := w.out.Write(payload)
	return err
}

// Write sends part as a snapshot frame.
func (w *streamWriter) Write(part []byte) (int, error) {
	return len(part), w.frame(frameSnapshot, part)
}

func readStreamFrame(r *bufio.Reader) (byte, []byte, error) {
	var head [5]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size < 1 || size > maxStreamFrame {
		return 0, nil, fmt.Errorf("invalid frame size %d", size)
	}

	payload := make([]byte, size-1)
	_, err := io.ReadFull(r, payload)
	return head[4], payload, err
}

// serveStream streams the state to one agent.
func (s *Store) serveStream(conn net.Conn) {
	r := bufio.NewReader(conn)
	kind, payload, err := readStreamFrame(r)
	have, n := binary.Uvarint(payload)
	toServer := kind == frameResumeServer
	if err != nil || (kind != frameResume && !toServer) || n <= 0 {
		return
	}

	gone := make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer conn.Close()
	wg.Go(func() { // the agent sends nothing more, so this detects a disconnect
		_, _ = r.ReadByte()
		close(gone)
	})

	w := &streamWriter{conn, bufio.NewWriterSize(conn, 64<<10)}
	have, err = s.resumeIndex(have, Receipt(payload[n:]).decode())
	if errors.Is(err, ErrReverted) {
		_ = errors.Join(w.frame(frameReverted, nil), w.out.Flush()) // the agent would ask again
	}
	if err == nil { // otherwise it will try another server
		s.stream(w, have, toServer, gone)
	}
}

// stream sends the changes after index have, until the connection fails or gone is closed.
func (s *Store) stream(w *streamWriter, have uint64, toServer bool, gone <-chan struct{}) {
	var err error
	receipted := uint64(0)
	ticker := time.NewTicker(ageInterval)
	defer ticker.Stop()
	for sendAge := true; s.mayStream(w.conn, toServer); {
		state := s.fsm.current.Load()
		age := s.Age()
		have, err = s.sendSince(w, state, have, toServer)
		if err != nil {
			return
		}
		if have == state.index && have != receipted && !toServer {
			receipted = have
			text, _ := json.Marshal(s.receiptFor(state)) // cannot fail
			_ = w.frame(frameReceipt, text)              // Flush reports the error
		}
		if sendAge && have <= state.index {
			err = w.frame(frameAge, binary.AppendUvarint(nil, uint64(age)))
		}
		if err != nil || w.out.Flush() != nil {
			return
		}

		select {
		case <-state.next:
			sendAge = false
		case <-ticker.C:
			sendAge = true
		case <-gone:
			return
		case <-s.ctx.Done():
			return
		}
	}
}

// mayStream reports whether the stream on conn can go on. It cannot if this server's own state is not advancing, or if
// a peer that gets secrets is no member of the Raft group.
func (s *Store) mayStream(conn net.Conn, toServer bool) bool {
	if toServer {
		if _, outside := s.dialer.group.authority.outsider(conn); outside {
			return false
		}
	}
	return s.leads() || !s.streaming.Load()
}

// resumeIndex returns the index after which an agent needs the changes. If the agent has something that this server
// lacks even after a linearizable read, it fails with ErrReverted, or for a previous Raft group returns 0 to force a
// snapshot.
func (s *Store) resumeIndex(have uint64, theirs receipt) (uint64, error) {
	fits := func() bool { return have <= s.State().index && (theirs.Group == 0 || s.judge(theirs) == included) }
	if fits() {
		return have, nil
	}

	ctx, cancel := context.WithTimeout(s.ctx, streamReadTimeout/2)
	defer cancel()
	if err := s.linearize(ctx); err != nil {
		return have, err
	}

	switch {
	case s.State().index == 0:
		return have, errors.New("the store is still empty")
	case theirs.Group != 0 && s.judge(theirs) == missing:
		return have, ErrReverted
	case !fits():
		return 0, nil
	}
	return have, nil
}

// sendSince sends the changes after index have and returns the agent's new index. It sends nothing if the
// agent is ahead, so that an agent's state never moves backward.
func (s *Store) sendSince(w *streamWriter, state *State, have uint64, toServer bool) (uint64, error) {
	if state.index <= have {
		return have, nil
	}

	include := agentTables
	encode := (*delta).encoded
	if toServer {
		include = tables
		encode = func(d *delta) []byte { return d.encodeWithout(nil) }
	}

	deltas, complete := s.fsm.recent.after(have)
	if !complete || have == 0 {
		if err := writeSnapshot(w, state, include); err != nil {
			return state.index, err
		}
		return state.index, w.frame(frameEnd, nil)
	}

	for _, d := range deltas {
		if err := w.frame(frameChange, encode(d)); err != nil {
			return have, err
		}
		have = d.index
	}
	return have, nil
}

// encoded returns the payload of a frameChange for agents.
func (d *delta) encoded() []byte {
	d.encode.Do(func() { d.bytes = d.encodeWithout(serverOnlyTables) })
	return d.bytes
}

// encodeWithout returns the payload of a frameChange: the index, then for each row its table tag, 1 (put) or 0
// (delete), and its JSON.
func (d *delta) encodeWithout(omitted []*table) []byte {
	payload := binary.AppendUvarint(nil, d.index)
	for _, c := range d.changes {
		if slices.Contains(omitted, c.table) {
			continue
		}

		row := c.after
		isPut := byte(1)
		if row == nil {
			row = c.before
			isPut = 0
		}
		data, _ := json.Marshal(row) // writeSnapshot reports rows that cannot be encoded
		payload = appendBytes(append(payload, tagOf(c.table), isPut), data)
	}
	return payload
}

// applyDelta applies the payload of a frameChange. A malformed payload changes nothing.
func (f *fsm) applyDelta(payload []byte) error {
	r := wireReader{data: payload}
	index := r.uvarint()
	var changes []change
	for r.err == nil && len(r.data) > 0 {
		tag := r.byte()
		isPut := r.byte()
		data := r.bytes()
		tb, err := tableOf(tag)
		if err != nil || r.err != nil {
			return errors.Join(err, r.err)
		}
		row, err := decodeRow(tb, data, json.Unmarshal)
		if err != nil {
			return err
		}
		if isPut == 1 {
			changes = append(changes, change{tb, nil, row})
		} else {
			changes = append(changes, change{tb, row, nil})
		}
	}
	if r.err != nil || index <= f.current.Load().index {
		return fmt.Errorf("malformed or out-of-order change at index %d", index)
	}

	t := f.begin(index)
	for _, c := range changes {
		if c.after != nil {
			t.put(c.table, c.after)
		} else if row := t.lookup(c.table, c.table.id(c.before)); row != nil {
			t.drop(c.table, row)
		}
	}
	t.txn.Commit()
	f.publish(index)
	return nil
}
