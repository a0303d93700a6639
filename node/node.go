// Package node runs the failover protocol of package ha against real instances.
//
// Every host runs one agent per assigned instance. An agent observes PostgreSQL, executes the steps chosen by
// ha.Act and reports through heartbeats. The Raft leader also runs the controller, which derives placement,
// failover and restart decisions from the replicated state and those reports.
//
// The store, PostgreSQL and the network are accessed through the interfaces in Config, which package daemon
// supplies. See DESIGN.md for invariants and known gaps.
package node

import (
	"context"
	"iter"
	"log/slog"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/internal/jobqueue"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/node/ha"
)

// State is an immutable snapshot of the replicated state.
type State interface {
	// Clusters yields all clusters in name order.
	Clusters() iter.Seq[model.Cluster]
	Cluster(name string) (model.Cluster, bool)
	Leadership(cluster string) (model.Leadership, bool)
	Instances(cluster string) iter.Seq[model.Instance]
	InstancesOf(host string) iter.Seq[model.Instance]
	Hosts() iter.Seq[model.Host]
	Host(name string) (model.Host, bool)
	// AllSupport reports whether every host supports a level of the store.
	AllSupport(level int) bool
	// SettingValue is a settings.Lookup.
	SettingValue(name string) string
	TeamLimits(team string) model.TeamLimits
	Maintenance() model.Maintenance
	Rollout(cluster string, work model.Work) (model.Rollout, bool)
	Operations(cluster string) []model.Operation
	// Rooms returns what each host has and what is reserved of it. It reads every instance.
	Rooms(pending ...model.Cluster) map[string]placement.Room
	// Stands reports whether somebody has made a request, and no lost change can have withdrawn it.
	Stands(model.Request) bool
	// Index returns the Raft log index of the snapshot.
	Index() uint64
}

// Store is this host's copy of the replicated state.
type Store interface {
	// State returns the latest local snapshot, which may lag behind the Raft leader.
	State() State
	// Wait blocks until the cluster has changed after index. An empty name matches any change.
	Wait(ctx context.Context, cluster string, index uint64) error
	// Age returns the time since a server was last known to be reachable.
	Age() time.Duration
	// Linearize blocks until State includes everything committed before the call.
	Linearize(ctx context.Context) error
}

// Quorum exposes this server's Raft leadership.
type Quorum interface {
	// IsLeader reports whether this server believes it is the Raft leader.
	IsLeader() bool
	// LeaderChanges returns a channel that is ready when the result of IsLeader may have changed.
	LeaderChanges() <-chan struct{}
	// Verify confirms with a majority that this server is still the Raft leader.
	Verify(ctx context.Context) error
}

// Proposer commits changes and their events to the store. A change fails with model.CodeConflict if the
// record it was based on has been modified.
type Proposer interface {
	// SetLeadership replaces old with next.
	SetLeadership(ctx context.Context, old, next model.Leadership, events []model.Event) error
	// SetInstances creates or updates the instances in put and deletes those named in remove.
	SetInstances(ctx context.Context, cluster string, put []model.Instance, remove []string, events []model.Event) error
	// RecordRetention adds to the elapsed retention time of a deleted cluster at the given revision.
	RecordRetention(ctx context.Context, cluster string, revision uint64, elapsed time.Duration) error
	// SetRollout stores r, or removes it if it is not running, has not failed and has no waiver. Unless workers is 0,
	// r cannot start while work is running in that many other clusters.
	SetRollout(ctx context.Context, r model.Rollout, workers int, events []model.Event) error
	// StartOperation records work that no request has started.
	StartOperation(ctx context.Context, op model.Operation) error
	// Purge permanently removes a deleted cluster at the given revision.
	Purge(ctx context.Context, cluster string, revision uint64) error
}

// Executor observes and changes one local PostgreSQL instance.
type Executor interface {
	// Observe returns the current state. It must be cheap and honor ctx even if PostgreSQL hangs.
	Observe(ctx context.Context) Observation
	// ObserveIdle is Observe for an instance without work. It may reuse PostgreSQL's previous answer for some seconds,
	// provided that no WAL has been written and no process has started or exited since.
	ObserveIdle(ctx context.Context) Observation
	// ObserveWaiting is Observe for an instance that waits for others, and has had no step since its last observation.
	// It may reuse PostgreSQL's previous answer for up to 1.4 s, unless the operating system shows a change.
	ObserveWaiting(ctx context.Context) Observation
	// ShowsSign reports whether the operating system shows a change since the last observation that must be noticed at
	// once. New WAL counts only if wal is set. It runs no SQL.
	ShowsSign(wal bool) bool
	// Do executes one step. It must be idempotent.
	Do(ctx context.Context, task Task) error
	// Reconcile applies everything unrelated to failover: configuration, slots, roles and databases.
	Reconcile(ctx context.Context, task Task) error
}

