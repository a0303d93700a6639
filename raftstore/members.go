package raftstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/pgctl/pgctl/node/model"
)

const (
	foundEvery  = 100 * time.Millisecond // while waiting for other servers
	changeLimit = 10 * time.Second       // for a membership change
	whoLimit    = 2 * time.Second        // for PeerStatus
)

// ServerStatus is a server's own view of its Raft state.
type Standing struct {
	Name        string       `json:"name"`
	Incarnation string       `json:"incarnation"`
	Generation  uint64       `json:"generation"`
	Blank       bool         `json:"empty"`     // it has neither a log nor a snapshot
	Led         bool         `json:"hasLeader"` // it is, or is in contact with, the Raft leader
	Applied     uint64       `json:"applied"`   // index of the last applied entry
	LastTerm    uint64       `json:"lastTerm"`  // term of the last log entry
	LastIndex   uint64       `json:"lastIndex"`
	Members     []ServerInfo `json:"members"` // its latest Raft configuration
}

// Status returns this server's Raft status. It fails with CodeUnavailable on an agent.
func (s *Store) Standing() (Standing, error) {
	if s.raft == nil {
		return Standing{}, model.Errorf(model.CodeUnavailable, "this daemon is an agent").
			WithHint("connect to a server; `pgctl servers` lists them")
	}
	members, err := s.Servers()
	_, leader := s.raft.LeaderWithID()
	term, _ := strconv.ParseUint(s.raft.Stats()["last_log_term"], 10, 64) // always numeric
	own := s.dialer.group.own
	return Standing{
		Name: s.name, Incarnation: own.Incarnation, Generation: own.Generation,
		Blank: s.raft.LastIndex() == 0, Led: leader != "",
		Applied: s.raft.AppliedIndex(), LastTerm: term, LastIndex: s.raft.LastIndex(), Members: members,
	}, err
}

// Behind reports whether the log of s is less up to date than that of other (Raft paper, section 5.4.1).
func (s Standing) Behind(other Standing) bool {
	return s.LastTerm < other.LastTerm || s.LastTerm == other.LastTerm && s.LastIndex < other.LastIndex
}

// HasMember reports whether Members includes the given server incarnation.
func (s Standing) Has(name, incarnation string) bool {
	return slices.ContainsFunc(s.Members, func(m ServerInfo) bool {
		return m.Name == name && m.Incarnation == incarnation
	})
}

// PeerStatus requests the status of the server at address (host:port). It waits at most 2 s.
func (s *Store) Ask(ctx context.Context, address string) (standing Standing, err error) {
	ctx, cancel := context.WithTimeout(ctx, whoLimit)
	defer cancel()
	type result struct {
		answer []byte
		err    error
	}
	results := make(chan result, 1)
	deliver := func(answer []byte, err error) { results <- result{answer, err} }
	if err := s.leaders.send(ctx, address, opWho, nil, deliver); err != nil {
		return standing, fmt.Errorf("%s is unreachable", address)
	}
	select {
	case r := <-results:
		if err = r.err; err == nil {
			err = json.Unmarshal(r.answer, &standing)
		}
		return standing, err
	case <-ctx.Done():
		return standing, fmt.Errorf("%s did not respond: %w", address, ctx.Err())
	case <-s.ctx.Done():
		return standing, s.ctx.Err()
	}
}

// bootstrap creates the Raft group. Only the initial server whose name sorts first does so, and only when all
// initial servers are reachable and no known server has any state. This keeps a server that lost its store
// directory from bootstrapping a second time.
func (s *Store) found(c *Config) {
	byName := func(a, b Peer) int { return strings.Compare(a.Name, b.Name) }
	if len(c.Servers) == 0 || slices.MinFunc(c.Servers, byName).Name != s.name {
		return
	}
	said := ""
	for s.raft.LastIndex() == 0 {
		configuration, missing := s.first(c)
		if missing == "" {
			if err := s.settle(s.raft.BootstrapCluster(configuration)); err != nil {
				s.log.Error("failed to bootstrap the Raft group", "err", err)
			}
			return
		}
		if missing != said {
			s.log.Info("waiting for all initial servers before bootstrapping the Raft group", "missing", missing)
			said = missing
		}
		select {
		case <-s.ctx.Done():
			return
		case <-time.After(foundEvery):
		}
	}
}

// initialConfiguration returns the configuration to bootstrap with, or names the server that prevents it.
func (s *Store) first(c *Config) (configuration raft.Configuration, missing string) {
	for _, address := range s.others(c) {
		if there, err := s.Ask(s.ctx, address); err == nil && !there.Blank {
			return configuration, there.Name + ", which already belongs to a Raft group"
		}
	}
	for _, p := range c.Servers {
		m := ServerInfo{Name: p.Name, Address: p.Address, Incarnation: s.dialer.group.own.Incarnation}
		if p.Name != s.name {
			there, err := s.Ask(s.ctx, p.Address)
			if err != nil || !there.Blank {
				return configuration, p.Name
			}
			m.Incarnation = there.Incarnation
		}
		configuration.Servers = append(configuration.Servers, m.member())
	}
	return configuration, ""
}

// Excluded returns a channel that receives an error wrapping ErrExcluded when this server was removed, lost
// its store directory, or was superseded by a recovery. The daemon must then close the store and call Leave.
func (s *Store) Excluded() <-chan error { return s.excluded }

func (s *Store) exclude(why string) {
	select {
	case s.excluded <- fmt.Errorf("%w: %s", ErrExcluded, why):
	default:
	}
}

func (s *Store) passed(generation uint64) {
	s.exclude(fmt.Sprintf("the group was recovered without it (generation %d)", generation))
}

