// Package node is the daemon. On every host it runs one agent for each assigned instance: observe,
// decide (node/ha), act, report in a heartbeat. On the Raft leader it runs the controllers, which
// re-derive everything from the replicated state and fresh heartbeats. It sees the store, Postgres and
// the network through the small interfaces declared here; cmd/pgctl wires them.
package node

import (
	"context"
	"encoding/json"
	"iter"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/voters"
)

// State is a picture of the replicated state at one moment.
type State interface {
	Clusters() iter.Seq[model.Cluster]
	Cluster(name string) (model.Cluster, bool)
	Leadership(cluster string) (model.Leadership, bool)
	Instances(cluster string) iter.Seq[model.Instance]
	InstancesOf(host string) iter.Seq[model.Instance]
	Hosts() iter.Seq[model.Host]
	Host(name string) (model.Host, bool)
	Index() uint64
}

// Store gives pictures of the replicated state, and waits for newer ones.
type Store interface {
	State() State
	// Wait returns when something about the cluster, or about anything for "", is newer than index.
	Wait(ctx context.Context, cluster string, index uint64) error
	// Age is the time since a server of the store was known to be reachable.
	Age() time.Duration
	// Linearize returns when State has everything that was committed before the call.
	Linearize(ctx context.Context) error
}

// Quorum is this daemon's part in the Raft group.
type Quorum interface {
	IsLeader() bool
	LeaderChanges() <-chan struct{}   // IsLeader may say something else now
	Verify(ctx context.Context) error // one round: still the leader?
}

// Proposer commits changes. Each is compared with what it was decided on, and fails with
// model.CodeConflict when that has changed.
type Proposer interface {
	SetLeadership(ctx context.Context, old, next model.Leadership, events []model.Event) error
	SetInstances(ctx context.Context, cluster string, put []model.Instance, remove []string, events []model.Event) error
	LearnHost(ctx context.Context, host string, timeout time.Duration, events []model.Event) error
	// NoteKept notes for how long the data of a deleted cluster was kept since its revision.
	NoteKept(ctx context.Context, cluster string, revision uint64, by time.Duration) error
	Purge(ctx context.Context, cluster string) error
}

// Executor is one local PostgreSQL instance.
type Executor interface {
	// Observe looks once, cheaply, and within its context whatever the server does.
	Observe(ctx context.Context) Observed
	// Do carries one step out. It is safe to repeat.
	Do(ctx context.Context, task Task) error
	// Tend does what is not about leadership: configuration, slots, users and databases.
	Tend(ctx context.Context, task Task) error
}

// Prober looks for signs of life on paths of their own.
type Prober interface {
	Prove(ctx context.Context) error                                  // of the own server
	ProbePrimary(ctx context.Context, host string, port int) ha.Probe // of the leader, as a member
}

// LocalServer is what one instance needs of its host.
type LocalServer interface {
	Executor
	Prober
	// NoteListed notes durably which leader said that it will ask this instance before it goes on by itself.
	NoteListed(ctx context.Context, primary model.Incarnation) error
	// AwaitEnd waits for the end of the postmaster that runs; false when that cannot be waited for, or ctx ended.
	AwaitEnd(ctx context.Context) bool
	Close() error
}

// Peers calls the daemons of other hosts.
type Peers interface {
	Call(ctx context.Context, address, method string, in, out any) error
}

// HeartbeatSender sends heartbeats.
type HeartbeatSender interface {
	Send(payloads [][]byte, targets []netip.AddrPort) (number uint64, err error)
}

// Observed is what a look at an instance shows.
type Observed = ha.Observed

// Task is a step and everything it may need.
type Task struct {
	ha.Step
	View    ha.InstanceView
	Cluster model.Cluster
	Hosts   map[string]model.Host
	Until   model.Instant // the end of the lease by which the instance leads; the zero Instant for none
	Tell    func()        // has the agent look, and report, before the step's end; may be nil
}

