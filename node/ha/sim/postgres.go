package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// syncNames is a value of synchronous_standby_names: ANY acks (members), with the epoch in each name.
type syncNames struct {
	acks    int
	epoch   model.Epoch
	members []model.Incarnation
}

// Fixed indexes into World.rules.
const (
	namesEmpty    = 0 // commits are asynchronous
	namesBlocking = 1 // commits wait for a standby that does not exist
)

// target models primary_conninfo: the upstream host and the epoch in application_name.
type target struct {
	set   bool
	host  int8
	epoch model.Epoch
}

// settings are the configuration that pgctl renders.
type settings struct {
	names     int
	upstream  target
	open      bool // pg_hba.conf admits clients
	replayNow bool // queries may not delay replay
}

// waiter is a commit that waits for acknowledgements.
type waiter struct {
	id       uint32
	position int
	internal bool // issued by the agent, not by a client
}

// postgres models a data directory (the first group of fields) and the processes running on it (the second).
type postgres struct {
	exists         bool
	incarnation    model.Incarnation // marker file in the data directory
	wal            wal
	flushed        int // WAL up to here survives a power loss
	replayed       int
	consistent     int  // minimum recovery point
	snapshotAt     int  // position at which hot standby can accept connections (P12)
	crashedPrimary bool // all local WAL must be replayed before accepting connections
	standbySignal  bool
	clean          bool      // shut down cleanly
	rewinding      bool      // pg_rewind started and has not finished
	rewound        bool      // pg_rewind finished, but the agent has not recorded that
	histories      timelines // history files in pg_wal
	checkpoint     model.Timeline
	slots          []model.Incarnation // sorted
	files          settings

	state         ha.State // Down, Starting or Running
	pid           uint64
	primary       bool
	conf          settings // as loaded by the postmaster and shown by new sessions
	reloadedAt    int      // end of WAL at the last reload
	commitsWait   bool     // shared flag that the checkpointer maintains (P4)
	upstream      target   // the startup process's copy (P10)
	detached      bool     // primary_conninfo is cleared on the command line
	streamed      bool     // this postmaster has started a WAL receiver
	blocked       bool     // a query blocks replay; the startup process ignores reloads (P10)
	paused        bool     // replay is paused; the startup process ignores reloads and starts no receiver
	promote       bool     // promotion was requested
	stopping      bool
	oomKilled     bool          // the OOM killer has caused the last exit
	sessionsUntil time.Duration // during shutdown, sessions can read until this time
	scheduled     bool          // an evStartup is pending
	sessions      bool          // clients are connected
	terminated    int           // commits up to this position belong to terminated sessions
	waiting       []waiter
	released      int // position up to which waiting commits were released
	primaryEnd    int // upstream's end of WAL, as last received
	recovered     int // end of crash recovery; 0 once a client has connected
}

// needsWAL reports whether a consistent standby needs more WAL before it accepts connections (P12).
func (p *postgres) needsWAL() bool {
	return p.state == ha.Starting && p.standbySignal && !p.stopping && p.replayed == p.wal.end() &&
		p.replayed >= p.consistent && p.replayed < p.snapshotAt
}

// awaitsConsistency reports whether a rewound standby needs more WAL to become consistent. The agent cannot
// distinguish this from needsWAL.
func (p *postgres) awaitsConsistency() bool {
	return p.state == ha.Starting && p.standbySignal && !p.stopping && p.replayed == p.wal.end() &&
		p.replayed < p.consistent
}

func (p *postgres) atEnd() bool { return p.replayed == p.flushed && !p.blocked && !p.paused }

// timeline returns the timeline of the last replayed record.
func (p *postgres) timeline() model.Timeline { return p.wal.timelineAt(p.replayed) }

// nextTimeline returns the timeline that a promotion selects: the first without a history file (P3).
func (p *postgres) nextTimeline() model.Timeline {
	t := p.timeline() + 1
	for p.histories.has(t) {
		t++
	}
	return t
}

func (w *World) newRecord(t model.Timeline) record {
	w.records++
	return record{w.records, t}
}

// write appends a record on a primary, without flushing it, and returns its position.
func (w *World) write(h int) int {
	p := &w.hosts[h].pg
	p.wal.append(w.newRecord(p.wal.timelineAt(p.wal.end())))
	p.replayed = p.wal.end()
	return p.replayed
}

// flush makes all WAL durable. It returns false if the disk is stalled.
func (w *World) flush(h int) bool {
	if w.hosts[h].stalledUntil > w.now {
		return false
	}
	p := &w.hosts[h].pg
	p.flushed = p.wal.end()
	w.archive(h)
	w.streamAll(h)
	return true
}

