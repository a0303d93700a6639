package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// detach makes sure that nothing streams into an instance, nor will after a restart.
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
		if !w.within(o, ha.DetachWithin) {
			w.count("restarted without upstream")
			return nextStage
		}
		receiver := w.receiverOf(h)
		if planted.PromiseWithReceiver.On() {
			receiver = -1
		}
		if receiver >= 0 {
			w.endReceiver(receiver) // by pid: a startup process that is busy does not look (P10)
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

// unblockReplay ends the queries that hold up replay.
func (w *World) unblockReplay(h int) {
	if p := &w.hosts[h].pg; p.blocked && !planted.PromiseWaitsForReplay.On() {
		p.blocked = false
		w.wakeStartup(h, w.localDelay())
	}
}

// followStep streams from the leader under the epoch's name; the timeline is noted before.
func (w *World) followStep(h int, o *operation) stageResult {
	x := &w.hosts[h]
	switch o.stage {
	case 0:
		w.updateLocal(h, func(l *ha.Local) { l.Follows(o.step) })
		return nextStage
	case 1:
		if !w.applyConfig(h, o, func(s *runtimeConfig) {
			s.upstream = w.targetOf(h, o)
			if o.step.Do == ha.Follow {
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

// rewind makes the log a point of the source's history. An interrupted one ruins the directory.
func (w *World) rewind(h int, o *operation) stageResult {
	x := &w.hosts[h]
	p := &x.pg
	from := w.localState(h).hostOf(o.source.Incarnation)
	switch o.stage {
	case 0:
		if l := x.disk.local; l.Rewound || l.Rewinding != o.step.Epoch {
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
		if p.rewound { // done, but a crash came before it was noted
			o.stage = 6
		}
		return nextStage
	case 3: // a server that was not shut down in order is started for its recovery
		return w.recoverBeforeRewind(h)
	case 4:
		if from < 0 || !w.canConnect(h, from) || !w.hosts[from].pg.primary || w.hosts[from].pg.checkpoint != w.hosts[from].pg.timeline() {
			return stepFailed("the source cannot be asked")
		}
		w.updateLocal(h, func(l *ha.Local) {
			l.Rewinding, l.Rewound, l.Promise = o.step.Epoch, false, max(l.Promise, o.step.Epoch)
		})
		return nextStage
	case 5:
		if p.rewinding = true; from < 0 || !w.canConnect(h, from) {
			return stageResult{lost: "the rewind broke off"}
		}
		p.wal.corrupt(p.wal.commonPrefix(&w.hosts[from].pg.wal), &w.hosts[from].pg.wal)
		p.flushed, p.replayed, x.disk.recordedEnd = p.wal.end(), min(p.replayed, p.wal.end()), 0
		return stageResult{next: true, delay: w.MinRewindTime + time.Duration(50+w.intN(1500))*time.Millisecond}
	case 6:
		if from < 0 || !w.canConnect(h, from) || !w.hosts[from].pg.primary {
			return stageResult{lost: "the rewind broke off"}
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
	w.updateLocal(h, func(l *ha.Local) { l.Rewound, l.Mark = true, max(l.Mark, o.source.Timeline) })
	return stepDone
}

// recoverBeforeRewind lets a server read its own log to the end, following nobody, and stops it in order.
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

// promoteStep promotes, closed, to the ordered timeline; older sessions are gone before and after.
func (w *World) promoteStep(h int, o *operation) stageResult {
	x := &w.hosts[h]
	p := &x.pg
	if p.state != ha.Running && !p.needsWAL() && o.stage > 0 {
		return stepFailed("the server is gone")
	}
	switch o.stage {
	case 0:
		if config := x.disk.runtimeConfig; o.substage == 0 && !config.open && config.names == namesBlocking && config.promoted == nil {
			if p.conf.open { // that came to nothing: its disk was full, or a daemon was killed before it said so
				p.files = w.render(h)
				w.reload(h)
			}
			return nextStage // for a switchover it was closed before
		}
		if !w.applyConfig(h, o, func(s *runtimeConfig) { s.names, s.upstream, s.open, s.promoted = namesBlocking, target{}, false, nil }) {
			return repeatAfter(0)
		}
		return nextStage
	case 1, 5:
		if planted.OlderSessionsLeft.On() {
			return nextStage
		}
		if r := w.drainSessions(h); !r.done {
			return r
		}
		return nextStage
	case 2:
		w.updateLocal(h, func(l *ha.Local) { l.Mark, l.Promise = max(l.Mark, o.step.Timeline), max(l.Promise, o.step.Epoch) })
		return nextStage
	case 3:
		switch {
		case p.primary:
		case planted.TimelineByPostgres.On():
			p.promote = true
			w.wakeStartup(h, w.localDelay())
		case p.timeline() >= o.step.Timeline || p.histories.has(o.step.Timeline):
			return stepFailed("the number cannot be had")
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
		case p.timeline() != o.step.Timeline && !planted.TimelineByPostgres.On():
			return stepFailed("it took another timeline")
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

// reconcileSlots gives every other member its slot and drops those of lives that are gone.
func (w *World) reconcileSlots(h int, step ha.Step) {
	p := &w.hosts[h].pg
	if p.state != ha.Running {
		return
	}
	w.Tally.Steps[ha.MakeSlots]++
	p.slots = p.slots[:0:0]
	for _, i := range w.localState(h).instances {
		if slices.Contains(step.Slots, i.Incarnation.Slot()) {
			p.slots = append(p.slots, i.Incarnation)
		}
	}
	slices.Sort(p.slots)
}

// maybeReconcile does the upkeep that is not about leadership, while there is nothing else to do, or a rule is being confirmed
// for long.
func (w *World) maybeReconcile(h int, l model.Leadership) {
	x := &w.hosts[h]
	a, p := &x.agent, &x.pg
	if a.op.active && (!a.op.step.Yields() || w.now-a.op.began < time.Second) || p.state != ha.Running || a.failedAt != 0 && w.now-a.failedAt < retryAfter || w.now-a.reconciledAt < time.Second {
		return
	}
	a.reconciledAt = w.now
	if p.files != w.render(h) || p.conf != p.files && !p.detached {
		p.files = w.render(h)
		w.reload(h)
	}
	x.disk.recordedEnd = p.flushed
	switch {
	case p.primary && p.checkpoint != p.timeline():
		w.after(w.localDelay()*4, evCheckpointDone, h, 0, p.pid)
	case !p.primary && a.observed.HeldUp(x.disk.runtimeConfig.replayNow):
		w.unblockReplay(h)
	}
}

// onCheckpointDone: a checkpoint that was asked for is done.
func (w *World) onCheckpointDone(h int) {
	p := &w.hosts[h].pg
	if p.primary {
		w.write(h)
		p.checkpoint = p.timeline()
		w.flush(h)
	}
}
