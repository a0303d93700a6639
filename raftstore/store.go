package raftstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// Store is a daemon's handle on the replicated state, created by Open on a server or Follow on an agent. It
// is safe for concurrent use.
type Store struct {
	name, address string
	log           *slog.Logger
	machine       *fsm.Machine
	adapter       *raftFSM // of machine
	replication   Replication
	server        bool // created by Open
	dialer        dialer
	clients       clientPool
	ctx           context.Context
	cancel        context.CancelFunc
	loops         sync.WaitGroup
	closeOnce     func() error
	abortOnce     sync.Once
	failed        chan error
	excluded      chan error
	dead          chan struct{} // closed when Raft was stopped by a failure

	// Evidence of a revert; see kept.go.
	evidenceDir string
	evidence    []evidence    // not reported yet; guarded by reporting
	reporting   chan struct{} // full during reportEvidence
	reported    chan struct{} // closed when nothing is left to report

	// Servers only.
	dir         string
	snapshots   raft.SnapshotStore
	screened    chan raft.RPC // see screenRequests
	yieldsUpTo  atomic.Uint64 // see yieldToNewerLog
	overwritten atomic.Bool   // see startOver
	raft        *raft.Raft
	net         *raft.NetworkTransport
	transport   *transport
	disk        *disk
	timeouts    raftTimeouts // as configured, before adjusting for latency

	schedulingDelay atomic.Int64 // see SetSchedulingDelay

	checkCluster fsm.ClusterCheck
	secretKeys   atomic.Pointer[SecretKeys]
	silent       silentServers
	leaderTerm   atomic.Uint64 // term in which this server is leader and has caught up, or 0
	changes      chan struct{}
	rumors       chan struct{} // see onRumor
	callers      chan string   // see noteCaller
	watchers     broadcast
	waiting      chan *pendingUnit
	proposed     chan *proposal
	slots        chan struct{}
	committed    chan uint64 // latest commit that has not been announced
	reads        chan *pendingRead
	membershipMu sync.Mutex // held during a membership change

	// Servers whose disk has stalled; see stall.go.
	resigned       atomic.Bool
	resignations   broadcast
	streaming      atomic.Bool                // the state comes from the other servers
	reportedLeader atomic.Pointer[ServerInfo] // by them; not nil once resigned or streaming

	// Agents, and servers that are streaming.
	streamed        *fsm.Machine // on an agent, the same as machine
	addresses       func() []string
	currentAt       atomic.Int64 // when the state was last known to be current, in ns since started; 0: never
	started         time.Time
	awaitingRestore atomic.Bool
	received        atomic.Pointer[fsm.ReceiptBody] // the latest; only on an agent
}

func newStore(name string, t *tls.Config, log *slog.Logger, generations *generationStore) *Store {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	s := &Store{
		name:      name,
		log:       log,
		failed:    make(chan error, 1),
		excluded:  make(chan error, 1),
		dead:      make(chan struct{}),
		reporting: make(chan struct{}, 1),
		reported:  make(chan struct{}),
		screened:  make(chan raft.RPC),
		rumors:    make(chan struct{}, 1),
		callers:   make(chan string, 8),
		changes:   make(chan struct{}, 1),
		waiting:   make(chan *pendingUnit, 4096),
		proposed:  make(chan *proposal, maxProposals),
		slots:     make(chan struct{}, maxProposals),
		committed: make(chan uint64, 1),
		reads:     make(chan *pendingRead, 1024),
		started:   time.Now(),
	}
	s.machine = fsm.New(log, s.Abort)
	s.adapter = &raftFSM{machine: s.machine}
	s.streamed = s.machine
	s.replication = overRaft{s}
	s.closeOnce = sync.OnceValue(s.shutdown)
	s.ctx, s.cancel = context.WithCancel(context.Background())

	group := &groupIdentity{latest: generations, onSuperseded: s.onSuperseded, onRumor: s.onRumor}
	s.dialer = dialer{tls: t, log: log, rtt: newRTTTracker(), group: group}
	s.clients = clientPool{dialer: &s.dialer, open: map[string]*client{}}
	return s
}

func (s *Store) start(loops ...func()) {
	for _, loop := range loops {
		s.loops.Go(loop)
	}
}

