package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
	"github.com/pgctl/pgctl/node/model"
)

// recoveryGap is by how much the log's index jumps when a group is made anew: beyond all that the lost servers may have
// committed and told agents, who never go back.
const recoveryGap = 1 << 32

// recover makes a new group of this server alone, of a later generation, out of the state in its folder. What the lost
// servers had acknowledged since is lost, so that every leadership is unknown. Broken off, it is done again.
func (s *Store) recover(c *Config, rc *raft.Config, snapshots raft.SnapshotStore) error {
	own := s.dialer.group.own
	next := identity{Incarnation: own.Incarnation, Generation: later(max(own.Generation, s.dialer.group.newest.get()))}
	self := ServerInfo{Name: s.name, Incarnation: own.Incarnation, Address: s.address, Voter: true}
	f := newFSM(s.log)
	f.stop = func(error) {} // what a newer version has written must not be left out: Snapshot has the error
	err := raft.RecoverCluster(rc, &recovering{f}, s.disk, s.disk, &ahead{snapshots}, s.net,
		raft.Configuration{Servers: []raft.Server{self.member()}})
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "a new group cannot be made out of %s: %v", c.Dir, err)
	}
	if err := errors.Join(s.dialer.group.newest.learn(next.Generation), next.save(c.Dir)); err != nil {
		return model.Errorf(model.CodeUnavailable, "the new group cannot be noted: %v", err)
	}
	*own = next
	s.log.Warn("a new group was made out of the state of this server", "generation", next.Generation)
	return nil
}

// later is the next generation. Its last 16 bits are drawn: if two survivors that do not reach each other are both made
// groups, one of these is the later one, and ends the other when they meet.
func later(generation uint64) uint64 { return (generation>>16+1)<<16 | rand.Uint64N(1<<16) }

// recovering replays what a folder has, and doubts it.
type recovering struct{ *fsm }

// Snapshot is the state as it is restored: with later revisions, and leaderships that have to be confirmed.
func (r *recovering) Snapshot() (raft.FSMSnapshot, error) {
	if r.behind != nil {
		return nil, r.behind
	}
	var have bytes.Buffer
	state := r.current.Load()
	if err := writeSnapshot(&have, state, saved); err != nil {
		return nil, err
	}
	t := r.begin(state.index + recoveryGap)
	t.at = time.Now()
	err := t.restore(&have, model.Event{
		Severity: model.SeverityError, Kind: "store.recovered", Message: "The majority of the servers was given up, and the state of one was made the group's",
	})
	if err != nil {
		return nil, fmt.Errorf("doubting the state: %w", err)
	}
	t.txn.Commit()
	r.publish(state.index + recoveryGap)
	return r.fsm.Snapshot()
}

// ahead writes snapshots of a later index.
type ahead struct{ raft.SnapshotStore }

// Create begins one.
func (a *ahead) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	return a.SnapshotStore.Create(version, index+recoveryGap, term, c, at, t)
}
