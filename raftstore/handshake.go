package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// handshake is the first message on a connection: version (1 byte), protocol (1), the caller's generation (8)
// and the length-prefixed incarnation of the intended server. The response is version (1), generation (8) and
// status (1). A proof (see peerAuthority) follows from the listener for provenProtocol, and from the caller
// after statusProve.
type handshake struct {
	protocol   byte
	generation uint64
	to         string // intended incarnation; checked for raftProtocol only
}

const (
	statusAccepted         = '+'
	statusWrongIncarnation = '/' // the intended incarnation no longer exists
	statusWrongGeneration  = '#' // Raft traffic never crosses generations
	statusProve            = '?' // accepted if the caller proves that it is a server
	handshakeLen           = 11  // without the incarnation
	handshakeResponseLen   = 10
)

// errWrongIncarnation means that another incarnation now listens at a Raft member's address.
var errWrongIncarnation = errors.New("the server has a new incarnation: its store directory was lost or moved aside")

func otherProtocolError(theirs byte) error {
	return fmt.Errorf("peer uses store protocol version %d, this daemon uses %d; install the same pgctl on both hosts",
		theirs, protocolVersion)
}

// groupIdentity is a daemon's side of the handshake, which keeps generations and incarnations apart.
type groupIdentity struct {
	self         *identity // nil on an agent, which follows the newest generation
	latest       *generationStore
	onSuperseded func(generation uint64) // called when a server learns of a later generation
	onRumor      func()                  // called when a host that may not be a server reports a later generation
	authority    *peerAuthority          // nil on an agent
}

func (id *groupIdentity) generation() uint64 {
	if id.self != nil {
		return id.self.Generation
	}
	return id.latest.get()
}

// observe records a peer's generation. It returns ErrExcluded on a server whose own generation is older.
func (id *groupIdentity) observe(generation uint64) error {
	ours := id.generation()
	if generation <= ours {
		return nil
	}

	err := id.latest.advance(generation)
	if id.self != nil {
		id.onSuperseded(generation)
		return errors.Join(err, ErrExcluded)
	}
	return err
}

// clientHandshake sends the handshake and checks the response.
func (id *groupIdentity) clientHandshake(conn io.ReadWriter, h handshake) error {
	ours := id.generation()
	if _, outside := id.authority.outsider(conn); outside && h.protocol == forwardProtocol {
		h.protocol = provenProtocol // its generation and status can exclude this server
	}

	hello := binary.BigEndian.AppendUint64([]byte{protocolVersion, h.protocol}, ours)
	hello = append(hello, byte(len(h.to)))
	hello = append(hello, h.to...)
	if _, err := conn.Write(hello); err != nil {
		return err
	}

	response := make([]byte, handshakeResponseLen)
	if _, err := io.ReadFull(conn, response[:1]); err != nil {
		return err
	}
	if response[0] != protocolVersion {
		return otherProtocolError(response[0])
	}
	if _, err := io.ReadFull(conn, response[1:]); err != nil {
		return err
	}

	theirs := binary.BigEndian.Uint64(response[1:])
	if h.protocol == provenProtocol && theirs >= ours {
		if err := id.authority.checkProof(conn, listeningSide); err != nil {
			return err
		}
	}
	if err := id.observe(theirs); err != nil {
		return err
	}

	status := response[handshakeResponseLen-1]
	switch {
	case status == statusWrongIncarnation:
		return errWrongIncarnation
	case theirs < ours:
		return fmt.Errorf("peer belongs to Raft group generation %d, which was superseded by %d", theirs, ours)
	case status == statusProve:
		return id.authority.sendProof(conn, dialingSide)
	case status != statusAccepted:
		return errors.New("peer rejected the handshake")
	}
	return nil
}

// serverHandshake reads a handshake and responds. It returns an error if the caller is rejected. Agents of an
// older generation are accepted and learn the current one from the response.
func (id *groupIdentity) serverHandshake(conn io.ReadWriter) (h handshake, err error) {
	hello := make([]byte, handshakeLen)
	if _, err := io.ReadFull(conn, hello[:1]); err != nil {
		return h, err
	}
	if hello[0] != protocolVersion {
		_, err = conn.Write([]byte{protocolVersion})
		return h, errors.Join(otherProtocolError(hello[0]), err)
	}

	if _, err := io.ReadFull(conn, hello[1:]); err != nil {
		return h, err
	}
	to := make([]byte, hello[handshakeLen-1])
	if _, err := io.ReadFull(conn, to); err != nil {
		return h, err
	}
	h = handshake{protocol: hello[1], generation: binary.BigEndian.Uint64(hello[2:]), to: string(to)}

	_, outside := id.authority.outsider(conn)
	var observeErr error
	if outside && h.generation > id.self.Generation {
		id.onRumor()
		observeErr = fmt.Errorf("peer reports Raft group generation %d, which no server has confirmed", h.generation)
	} else {
		observeErr = id.observe(h.generation)
	}

	status := byte(statusAccepted)
	raft := h.protocol == raftProtocol
	switch {
	case raft && h.to != id.self.Incarnation:
		status = statusWrongIncarnation
		err = errWrongIncarnation
	case raft && h.generation != id.self.Generation:
		status = statusWrongGeneration
		err = fmt.Errorf("peer belongs to Raft group generation %d, this server to %d",
			h.generation, id.self.Generation)
	case raft && outside:
		status = statusProve
	}

	response := binary.BigEndian.AppendUint64([]byte{protocolVersion}, id.self.Generation)
	_, writeErr := conn.Write(append(response, status))
	if status == statusProve {
		err = id.authority.checkProof(conn, dialingSide)
	}
	return h, errors.Join(observeErr, err, writeErr)
}
