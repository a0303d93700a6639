package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// handshake is the first message on a connection: version (1 byte), protocol (1), the caller's generation (8)
// and the length-prefixed incarnation of the intended server. The response is version (1), generation (8) and
// status (1).
type greeting struct {
	protocol   byte
	generation uint64
	to         string // intended incarnation; checked for raftProtocol only
}

const (
	letIn       = '+'
	another     = '/' // the intended incarnation no longer exists
	otherwise   = '#' // Raft traffic never crosses generations
	greetingLen = 11  // without the incarnation
	answerLen   = 10
)

// errWrongIncarnation means that another incarnation now listens at a Raft member's address.
var errAnother = errors.New("the server has a new incarnation: its store directory was lost or moved aside")

// groupIdentity is a daemon's side of the handshake, which keeps generations and incarnations apart.
type belonging struct {
	own    *identity // nil on an agent, which follows the newest generation
	newest *newest
	passed func(generation uint64) // called when a server learns of a later generation
}

func (b *belonging) generation() uint64 {
	if b.own != nil {
		return b.own.Generation
	}
	return b.newest.get()
}

// observe records a peer's generation. It returns ErrExcluded on a server whose own generation is older.
func (b *belonging) hear(generation uint64) error {
	ours := b.generation()
	if generation <= ours {
		return nil
	}
	err := b.newest.learn(generation)
	if b.own != nil {
		b.passed(generation)
		return errors.Join(err, ErrExcluded)
	}
	return err
}

// clientHandshake sends the handshake and checks the response.
func (b *belonging) greet(conn io.ReadWriter, g greeting) error {
	ours := b.generation()
	hello := binary.BigEndian.AppendUint64([]byte{greetingVersion, g.protocol}, ours)
	if _, err := conn.Write(append(append(hello, byte(len(g.to))), g.to...)); err != nil {
		return err
	}
	answer := make([]byte, answerLen)
	if _, err := io.ReadFull(conn, answer[:1]); err != nil {
		return err
	}
	if answer[0] != greetingVersion {
		return fmt.Errorf("peer uses store protocol version %d, this daemon uses %d", answer[0], greetingVersion)
	}
	if _, err := io.ReadFull(conn, answer[1:]); err != nil {
		return err
	}
	theirs := binary.BigEndian.Uint64(answer[1:])
	if err := b.hear(theirs); err != nil {
		return err
	}
	switch {
	case answer[answerLen-1] == another:
		return errAnother
	case theirs < ours:
		return fmt.Errorf("peer belongs to Raft group generation %d, which was superseded by %d", theirs, ours)
	case answer[answerLen-1] != letIn:
		return errors.New("peer rejected the handshake")
	}
	return nil
}

// serverHandshake reads a handshake and responds. It returns an error if the caller is rejected. Agents of an
// older generation are accepted and learn the current one from the response.
func (b *belonging) answer(conn io.ReadWriter) (g greeting, err error) {
	hello := make([]byte, greetingLen)
	if _, err := io.ReadFull(conn, hello[:1]); err != nil {
		return g, err
	}
	if hello[0] != greetingVersion {
		_, err = conn.Write([]byte{greetingVersion})
		mismatch := fmt.Errorf("peer uses store protocol version %d, this daemon uses %d", hello[0], greetingVersion)
		return g, errors.Join(mismatch, err)
	}
	if _, err := io.ReadFull(conn, hello[1:]); err != nil {
		return g, err
	}
	to := make([]byte, hello[greetingLen-1])
	if _, err := io.ReadFull(conn, to); err != nil {
		return g, err
	}
	g = greeting{protocol: hello[1], generation: binary.BigEndian.Uint64(hello[2:]), to: string(to)}
	verdict, raft := byte(letIn), g.protocol == raftProtocol
	heard := b.hear(g.generation)
	switch {
	case raft && g.to != b.own.Incarnation:
		verdict, err = another, errAnother
	case raft && g.generation != b.own.Generation:
		verdict = otherwise
		err = fmt.Errorf("peer belongs to Raft group generation %d, this server to %d", g.generation, b.own.Generation)
	}
	response := binary.BigEndian.AppendUint64([]byte{greetingVersion}, b.own.Generation)
	_, written := conn.Write(append(response, verdict))
	return g, errors.Join(heard, err, written)
}