// Close shuts the store down and waits for its goroutines. It does not transfer Raft leadership. It returns the joined
// errors of stopping Raft and closing its files; the store is closed regardless, and later calls return the same.
func (s *Store) Close() error { return s.closeOnce() }

func (s *Store) shutdown() error {
	s.cancel()
	s.loops.Wait() // must come first: Raft leaves some futures unresolved when it shuts down

	var errs []error
	if s.raft != nil {
		errs = append(errs, s.raft.Shutdown().Error())
	}
	if s.net != nil {
		errs = append(errs, s.net.Close())
	}
	if s.transport != nil {
		s.transport.stop()
	}
	s.clients.close()
	if s.disk != nil {
		errs = append(errs, s.disk.Close())
	}
	return errors.Join(errs...)
}

// Failed returns a channel that receives a fatal error, such as a disk failure, an entry from a newer version,
// ErrGroupReplaced or ErrReverted. Raft is being stopped at that point, and the daemon must not continue to use the
// store.
func (s *Store) Failed() <-chan error { return s.failed }

// Abort stops Raft without waiting for it, and sends err on Failed. Only the first call has an effect. The store must
// still be closed.
func (s *Store) Abort(err error) {
	s.abortOnce.Do(func() {
		s.log.Error("stopping the store after a fatal error", "err", err)
		if s.disk != nil && s.disk.running.Load() {
			s.raft.Shutdown() // do not wait: the caller may be one of Raft's goroutines
			close(s.dead)
		}
		s.failed <- err
	})
}

// awaitFuture waits for f. After a fatal error Raft may never resolve it; the goroutine is then leaked.
func (s *Store) awaitFuture(f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-s.dead:
		return raft.ErrRaftShutdown
	}
}

// awaitBarrier waits for a barrier and marks its index as applied. Barriers bypass the FSM, so linearizable
// reads would otherwise wait for that index.
func (s *Store) awaitBarrier(barrier raft.Future) error {
	err := s.awaitFuture(barrier)
	if position, ok := barrier.(raft.IndexFuture); ok && err == nil {
		s.adapter.markApplied(position.Index())
	}
	return err
}

// State returns the latest local state, which may lag behind the Raft leader; see Linearize.
func (s *Store) State() *fsm.State {
	streamed := s.streamed.State() // first, because it is dropped once the other has caught up
	return newer(s.machine.State(), streamed)
}

func newer(own, streamed *fsm.State) *fsm.State {
	if streamed.Index() > own.Index() {
		return streamed
	}
	return own
}

// Age returns the time since the local state was last known to be current. It is 0 on the Raft leader, and
// the maximum duration before the first contact with one.
func (s *Store) Age() time.Duration { return s.replication.Age() }

// Age implements Replication.
func (s overRaft) Age() time.Duration {
	if s.IsLeader() {
		return 0
	}

	if s.raft == nil || s.streaming.Load() {
		at := s.currentAt.Load()
		if at == 0 {
			return time.Since(time.Time{})
		}
		return max(time.Since(s.started)-time.Duration(at), 0)
	}
	return time.Since(s.raft.LastContact())
}

// Leaderless is like Age, but counts at most from when the store was opened.
func (s *Store) Leaderless() time.Duration { return min(s.Age(), time.Since(s.started)) }

// LeaderChanges returns a channel that is signaled when the result of IsLeader changes. It supports a single
// receiver; others must use WatchLeader.
func (s *Store) LeaderChanges() <-chan struct{} { return s.changes }

// IsLeader reports whether this server considers itself the Raft leader and has applied all entries of
// earlier terms. Use VerifyLeader to confirm it with a quorum.
func (s *Store) IsLeader() bool { return s.replication.IsLeader() }

// IsLeader implements Replication.
func (s overRaft) IsLeader() bool { return s.leaderTerm.Load() != 0 && s.leads() }

// Leader returns the name and address of the Raft leader. Both are empty if it is unknown, and always on
// agents.
func (s *Store) Leader() (name, address string) {
	if s.raft == nil {
		return "", ""
	}
	a, id := s.leaderWithID()
	name, _, _ = strings.Cut(string(id), "/")
	return name, hostPort(a)
}

// Term returns the current Raft term, which every election increases. It returns 0 on agents.
func (s *Store) Term() uint64 {
	if s.raft == nil {
		return 0
	}
	return s.raft.CurrentTerm()
}

