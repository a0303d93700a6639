package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// syncNames is a value of synchronous_standby_names: ANY acks of the members of an epoch.
type syncNames struct {
	acks    int
	epoch   model.Epoch
	members []model.Incarnation
}

// The values that every server knows; others are indexes of World.rules.
const (
	namesEmpty    = 0 // commits wait for nobody
	namesBlocking = 1 // commits wait for one who does not exist
)

// target is what primary_conninfo says: from which host to stream, under which epoch's name.
type target struct {
	set   bool
	host  int8
	epoch model.Epoch
}

// settings are the configuration that pgctl renders.
type settings struct {
	names     int
	upstream  target
	open      bool // pg_hba lets clients in
	replayNow bool // no query may hold up replay
}

// waiter is a commit that waits for acknowledgements.
type waiter struct {
	id       uint32
	position int
	internal bool // the agent's: nobody is told
}

// postgres is a data directory and the server on it. PostgreSQL's facts P1 to P12 are noted where they
// are modelled.
type postgres struct {
	exists         bool
	incarnation    model.Incarnation // the marker inside
	wal            wal
	flushed        int  // of the log: what survives a power loss
	replayed       int  // of the log: what is applied
	consistent     int  // a standby takes no sessions before this position is applied
	snapshotAt     int  // nor before this one, of which it does not have the log yet (P12)
	crashedPrimary bool // it crashed as a primary: whatever it becomes, it first reads to the end of its own log
	standbySignal  bool
	clean          bool      // it was shut down in order
	rewinding      bool      // a rewind was begun and not ended
	rewound        bool      // it ended, and nobody has noted that
	histories      timelines // of which a history file is in pg_wal
	checkpoint     model.Timeline
	slots          []model.Incarnation // sorted
	files          settings

	state         ha.State // Down, Starting or Running
	pid           uint64
	primary       bool
	conf          settings // as the postmaster has read it: new sessions show it
	reloadedAt    int      // the end of the log when it did
	commitsWait   bool     // the checkpointer's flag: commits wait (P4)
	upstream      target   // the startup process's copy (P10)
	detached      bool     // started without upstream on its command line
	streamed      bool     // a receiver was started since this postmaster
	blocked       bool     // a query holds up replay; the startup process does not look at its settings (P10)
	paused        bool     // somebody has paused replay: nor does it look then, or start a receiver
	promote       bool     // it was told to
	stopping      bool
	sessionsUntil time.Duration // of one that stops: its sessions go on reading until then
	scheduled     bool          // an event of the startup process is under way
	sessions      bool          // of clients
	terminated    int           // what was written up to here by clients is nobody's any more
	waiting       []waiter
	released      int // what was acknowledged to waiting commits so far
	primaryEnd    int // of a standby: the end of its upstream's log, as it last heard
	recovered     int // where its recovery from a crash ended, until a client has seen that
}

// needsWAL says whether it waits for more log before it takes sessions.
func (p *postgres) needsWAL() bool {
	return p.state == ha.Starting && p.standbySignal && !p.stopping && p.replayed == p.wal.end() && p.replayed >= p.consistent && p.replayed < p.snapshotAt
}

// awaitsConsistency says whether a standby that was rewound waits for the log that makes it consistent. From outside it looks starved.
func (p *postgres) awaitsConsistency() bool {
	return p.state == ha.Starting && p.standbySignal && !p.stopping && p.replayed == p.wal.end() && p.replayed < p.consistent
}

func (p *postgres) atEnd() bool { return p.replayed == p.flushed && !p.blocked && !p.paused }

// timeline is that of the applied data.
func (p *postgres) timeline() model.Timeline { return p.wal.timelineAt(p.replayed) }

// nextTimeline is the timeline that PostgreSQL takes at a promotion: the first without a history file (P3).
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

// write appends a record of a primary's own and flushes it; the position is its end.
func (w *World) write(h int) int {
	p := &w.hosts[h].pg
	p.wal.append(w.newRecord(p.wal.timelineAt(p.wal.end())))
	p.replayed = p.wal.end()
	return p.replayed
}

// flush makes the log durable, if the disk lets it.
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

// launch starts a postmaster on a directory, unless an older state was put in its place.
func (w *World) launch(h int, detached bool) {
	p := &w.hosts[h].pg
	if p.wal.end() < w.hosts[h].disk.recordedEnd && !planted.IncarnationKept.On() || w.outOfSpace(h) {
		return
	}
	w.pids++
	p.pid, p.state, p.primary = w.pids, ha.Starting, false
	p.conf, p.detached, p.streamed, p.blocked, p.promote, p.stopping, p.sessions = p.files, detached, false, false, false, false, false
	p.commitsWait = p.conf.names != namesEmpty // names that are set before the start are obeyed from the first commit (P4)
	p.upstream, p.reloadedAt, p.released, p.terminated, p.recovered, p.primaryEnd, p.scheduled = p.conf.upstream, 0, 0, 0, 0, 0, false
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
	w.wakeStartup(h, w.localDelay())
}

