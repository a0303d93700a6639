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
	foundEvery  = 100 * time.Millisecond // the first server looks whether the others are there
	changeLimit = 10 * time.Second       // of one change of the set of servers
	whoLimit    = 2 * time.Second        // of one question to another server
)

// Standing is what a server says about its part in the group.
type Standing struct {
	Name        string       `json:"name"`
	Incarnation string       `json:"incarnation"`
	Generation  uint64       `json:"generation"`
	Blank       bool         `json:"blank"`    // it has never had a state
	Led         bool         `json:"led"`      // it is the leader, or hears one
	Applied     uint64       `json:"applied"`  // up to where it has the state
	LastTerm    uint64       `json:"lastTerm"` // of the last entry of its log
	LastIndex   uint64       `json:"lastIndex"`
	Members     []ServerInfo `json:"members"` // of the group, as it knows them
}

// Standing is this server's part in the group; an agent has none.
func (s *Store) Standing() (Standing, error) {
	if s.raft == nil {
		return Standing{}, model.Errorf(model.CodeUnavailable, "this daemon is an agent").WithHint("ask a server: pgctl servers")
	}
	members, err := s.Servers()
	_, leader := s.raft.LeaderWithID()
	term, _ := strconv.ParseUint(s.raft.Stats()["last_log_term"], 10, 64) // Raft prints a number
	own := s.dialer.group.own
	return Standing{
		Name: s.name, Incarnation: own.Incarnation, Generation: own.Generation, Blank: s.raft.LastIndex() == 0, Led: leader != "",
		Applied: s.raft.AppliedIndex(), LastTerm: term, LastIndex: s.raft.LastIndex(), Members: members,
	}, err
}

// Behind says whether another server's log has something that this one's lacks.
func (s Standing) Behind(other Standing) bool {
	return s.LastTerm < other.LastTerm || s.LastTerm == other.LastTerm && s.LastIndex < other.LastIndex
}

// Has says whether the server of a name and incarnation is a member.
func (s Standing) Has(name, incarnation string) bool {
	return slices.ContainsFunc(s.Members, func(m ServerInfo) bool { return m.Name == name && m.Incarnation == incarnation })
}

// Ask asks the server at an address for its part in the group. Errors say that there is none, or none that answers.
func (s *Store) Ask(ctx context.Context, address string) (standing Standing, err error) {
	ctx, cancel := context.WithTimeout(ctx, whoLimit)
	defer cancel()
	type result struct {
		answer []byte
		err    error
	}
	results := make(chan result, 1)
	if err := s.leaders.send(ctx, address, opWho, nil, func(answer []byte, err error) { results <- result{answer, err} }); err != nil {
		return standing, fmt.Errorf("%s does not answer", address)
	}
	select {
	case r := <-results:
		if err = r.err; err == nil {
			err = json.Unmarshal(r.answer, &standing)
		}
		return standing, err
	case <-ctx.Done():
		return standing, fmt.Errorf("%s does not answer: %w", address, ctx.Err())
	case <-s.ctx.Done():
		return standing, s.ctx.Err()
	}
}

// found makes the group, once. The first server by name does it, when all of them are there and none has ever had a
// state, and no other server is known: so nobody who lost its folder takes part in a group that it does not remember.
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
				s.log.Error("the group cannot be made", "err", err)
			}
			return
		}
		if missing != said {
			s.log.Info("the group is made when all of its first servers are there", "missing", missing)
			said = missing
		}
		select {
		case <-s.ctx.Done():
			return
		case <-time.After(foundEvery):
		}
	}
}

// first is the first configuration, unless somebody is missing.
func (s *Store) first(c *Config) (configuration raft.Configuration, missing string) {
	for _, address := range s.others(c) {
		if there, err := s.Ask(s.ctx, address); err == nil && !there.Blank {
			return configuration, there.Name + ", which belongs to a group"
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

// Excluded gets why the group goes on without this server: it was removed, its folder was lost and it is another one
// now, or the group was made anew meanwhile. The daemon must close the store then, and put the folder aside (Leave).
func (s *Store) Excluded() <-chan error { return s.excluded }

func (s *Store) exclude(why string) {
	select {
	case s.excluded <- fmt.Errorf("%w: %s", ErrExcluded, why):
	default:
	}
}

func (s *Store) passed(generation uint64) {
	s.exclude(fmt.Sprintf("it was made anew after a loss (generation %d)", generation))
}

// belong finds out when the group goes on without this server. Who hears its leader need not ask.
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
			s.exclude("it is not among the servers that " + by + " knows")
		}
	}
}

// leftOut asks the others for a group that has a leader and lacks this server. Who has seen its own removal knows, and
// so does a first server whose folder is empty: it was lost. Another one may have been prepared, and not added yet.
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

// others are the addresses of all other servers that are known from anywhere.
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

var errChanging = model.Errorf(model.CodeConflict, "the set of servers is being changed: one change at a time")

// AddServer gives a daemon a vote, once it has the state: until then it takes part without one. It may be repeated.
// Only the leader can; CodeConflict says that another change is being made, or was meanwhile.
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
		return errors.Join(err, model.Errorf(model.CodeConflict, "%s was removed meanwhile", m.Name))
	}
	return s.change(s.raft.AddVoter(member.ID, member.Address, at, changeLimit))
}

// awaitServer waits until another server answers, and has the state up to an index.
func (s *Store) awaitServer(ctx context.Context, m ServerInfo, index uint64) error {
	for {
		there, err := s.Ask(ctx, m.Address)
		if err == nil && there.Incarnation == m.Incarnation && there.Applied >= index {
			return nil
		}
		if s.raft.State() != raft.Leader {
			return model.Errorf(model.CodeUnavailable, "another server leads now")
		}
		select {
		case <-ctx.Done():
			return model.Errorf(model.CodeUnavailable, "%s does not answer, or does not have the state yet", m.Name)
		case <-s.ctx.Done():
			return s.ctx.Err()
		case <-time.After(foundEvery):
		}
	}
}

// RemoveServer takes a server out of the group. Only the leader can, and not itself: see Yield.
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
		return model.Errorf(model.CodeRefused, "%s leads the servers: another one has to first", m.Name)
	}
	return s.change(s.raft.RemoveServer(id, at, changeLimit))
}

// Yield hands the leadership of the group to another server.
func (s *Store) Yield() error { return s.change(s.raft.LeadershipTransfer()) }

// memberNow finds a member, and the index of the entry that changed the set of servers last; 0: not known, any.
func (s *Store) memberNow(id raft.ServerID) (at uint64, member *raft.Server, err error) {
	at = s.fsm.members.Load()
	f := s.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return 0, nil, model.Errorf(model.CodeUnavailable, "the servers are not known: %v", err)
	}
	for _, m := range f.Configuration().Servers {
		if m.ID == id {
			return at, &m, nil
		}
	}
	return at, nil, nil
}

// change waits for a change of the group.
func (s *Store) change(f raft.Future) error {
	err := s.settle(f)
	switch {
	case err == nil:
		return nil
	case strings.HasPrefix(err.Error(), "configuration changed since"):
		return model.Errorf(model.CodeConflict, "the set of servers was changed meanwhile")
	}
	return model.Errorf(model.CodeUnavailable, "the set of servers was not changed: %v", err)
}
