package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// operation is a step in progress. It advances in atomic stages; between any two, the daemon or PostgreSQL
// may crash or the epoch may change. The stages follow the order of I/O in node/instance and must be kept in
// step with it by hand.
type operation struct {
	active     bool
	ended      bool
	failed     string
	id         uint64
	began      time.Duration
	corrected  ha.Local // local state that a stop or promise persists
	step       ha.Step
	leadership model.Leadership
	source     *ha.Source
	members    []model.Instance
	restart    uint64

	stage       int
	substage    int // progress within applyConfig
	deadline    time.Duration
	pid         uint64
	probe       int    // WAL position that standbys must flush to confirm a sync rule
	lastOldConn uint64 // connections up to this ID may use old synchronous_standby_names
}

// stageResult is the outcome of one stage. The zero value repeats the stage.
type stageResult struct {
	next   bool          // the stage is complete
	done   bool          // the whole step is complete
	failed string        // error message
	lost   string        // reason that the instance must be reinitialized
	delay  time.Duration // minimum time before the operation continues
}

var (
	nextStage = stageResult{next: true}
	stepDone  = stageResult{done: true}
)

func repeatAfter(d time.Duration) stageResult { return stageResult{delay: d} }

func stepFailed(reason string) stageResult { return stageResult{failed: reason} }

// onOp runs one stage of the current operation.
func (w *World) onOp(h int, id uint64) {
	o := &w.hosts[h].agent.op
	if !o.active || o.id != id || o.ended {
		return
	}
	r := stepFailed("no space left on device")
	if o.step.Action == ha.Stop || !w.outOfSpace(h) {
		r = w.execute(h, o)
	}
	if r.failed != "" && o.step.Action == ha.Close && w.hosts[h].pg.primary { // see closeOrStop in node/instance
		o.step = ha.Step{Action: ha.Stop, Timeout: ha.FailoverStopTimeout}
		o.stage, o.substage = 0, 0
		r = repeatAfter(0)
	}
	after := max(r.delay, w.localDelay()/2)
	switch {
	case r.lost != "":
		w.hosts[h].agent.lostReason = r.lost
		o.ended, o.failed = true, r.lost
	case r.failed != "":
		o.ended, o.failed = true, r.failed
	case r.done:
		o.ended = true
	case r.next:
		o.stage, o.substage, o.deadline = o.stage+1, 0, 0
		w.after(after, evOp, h, 0, id)
		return
	default:
		w.after(after, evOp, h, 0, id)
		return
	}
	w.wake(h, 0)
}

// execute dispatches on the step's action. It mirrors executor.execute in node/instance.
func (w *World) execute(h int, o *operation) stageResult {
	if creating := o.step.Action == ha.Initialize || o.step.Action == ha.Clone; !creating && !w.hosts[h].pg.exists {
		return stepFailed("the data directory is missing")
	}
	switch o.step.Action {
	case ha.Initialize:
		return w.initialize(h, o)
	case ha.Clone:
		return w.clone(h, o)
	case ha.Start:
		return w.start(h, o)
	case ha.Stop:
		return w.stop(h, o)
	case ha.Restart:
		return w.restart(h, o)
	case ha.Detach:
		return w.detach(h, o)
	case ha.ScanWAL:
		return w.scanWAL(h)
	case ha.RecordCurrent:
		w.updateLocal(h, func(l *ha.Local) { l.Cold = false })
		return stepDone
	case ha.RecordPromise:
		return w.promise(h, o)
	case ha.Follow, ha.CatchUp:
		return w.followStep(h, o)
	case ha.Rewind:
		return w.rewind(h, o)
	case ha.Promote:
		return w.promoteStep(h, o)
	case ha.ReconcileSlots:
		w.reconcileSlots(h, o.step)
		return stepDone
	case ha.Confirm:
		return w.confirm(h, o)
	case ha.Open:
		return w.open(h, o)
	case ha.Close:
		return w.closeStep(h, o)
	case ha.Arm, ha.Disarm:
		return w.setGuard(h, o.step)
	case ha.ResumeReplay:
		w.resumeReplay(h)
		return stepDone
	case ha.Reload, ha.Checkpoint:
		return stepDone // not modeled
	}
	return stepFailed("unknown action")
}

// scanWAL mirrors startupTracker.readWALEnd in node/instance.
func (w *World) scanWAL(h int) stageResult {
	a, p := &w.hosts[h].agent, &w.hosts[h].pg
	switch {
	case p.state == ha.Down:
		a.scannedEnd = p.wal.position(p.wal.end())
	case p.needsWAL():
		a.scannedPID = p.pid
	default:
		return stepFailed("the standby received more WAL or is not yet consistent")
	}
	return stepDone
}

// applyConfig changes the runtimeConfig over three calls: persist it, write the configuration files, reload.
// It reports whether it has finished.
func (w *World) applyConfig(h int, o *operation, change func(*runtimeConfig)) bool {
	x := &w.hosts[h]
	switch o.substage {
	case 0:
		change(&x.disk.runtimeConfig)
	case 1:
		x.pg.files = w.render(h)
	default:
		w.reload(h)
		return true
	}
	o.substage++
	return false
}

