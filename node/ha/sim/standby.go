package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// detach stops replication into the instance, durably. It mirrors standbySteps.detach in node/instance.
func (w *World) detach(h int, o *operation) stageResult {
	x := &w.hosts[h]
	p := &x.pg
	switch o.stage {
	case 0:
		planned := o.leadership.Switchover
		if !w.applyConfig(h, o, func(s *runtimeConfig) {
			s.upstream, s.replayNow, s.names = target{}, true, namesClosed()
			s.open = s.open && (planned == nil || planned.To != x.agent.self.Incarnation)
		}) {
			return repeatAfter(0)
		}
		return nextStage
	case 1:
		if !w.within(o, ha.DetachTimeout) {
			w.count("restarted without upstream")
			return nextStage
		}
		receiver := w.receiverOf(h)
		if mutation.PromiseWithReceiver.On() {
			receiver = -1
		}
		if receiver >= 0 {
			w.endReceiver(receiver) // by PID: a blocked startup process ignores reloads (P10)
		}
		if p.state == ha.Running && !p.conf.upstream.set && receiver < 0 {
			w.unblockReplay(h)
			return stepDone
		}
		return repeatAfter(5 * time.Millisecond)
	case 2:
		w.exitPostgres(h, false, false)
		return nextStage
	}
	p.standbySignal = true
	w.launch(h, true)
	return stepDone
}

// unblockReplay cancels the queries that block WAL replay.
func (w *World) unblockReplay(h int) {
	if p := &w.hosts[h].pg; p.blocked && !mutation.PromiseWaitsForReplay.On() {
		p.blocked = false
		w.wakeStartup(h, w.localDelay())
	}
}

// followStep records the source's timeline and then streams from the source. It mirrors standbySteps.follow
// in node/instance.
func (w *World) followStep(h int, o *operation) stageResult {
	x := &w.hosts[h]
	switch o.stage {
	case 0:
		w.updateLocal(h, func(l *ha.Local) { l.RecordFollow(o.step) })
		return nextStage
	case 1:
		if !w.applyConfig(h, o, func(s *runtimeConfig) {
			s.upstream = w.targetOf(h, o)
			if o.step.Action == ha.Follow {
				s.replayNow, s.promoted, s.open = false, nil, true
			}
		}) {
			return repeatAfter(0)
		}
		return nextStage
	case 2:
		if !x.pg.detached && !x.pg.needsWAL() || x.pg.state == ha.Down {
			return stepDone
		}
		w.exitPostgres(h, false, false)
		return nextStage
	}
	w.launch(h, false)
	return stepDone
}

// rewind models pg_rewind, which corrupts the data directory if it is interrupted. It mirrors
// standbySteps.rewind in node/instance.
func (w *World) rewind(h int, o *operation) stageResult {
	x := &w.hosts[h]
	p := &x.pg
	from := w.localState(h).hostOf(o.source.Incarnation)
	switch o.stage {
	case 0:
		if l := x.disk.local; l.Rewound || l.RewindEpoch != o.step.Epoch {
			p.rewound = false
		}
		return nextStage
	case 1:
		if p.state != ha.Down {
			w.exitPostgres(h, p.state == ha.Running && p.wal.end() == p.replayed && w.intN(2) == 0, false)
		}
		return nextStage
	case 2:
		x.disk.runtimeConfig = runtimeConfig{names: namesClosed(), syncUnverified: x.disk.runtimeConfig.syncUnverified}
		x.agent.stopped, x.agent.confirmed = nil, nil
		if p.rewinding {
			return stageResult{lost: "an earlier rewind was interrupted"}
		}
		if p.rewound { // pg_rewind finished, but the daemon crashed before recording that
			o.stage = 6
		}
		return nextStage
	case 3: // pg_rewind requires a clean shutdown
		return w.recoverBeforeRewind(h)
	case 4:
		if from < 0 || !w.canConnect(h, from) || !w.hosts[from].pg.primary ||
			w.hosts[from].pg.checkpoint != w.hosts[from].pg.timeline() {
			return stepFailed("the source is unavailable")
		}
		w.updateLocal(h, func(l *ha.Local) {
			l.RewindEpoch, l.Rewound, l.Promise = o.step.Epoch, false, max(l.Promise, o.step.Epoch)
		})
		return nextStage
	case 5:
		if p.rewinding = true; from < 0 || !w.canConnect(h, from) {
			return stageResult{lost: "pg_rewind was interrupted"}
		}
		w.checkRewind(h, from)
		p.wal.corrupt(p.wal.commonPrefix(&w.hosts[from].pg.wal), &w.hosts[from].pg.wal)
		p.flushed, p.replayed, x.disk.recordedEnd = p.wal.end(), min(p.replayed, p.wal.end()), 0
		return stageResult{next: true, delay: w.MinRewindTime + time.Duration(50+w.intN(1500))*time.Millisecond}
	case 6:
		if from < 0 || !w.canConnect(h, from) || !w.hosts[from].pg.primary {
			return stageResult{lost: "pg_rewind was interrupted"}
		}
		src := &w.hosts[from].pg
		left := p.wal.commonPrefix(&src.wal)
		p.wal.copyFrom(&src.wal, max(1, min(src.flushed, left+w.intN(src.flushed-left+1))))
		p.flushed, p.replayed, p.consistent = p.wal.end(), max(1, min(left, p.wal.end())), src.flushed
		p.histories, p.checkpoint, p.standbySignal, p.clean, p.slots = src.histories, src.checkpoint, true, false, nil
		p.files = x.disk.runtimeConfig.render()
		p.rewinding, p.rewound = false, true
		return nextStage
	}
	p.rewound = false
	w.updateLocal(h, func(l *ha.Local) { l.Rewound, l.MaxTimeline = true, max(l.MaxTimeline, o.source.Timeline) })
	return stepDone
}