// watchMembership detects that this server has been excluded. It polls the other servers only while there is
// no contact with a Raft leader.
func (s *Store) belong(c *Config) {
	every := min(5*time.Second, c.Joining/4)
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for left := time.Duration(0); ; {
		select {
		case <-s.ctx.Done():
			return
		case <-ticker.C:
		}
		if s.raft.State() == raft.Leader || time.Since(s.raft.LastContact()) < every {
			left = 0
			continue
		}
		knows, by := s.leftOut(c)
		if left += every; by == "" {
			left = 0
		}
		if by != "" && (knows || left >= c.Joining) {
			s.exclude("it is missing from the Raft configuration of " + by)
		}
	}
}

// findExclusion returns the address of a server whose group has a leader but does not include this server.
// The exclusion is certain if this server has seen its own removal, or is an initial server with an empty
// (and hence lost) directory. Otherwise it may just be waiting to be added.
func (s *Store) leftOut(c *Config) (knows bool, by string) {
	own := s.dialer.group.own.Incarnation
	members, err := s.Servers()
	if err != nil {
		return false, ""
	}
	knows = !(Standing{Members: members}).Has(s.name, own) && (len(members) > 0 || len(c.Servers) > 0)
	for _, address := range s.others(c, members...) {
		there, err := s.Ask(s.ctx, address)
		if err == nil && there.Led && there.Has(there.Name, there.Incarnation) && !there.Has(s.name, own) {
			return knows, address
		}
	}
	return knows, ""
}

// peerAddresses returns the addresses of all other servers in members, the configuration and discovery.
func (s *Store) others(c *Config, members ...ServerInfo) (addresses []string) {
	for _, m := range members {
		addresses = append(addresses, m.Address)
	}
	for _, p := range c.Servers {
		addresses = append(addresses, p.Address)
	}
	if c.Around != nil {
		addresses = append(addresses, c.Around()...)
	}
	slices.Sort(addresses)
	return slices.DeleteFunc(slices.Compact(addresses), func(a string) bool { return a == s.address })
}

var errChanging = model.Errorf(model.CodeConflict, "another Raft membership change is in progress")

// AddServer adds m as a non-voter, waits for it to catch up and then makes it a voter. It is idempotent and
// must be called on the Raft leader. It fails with CodeConflict on a concurrent membership change.
func (s *Store) AddServer(ctx context.Context, m ServerInfo) error {
	if !s.changing.TryLock() {
		return errChanging
	}
	defer s.changing.Unlock()
	member, needed := m.member(), s.raft.CommitIndex()
	at, known, err := s.memberNow(member.ID)
	if err != nil || known != nil && known.Suffrage == raft.Voter {
		return err
	}
	if known == nil {
		if err := s.awaitServer(ctx, m, 0); err != nil {
			return err
		}
		if err := s.change(s.raft.AddNonvoter(member.ID, member.Address, at, changeLimit)); err != nil {
			return err
		}
	}
	if err := s.awaitServer(ctx, m, needed); err != nil {
		return err
	}
	if at, known, err = s.memberNow(member.ID); err != nil || known == nil {
		return errors.Join(err, model.Errorf(model.CodeConflict, "%s was removed while it was joining", m.Name))
	}
	return s.change(s.raft.AddVoter(member.ID, member.Address, at, changeLimit))
}

// awaitServer waits until m responds and has applied index.
func (s *Store) awaitServer(ctx context.Context, m ServerInfo, index uint64) error {
	for {
		there, err := s.Ask(ctx, m.Address)
		if err == nil && there.Incarnation == m.Incarnation && there.Applied >= index {
			return nil
		}
		if s.raft.State() != raft.Leader {
			return model.Errorf(model.CodeUnavailable, "this server is no longer the Raft leader")
		}
		select {
		case <-ctx.Done():
			return model.Errorf(model.CodeUnavailable, "%s is unreachable or has not caught up yet", m.Name)
		case <-s.ctx.Done():
			return s.ctx.Err()
		case <-time.After(foundEvery):
		}
	}
}

// RemoveServer removes m from the Raft group. It must be called on the Raft leader, which cannot remove
// itself; see TransferLeadership.
func (s *Store) RemoveServer(m ServerInfo) error {
	if !s.changing.TryLock() {
		return errChanging
	}
	defer s.changing.Unlock()
	id := m.member().ID
	at, known, err := s.memberNow(id)
	if err != nil || known == nil {
		return err
	}
	if m.Name == s.name && m.Incarnation == s.dialer.group.own.Incarnation {
		return model.Errorf(model.CodeRefused, "cannot remove %s while it is the Raft leader", m.Name)
	}
	return s.change(s.raft.RemoveServer(id, at, changeLimit))
}

// TransferLeadership hands Raft leadership to another server.
func (s *Store) Yield() error { return s.change(s.raft.LeadershipTransfer()) }

// findMember returns the index of the last configuration change (0 if unknown, which Raft treats as any) and
// the member with the given ID, if there is one.
func (s *Store) memberNow(id raft.ServerID) (at uint64, member *raft.Server, err error) {
	at = s.fsm.members.Load()
	f := s.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return 0, nil, model.Errorf(model.CodeUnavailable, "cannot read the Raft configuration: %v", err)
	}
	for _, m := range f.Configuration().Servers {
		if m.ID == id {
			return at, &m, nil
		}
	}
	return at, nil, nil
}

// awaitChange waits for a membership change or leadership transfer and translates its error.
func (s *Store) change(f raft.Future) error {
	err := s.settle(f)
	switch {
	case err == nil:
		return nil
	case strings.HasPrefix(err.Error(), "configuration changed since"):
		return model.Errorf(model.CodeConflict, "Raft membership was changed concurrently")
	}
	return model.Errorf(model.CodeUnavailable, "Raft membership change failed: %v", err)
}