// Config wires a node.
type Config struct {
	Host           string
	Store          Store
	Quorum         Quorum   // nil on an agent
	Group          Group    // nil on an agent, and where the servers stay as they are
	Proposer       Proposer // nil on an agent
	Peers          Peers
	NewServer      func(model.Instance, model.Cluster) (LocalServer, error)
	NewIncarnation func() model.Incarnation
	Note           func(model.Event) // records an event; it may take its time
	Boot           string            // id of this boot of the host
	LeaseFile      string            // where leases outlive the daemon, not the boot
	// MoveDeadline tells the guard that a lease was renewed; nil: there is none. It must not block.
	MoveDeadline func(incarnation model.Incarnation, epoch model.Epoch, until model.Instant)
	Clock        func() time.Duration // CLOCK_BOOTTIME of that boot
	Wall         func() time.Time     // dates only: when a deletion is final
	// Pulse is told every Heartbeat which loop of this daemon hangs, or "". It must not block.
	Pulse func(stuck string)
	Log   *slog.Logger
}

// Node is a running daemon's heart. Create it with New, connect Beats, then Run it.
type Node struct {
	Config
	Observer       *Observer
	sender         HeartbeatSender
	wakeHeartbeat  chan struct{} // a report changed: beat at once
	wakeController chan struct{} // something the controller should look at
	wakeKeepalive  chan struct{} // the last beat said that a leader here is written to
	stateChanged   atomic.Bool   // a cluster was declared, changed or purged since the controller looked
	presence       presence      // of the control loop alone
	changingVoters atomic.Bool   // the servers, now
	voterChanges   sync.WaitGroup

	heartbeatLiveness, controllerLiveness liveness

	mu          sync.Mutex
	agents      map[string]*agent // by instance
	sent        []sentHeartbeat   // the last beats, for leases
	leases      map[string]lease  // by cluster
	requests    map[string]*pendingRequest
	rejections  map[string]error // by cluster: why something scheduled was refused, until that is an event
	decisions   map[string]Decided
	voterChange voters.Change // on the Raft leader
	startedAt   time.Duration // on the own clock
	awakeSince  time.Duration // since when this host listens: it stood still before, or the daemon was not there
}

// settleTime is how long a starting group listens before it places a first instance: hosts that have
// not spoken yet would be passed over.
const settleTime = 2 * ha.Fresh

func (n *Node) settleUntil() time.Duration { return n.startedAt + settleTime }

// New makes a node; nothing runs yet.
func New(c Config) *Node {
	return &Node{
		Config: c, Observer: newObserver(), wakeHeartbeat: make(chan struct{}, 1), wakeController: make(chan struct{}, 1), wakeKeepalive: make(chan struct{}, 1),
		agents: map[string]*agent{}, leases: loadLeases(c.LeaseFile), requests: map[string]*pendingRequest{}, rejections: map[string]error{},
		decisions: map[string]Decided{}, startedAt: c.Clock(), awakeSince: c.Clock(),
	}
}

// Run works until ctx ends, then waits for everything it started. Postgres goes on.
func (n *Node) Run(ctx context.Context, beats HeartbeatSender) {
	n.sender = beats
	var running sync.WaitGroup
	running.Go(func() { n.manageAgents(ctx) })
	running.Go(func() { n.runHeartbeats(ctx) })
	running.Go(func() { n.runKeepalives(ctx) })
	running.Go(func() { n.watchLiveness(ctx) })
	if n.Quorum != nil {
		running.Go(func() { n.runController(ctx) })
		running.Go(func() {
			for sleep(ctx, time.Hour, n.Quorum.LeaderChanges()) {
				notify(n.wakeController)
			}
		})
		running.Go(func() { n.runLeaseGrants(ctx) })
	}
	running.Wait()
}

// Methods are what this daemon answers to others.
func (n *Node) Methods() map[string]func(ctx context.Context, from string, body json.RawMessage) (any, error) {
	return map[string]func(context.Context, string, json.RawMessage) (any, error){
		"source":     n.serveSource,
		"look":       n.serveProbe,
		"checkpoint": n.serveCheckpoint,
		"reload":     n.serveReload,
		"order":      n.serveMaintenance,
		"vouch":      n.serveFailsafe,
		"request":    n.serveLeaderChange,
		"view":       n.serveView,
		"outlook":    n.serveVoterChange,
	}
}

// notify wakes a loop that listens on a channel of capacity one.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// untilNext is how long to wait for the next multiple of a period. What idle daemons cost is being woken up, so
// everything that comes round does so in the same moments.
func (n *Node) untilNext(period time.Duration) time.Duration { return period - n.Clock()%period }

// sleep waits for d, a wake-up or the end of ctx; false at the end.
func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-wake:
	case <-timer.C:
	}
	return true
}
