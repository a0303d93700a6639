package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	budget "github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// host is a machine with a daemon and at most one instance.
type host struct {
	number        int
	name          string
	instance      string
	up            bool
	daemon        bool          // the daemon process exists
	frozenUntil   time.Duration // end of the host's suspension
	hungUntil     time.Duration // end of the daemon's suspension
	stuttersUntil time.Duration // end of the daemon's repeated suspensions
	stalledUntil  time.Duration // end of the disk stall
	testWriteAt   time.Duration // when a health check first waited for it, or 0
	firewallUntil time.Duration // until then, PostgreSQL gets no new connections
	fullUntil     time.Duration // end of the disk-full condition
	diskLevel     budget.Level  // apart from that condition; nothing fails while the reserve lasts
	machine       *machine
	generation    uint64 // incremented when the daemon starts or exits

	linkFaultyUntil time.Duration // until then, large packets are lost
	suspendedPID    uint64        // see isSuspended

	applied        int           // index into raft.versions of the local store copy
	contactAt      time.Duration // last contact with a server
	source         int           // server that a non-voting host replicates from
	ready          bool          // the daemon has caught up with the store since it started
	agent          agent
	heartbeatSeq   uint64
	keepalivesLeft int // before the next full heartbeat

	leads         bool // considers itself Raft leader
	heartbeats    ha.HeartbeatTracker
	lastHeartbeat [8]uint64 // generation<<32 | sequence by sender, to drop reordered heartbeats
	controller    controller
	watchAt       time.Duration // when a tick is scheduled for watchHosts

	wallOffset time.Duration     // error of the wall clock
	drift      int               // clock rate error in thousandths
	sent       [64]time.Duration // ring of heartbeat send times, by sequence
	lease      lease
	guard      guard

	disk disk
	pg   postgres

	snapshot *snapshot
	untried  bool // the data directory was made for this walk, and has had no agent yet
	raftLog  raftLog
}

// disk holds the state files that the agent keeps beside the data directory.
type disk struct {
	local         ha.Local
	runtimeConfig runtimeConfig
	recordedEnd   int // a WAL position once flushed, used to detect rolled-back data
}

// runtimeConfig is the desired configuration of an instance. It is persisted before it is applied.
type runtimeConfig struct {
	names          int
	previousNames  int
	syncUnverified bool // no commit was seen to block since the names were last empty
	upstream       target
	open           bool
	replayNow      bool
	started        bool // PostgreSQL is expected to be running
	promoted       *ha.Promotion
}

func (p runtimeConfig) render() settings {
	return settings{names: p.names, upstream: p.upstream, open: p.open, replayNow: p.replayNow}
}

// render returns the configuration files for the runtimeConfig of h.
func (w *World) render(h int) settings {
	s := w.hosts[h].disk.runtimeConfig.render()
	if mutation.PromiseKeepsUpstream.On() && !s.upstream.set {
		s.upstream = w.hosts[h].pg.files.upstream
	}
	return s
}

// namesClosed returns the synchronous_standby_names of every instance except an open primary.
func namesClosed() int {
	if mutation.ExternalPrimaryCommits.On() {
		return namesEmpty
	}
	return namesBlocking
}

// nameEpoch returns the epoch to put in a standby's application_name.
func nameEpoch(epoch model.Epoch) model.Epoch {
	if mutation.NameWithoutEpoch.On() {
		return 0
	}
	return epoch
}

// epochOf returns the epoch that the agent on h parses from the application_name of c.
func (w *World) epochOf(h int, c *conn) model.Epoch {
	if mutation.NameWithoutEpoch.On() {
		return w.localState(h).leadership.Epoch
	}
	return c.epoch
}

func newHost(n int) host {
	return host{
		number: n, name: fmt.Sprintf("host-%d", n), instance: fmt.Sprintf("%s-%d", cluster, n),
		pg: postgres{state: ha.Down}, machine: &machine{},
	}
}

func (w *World) newIncarnation(h int) model.Incarnation {
	w.incarnations++
	return model.Incarnation(fmt.Sprintf("%c%07d", 'a'+h, w.incarnations))
}

// bootstrap creates a data directory whose WAL contains only the record first.
func (x *host) bootstrap(i model.Instance, first record, leads bool) {
	x.disk.local = ha.Local{
		Format: 1, Cluster: cluster, Instance: i.Name, Incarnation: i.Incarnation,
		SystemID: fmt.Sprint(first.id), MaxTimeline: 1,
	}
	x.disk.runtimeConfig, x.untried = runtimeConfig{names: namesBlocking}, true
	p := &x.pg
	p.exists, p.incarnation, p.standbySignal, p.clean, p.checkpoint = true, i.Incarnation, !leads, true, 1
	p.wal.append(first)
	p.flushed, p.replayed = 1, 1
	p.files = x.disk.runtimeConfig.render()
}

// boot powers on h and starts its daemon.
func (w *World) boot(h int) {
	x := &w.hosts[h]
	x.up, x.frozenUntil, x.stalledUntil = true, 0, 0
	w.drawDrift(h)
	w.startDaemon(h)
}