// exitPostgres ends all processes. lost says that the host's memory is gone too, with what was not flushed.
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

// dropUnflushed is what becomes of the log when a host's memory is gone: what was flushed stays, and what the kernel
// had written by itself.
func (p *postgres) dropUnflushed(w *World, powerLost bool) {
	if keep := p.flushed; powerLost && keep < p.wal.end() {
		if w.intN(2) == 0 {
			keep += w.intN(p.wal.end() - keep + 1)
		}
		p.wal.truncate(keep)
	}
	p.replayed = min(p.replayed, p.wal.end())
}

// wakeStartup lets the startup process go on after a while.
func (w *World) wakeStartup(h int, after time.Duration) {
	p := &w.hosts[h].pg
	if !p.scheduled && p.state != ha.Down {
		p.scheduled = true
		w.after(after, evStartup, h, 0, p.pid)
	}
}

// onStartup is one round of the startup process: replay, then look at the settings, then for more log.
func (w *World) onStartup(h int) {
	p := &w.hosts[h].pg
	p.scheduled = false
	if p.primary || p.state == ha.Down {
		return
	}
	if p.paused = p.paused && !p.promote; p.blocked || p.paused {
		return // whoever unblocks it lets it go on
	}
	if stalled := w.hosts[h].stalledUntil; (p.state == ha.Starting || p.promote) && stalled > w.now { // recovery ends with a flush
		w.wakeStartup(h, stalled-w.now+w.localDelay())
		return
	}
	if p.state == ha.Starting && w.receiverOf(h) < 0 {
		p.flushed = p.wal.end() // what is found is made durable before it is read
	}
	if behind := p.flushed - p.replayed; behind > 0 {
		p.replayed += min(behind, 1+w.intN(w.replayBatch))
	}
	if p.standbySignal && p.state == ha.Starting && p.replayed >= max(p.consistent, p.snapshotAt) && (!p.crashedPrimary || p.replayed == p.wal.end()) {
		p.crashedPrimary, p.state, p.sessions = false, ha.Running, p.conf.open && w.intN(2) == 0
	}
	if p.replayed < p.flushed {
		w.wakeStartup(h, w.localDelay())
		return
	}
	ready := p.state == ha.Running || p.needsWAL()
	switch {
	case (!p.standbySignal || p.promote && ready) && w.outOfSpace(h): // the end of a recovery, or a new timeline, needs a segment
		w.exitPostgres(h, false, false)
		return
	case !p.standbySignal:
		w.becomePrimary(h, p.timeline())
		p.recovered = p.wal.end()
		p.checkpoint = p.timeline() // a recovery from a crash ends with one, a promotion does not
		w.count("recovered")
		return
	case p.promote && ready && w.Lasting == StuckPromotion && w.broken == h+1:
		p.promote = false // it never comes to its end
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

// becomePrimary ends recovery with a record on the timeline.
func (w *World) becomePrimary(h int, t model.Timeline) {
	p := &w.hosts[h].pg
	p.wal.append(w.newRecord(t))
	p.replayed = p.wal.end()
	p.state, p.primary, p.promote, p.consistent, p.clean, p.crashedPrimary = ha.Running, true, false, 0, false, false
	w.flush(h)
}

// reload has the postmaster read its files soon.
func (w *World) reload(h int) {
	p := &w.hosts[h].pg
	if p.state != ha.Down {
		w.after(w.localDelay(), evReload, h, 0, p.pid)
	}
}

// onReload: the postmaster reads, its children follow one after the other (P4, P10).
func (w *World) onReload(h int) {
	p := &w.hosts[h].pg
	upstream := p.files.upstream
	p.conf, p.reloadedAt = p.files, p.wal.end()
	if planted.PromiseUndone.On() {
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

// reloadDelay is how long a process takes to follow a reload.
func (w *World) reloadDelay() time.Duration {
	if w.intN(w.slowReloadOdds) == 0 {
		return time.Duration(w.intN(3000)) * time.Millisecond
	}
	return w.localDelay()
}

func (w *World) onCheckpointer(h int) {
	p := &w.hosts[h].pg
	p.commitsWait = p.conf.names != namesEmpty
	if !p.commitsWait { // it wakes everybody who waits
		for _, c := range p.waiting {
			w.acknowledge(h, c)
		}
		p.waiting = p.waiting[:0]
	}
}

// terminateSessions ends those of clients. Their commits were not acknowledged, and are still there.
func (w *World) terminateSessions(h int) {
	p := &w.hosts[h].pg
	p.sessions, p.terminated = false, p.wal.end()
	p.waiting = slices.DeleteFunc(p.waiting, func(c waiter) bool { return !c.internal })
}