// within reports whether less than limit has passed since its first call in this stage.
func (w *World) within(o *operation, limit time.Duration) bool {
	if o.deadline == 0 {
		o.deadline = w.now + limit
	}
	return w.now < o.deadline
}

func (w *World) initialize(h int, o *operation) stageResult {
	x := &w.hosts[h]
	if o.stage == 0 {
		if !x.pg.exists {
			x.pg = postgres{
				exists: true, incarnation: x.agent.self.Incarnation, state: ha.Down, clean: true, checkpoint: 1,
			}
			x.pg.wal.append(w.newRecord(1))
			x.pg.flushed, x.pg.replayed = 1, 1
		}
		return nextStage
	}
	w.adopt(h, 1, 0)
	return stepDone
}

// adopt records the system identifier, timeline and epoch of a new data directory.
func (w *World) adopt(h int, mark model.Timeline, epoch model.Epoch) {
	w.updateLocal(h, func(l *ha.Local) {
		l.SystemID, l.MaxTimeline, l.Promise = w.hosts[h].pg.wal.systemID(), max(l.MaxTimeline, mark), max(l.Promise, epoch)
	})
}

// updateLocal durably changes the incarnation's ha.Local.
func (w *World) updateLocal(h int, change func(*ha.Local)) {
	x := &w.hosts[h]
	l := &x.disk.local
	l.Format, l.Cluster, l.Instance, l.Incarnation = 1, cluster, x.instance, x.agent.self.Incarnation
	change(l)
}

func (w *World) clone(h int, o *operation) stageResult {
	x := &w.hosts[h]
	from := w.localState(h).hostOf(o.source.Incarnation)
	switch o.stage {
	case 0:
		return stageResult{next: true, delay: time.Duration(200+w.intN(2000)) * time.Millisecond}
	case 1:
		if from < 0 || !w.canConnect(h, from) {
			return stepFailed("the source cannot be reached")
		}
		src := &w.hosts[from].pg
		x.pg = postgres{
			exists: true, incarnation: x.agent.self.Incarnation, state: ha.Down, standbySignal: true,
			checkpoint: src.checkpoint, histories: src.histories,
		}
		x.pg.wal.copyFrom(&src.wal, src.flushed)
		x.pg.flushed, x.pg.consistent, x.pg.replayed = src.flushed, src.flushed, max(1, src.flushed-3)
		return nextStage
	}
	w.adopt(h, o.source.Timeline, o.step.Epoch)
	return stepDone
}

// canConnect reports whether h can connect to PostgreSQL on host to.
func (w *World) canConnect(h, to int) bool {
	peer := &w.hosts[to]
	return w.reaches(h, to) && w.reaches(to, h) && peer.frozenUntil <= w.now && !w.firewalled(to) &&
		peer.pg.state == ha.Running && !peer.pg.stopping
}

// start mirrors startSteps.start in node/instance.
func (w *World) start(h int, o *operation) stageResult {
	x := &w.hosts[h]
	p := &x.pg
	switch o.stage {
	case 0:
		if x.disk.local.SystemID == "" {
			w.adopt(h, p.timeline(), 0)
		}
		p.standbySignal, x.disk.local.Cold = o.step.Standby, x.disk.local.Cold && o.step.Standby
		return nextStage
	case 1:
		if !w.applyConfig(h, o, func(s *runtimeConfig) {
			former := *s
			*s = runtimeConfig{
				names: namesClosed(), open: o.step.ReadOnly, replayNow: o.step.HurriesReplay(), started: true,
				promoted: s.promoted,
			}
			if mutation.SyncNamesNotDurable.On() && !o.step.Standby {
				s.names, s.previousNames = former.names, former.previousNames
			}
			if mutation.OpenAfterCrash.On() && !o.step.Standby {
				s.names, s.open = former.names, true
			}
			if o.step.Upstream {
				s.upstream = w.targetOf(h, o)
			}
		}) {
			return repeatAfter(0)
		}
		return nextStage
	case 2:
		if p.state == ha.Down {
			w.launch(h, false)
		}
		if o.step.Standby {
			return stepDone
		}
		return nextStage
	}
	switch p.state {
	case ha.Running:
		w.write(h) // creates the replication role
		w.flush(h)
		return stepDone
	case ha.Down:
		return stepFailed("PostgreSQL exited during startup")
	}
	return repeatAfter(20 * time.Millisecond)
}

func (w *World) targetOf(h int, o *operation) target {
	from := w.localState(h).hostOf(o.source.Incarnation)
	if o.source.Via != "" {
		from = slices.IndexFunc(w.hosts, func(x host) bool { return x.name == o.source.Via })
	}
	epoch := nameEpoch(o.step.Epoch)
	if o.step.Action == ha.CatchUp {
		epoch = 0 // a name that matches no sync rule
	}
	return target{set: from >= 0, host: int8(max(from, 0)), epoch: epoch}
}