// startDaemon starts the daemon with empty in-memory state.
func (w *World) startDaemon(h int) {
	x := &w.hosts[h]
	if !x.up || x.daemon {
		return
	}
	x.generation++
	x.daemon, x.ready, x.hungUntil, x.leads, x.heartbeatSeq, x.keepalivesLeft = true, false, 0, false, 0, 0
	x.agent, x.heartbeats, x.controller = agent{}, ha.NewHeartbeatTracker(), controller{}
	var names []string
	for _, o := range w.hosts {
		names = append(names, o.name)
	}
	x.heartbeats.SetHosts(names)
	x.heartbeats.HostTimeout, x.watchAt = cmp.Or(w.HostTimeout, ha.DefaultHostTimeout), 0
	x.contactAt = w.now
	x.applied = max(0, x.applied-w.intN(8)) // the store copy on disk may lag behind
	if mutation.PromiseNotDurable.On() {
		x.disk.local.Promise = 0
	}
	w.after(w.localDelay(), evSync, h, 0, x.generation)
	w.after(w.localDelay(), evHeartbeat, h, 0, x.generation)
	w.after(w.localDelay(), evHealthCheck, h, 0, x.generation)
	w.after(w.localDelay(), evDaemonStart, h, 0, x.generation)
	if w.usesLeases() {
		w.after(w.localDelay(), evGrant, h, 0, x.generation)
		w.after(w.localDelay(), evFailsafe, h, 0, x.generation)
	}
	if h < servers {
		w.after(w.localDelay(), evTick, h, 0, x.generation)
	}
}

// killDaemon kills the daemon and leaves PostgreSQL running.
func (w *World) killDaemon(h int) {
	x := &w.hosts[h]
	x.daemon, x.leads = false, false
	w.leaveBudget(h)
	x.generation++
	if w.raft.leader == h {
		w.raft.leader = -1
	}
}

// powerOff kills all processes on h and discards its volatile state.
func (w *World) powerOff(h int) {
	w.killDaemon(h)
	if s := &w.hosts[h].disk.runtimeConfig; mutation.SyncNamesNotDurable.On() {
		s.names = s.previousNames
	}
	w.hosts[h].up, w.hosts[h].lease, w.hosts[h].guard = false, lease{}, guard{}
	w.exitPostgres(h, false, true)
}

// onDaemonStart starts the agent once the daemon has caught up with the store.
func (w *World) onDaemonStart(h int) {
	x := &w.hosts[h]
	if !w.linearize(h) && !skipsStartupSync() {
		w.after(50*time.Millisecond, evDaemonStart, h, 0, x.generation)
		return
	}
	x.ready = true
	w.ensureAgent(h)
}

// skipsStartupSync reports whether a mutation lets the daemon start from a stale store copy.
func skipsStartupSync() bool {
	return mutation.PromiseNotDurable.On() || mutation.PromiseIgnored.On() || mutation.OlderRuleApplied.On()
}

// ensureAgent starts an agent for the incarnation assigned to h, unless one is running.
func (w *World) ensureAgent(h int) {
	x := &w.hosts[h]
	if !x.daemon || !x.ready || h >= w.Instances {
		return
	}
	i := w.raft.versions[x.applied].instances[h]
	if x.agent.assigned && x.agent.self.Incarnation == i.Incarnation {
		return
	}
	if x.pg.state != ha.Down && x.pg.incarnation != i.Incarnation &&
		newerThan(&x.disk.local, &w.raft.versions[x.applied].leadership) {
		x.agent = agent{iteration: x.agent.iteration}
		return
	}
	x.agent = agent{
		assigned: true, self: i, healthyAt: w.now, iteration: x.agent.iteration,
		failsafe: failsafeState{grantedAt: w.initialFailsafeTime(h)},
	}
	if x.pg.incarnation != i.Incarnation ||
		x.disk.local.Incarnation != "" && x.disk.local.Incarnation != i.Incarnation {
		w.setAside(h, i.Incarnation)
	}
	if x.pg.state == ha.Down && x.disk.local.SystemID != "" && !x.untried {
		x.disk.local.Cold = true
	}
	x.untried = false
	w.wake(h, w.localDelay())
}

// setAside stops the previous incarnation and moves its data out of the way.
func (w *World) setAside(h int, incarnation model.Incarnation) {
	x := &w.hosts[h]
	if x.pg.state != ha.Down {
		w.exitPostgres(h, false, false)
	}
	if x.pg.exists {
		w.count("directory kept aside")
	}
	x.pg = postgres{state: ha.Down, incarnation: incarnation}
	x.disk = disk{runtimeConfig: runtimeConfig{names: namesBlocking}}
}

// localState returns the possibly stale store copy of h.
func (w *World) localState(h int) *state { return &w.raft.versions[w.hosts[h].applied] }

// incarnation returns the incarnation assigned to h, or "".
func (s *state) incarnation(h int) model.Incarnation {
	if h >= len(s.instances) {
		return ""
	}
	return s.instances[h].Incarnation
}

// hostOf returns the host that incarnation is assigned to, or -1.
func (s *state) hostOf(incarnation model.Incarnation) int {
	return slices.IndexFunc(s.instances, func(i model.Instance) bool {
		return i.Incarnation == incarnation && incarnation != ""
	})
}