// launch starts a postmaster, unless the data directory was rolled back or the disk is out of space.
func (w *World) launch(h int, detached bool) {
	p := &w.hosts[h].pg
	if p.wal.end() < w.hosts[h].disk.recordedEnd && !mutation.IncarnationKept.On() || w.outOfSpace(h) {
		return
	}
	w.pids++
	p.oomKilled, w.hosts[h].agent.scannedEnd = false, model.Position{}
	p.pid, p.state, p.primary = w.pids, ha.Starting, false
	p.conf, p.detached = p.files, detached
	p.streamed, p.blocked, p.promote, p.stopping, p.sessions = false, false, false, false, false
	p.commitsWait = p.conf.names != namesEmpty // names set before startup apply from the first commit (P4)
	p.upstream, p.scheduled = p.conf.upstream, false
	p.reloadedAt, p.released, p.terminated, p.recovered, p.primaryEnd = 0, 0, 0, 0, 0
	if detached {
		p.upstream, p.conf.upstream = target{}, target{}
	}
	highest := max(p.checkpoint, p.wal.timelineAt(p.wal.end()))
	p.histories = p.histories.upTo(highest)
	if p.snapshotAt = 0; w.LongTransactions && p.standbySignal && w.intN(3) == 0 {
		p.snapshotAt = p.wal.end() + 1
	}
	if !p.clean {
		back := w.intN(4) // from the last restart point
		if w.intN(2) == 0 {
			back = w.intN(60)
		}
		p.replayed = max(1, p.replayed-back)
	}
	w.wakeStartup(h, w.localDelay()+w.hosts[h].machine.run(w.now, startCost))
}

// exitPostgres ends all PostgreSQL processes on h. With powerLost, unflushed WAL may be lost and peers are
// not notified.
func (w *World) exitPostgres(h int, clean, powerLost bool) {
	p := &w.hosts[h].pg
	if p.state != ha.Starting && p.state != ha.Running {
		p.dropUnflushed(w, powerLost)
		return
	}
	p.crashedPrimary = p.crashedPrimary || p.primary && !clean
	p.state, p.pid, p.primary, p.sessions, p.waiting, p.clean = ha.Down, 0, false, false, nil, clean
	p.promote, p.stopping, p.blocked, p.paused = false, false, false, false
	p.dropUnflushed(w, powerLost)
	for i := range w.conns {
		w.closeConn(i, h, powerLost)
	}
}

// dropUnflushed discards unflushed WAL after a power loss, except for a random prefix that the kernel had
// written back.
func (p *postgres) dropUnflushed(w *World, powerLost bool) {
	if keep := p.flushed; powerLost && keep < p.wal.end() {
		if w.intN(2) == 0 {
			keep += w.intN(p.wal.end() - keep + 1)
		}
		p.wal.truncate(keep)
	}
	p.replayed = min(p.replayed, p.wal.end())
}

// wakeStartup schedules an iteration of the startup process, unless one is pending.
func (w *World) wakeStartup(h int, after time.Duration) {
	p := &w.hosts[h].pg
	if !p.scheduled && p.state != ha.Down {
		p.scheduled = true
		w.after(after, evStartup, h, 0, p.pid)
	}
}

// onStartup runs one iteration of the startup process: replay, apply reloaded settings, fetch more WAL.
func (w *World) onStartup(h int) {
	p := &w.hosts[h].pg
	p.scheduled = false
	if p.primary || p.state == ha.Down {
		return
	}
	if p.paused = p.paused && !p.promote; p.blocked || p.paused {
		return // woken by unblockReplay or resumeReplay
	}
	// Recovery ends with a flush, so it cannot finish on a stalled disk.
	if stalled := w.hosts[h].stalledUntil; (p.state == ha.Starting || p.promote) && stalled > w.now {
		w.wakeStartup(h, stalled-w.now+w.localDelay())
		return
	}
	if p.state == ha.Starting && w.receiverOf(h) < 0 {
		p.flushed = p.wal.end() // existing WAL is synced before replay
	}
	if behind := p.flushed - p.replayed; behind > 0 {
		p.replayed += min(behind, 1+w.intN(w.replayBatch))
	}
	if p.standbySignal && p.state == ha.Starting && p.replayed >= max(p.consistent, p.snapshotAt) &&
		(!p.crashedPrimary || p.replayed == p.wal.end()) {
		p.crashedPrimary, p.state, p.sessions = false, ha.Running, p.conf.open && w.intN(2) == 0
	}
	if p.replayed < p.flushed {
		w.wakeStartup(h, w.localDelay())
		return
	}
	ready := p.state == ha.Running || p.needsWAL()
	switch {
	case (!p.standbySignal || p.promote && ready) && w.outOfSpace(h): // ending recovery needs a new segment
		w.exitPostgres(h, false, false)
		return
	case !p.standbySignal:
		w.becomePrimary(h, p.timeline())
		p.recovered = p.wal.end()
		p.checkpoint = p.timeline() // crash recovery ends with a checkpoint; promotion does not
		w.count("recovered")
		return
	case p.promote && ready && w.Permanent == StuckPromotion && w.broken == h+1:
		p.promote = false
		return
	case p.promote && ready:
		if i := w.receiverOf(h); i >= 0 {
			if w.endReceiver(i) {
				w.wakeStartup(h, w.localDelay())
			}
			return
		}
		t := p.nextTimeline()
		p.histories.add(t)
		p.standbySignal = false
		w.becomePrimary(h, t)
		w.tracef(h, "PostgreSQL is promoted to timeline %d", t)
		return
	}
	w.fetchWAL(h)
}