// recoverBeforeRewind replays the local WAL without an upstream and then shuts down cleanly.
func (w *World) recoverBeforeRewind(h int) stageResult {
	p := &w.hosts[h].pg
	switch {
	case p.clean && p.state == ha.Down:
		return nextStage
	case p.state == ha.Down:
		p.standbySignal = true
		w.launch(h, true)
	case p.state == ha.Running && p.atEnd(), p.needsWAL():
		w.exitPostgres(h, true, false)
		return nextStage
	}
	return repeatAfter(20 * time.Millisecond)
}

// promoteStep promotes the closed instance to the allocated timeline, terminating client sessions before and
// after. It mirrors primarySteps.promote in node/instance.
func (w *World) promoteStep(h int, o *operation) stageResult {
	x := &w.hosts[h]
	p := &x.pg
	if p.state != ha.Running && !p.needsWAL() && o.stage > 0 {
		return stepFailed("PostgreSQL exited")
	}
	switch o.stage {
	case 0:
		config := x.disk.runtimeConfig
		if o.substage == 0 && !config.open && config.names == namesBlocking && config.promoted == nil {
			if p.conf.open { // a full disk or a daemon crash prevented the reload
				p.files = w.render(h)
				w.reload(h)
			}
			return nextStage // already closed for a switchover
		}
		if !w.applyConfig(h, o, func(s *runtimeConfig) {
			s.names, s.upstream, s.open, s.promoted = namesBlocking, target{}, false, nil
		}) {
			return repeatAfter(0)
		}
		return nextStage
	case 1, 5:
		if mutation.CloseKeepsSessions.On() {
			return nextStage
		}
		if r := w.drainSessions(h); !r.done {
			return r
		}
		return nextStage
	case 2:
		w.updateLocal(h, func(l *ha.Local) {
			l.MaxTimeline, l.Promise = max(l.MaxTimeline, o.step.Timeline), max(l.Promise, o.step.Epoch)
		})
		return nextStage
	case 3:
		switch {
		case p.primary:
		case mutation.TimelineByPostgres.On():
			p.promote = true
			w.wakeStartup(h, w.localDelay())
		case p.timeline() >= o.step.Timeline || p.histories.has(o.step.Timeline):
			return stepFailed("the allocated timeline is already in use")
		default:
			for t := p.timeline() + 1; t < o.step.Timeline; t++ {
				p.histories.add(t) // placeholders
			}
			p.promote = true
			w.wakeStartup(h, w.localDelay())
		}
		return nextStage
	case 4:
		switch {
		case !p.primary:
			return repeatAfter(5 * time.Millisecond)
		case p.timeline() != o.step.Timeline && !mutation.TimelineByPostgres.On():
			return stepFailed("promoted to an unexpected timeline")
		}
		return nextStage
	}
	x.agent.promotedPID = p.pid
	if !w.applyConfig(h, o, func(s *runtimeConfig) {
		s.promoted = &ha.Promotion{Epoch: o.step.Epoch, Timeline: p.timeline(), Record: model.LSN(p.flushed)}
		s.upstream = target{}
	}) {
		return repeatAfter(0)
	}
	return stepDone
}

// reconcileSlots creates the replication slots that step lists and drops all others. It mirrors
// slotManager.ensure in node/instance.
func (w *World) reconcileSlots(h int, step ha.Step) {
	p := &w.hosts[h].pg
	if p.state != ha.Running {
		return
	}
	w.Tally.Steps[ha.ReconcileSlots]++
	p.slots = p.slots[:0:0]
	for _, i := range w.localState(h).instances {
		if slices.Contains(step.Slots, i.Incarnation.Slot()) {
			p.slots = append(p.slots, i.Incarnation)
		}
	}
	slices.Sort(p.slots)
}

// maybeReconcile models the reconcilers of node/instance. They run at most once a second, while the agent is
// idle or a preemptible step has taken over a second.
func (w *World) maybeReconcile(h int, l model.Leadership) {
	x := &w.hosts[h]
	a, p := &x.agent, &x.pg
	if a.op.active && (!a.op.step.Preemptible() || w.now-a.op.began < time.Second) || p.state != ha.Running ||
		a.failedAt != 0 && w.now-a.failedAt < retryAfter || w.now-a.reconciledAt < time.Second {
		return
	}
	a.reconciledAt = w.now
	if p.files != w.render(h) || p.conf != p.files && !p.detached {
		p.files = w.render(h)
		w.reload(h)
	}
	x.disk.recordedEnd = p.flushed
	if p.primary && a.observed.Acknowledged.Known() {
		x.disk.local.Acknowledged = a.observed.Acknowledged
	}
	switch {
	case p.primary && p.checkpoint != p.timeline():
		w.after(w.localDelay()*4, evCheckpointDone, h, 0, p.pid)
	case !p.primary && a.observed.ShouldUnblockReplay(x.disk.runtimeConfig.replayNow):
		w.unblockReplay(h)
	}
}

// onCheckpointDone completes a requested checkpoint.
func (w *World) onCheckpointDone(h int) {
	p := &w.hosts[h].pg
	if p.primary {
		w.write(h)
		p.checkpoint = p.timeline()
		w.flush(h)
	}
}
