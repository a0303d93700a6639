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

// Store is a daemon's handle on the replicated state, created by Open on a server or Follow on an agent. It
// is safe for concurrent use.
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

	// Servers only.
	raft      *raft.Raft
	net       *raft.NetworkTransport
	transport *transport
	disk      *disk
	patience  raftTimeouts // as configured, before adjusting for latency
	identity  *age.X25519Identity
	lead      atomic.Uint64 // term in which this server is leader and has caught up, or 0
	changes   chan struct{}
	watchers  broadcast
	waiting   chan *pending
	proposed  chan *proposal
	slots     chan struct{}
	committed chan uint64 // latest commit that has not been announced
	reads     chan *read
	changing  sync.Mutex // held during a membership change

	// Agents only.
	addresses func() []string
	current   atomic.Int64 // when the state was last known to be current, in ns since started; 0: never
	started   time.Time
	estranged atomic.Bool
}

func newStore(name string, t *tls.Config, log *slog.Logger, known *newest) *Store {
	s := &Store{
		name:      name,
		log:       log,
		fsm:       newFSM(log),
		failed:    make(chan error, 1),
		excluded:  make(chan error, 1),
		dead:      make(chan struct{}),
		changes:   make(chan struct{}, 1),
		waiting:   make(chan *pending, 4096),
		proposed:  make(chan *proposal, maxProposals),
		slots:     make(chan struct{}, maxProposals),
		committed: make(chan uint64, 1),
		reads:     make(chan *read, 1024),
		started:   time.Now(),
	}
	s.fsm.stop = s.fail
	s.ctx, s.cancel = context.WithCancel(context.Background())
	group := &belonging{newest: known, passed: s.passed}
	s.dialer = dialer{tls: t, log: log, far: newDistances(), group: group}
	s.leaders = clients{dialer: &s.dialer, open: map[string]*client{}}
	return s
}

func (s *Store) start(loops ...func()) {
	for _, loop := range loops {
		s.loops.Go(loop)
	}
}

// Close shuts the store down and waits for its goroutines. It does not transfer Raft leadership.
func (s *Store) Close() error {
	s.closing.Do(func() { s.closed = s.release() })
	return s.closed
}

func (s *Store) release() error {
	var errs []error
	s.cancel()
	s.loops.Wait() // must come first: Raft leaves some futures unresolved when it shuts down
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

// Failed returns a channel that receives a fatal error, such as a disk failure, an entry from a newer version
// or ErrGroupReplaced. Raft is being stopped at that point, and the daemon must not continue to use the
// store.
func (s *Store) Failed() <-chan error { return s.failed }

func (s *Store) fail(err error) {
	select {
	case s.failed <- err:
		s.log.Error("stopping the store after a fatal error", "err", err)
		if s.disk != nil && s.disk.running.Load() {
			s.raft.Shutdown() // do not wait: the caller may be one of Raft's goroutines
			close(s.dead)
		}
	default:
	}
}

// awaitFuture waits for f. After a fatal error Raft may never resolve it; the goroutine is then leaked, in a
// process that is about to exit.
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

// awaitBarrier waits for a barrier and marks its index as applied. Barriers bypass the FSM, so linearizable
// reads would otherwise wait for that index.
func (s *Store) cover(barrier raft.Future) error {
	err := s.settle(barrier)
	if position, ok := barrier.(raft.IndexFuture); ok && err == nil {
		s.fsm.cover(position.Index())
	}
	return err
}

// State returns the latest local state, which may lag behind the Raft leader; see Linearize.
func (s *Store) State() *State { return s.fsm.current.Load() }

// Age returns the time since the local state was last known to be current. It is 0 on the Raft leader, and
// the maximum duration before the first contact with one.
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

// LeaderChanges returns a channel that is signaled when the result of IsLeader changes. It supports a single
// receiver; others must use WatchLeader.
func (s *Store) LeaderChanges() <-chan struct{} { return s.changes }

// IsLeader reports whether this server considers itself the Raft leader and has applied all entries of
// earlier terms. Use VerifyLeader to confirm it with a quorum.
func (s *Store) IsLeader() bool {
	return s.lead.Load() != 0 && s.raft.State() == raft.Leader
}

// Leader returns the name and address of the Raft leader. Both are empty if it is unknown, and always on
// agents.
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
	default: // a notification is already pending
	}
}

// trackLeadership maintains leaderTerm and Raft's timeouts. A new leader is reported only after a barrier,
// when its state contains all previously committed entries.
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

// adjustTimeouts sets Raft's timeouts for the server's role. Raft derives a leader's heartbeat interval from
// HeartbeatTimeout, so doubling it on the leader halves the idle wakeups. At least two heartbeats still fit
// into the followers' timeout and the leader lease. The lease does not grow with latency, so a leader with
// distant followers uses the configured value instead.
func (s *Store) pace(leads bool) {
	config, patience := s.raft.ReloadableConfig(), s.patient()
	config.HeartbeatTimeout, config.ElectionTimeout = patience.heartbeat, patience.election
	if leads {
		config.HeartbeatTimeout = 2 * s.patience.heartbeat
		if patience.heartbeat > s.patience.heartbeat {
			config.HeartbeatTimeout = s.patience.heartbeat
		}
		config.ElectionTimeout = max(config.HeartbeatTimeout, patience.election)
	}
	if err := s.raft.ReloadConfig(config); err != nil {
		s.log.Warn("failed to update Raft timeouts", "err", err)
	}
}

// expediteElections makes a follower check its heartbeat timeout promptly after a pre-vote request. Raft
// checks at random intervals, up to a second late, and rejects all candidates until then.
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
		case <-time.After(s.patient().heartbeat - time.Since(s.raft.LastContact())):
		}
		if s.raft.State() == raft.Follower && time.Since(s.raft.LastContact()) >= s.patient().heartbeat {
			s.pace(true) // lowering the timeout makes Raft check it immediately
			s.pace(false)
		}
	}
}

// ServerInfo describes a member of the Raft group. Incarnation identifies its store directory: a host that
// loses the directory becomes a different member.
type ServerInfo struct {
	Name        string `json:"name"`
	Incarnation string `json:"incarnation,omitempty"`
	Address     string `json:"address"` // host:port
	Voter       bool   `json:"voter"`
	Leader      bool   `json:"leader"`
}

// Servers returns the members of the Raft group. A server uses its own configuration; an agent queries a
// server.
func (s *Store) Servers() ([]ServerInfo, error) {
	if s.raft == nil {
		return s.askServers()
	}
	future := s.raft.GetConfiguration()
	if err := future.Error(); err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "cannot read the Raft configuration: %v", err)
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
