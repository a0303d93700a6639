package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// Options are what a walk is like.
type Options struct {
	Seed             uint64
	Instances        int
	Acks             int // as declared
	Strict           bool
	FaultPeriod      time.Duration              // for how long bad things happen
	FaultInterval    time.Duration              // mean time between two of them
	WriteInterval    time.Duration              // mean time between two commits
	Faults           []Fault                    // that may happen
	Benign           bool                       // only such as must not move the leader
	SlowReloadOdds   int                        // one in so many processes takes long to follow a reload
	ReplayBatch      int                        // records that are replayed at a time, at most
	LossPercent      int                        // percent of datagrams
	Lease            bool                       // what protects is time, and clocks drift
	ReadFencing      bool                       // reads are tied to a lease
	Across           bool                       // commits wait for other data centers than the leader's
	DataCenters      int                        // hosts are dealt to so many data centers; 0: to one
	Changes          bool                       // its declaration does, in Acks, Strict, Lease and Fenced
	Archive          bool                       // standbys may get from there what they lack
	LongTransactions bool                       // long transactions are open: a standby that is started may let nobody in before it has more log (P12)
	Lasting          PermanentFault             // what does not heal
	NoFailover       int                        // the instance of that number, from 1, may not lead
	MinRewindTime    time.Duration              // that a rewind takes at least
	Tags             [8]model.Tags              // what is declared of each instance
	Script           []Strike                   // unless nil, these happen instead of drawn faults
	Trace            bool                       // keep a history that people can read
	Watch            func(ha.View, ha.Decision) // is told of every decision that is about to be committed
}

const servers = 3 // hosts with a vote: the first ones

const startTime = 100 * time.Second // when a walk begins

// World is everything there is, at one moment. It has no clock but its own, and no other state.
type World struct {
	Options
	now      time.Duration
	rng      rand.PCG
	faultRNG rand.PCG // of which fault comes when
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
	detect   [8]time.Duration // by host: silence that means failure, as learned
	rules    []syncNames

	records            uint32
	pids               uint64
	connections        uint64
	incarnations       int
	lastID             uint64
	replayBatch        int
	slowReloadOdds     int
	reportBuf          [1]ha.Report // scratch
	memberBuf          []ha.Member  // scratch
	poweredOff         int          // the host without power for ever, from 1
	broken             int          // the host that does not heal, from 1
	walLoss            int
	tracing            bool
	promotedExternally bool // somebody promoted by hand
	restored           bool // the store was
	timelineReused     bool // it may have given out a timeline's number again since

	oracle  oracle
	Struck  []Strike
	Tally   Tally
	history []string
}

// New is a world in which a cluster runs well.
func New(o Options) *World {
	w := &World{
		Options: o, rng: *rand.NewPCG(o.Seed, 4), tracing: o.Trace, replayBatch: max(1, o.ReplayBatch), slowReloadOdds: max(1, o.SlowReloadOdds),
		rules: []syncNames{{}, {acks: 1}}, now: startTime, faultRNG: *rand.NewPCG(o.Seed, 10),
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

// initCluster makes the cluster that the walk begins with: the first instance leads, the others follow it.
func (w *World) initCluster() {
	var instances []model.Instance
	var standbys []model.Incarnation
	for h := range w.Instances {
		i := model.Instance{
			Name: w.hosts[h].instance, Cluster: cluster, Ordinal: h, Host: w.hosts[h].name, Incarnation: w.newIncarnation(h), Desired: model.DesiredRunning,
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
	l := ha.Found(cluster, mode, instances[0].Incarnation)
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

// Run lets time pass until then, or until something is found to be wrong.
func (w *World) Run(until time.Duration) {
	for len(w.queue) > 0 && w.queue[0].at <= until && w.oracle.violation == "" {
		e := w.queue.pop()
		w.now = e.at
		w.Tally.Events++
		w.handle(e)
	}
	w.now = max(w.now, until)
}

// after lets something happen later.
func (w *World) after(d time.Duration, k eventKind, h int, what int32, token uint64) {
	w.order++
	order := w.order
	if k == evNemesis || k == evScripted {
		order = 0 // first of its moment, whether it was drawn just now or stood in a script
	}
	w.queue.push(event{at: w.now + d, order: order, kind: k, host: int8(h), arg: what, token: token})
}

// intN draws a number below n.
func (w *World) intN(n int) int {
	if n <= 1 {
		return 0
	}
	return int(w.rng.Uint64() % uint64(n))
}

// localDelay is how long a small local thing takes; now and then the machine is busy.
func (w *World) localDelay() time.Duration {
	r := w.rng.Uint64()
	if r%64 == 0 && !w.Benign {
		return time.Duration(r>>32%400) * time.Millisecond
	}
	return time.Duration(500+r>>32%6000) * time.Microsecond
}

// jitter draws a time around a mean.
func (w *World) jitter(mean time.Duration) time.Duration {
	return mean/4 + time.Duration(w.rng.Uint64()%uint64(mean*3/2+1))
}

// latency is how long a packet travels.
func (w *World) latency() time.Duration {
	r := w.rng.Uint64()
	if r%128 == 0 && !w.Benign {
		return time.Duration(r>>32%300) * time.Millisecond
	}
	return time.Duration(200+r>>32%3000) * time.Microsecond
}

// reaches says whether packets from one host arrive at another.
func (w *World) reaches(from, to int) bool { return from == to || !w.cut[from][to] && w.hosts[to].up }

func (w *World) count(what string) { w.Tally.Counts[what]++ }

// tracef adds a line to the history.
func (w *World) tracef(h int, format string, args ...any) {
	if !w.tracing {
		return
	}
	prefix := "        "
	if h >= 0 {
		prefix = fmt.Sprintf("host %d  ", h)
	}
	w.history = append(w.history, fmt.Sprintf("%9.3f %s%s", (w.now-startTime).Seconds(), prefix, fmt.Sprintf(format, args...)))
}

// History is what happened, one line each, if the walk was to keep it.
func (w *World) History() []string { return w.history }

// Violation is what was found to be wrong, or "".
func (w *World) Violation() string { return w.oracle.violation }