// fetchWAL applies a reloaded primary_conninfo, then tries the archive and the upstream for more WAL.
func (w *World) fetchWAL(h int) {
	p := &w.hosts[h].pg
	if !p.detached {
		p.upstream = p.conf.upstream
		if i := w.receiverOf(h); i >= 0 && !w.matchesTarget(i, p.upstream) {
			w.endReceiver(i)
		}
	}
	if w.receiverOf(h) < 0 && !p.promote && w.restoreFromArchive(h) {
		w.wakeStartup(h, w.localDelay())
		return
	}
	if p.upstream.set && w.receiverOf(h) < 0 && !p.promote {
		w.connect(h)
		w.wakeStartup(h, 100*time.Millisecond+w.localDelay()) // wal_retrieve_retry_interval
	}
}

// becomePrimary ends recovery by writing a record on timeline t.
func (w *World) becomePrimary(h int, t model.Timeline) {
	p := &w.hosts[h].pg
	p.wal.append(w.newRecord(t))
	p.replayed = p.wal.end()
	p.state, p.primary, p.promote, p.consistent, p.clean, p.crashedPrimary = ha.Running, true, false, 0, false, false
	w.flush(h)
}

// reload sends SIGHUP to the postmaster.
func (w *World) reload(h int) {
	p := &w.hosts[h].pg
	if p.state != ha.Down {
		w.after(w.localDelay(), evReload, h, 0, p.pid)
	}
}

// onReload loads the configuration in the postmaster. Each child process follows after its own delay (P4,
// P10).
func (w *World) onReload(h int) {
	p := &w.hosts[h].pg
	upstream := p.files.upstream
	p.conf, p.reloadedAt = p.files, p.wal.end()
	if mutation.PromiseKeepsUpstream.On() {
		p.conf.upstream = w.hosts[h].disk.runtimeConfig.upstream
	}
	if p.detached {
		p.conf.upstream = target{}
	} else if p.standbySignal && upstream != p.upstream {
		w.wakeStartup(h, w.localDelay())
	}
	w.after(w.reloadDelay(), evCheckpointer, h, 0, p.pid)
	for i := range w.conns {
		if c := &w.conns[i]; c.sending && int(c.up) == h {
			w.after(w.reloadDelay(), evSender, h, int32(i), c.id)
		}
	}
	if p.primary || p.state == ha.Running {
		p.sessions = p.sessions || p.conf.open && w.intN(2) == 0
	}
}

// reloadDelay returns how long a child process takes to handle SIGHUP.
func (w *World) reloadDelay() time.Duration {
	if w.intN(w.slowReloadOdds) == 0 {
		return time.Duration(w.intN(3000)) * time.Millisecond
	}
	return w.localDelay()
}

func (w *World) onCheckpointer(h int) {
	p := &w.hosts[h].pg
	p.commitsWait = p.conf.names != namesEmpty
	if !p.commitsWait { // the checkpointer releases all waiters
		for _, c := range p.waiting {
			w.acknowledge(h, c)
		}
		p.waiting = p.waiting[:0]
	}
}

// terminateSessions terminates client sessions. Their waiting commits stay in the WAL, unacknowledged.
func (w *World) terminateSessions(h int) {
	p := &w.hosts[h].pg
	p.sessions, p.terminated = false, p.wal.end()
	p.waiting = slices.DeleteFunc(p.waiting, func(c waiter) bool { return !c.internal })
}
