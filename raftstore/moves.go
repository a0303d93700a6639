package raftstore

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Intervals of followMoves.
const (
	searchInterval  = time.Second     // while this server has no Raft leader, or knows of a move that is not committed
	settledInterval = 5 * time.Second // otherwise
)

// addressBook holds where members have been found whose address in the Raft configuration is outdated. An address only
// says where to connect: the handshake proves who answers. So a wrong entry can cost a connection, but never a vote.
type addressBook struct {
	mu    sync.Mutex
	found map[raft.ServerAddress]raft.ServerAddress // by the address in the Raft configuration
}

// resolve returns the address at which to reach the member that has the given one in the Raft configuration.
func (b *addressBook) resolve(configured raft.ServerAddress) raft.ServerAddress {
	b.mu.Lock()
	defer b.mu.Unlock()
	if found, moved := b.found[configured]; moved {
		return found
	}
	return configured
}

func (b *addressBook) set(configured, found raft.ServerAddress) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.found == nil {
		b.found = map[raft.ServerAddress]raft.ServerAddress{}
	}
	b.found[configured] = found
}

// prune drops the entries that members no longer need, and reports whether any remain.
func (b *addressBook) prune(members []raft.Server) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.found, func(configured, found raft.ServerAddress) bool {
		inUse := slices.ContainsFunc(members, func(m raft.Server) bool { return m.Address == configured })
		return !inUse || found == configured
	})
	return len(b.found) > 0
}

// followMoves keeps the group together when servers start under new addresses. A server that has moved, or has no Raft
// leader, asks every address that it knows for a status. That shows it who is where, and tells the others where it is.
// The Raft leader commits the new addresses as ordinary changes of the configuration.
func (s *Store) followMoves(c *Config) {
	for started := true; ; started = false {
		members := s.raft.GetConfiguration().Configuration().Servers
		hasMoved := s.noteOwnAddress(members)
		_, leader := s.leaderWithID()
		if hasMoved || (leader == "" && len(members) > 1 && !started) {
			known, _ := s.Servers() // none on error
			s.locate(s.peerAddresses(c, known...))
		}
		if s.IsLeader() {
			s.commitMoves(members)
		}

		interval := settledInterval
		if s.transport.book.prune(s.raft.GetConfiguration().Configuration().Servers) || leader == "" {
			interval = searchInterval
		}
		select {
		case <-s.ctx.Done():
			return
		case address := <-s.callers:
			s.locate([]string{address})
		case <-time.After(interval):
		}
	}
}

// noteOwnAddress reports whether members has this server under another address than the one on which it listens.
func (s *Store) noteOwnAddress(members []raft.Server) bool {
	self := ServerInfo{Name: s.name, Incarnation: s.dialer.group.self.Incarnation, Address: s.address}.raftServer()
	for _, m := range members {
		if m.ID == self.ID && m.Address != self.Address {
			s.transport.book.set(m.Address, self.Address)
			return true
		}
	}
	return false
}

// noteCaller makes followMoves look at the address that another server has given as its own, unless it is known.
func (s *Store) noteCaller(name, address string) {
	members, _ := s.Servers() // none on error
	isElsewhere := func(m ServerInfo) bool { return m.Name == name && m.Address != address }
	if address == "" || !slices.ContainsFunc(members, isElsewhere) {
		return
	}

	select {
	case s.callers <- address:
	default: // it asks again
	}
}

// locate records the members that answer at one of addresses, and no longer at their last one. A member that answers at
// both is two machines, of which the group keeps the one that it has.
func (s *Store) locate(addresses []string) {
	for _, peer := range s.statusOfAll(addresses) {
		found := ServerInfo{Name: peer.Name, Incarnation: peer.Incarnation, Address: peer.Address}.raftServer()
		_, member, _ := s.findMember(found.ID) // nil on error
		if member == nil || peer.Name == s.name || !slices.Contains(addresses, peer.Address) {
			continue
		}

		last := s.transport.book.resolve(member.Address)
		if last == found.Address {
			continue
		}
		other, err := s.PeerStatus(s.ctx, hostPort(last))
		if err == nil && other.Name == peer.Name && other.Incarnation == peer.Incarnation {
			continue
		}

		s.log.Info("a server has a new address", "server", peer.Name, "from", hostPort(last), "to", peer.Address)
		s.transport.book.set(member.Address, found.Address)
	}
}

// commitMoves writes the addresses at which members were found to the Raft configuration. It changes no vote.
func (s *Store) commitMoves(members []raft.Server) {
	if !s.membershipMu.TryLock() {
		return
	}
	defer s.membershipMu.Unlock()

	for _, m := range members {
		configIndex, member, _ := s.findMember(m.ID) // nil on error
		if member == nil {
			continue
		}
		address := s.transport.book.resolve(member.Address)
		if address == member.Address {
			continue
		}

		// For an existing member, AddNonvoter only sets the address. A voter stays one.
		if err := s.awaitChange(s.raft.AddNonvoter(member.ID, address, configIndex, changeTimeout)); err != nil {
			s.log.Info("failed to commit the new address of a server; will retry", "server", member.ID, "err", err)
			return
		}
	}
}