// stop shuts PostgreSQL down, records the end of WAL and leaves the instance closed. It mirrors
// stopSteps.stop in node/instance.
func (w *World) stop(h int, o *operation) stageResult {
	x := &w.hosts[h]
	p := &x.pg
	switch o.stage {
	case 0:
		w.updateLocal(h, func(l *ha.Local) { l.ApplyCorrection(o.corrected) })
		if o.step.Epoch != 0 && mutation.PromiseBeforeStop.On() {
			w.updateLocal(h, func(l *ha.Local) { l.Promise = max(l.Promise, o.step.Epoch) })
		}
		x.agent.confirmed = nil
		x.disk.runtimeConfig.started = false
		return nextStage
	case 1:
		w.terminateSessions(h)
		return nextStage
	case 2:
		return w.shutdown(h, o)
	case 3:
		if p.clean {
			w.recordShutdown(h, o)
		}
		return nextStage
	}
	if !w.applyConfig(h, o, func(s *runtimeConfig) { s.names, s.upstream, s.open = namesBlocking, target{}, false }) {
		return repeatAfter(0)
	}
	return stepDone
}

// shutdown tries a fast shutdown for a third of the step's timeout, then an immediate one. A primary writes a
// shutdown checkpoint, which its WAL senders deliver.
func (w *World) shutdown(h int, o *operation) stageResult {
	x := &w.hosts[h]
	p := &x.pg
	if p.state == ha.Down {
		return nextStage
	}
	if p.state == ha.Running && !p.stopping && o.deadline == 0 {
		w.terminateSessions(h)
		p.waiting = nil
		// The postmaster syncs postmaster.pid before it signals its children, so sessions outlast a disk
		// stall.
		p.stopping, p.sessionsUntil = true, x.stalledUntil
		if p.primary {
			w.write(h)
			p.checkpoint = p.timeline()
		}
	}
	if !w.within(o, o.step.Timeout/3) || p.state == ha.Starting {
		w.exitPostgres(h, false, false)
		return nextStage
	}
	if w.finishStop(h); p.stopping && p.primary && p.flushed == p.wal.end() {
		w.recordShutdown(h, o) // before the WAL senders have delivered the checkpoint
	}
	return repeatAfter(5 * time.Millisecond)
}

// recordShutdown promises the step's epoch and reports where the shutdown checkpoint record begins.
func (w *World) recordShutdown(h int, o *operation) {
	x := &w.hosts[h]
	if o.step.Epoch == 0 || x.agent.stopped != nil && x.agent.stopped.Epoch == o.step.Epoch {
		return
	}
	w.updateLocal(h, func(l *ha.Local) { l.Promise = max(l.Promise, o.step.Epoch) })
	x.agent.stopped = &ha.Shutdown{Epoch: o.step.Epoch, At: x.pg.wal.position(x.pg.wal.end() - 1)}
}

// finishStop completes a fast shutdown once the WAL senders have delivered all WAL. It does not depend on the
// daemon.
func (w *World) finishStop(h int) {
	p := &w.hosts[h].pg
	if !p.stopping || w.isSuspended(h) || !w.flush(h) {
		return
	}
	for i := range w.conns {
		if c := &w.conns[i]; c.sending && int(c.up) == h && p.primary && !c.diverged && c.answered < p.flushed {
			return
		}
	}
	w.exitPostgres(h, true, false)
}

func (w *World) restart(h int, o *operation) stageResult {
	if o.stage == 0 {
		w.updateLocal(h, func(l *ha.Local) { l.Restarted = o.restart })
		return nextStage
	}
	o.stage--
	r := w.stop(h, o)
	o.stage++
	return r
}

func (w *World) promise(h int, o *operation) stageResult {
	w.updateLocal(h, func(l *ha.Local) {
		l.Promise = max(l.Promise, o.step.Epoch)
		l.MaxTimeline, l.PendingEpoch = o.corrected.MaxTimeline, o.corrected.PendingEpoch
		l.RewindEpoch, l.Rewound = 0, false
	})
	w.count("promise")
	return stepDone
}

// closeStep rejects new clients and terminates existing ones. It mirrors stopSteps.closeToClients in
// node/instance.
func (w *World) closeStep(h int, o *operation) stageResult {
	x := &w.hosts[h]
	if o.stage == 0 {
		x.agent.confirmed = nil
		if !w.applyConfig(h, o, func(s *runtimeConfig) { s.open = false }) {
			return repeatAfter(0)
		}
		return nextStage
	}
	return w.drainSessions(h)
}

// drainSessions terminates client sessions until PostgreSQL has loaded the configuration that rejects new
// ones.
func (w *World) drainSessions(h int) stageResult {
	w.terminateSessions(h)
	if p := &w.hosts[h].pg; p.state == ha.Running && p.conf.open {
		return repeatAfter(5 * time.Millisecond)
	}
	return stepDone
}