// Prober checks PostgreSQL independently of Observe and of any running step.
type Prober interface {
	// CheckHealth checks the local instance. If thorough is set, PostgreSQL must answer a new connection. The error may
	// wrap ErrDiskFull, ErrFrozen, ErrStarved or a DiskError. Calls must not overlap.
	CheckHealth(ctx context.Context, thorough bool) error
	// ProbePrimary checks the primary at host and port from this standby.
	ProbePrimary(ctx context.Context, host string, port int) ha.Probe
	// FetchFrom logs in to the member at host and port, and reads TransferSize bytes.
	FetchFrom(ctx context.Context, host string, port int) error
	// ConfirmReadiness tries a start and a promotion now, as far as that is harmless. It fails only if ctx is done.
	ConfirmReadiness(ctx context.Context) (model.Readiness, error)
}

// InstanceManager is an agent's access to one incarnation of a local instance. It must be safe for concurrent
// use.
type InstanceManager interface {
	Executor
	Prober
	// RecordFailsafePrimary durably records that primary includes this instance in its failsafe checks.
	RecordFailsafePrimary(ctx context.Context, primary model.Incarnation) error
	// ApplyFence puts the store's current model.Fence into effect, and ends the sessions that it excludes.
	ApplyFence(ctx context.Context) error
	// Kill ends PostgreSQL and turns its clients away, without writing to its disk.
	Kill(ctx context.Context)
	// AwaitExit blocks until the postmaster exits. It returns false if there is none to watch or ctx is done.
	AwaitExit(ctx context.Context) bool
	// Close releases the manager's connections. PostgreSQL keeps running.
	Close() error
}

// Peers makes RPCs to other daemons. In and out are encoded as JSON; out may be nil.
type Peers interface {
	Call(ctx context.Context, address, method string, in, out any) error
	// CallIdempotent is for a method that may run twice. It survives a reboot of the peer since the last call.
	CallIdempotent(ctx context.Context, address, method string, in, out any) error
}

// HeartbeatSender sends one heartbeat to all targets and returns its sequence number.
type HeartbeatSender interface {
	Send(payloads [][]byte, targets []netip.AddrPort) (number uint64, err error)
}

// Observation is the state of a local instance at one moment.
type Observation = ha.Observation

// Task is a step together with the cluster state needed to execute it.
type Task struct {
	ha.Step
	ha.Evidence
	View        ha.InstanceView
	Cluster     model.Cluster
	Hosts       map[string]model.Host // hosts of the cluster's instances, by name
	LeaseExpiry model.Instant         // end of the primary's lease; zero if it has none
	Requested   bool                  // a user asked for this reconciliation, so it should postpone nothing
	Routine     bool                  // this reconciliation is only due by the clock, so more urgent work has gone first
	Turn        *budget.Turn          // of a reconciliation, for the work that it starts in the background; may be nil
	Notify      func()                // makes the agent observe and report before the step ends; may be nil
}

// IsOpenPrimary reports whether the instance is the primary of a steady cluster, and admits clients.
func (t *Task) IsOpenPrimary() bool {
	v := &t.View
	leads := v.Leadership.Phase == model.Steady && v.Leadership.Primary == v.Self.Incarnation
	return leads && v.Postgres.Primary && v.Postgres.Open
}

// An InstanceOpener returns the manager of the incarnation that an instance assigns to this host. A Node calls it from
// a single goroutine, and retries failures. It is no part of Config, which features can read.
type InstanceOpener func(model.Instance, model.Cluster) (InstanceManager, error)

// Config holds the dependencies of a Node.
type Config struct {
	Host           string // name of this host
	Store          Store
	Quorum         Quorum     // nil unless this host is a server
	Membership     Membership // nil unless this host is a server that may change the voters
	Proposer       Proposer   // nil unless this host is a server
	Peers          Peers
	NewIncarnation func() model.Incarnation
	Jobs           *jobqueue.Queue   // admits initdb, base backups and rewinds
	Budget         *budget.Budget    // admits all lighter work; if nil, New makes one
	RecordEvent    func(model.Event) // stores an event; may block
	BootID         string            // kernel boot ID
	LeaseFile      string            // preserves leases across daemon restarts within one boot
	// ExtendGuardDeadline tells the guard that a lease was renewed. It must not block. It is nil without a
	// guard.
	ExtendGuardDeadline func(incarnation model.Incarnation, epoch model.Epoch, until model.Instant)
	Clock               func() time.Duration // CLOCK_BOOTTIME; used for all timeouts and leases
	WallClock           func() time.Time     // only for schedules and windows
	// ReportLiveness is called every heartbeat interval with the name of a stuck loop, or "" if there is
	// none. It must not block.
	ReportLiveness func(stuck string)
	// CPUWaits is process.OwnWaits. If it is nil, the host is never overloaded.
	CPUWaits func() (waited time.Duration, times int64)
	// ReportDelay receives budget.Budget.Delay after each sample. It may be nil and must not block.
	ReportDelay func(time.Duration)
	// WarmUp fills the cache of a switchover's target, or of all candidates if to is empty. It returns when ctx is done,
	// the primary is in trouble, or this host is no longer the Raft leader. It may be nil.
	WarmUp func(ctx context.Context, cluster string, to model.Incarnation)
	// AddDetails adds what features know about an instance to its report. It may be nil and must not block.
	AddDetails func(i model.Instance, isPrimary bool, details *model.InstanceDetails)
	Log        *slog.Logger
}

