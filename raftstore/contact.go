package raftstore

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// silentServers remembers which servers do not answer the heartbeats of this Raft leader. The zero value has none.
type silentServers struct {
	mu    sync.Mutex
	since map[raft.ServerID]silence
}

type silence struct {
	term        uint64
	lastContact time.Time
}

// watchContact keeps s.silent up to date until the store closes.
func (s *Store) watchContact() {
	// Raft calls the filter for each observation. A channel could drop the one that ends a silence.
	observer := raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		s.silent.observe(o.Data, o.Raft.CurrentTerm())
		return false
	})
	s.raft.RegisterObserver(observer)
	defer s.raft.DeregisterObserver(observer)
	<-s.ctx.Done()
}

func (s *silentServers) observe(observation any, term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch o := observation.(type) {
	case raft.FailedHeartbeatObservation:
		if s.since == nil {
			s.since = map[raft.ServerID]silence{}
		}
		s.since[o.PeerID] = silence{term, o.LastContact}
	case raft.ResumedHeartbeatObservation:
		delete(s.since, o.PeerID)
	case raft.PeerObservation:
		delete(s.since, o.Peer.ID)
	}
}

// of returns ServerInfo.Silence for the leader of term.
func (s *silentServers) of(id raft.ServerID, term uint64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if found, silent := s.since[id]; silent && found.term == term {
		return time.Since(found.lastContact)
	}
	return 0
}