func (s *Store) setLeaderTerm(term uint64) {
	if s.leaderTerm.Swap(term) == term {
		return
	}
	offer(s.changes, struct{}{})
	s.watchers.notify()
}

// trackLeadership maintains leaderTerm and Raft's timeouts. A new leader is reported only after a barrier,
// when its state contains all previously committed entries.
func (s *Store) trackLeadership() {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.dialer.rtt.changed:
			s.adjustTimeouts(s.raft.State() == raft.Leader)
		case isLeader := <-s.raft.LeaderCh():
			s.setLeaderTerm(0)
			s.adjustTimeouts(isLeader)
			if !isLeader {
				continue
			}

			term := s.raft.CurrentTerm()
			barrier := s.raft.Barrier(0)
			if s.awaitBarrier(barrier) != nil {
				continue
			}
			if s.raft.State() == raft.Leader && s.raft.CurrentTerm() == term {
				s.setLeaderTerm(term)
			}
		}
	}
}

// adjustTimeouts sets Raft's timeouts for the server's role. Raft derives a leader's heartbeat interval from
// HeartbeatTimeout, so doubling it on the leader halves the idle wakeups. At least two heartbeats still fit
// into the followers' timeout and the leader lease. The lease cannot be changed, so a leader with distant
// followers or an overloaded host uses the configured value instead.
func (s *Store) adjustTimeouts(isLeader bool) {
	config := s.raft.ReloadableConfig()
	follower := s.followerTimeouts()
	config.HeartbeatTimeout = follower.heartbeat
	config.ElectionTimeout = follower.election
	if isLeader {
		config.HeartbeatTimeout = 2 * s.timeouts.heartbeat
		if follower.heartbeat > s.timeouts.heartbeat || s.schedulingDelay.Load() > 0 {
			config.HeartbeatTimeout = s.timeouts.heartbeat
		}
		config.ElectionTimeout = max(config.HeartbeatTimeout, follower.election)
	}

	if err := s.raft.ReloadConfig(config); err != nil {
		s.log.Warn("failed to update Raft timeouts", "err", err)
	}
}

// expediteElections makes a follower check its heartbeat timeout promptly after a pre-vote request. Raft
// checks at random intervals, up to a second late, and rejects all candidates until then.
func (s *Store) expediteElections() {
	preVotes := make(chan raft.Observation, 1)
	observer := raft.NewObserver(preVotes, false, func(o *raft.Observation) bool {
		_, is := o.Data.(raft.RequestPreVoteRequest)
		return is
	})
	s.raft.RegisterObserver(observer)
	defer s.raft.DeregisterObserver(observer)

	for {
		select {
		case <-s.ctx.Done():
			return
		case <-preVotes:
		}

		if clock.Sleep(s.ctx, s.followerTimeouts().heartbeat-time.Since(s.raft.LastContact())) != nil {
			return
		}
		if s.raft.State() == raft.Follower && time.Since(s.raft.LastContact()) >= s.followerTimeouts().heartbeat {
			s.adjustTimeouts(true) // lowering the timeout makes Raft check it immediately
			s.adjustTimeouts(false)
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
	// Silence is for how long it has not answered. Only the Raft leader knows that, once a request has failed.
	Silence time.Duration `json:"-"`
}

// Servers returns the members of the Raft group. A server uses its own configuration; an agent queries a
// server. It fails with CodeUnavailable if the configuration cannot be read, or no server responds within 5 s.
func (s *Store) Servers() ([]ServerInfo, error) { return s.replication.Servers() }

// Servers implements Replication.
func (s overRaft) Servers() ([]ServerInfo, error) {
	if s.raft == nil {
		return s.fetchServers()
	}

	future := s.raft.GetConfiguration()
	if err := future.Error(); err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "cannot read the Raft configuration: %w", err)
	}

	_, leader := s.leaderWithID()
	var all []ServerInfo
	for _, m := range future.Configuration().Servers {
		m.Address = s.transport.book.resolve(m.Address)
		member := newServerInfo(m)
		member.Leader = m.ID == leader
		member.Silence = s.silent.of(m.ID, s.leaderTerm.Load())
		all = append(all, member)
	}
	return all, nil
}
