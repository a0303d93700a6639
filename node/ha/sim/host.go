package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// host is a machine: a daemon, one instance, perhaps a vote in the group.
type host struct {
	number       int
	name         string
	instance     string
	up           bool
	daemon       bool          // its process is there
	frozenUntil  time.Duration // the machine stands still until then
	hungUntil    time.Duration // the daemon does
	stalledUntil time.Duration // the disk does not flush until then
	fullUntil    time.Duration // the disk has no room until then
	generation   uint64        // of the daemon's process

	applied        int           // the version of the state that is known here
	contactAt      time.Duration // when a server was last heard
	source         int           // of one that is no server: the server that it follows
	ready          bool          // the daemon knows what was committed before it started
	agent          agent
	heartbeatSeq   uint64
	keepalivesLeft int // so often before the next beat it says that all is as before

	leads         bool // as a server: believes that it leads the group
	heartbeats    ha.Hearing
	lastHeartbeat [8]uint64 // per host: beats come in order or not at all
	controller    controller

	wallOffset time.Duration     // by how much its wall clock is wrong
	drift      int               // of its clock, in thousandths
	sent       [64]time.Duration // when beats were sent, by number
	lease      lease
	guard      guard

	disk disk
	pg   postgres

	lastReplyAt time.Duration // when anybody that streams from it last answered, or its agent, which does not know, began
}

// disk is what an agent keeps of its life, durably.
type disk struct {
	local         ha.Local
	runtimeConfig runtimeConfig
	recordedEnd   int // a position up to which the log was held once
}

// runtimeConfig is how the instance is to be configured: on disk before it is in force.
type runtimeConfig struct {
	names          int
	previousNames  int  // the names before the last change
	syncUnverified bool // commits were not seen to wait since the names were empty
	upstream       target
	open           bool
	replayNow      bool
	started        bool // it was started and not told to stop since
	promoted       *ha.Promotion
}

func (p runtimeConfig) render() settings {
	return settings{names: p.names, upstream: p.upstream, open: p.open, replayNow: p.replayNow}
}

// render writes the files of a posture.
func (w *World) render(h int) settings {
	s := w.hosts[h].disk.runtimeConfig.render()
	if planted.PromiseUndone.On() && !s.upstream.set {
		s.upstream = w.hosts[h].pg.files.upstream
	}
	return s
}

// namesClosed are the names of everybody who is no open leader.
func namesClosed() int {
	if planted.StrayOpen.On() {
		return namesEmpty
	}
	return namesBlocking
}

// nameEpoch is the epoch in a member's name.
func nameEpoch(epoch model.Epoch) model.Epoch {
	if planted.NameWithoutEpoch.On() {
		return 0
	}
	return epoch
}

// epochOf is the epoch in the name of a connection, as the agent of its sender's host reads it.
func (w *World) epochOf(h int, c *conn) model.Epoch {
	if planted.NameWithoutEpoch.On() {
		return w.localState(h).leadership.Epoch
	}
	return c.epoch
}

func newHost(n int) host {
	return host{number: n, name: fmt.Sprintf("host-%d", n), instance: fmt.Sprintf("%s-%d", cluster, n), pg: postgres{state: ha.Down}}
}

func (w *World) newIncarnation(h int) model.Incarnation {
	w.incarnations++
	return model.Incarnation(fmt.Sprintf("%c%07d", 'a'+h, w.incarnations))
}

// bootstrap makes the instance's data part of a cluster that has one record.
func (x *host) bootstrap(i model.Instance, first record, leads bool) {
	x.disk.local = ha.Local{Format: 1, Cluster: cluster, Instance: i.Name, Incarnation: i.Incarnation, SystemID: fmt.Sprint(first.id), Mark: 1}
	x.disk.runtimeConfig = runtimeConfig{names: namesBlocking}
	p := &x.pg
	p.exists, p.incarnation, p.standbySignal, p.clean, p.checkpoint = true, i.Incarnation, !leads, true, 1
	p.wal.append(first)
	p.flushed, p.replayed = 1, 1
	p.files = x.disk.runtimeConfig.render()
}

