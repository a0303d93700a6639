package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// Options configures a walk. Durations are in virtual time.
type Options struct {
	Seed             uint64
	Instances        int
	Acks             int // standby acknowledgements per commit in the spec
	Strict           bool
	Floor            bool                       // the manifest does not opt out of the floor
	FaultPeriod      time.Duration              // how long faults are injected
	FaultInterval    time.Duration              // mean time between faults
	WriteInterval    time.Duration              // mean time between commits
	Faults           []Fault                    // faults to draw from; repeat one to weight it
	HostTimeout      time.Duration              // failover.host_timeout; 0 for the default
	Calm             bool                       // agents slow down; otherwise they always stay suspicious
	Benign           bool                       // inject faults one at a time and check I4
	SlowReloadOdds   int                        // one in this many processes is slow to reload
	ReplayBatch      int                        // maximum records replayed at a time
	LossPercent      int                        // datagram loss rate
	Lease            bool                       // use lease mode instead of quorum mode
	ReadFencing      bool                       // reads on the primary require a lease
	CrossDataCenter  bool                       // commits wait for another data center
	DataCenters      int                        // number of data centers, at most 3; 0 means 1
	SpecChanges      bool                       // Acks, Strict, Lease and ReadFencing may change
	Archive          bool                       // standbys may restore WAL from an archive
	Repository       RepositoryState            // how the archive answers cold instances
	LongTransactions bool                       // standbys may need more WAL to accept connections (P12)
	RaftOnDataDisk   bool                       // a stalled disk also stalls Raft, and the daemon reports it
	LastingPauses    bool                       // no operator resumes paused replay
	Permanent        PermanentFault             // applied when the other faults end
	NoFailover       int                        // 1-based number of the instance tagged noFailover, or 0
	MinRewindTime    time.Duration              // added to the duration of every rewind
	Tags             [8]model.Tags              // by host
	Script           []Injection                // if not nil, replaces the random faults
	Trace            bool                       // record a trace for World.History
	Primaries        [8]int                     // of other clusters, by host
	Preference       [8]int                     // see ha.Member; by host
	LogicalSlot      [8]bool                    // by host, whether its running PostgreSQL has a logical slot
	Readiness        [8]model.Readiness         // by host, what its instance reports
	LinkFaults       bool                       // the fault Firewall loses large packets instead
	MassFailover     bool                       // other clusters are failing over all the time
	StepsAside       bool                       // standbys leave the sync rule in turn, as before a planned stop
	PrunesHistory    bool                       // the store drops every record of a timeline that no instance is on
	OnDecision       func(ha.View, ha.Decision) // if not nil, called for each proposed leadership change
}

const servers = 3 // hosts 0 to 2 are the Raft voters

const startTime = 100 * time.Second // nonzero so that a zero time can mean "never"

// World is the complete state of a simulation. It is not safe for concurrent use, but separate worlds can run
// in parallel.
type World struct {
	name string // orders the starts of a fleet

	Options
	now      time.Duration
	rng      rand.PCG
	faultRNG rand.PCG // draws the fault schedule
	queue    queue
	order    uint64
	hosts    []host
	raft     raft
	conns    []conn
	messages []message
	free     []int32
	archived map[model.Timeline][]record
	cut      [8][8]bool // from, to
	slow     [8]time.Duration
	rules    []syncNames

	records            uint32
	pids               uint64
	connections        uint64
	incarnations       int
	lastID             uint64
	replayBatch        int
	slowReloadOdds     int
	reportBuf          [1]ha.Report
	memberBuf          []ha.Member
	poweredOff         int // 1-based host that injectPermanent turned off to force a failover, or 0
	broken             int // 1-based host with the permanent fault, or 0
	walLoss            int
	tracing            bool
	promotedExternally bool // ExternalPromotion has occurred
	restored           bool // StoreRestored has occurred
	onTrial            bool // see ha.Spec
	originsRemoved     bool // the WAL of all promotions so far has left pg_wal
	timelineReused     bool // a timeline ID may have been reallocated since a restore

	oracle   oracle
	reverts  revertOracle
	Injected []Injection
	Tally    Tally
	history  []string
}

// New returns a world whose hosts have just booted.
func New(o Options) *World {
	w := &World{
		Options: o, rng: *rand.NewPCG(o.Seed, 4), tracing: o.Trace, replayBatch: max(1, o.ReplayBatch),
		slowReloadOdds: max(1, o.SlowReloadOdds),
		rules:          []syncNames{{}, {acks: 1}}, now: startTime, faultRNG: *rand.NewPCG(o.Seed, 10),
	}
	w.Tally = NewTally()
	w.Tally.Walks = 1
	for h := range max(o.Instances, servers) {
		w.hosts = append(w.hosts, newHost(h))
	}
	w.initCluster()
	for h := range w.hosts {
		w.boot(h)
	}
	w.after(0, evRaft, 0, 0, 0)
	w.after(w.jitter(o.WriteInterval), evWrite, 0, 0, 0)
	w.after(w.jitter(o.FaultInterval), evNemesis, 0, 0, 0)
	for i, s := range o.Script {
		w.after(s.At, evScripted, 0, int32(i), 0)
	}
	return w
}

