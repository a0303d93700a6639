package raftstore

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"filippo.io/age"
	"github.com/hashicorp/raft"
	"github.com/pgctl/pgctl/node/model"
)

// Store is one daemon's copy of the replicated state, and its way to change it: a server's (Open) or
// an agent's (Follow). All methods may be called at the same time.
type Store struct {
	name, address string
	log           *slog.Logger
	fsm           *fsm
	dialer        dialer
	leaders       clients
	ctx           context.Context
	cancel        context.CancelFunc
	loops         sync.WaitGroup
	closing       sync.Once
	closed        error
	failed        chan error
	excluded      chan error
	dead          chan struct{} // closed when Raft was stopped by a failure

	// Of a server only.
	raft      *raft.Raft
	net       *raft.NetworkTransport
	transport *transport
	disk      *disk
	patience  [2]time.Duration // Raft's heartbeat and election timeouts as a follower, with the others nearby
	identity  *age.X25519Identity
	lead      atomic.Uint64 // the term in which this server leads and knows everything before; 0: it does not
	changes   chan struct{}
	watchers  broadcast
	waiting   chan *pending
	proposed  chan *proposal
	slots     chan struct{}
	committed chan uint64 // the newest entry whose commit the followers may not know of
	reads     chan *read
	changing  sync.Mutex // the set of servers

	// Of an agent only.
	addresses func() []string
	current   atomic.Int64 // nanoseconds of time.Since(started) at which the state was current; 0: never
	started   time.Time
	estranged atomic.Bool
}

func newStore(name string, t *tls.Config, log *slog.Logger, known *newest) *Store {
	s := &Store{
		name: name, log: log, fsm: newFSM(log), failed: make(chan error, 1), excluded: make(chan error, 1), dead: make(chan struct{}),
		changes: make(chan struct{}, 1),
		waiting: make(chan *pending, 4096), proposed: make(chan *proposal, maxProposals),
		slots: make(chan struct{}, maxProposals), committed: make(chan uint64, 1), reads: make(chan *read, 1024), started: time.Now(),
	}
	s.fsm.stop = s.fail
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.dialer = dialer{tls: t, log: log, far: newDistances(), group: &belonging{newest: known, passed: s.passed}}
	s.leaders = clients{dialer: &s.dialer, open: map[string]*client{}}
	return s
}

func (s *Store) start(loops ...func()) {
	for _, loop := range loops {
		s.loops.Go(loop)
	}
}

// Close stops everything and waits for it. A server that closes as the leader leaves the others to
// elect a new one.
func (s *Store) Close() error {
	s.closing.Do(func() { s.closed = s.release() })
	return s.closed
}

func (s *Store) release() error {
	var errs []error
	s.cancel()
	s.loops.Wait() // before Raft stops: it does not answer all that it was asked before
	if s.raft != nil {
		errs = append(errs, s.raft.Shutdown().Error())
	}
	if s.net != nil {
		errs = append(errs, s.net.Close())
	}
	if s.transport != nil {
		s.transport.stop()
	}
	s.leaders.close()
	if s.disk != nil {
		errs = append(errs, s.disk.Close())
	}
	return errors.Join(errs...)
}

// Failed gets the error that ends the server: a disk that is full or fails. The daemon must exit on
// it; Raft is stopped already.
func (s *Store) Failed() <-chan error { return s.failed }

func (s *Store) fail(err error) {
	select {
	case s.failed <- err:
		s.log.Error("the store stops", "err", err)
		if s.disk != nil && s.disk.running.Load() {
			s.raft.Shutdown() // must not be waited for: Raft's own goroutine may be the caller
			close(s.dead)
		}
	default:
	}
}

// settle waits for what Raft was asked. When a failure stopped Raft it may never answer; then the
// goroutine stays behind, in a process that is about to end.
func (s *Store) settle(f raft.Future) error {
	settled := make(chan error, 1)
	go func() { settled <- f.Error() }()
	select {
	case err := <-settled:
		return err
	case <-s.dead:
		return raft.ErrRaftShutdown
	}
}

// cover waits for a barrier and notes that the entries up to it are applied: it is not for the FSM, and
// readers would wait for it.
func (s *Store) cover(barrier raft.Future) error {
	err := s.settle(barrier)
	if position, ok := barrier.(raft.IndexFuture); ok && err == nil {
		s.fsm.cover(position.Index())
	}
	return err
}

// State is the newest state that this daemon knows.
func (s *Store) State() *State { return s.fsm.current.Load() }

