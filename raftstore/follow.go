package raftstore

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// FollowConfig is what an agent needs.
type FollowConfig struct {
	Name      string                             // the host's name
	Addresses func() []string                    // host:port of the servers' transports, as known now
	TLS       *tls.Config                        // as of a server
	Known     string                             // as of a server
	Judge     JudgeFunc                          // as of a server
	Log       *slog.Logger                       // nil: nothing is logged
	Explain   func(peer string, err error) error // as of a server
}

const (
	silenceLimit = 3 * time.Second  // of a server's stream, before it begins and within what it sends
	missingLimit = 3 * currentEvery // between that: the server is gone, and an election may wait for what this host has to hear
)

// Follow starts an agent: a copy of the state without secrets, kept in memory and fed by any server,
// that stays readable while no server can be reached (see Age). It returns at once; State has index
// 0 until the first server answers.
func Follow(c FollowConfig) (*Store, error) {
	if err := checkName("name", c.Name, maxHostName); err != nil {
		return nil, err
	}
	if c.Addresses == nil {
		return nil, model.Errorf(model.CodeInvalid, "an agent needs the addresses of servers").At("addresses")
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	known, err := openNewest(c.Known)
	if err != nil {
		return nil, err
	}
	s := newStore(c.Name, c.TLS, c.Log, known)
	s.addresses, s.dialer.judge, s.dialer.quiet.explain = c.Addresses, c.Judge, c.Explain
	s.start(s.followServers)
	return s, nil
}

// followServers follows one server after the other, in no order, so that agents spread; but the one that was lost last
// comes last, since one without power takes long to refuse a connection.
func (s *Store) followServers() {
	lost := ""
	for s.ctx.Err() == nil {
		all := slices.Compact(slices.Sorted(slices.Values(s.addresses()))) // one may be known from several sides
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		if i := slices.Index(all, lost); i >= 0 {
			all = append(slices.Delete(all, i, i+1), lost)
		}
		for _, address := range all {
			if s.ctx.Err() != nil {
				return
			}
			if err := s.followServer(address); err != nil && s.ctx.Err() == nil {
				s.log.Debug("following a server ended", "peer", address, "err", err)
			}
			lost = address
		}
		select {
		case <-s.ctx.Done():
		case <-time.After(200*time.Millisecond + rand.N(300*time.Millisecond)):
		}
	}
}

func (s *Store) followServer(address string) error {
	conn, err := s.dialer.dial(s.ctx, address, streamProtocol)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(s.ctx, func() { _ = conn.Close() })()
	w := &streamWriter{conn, bufio.NewWriter(conn)}
	_ = w.frame(frameHave, binary.AppendUvarint(nil, s.State().index)) // Flush has its error
	if err := w.out.Flush(); err != nil {
		return err
	}
	r := bufio.NewReaderSize(conn, 64<<10)
	for wait := silenceLimit; ; wait = missingLimit {
		_ = conn.SetReadDeadline(time.Now().Add(wait))
		if _, err := r.Peek(1); err != nil {
			return err
		}
		_ = conn.SetReadDeadline(time.Now().Add(silenceLimit))
		kind, payload, err := readStreamFrame(r)
		if err != nil {
			return err
		}
		received := time.Since(s.started)
		switch kind {
		case frameSnapshot:
			err = s.loadStream(&snapshotReader{conn: conn, frames: r, part: payload})
		case frameChange:
			err = s.fsm.follow(payload)
		case frameCurrent:
			err = s.noteCurrent(received, payload)
		default:
			err = fmt.Errorf("a frame %q, which is unknown here", kind)
		}
		if errors.Is(err, errAlone) || errors.Is(err, errNothingRestored) {
			return err
		}
		if err != nil {
			s.log.Warn("what a server sent cannot be used", "peer", address, "err", err)
			return err
		}
	}
}

// aloneLimit is how long a server may hear no leader before an agent looks for another one: nothing new comes from it.
const aloneLimit = 5 * time.Second

var errAlone = errors.New("it hears no leader")

func (s *Store) noteCurrent(received time.Duration, payload []byte) error {
	age, n := binary.Uvarint(payload)
	if n <= 0 {
		return errors.New("an age that cannot be read")
	}
	if time.Duration(age) > aloneLimit {
		return errAlone
	}
	if at := received - time.Duration(age); time.Duration(age) >= 0 && at > 0 {
		s.current.Store(max(int64(at), s.current.Load()))
	}
	return nil
}

// ErrOtherGroup ends an agent whose servers are gone, with others in their place that hold an older state: all that it knows, and
// waits for, is of a time that is over. It starts anew.
var ErrOtherGroup = errors.New("the servers are others than before, and their state is older")

// errNothingRestored keeps an agent from forgetting its instances before an operator has restored what the new servers are to know.
var errNothingRestored = errors.New("the servers are others than before, and know no clusters yet")

// Estranged says whether an agent goes by what former servers said, since the present ones know no clusters yet: nor may they know it.
func (s *Store) Estranged() bool { return s.estranged.Load() }

// manages says whether there are any clusters.
func (s *State) manages() bool {
	for range s.Clusters() {
		return true
	}
	return false
}

// loadStream reads a snapshot to its end and puts it in place of what was there.
func (s *Store) loadStream(r *snapshotReader) error {
	db, d, index, err := loadSnapshot(r, json.Unmarshal)
	if err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, r); err != nil { // the end
		return err
	}
	if now := s.State(); index < now.index {
		if now.manages() && !(&State{txn: db.Txn(false)}).manages() {
			s.estranged.Store(true)
			return errNothingRestored
		}
		s.fail(ErrOtherGroup)
		return ErrOtherGroup
	}
	s.estranged.Store(false)
	s.fsm.replace(db, d, index)
	return nil
}

// snapshotReader reads the frames of a snapshot as one.
type snapshotReader struct {
	conn   interface{ SetReadDeadline(time.Time) error }
	frames *bufio.Reader
	part   []byte
	ended  bool
}

// Read reads on; io.EOF is the end of the snapshot.
func (r *snapshotReader) Read(p []byte) (int, error) {
	for len(r.part) == 0 {
		if r.ended {
			return 0, io.EOF
		}
		_ = r.conn.SetReadDeadline(time.Now().Add(silenceLimit))
		kind, payload, err := readStreamFrame(r.frames)
		switch {
		case err != nil:
			return 0, err
		case kind == frameEnd:
			r.ended = true
		case kind == frameSnapshot:
			r.part = payload
		default:
			return 0, fmt.Errorf("a frame %q within a snapshot", kind)
		}
	}
	n := copy(p, r.part)
	r.part = r.part[n:]
	return n, nil
}