// initCluster creates the cluster with its primary on host 0. One walk in eight starts before initdb.
func (w *World) initCluster() {
	var instances []model.Instance
	var standbys []model.Incarnation
	for h := range w.Instances {
		i := model.Instance{
			Name: w.hosts[h].instance, Cluster: cluster, Ordinal: h, Host: w.hosts[h].name,
			Incarnation: w.newIncarnation(h), Desired: model.DesiredRunning,
		}
		instances = append(instances, i)
		if h > 0 && len(standbys) < w.Instances-1 {
			standbys = append(standbys, i.Incarnation)
		}
	}
	mode := model.Quorum
	if w.Lease {
		mode = model.Lease
	}
	l := ha.NewLeadership(cluster, mode, instances[0].Incarnation)
	l.ReadFencing = w.ReadFencing
	if w.intN(8) > 0 {
		first := w.newRecord(1)
		l.Phase, l.SteadyEpoch, l.SystemID, l.Serving = model.Steady, 1, fmt.Sprint(first.id), true
		l.History = []model.TimelineRecord{{Timeline: 1, Epoch: 1, Primary: l.Primary, State: model.TimelineSteady}}
		if w.Acks > 0 && !w.Lease {
			l.Rule = model.SyncRule{Primary: l.Primary, Standbys: standbys, Acks: w.Acks, Version: 7}
		}
		for h := range w.Instances {
			w.hosts[h].bootstrap(instances[h], first, h == 0)
		}
	}
	w.raft.commit(state{leadership: l, instances: instances})
}

// Run processes events up to the virtual time until, or up to the first violation.
func (w *World) Run(until time.Duration) {
	for len(w.queue) > 0 && w.queue[0].at <= until && w.oracle.violation == "" {
		e := w.queue.pop()
		w.now = e.at
		w.Tally.Events++
		w.handle(e)
	}
	w.now = max(w.now, until)
}

// after schedules an event d from now.
func (w *World) after(d time.Duration, k eventKind, h int, arg int32, token uint64) {
	w.order++
	order := w.order
	if k == evNemesis || k == evScripted {
		order = 0 // faults go first, so that random and scripted ones are ordered alike
	}
	w.queue.push(event{at: w.now + d, order: order, kind: k, host: int8(h), arg: arg, token: token})
}

// intN returns a random number in [0, n), or 0 if n is not positive.
func (w *World) intN(n int) int {
	if n <= 1 {
		return 0
	}
	return int(w.rng.Uint64() % uint64(n))
}

// localDelay returns the duration of a small local operation: a few milliseconds, occasionally up to 400 ms.
func (w *World) localDelay() time.Duration {
	r := w.rng.Uint64()
	if r%64 == 0 && !w.Benign {
		return time.Duration(r>>32%400) * time.Millisecond
	}
	return time.Duration(500+r>>32%6000) * time.Microsecond
}

// jitter returns a random duration within 75% of mean.
func (w *World) jitter(mean time.Duration) time.Duration {
	return mean/4 + time.Duration(w.rng.Uint64()%uint64(mean*3/2+1))
}

// latency returns a random one-way network delay.
func (w *World) latency() time.Duration {
	r := w.rng.Uint64()
	if r%128 == 0 && !w.Benign {
		return time.Duration(r>>32%300) * time.Millisecond
	}
	return time.Duration(200+r>>32%3000) * time.Microsecond
}

// reaches reports whether packets from one host arrive at another.
func (w *World) reaches(from, to int) bool { return from == to || !w.cut[from][to] && w.hosts[to].up }

func (w *World) count(what string) { w.Tally.Counts[what]++ }

// tracef adds a line to the trace. h is -1 for events that belong to no host.
func (w *World) tracef(h int, format string, args ...any) {
	if !w.tracing {
		return
	}
	prefix := "        "
	if h >= 0 {
		prefix = fmt.Sprintf("host %d  ", h)
	}
	line := fmt.Sprintf("%9.3f %s%s", (w.now - startTime).Seconds(), prefix, fmt.Sprintf(format, args...))
	w.history = append(w.history, line)
}

// History returns the trace, which is empty unless Options.Trace is set.
func (w *World) History() []string { return w.history }

// Violation returns the first invariant violation, or "".
func (w *World) Violation() string { return w.oracle.violation }