// Node runs the agents of one host and, on the Raft leader, the failover controller. Create it with New,
// route heartbeats to HandleHeartbeat and HandleHeartbeatReply, serve Methods, and call Run.
type Node struct {
	Config
	Observer       *Observer
	sender         HeartbeatSender
	openInstance   InstanceOpener
	wakeHeartbeat  chan struct{}    // a report changed
	wakeController chan struct{}    // the controller may have work
	wakeKeepalive  chan struct{}    // the last heartbeat reported writes on a local primary
	wakeDiskReport chan struct{}    // a disk fault began or ended
	viewRequests   chan viewRequest // of dry runs; only the controller receives
	stateChanged   atomic.Bool      // the store changed since the controller last listed clusters
	presence       presence         // owned by runController
	changingVoters atomic.Bool      // a voter change is in progress
	background     sync.WaitGroup   // of runController: changes of voters, and inquiries
	newJobsFrom    atomic.Int64     // clock reading; see jobResumeTime
	roles          roleTable
	waiting        sync.Map                  // see Waiting; strings by cluster
	openFailures   sync.Map                  // openFailure by instance name, while it has no agent
	resendReports  atomic.Bool               // a server has asked for the content of all reports
	decoders       map[string]*reportDecoder // by host; owned by HandleHeartbeat
	decoded        []ha.Report               // its buffer, of length 0

	heartbeatLiveness, controllerLiveness liveness

	mu          sync.Mutex
	agents      map[string]*agent // by instance
	sent        []sentHeartbeat   // most recent heartbeats, oldest first
	leases      map[string]lease  // by cluster
	requests    map[string]*pendingRequest
	rejections  map[string]error // rejected scheduled requests awaiting an event, by cluster
	decisions   map[string]DecisionRecord
	joinBackoff joinBackoff
	voterChange voters.Change   // current or awaited change; Raft leader only
	diskFault   model.DiskFault // of data_dir
	raftFault   model.DiskFault // of the Raft log, if that has a disk of its own
	refreshed   []chan struct{} // closed after the next heartbeat; see serveRefresh
	startedAt   time.Duration
	awakeSince  time.Duration // start of the daemon or end of the host's last pause

	rebootWatch rebootWatch
}

// settleTime is how long a newly started daemon collects heartbeats before it places a new cluster. Hosts
// that have not reported yet would otherwise be skipped.
const settleTime = 2 * ha.ContactTimeout

func (n *Node) settleUntil() time.Duration { return n.startedAt + settleTime }

// New returns a Node with the leases saved in c.LeaseFile. It starts no goroutines.
func New(c Config) *Node {
	if c.Budget == nil {
		c.Budget = budget.New(runtime.NumCPU(), c.Clock)
	}
	if c.CPUWaits == nil {
		c.CPUWaits = func() (time.Duration, int64) { return 0, 0 }
	}
	if c.ReportDelay == nil {
		c.ReportDelay = func(time.Duration) {}
	}

	return &Node{
		Config:         c,
		Observer:       newObserver(),
		wakeHeartbeat:  make(chan struct{}, 1),
		viewRequests:   make(chan viewRequest, maxPreviews),
		wakeController: make(chan struct{}, 1),
		wakeKeepalive:  make(chan struct{}, 1),
		wakeDiskReport: make(chan struct{}, 1),
		decoders:       map[string]*reportDecoder{},
		agents:         map[string]*agent{},
		joinBackoff:    joinBackoff{},
		leases:         loadLeases(c.LeaseFile),
		requests:       map[string]*pendingRequest{},
		rejections:     map[string]error{},
		decisions:      map[string]DecisionRecord{},
		startedAt:      c.Clock(),
		awakeSince:     c.Clock(),
	}
}

// Run runs the node until ctx is done and all its goroutines have exited. It leaves PostgreSQL running.
func (n *Node) Run(ctx context.Context, sender HeartbeatSender, open InstanceOpener) {
	n.sender = sender
	n.openInstance = open

	var running sync.WaitGroup
	running.Go(func() { n.manageAgents(ctx) })
	running.Go(func() { n.runHeartbeats(ctx) })
	running.Go(func() { n.runKeepalives(ctx) })
	running.Go(func() { n.runPortProbes(ctx) })
	running.Go(func() { n.watchLiveness(ctx) })
	running.Go(func() { n.runBudget(ctx) })
	running.Go(func() { n.reportDiskFaults(ctx) })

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

// notify signals c, which has capacity one, without blocking.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// untilNext returns the time until the next multiple of period. Wakeups dominate the cost of an idle daemon,
// so all periodic loops align theirs.
func (n *Node) untilNext(period time.Duration) time.Duration { return period - n.Clock()%period }

// sleep waits for d or a signal on wake, which may be nil. It returns false if ctx is done first.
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