// Age is how long ago the state was known to be current: 0 on the leader, the time since the last
// contact with a leader elsewhere; very long when there was none yet.
func (s *Store) Age() time.Duration {
	if s.raft == nil {
		at := s.current.Load()
		if at == 0 {
			return time.Since(time.Time{})
		}
		return max(time.Since(s.started)-time.Duration(at), 0)
	}
	if s.IsLeader() {
		return 0
	}
	return time.Since(s.raft.LastContact())
}

// LeaderChanges tells when this server begins to lead, its state then being complete, and when it
// ceases to: IsLeader says which. It has one reader.
func (s *Store) LeaderChanges() <-chan struct{} { return s.changes }

// IsLeader says whether this server leads as far as it knows. Only VerifyLeader is sure.
func (s *Store) IsLeader() bool {
	return s.lead.Load() != 0 && s.raft.State() == raft.Leader
}

// Leader is the leader's name and address as far as this daemon knows; empty when there is none. An
// agent knows none.
func (s *Store) Leader() (name, address string) {
	if s.raft == nil {
		return "", ""
	}
	a, id := s.raft.LeaderWithID()
	name, _, _ = strings.Cut(string(id), "/")
	return name, plain(a)
}

func (s *Store) setLead(term uint64) {
	if s.lead.Swap(term) == term {
		return
	}
	defer s.watchers.notify()
	select {
	case s.changes <- struct{}{}:
	default: // nobody has read of the one before
	}
}

// trackLeadership follows Raft. A new leader counts only once everything that was committed before
// is in its state.
func (s *Store) trackLeadership() {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.dialer.far.changed:
			s.pace(s.raft.State() == raft.Leader)
		case leads := <-s.raft.LeaderCh():
			s.setLead(0)
			s.pace(leads)
			if !leads {
				continue
			}
			term, barrier := s.raft.CurrentTerm(), s.raft.Barrier(0)
			if s.cover(barrier) != nil {
				continue
			}
			if s.raft.State() == raft.Leader && s.raft.CurrentTerm() == term {
				s.setLead(term)
			}
		}
	}
}

// pace makes a leader send heartbeats half as often as Raft would: it derives how often from its own
// patience as a follower, of which it needs none while it leads. Idle servers cost what they are woken up
// for. Two heartbeats or more still fit into the patience of the others, and into the leader's lease, which does not grow
// with distance: where answers travel for long, it sends them as often as Raft would with servers nearby.
func (s *Store) pace(leads bool) {
	config, patience := s.raft.ReloadableConfig(), s.patient()
	config.HeartbeatTimeout, config.ElectionTimeout = patience[0], patience[1]
	if leads {
		config.HeartbeatTimeout = 2 * s.patience[0]
		if patience[0] > s.patience[0] {
			config.HeartbeatTimeout = s.patience[0]
		}
		config.ElectionTimeout = max(config.HeartbeatTimeout, patience[1])
	}
	if err := s.raft.ReloadConfig(config); err != nil {
		s.log.Warn("Raft does not take another pace", "err", err)
	}
}

// hasten lets a follower look at once whether it has lost the leader, too, when another server asks for its vote. By
// itself Raft looks at random, up to a second after its patience is over, and refuses every candidate until then.
func (s *Store) hasten() {
	asked := make(chan raft.Observation, 1)
	observer := raft.NewObserver(asked, false, func(o *raft.Observation) bool {
		_, is := o.Data.(raft.RequestPreVoteRequest)
		return is
	})
	s.raft.RegisterObserver(observer)
	defer s.raft.DeregisterObserver(observer)
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-asked:
		}
		select {
		case <-s.ctx.Done():
			return
		case <-time.After(s.patient()[0] - time.Since(s.raft.LastContact())):
		}
		if s.raft.State() == raft.Follower && time.Since(s.raft.LastContact()) >= s.patient()[0] {
			s.pace(true) // Raft looks when its patience gets shorter
			s.pace(false)
		}
	}
}

// ServerInfo is a member of the Raft group. Its incarnation is that of its folder: whoever lost it is another server.
type ServerInfo struct {
	Name        string `json:"name"`
	Incarnation string `json:"incarnation,omitempty"`
	Address     string `json:"address"` // host:port
	Voter       bool   `json:"voter"`
	Leader      bool   `json:"leader"`
}

// Servers are the members of the Raft group as this server knows them; an agent asks one.
func (s *Store) Servers() ([]ServerInfo, error) {
	if s.raft == nil {
		return s.askServers()
	}
	future := s.raft.GetConfiguration()
	if err := future.Error(); err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "the servers are not known: %v", err)
	}
	_, leader := s.raft.LeaderWithID()
	var all []ServerInfo
	for _, m := range future.Configuration().Servers {
		member := info(m)
		member.Leader = m.ID == leader
		all = append(all, member)
	}
	return all, nil
}