// boot starts a machine; its daemon comes with it.
func (w *World) boot(h int) {
	x := &w.hosts[h]
	x.up, x.frozenUntil, x.stalledUntil = true, 0, 0
	w.drawDrift(h)
	w.startDaemon(h)
}

// startDaemon starts the daemon's process, which remembers only what is on disk.
func (w *World) startDaemon(h int) {
	x := &w.hosts[h]
	if !x.up || x.daemon {
		return
	}
	x.generation++
	x.daemon, x.ready, x.hungUntil, x.leads, x.heartbeatSeq, x.keepalivesLeft = true, false, 0, false, 0, 0
	x.agent, x.heartbeats, x.controller = agent{}, ha.NewHearing(), controller{}
	x.contactAt = w.now
	x.applied = max(0, x.applied-w.intN(8)) // what it holds is read again, and may be older than what it knew
	if planted.PromiseForgotten.On() {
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

// killDaemon kills the daemon's process. PostgreSQL goes on.
func (w *World) killDaemon(h int) {
	x := &w.hosts[h]
	x.daemon, x.leads = false, false
	x.generation++
	if w.raft.leader == h {
		w.raft.leader = -1
	}
}

// powerOff ends everything on a machine at once.
func (w *World) powerOff(h int) {
	w.killDaemon(h)
	if s := &w.hosts[h].disk.runtimeConfig; planted.NamesNotDurable.On() {
		s.names = s.previousNames
	}
	w.hosts[h].up, w.hosts[h].lease, w.hosts[h].guard = false, lease{}, guard{}
	w.exitPostgres(h, false, true)
}

// onDaemonStart: the daemon waits until it knows everything that was committed before it started.
func (w *World) onDaemonStart(h int) {
	x := &w.hosts[h]
	if !w.linearize(h) && !skipsStartupSync() {
		w.after(50*time.Millisecond, evDaemonStart, h, 0, x.generation)
		return
	}
	x.ready = true
	w.ensureAgent(h)
}

// skipsStartupSync says whether a daemon begins with whatever it holds.
func skipsStartupSync() bool {
	return planted.PromiseForgotten.On() || planted.PromiseFollowsOlder.On() || planted.OlderVersionApplied.On()
}

// ensureAgent keeps an agent for the life that is assigned to this host.
func (w *World) ensureAgent(h int) {
	x := &w.hosts[h]
	if !x.daemon || !x.ready || h >= w.Instances {
		return
	}
	i := w.raft.versions[x.applied].instances[h]
	if x.agent.assigned && x.agent.self.Incarnation == i.Incarnation {
		return
	}
	if x.pg.state != ha.Down && x.pg.incarnation != i.Incarnation && newerThan(&x.disk.local, &w.raft.versions[x.applied].leadership) {
		x.agent = agent{iteration: x.agent.iteration}
		return
	}
	x.agent, x.lastReplyAt = agent{assigned: true, self: i, healthyAt: w.now, iteration: x.agent.iteration, failsafe: failsafeState{grantedAt: w.initialFailsafeTime(h)}}, w.now
	if x.pg.incarnation != i.Incarnation || x.disk.local.Incarnation != "" && x.disk.local.Incarnation != i.Incarnation {
		w.setAside(h, i.Incarnation)
	}
	w.wake(h, w.localDelay())
}

// setAside stops what runs of a former life and keeps it where nobody starts it.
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

// localState is a host's picture of the state.
func (w *World) localState(h int) *state { return &w.raft.versions[w.hosts[h].applied] }

// members are the instances as an agent sees them.
func (s *state) incarnation(h int) model.Incarnation {
	if h >= len(s.instances) {
		return ""
	}
	return s.instances[h].Incarnation
}

// hostOf finds the host of a life in the present assignments, or -1.
func (s *state) hostOf(incarnation model.Incarnation) int {
	return slices.IndexFunc(s.instances, func(i model.Instance) bool { return i.Incarnation == incarnation && incarnation != "" })
}
