package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// staleSenderTimeout is how long a WAL sender may keep old settings or go without a reply before it is
// terminated.
const staleSenderTimeout = time.Second

// confirm performs steps 2 to 4 of a sync rule change. It mirrors primarySteps.confirm in node/instance and
// package postgres/sync.
func (w *World) confirm(h int, o *operation) stageResult {
	x := &w.hosts[h]
	p := &x.pg
	if o.stage > 0 && (p.pid != o.pid || p.state != ha.Running) {
		return stepFailed("PostgreSQL exited")
	}
	wanted := w.namesOf(o.step.Rule, o.step.Epoch)
	switch o.stage {
	case 0:
		mark := ha.RuleVersion{Epoch: o.step.Epoch, Version: o.step.Rule.Version}
		if written := x.disk.local.Rule; written != nil && mark.Older(*written) && !mutation.OlderRuleApplied.On() {
			return stepFailed("the sync rule is older than the one last written")
		}
		if p.state != ha.Running {
			return stepFailed("PostgreSQL is not running")
		}
		o.pid = p.pid
		if written := x.disk.local.Rule; written != nil && *written == mark && mutation.SyncNamesNotDurable.On() {
			o.stage = 8 // assumes that the names reached the disk
		}
		return nextStage
	case 1: // a switch to or from asynchronous commit first requires a visibly blocked commit (P4)
		s := x.disk.runtimeConfig
		fromAsync := (s.names == namesEmpty || s.syncUnverified) && wanted != namesEmpty
		toAsync := s.names != namesEmpty && wanted == namesEmpty
		if !fromAsync && !toAsync || mutation.NoCheckpointerWait.On() {
			o.stage = 5
		}
		return nextStage
	case 2, 6:
		w.updateLocal(h, func(l *ha.Local) { l.RecordRule(o.step) })
		return nextStage
	case 3:
		return w.setNames(h, o, namesBlocking)
	case 4:
		return w.awaitNames(h, namesBlocking)
	case 5:
		return w.awaitBlockedCommit(h)
	case 7:
		return w.setNames(h, o, wanted)
	case 8:
		return w.awaitNames(h, wanted)
	default:
		return w.verifyRule(h, o, wanted)
	}
}

// verifyRule runs the stages of confirm that follow once new sessions show the wanted names.
func (w *World) verifyRule(h int, o *operation, wanted int) stageResult {
	x := &w.hosts[h]
	p := &x.pg
	switch o.stage {
	case 9:
		if wanted == namesEmpty && p.commitsWait {
			return repeatAfter(5 * time.Millisecond) // the blocked commit is not released yet
		}
		p.waiting = slices.DeleteFunc(p.waiting, func(c waiter) bool { return c.internal })
		o.lastOldConn = w.connections
		return nextStage
	case 10:
		o.probe = w.write(h)
		return nextStage
	case 11:
		if p.flushed < o.probe && !w.flush(h) {
			return repeatAfter(20 * time.Millisecond)
		}
		return w.awaitSenders(h, o)
	}
	if wanted != namesEmpty && !w.applyConfig(h, o, func(s *runtimeConfig) { s.syncUnverified = false }) {
		return repeatAfter(0)
	}
	x.agent.confirmed, x.agent.confirmedPID = &ha.Confirmation{Epoch: o.step.Epoch, Version: o.step.Rule.Version}, o.pid
	w.count("rule confirmed by a leader")
	return stepDone
}

// namesOf returns the index in w.rules of the synchronous_standby_names value for r, adding it if necessary.
func (w *World) namesOf(r *model.SyncRule, epoch model.Epoch) int {
	switch {
	case r.Acks == 0:
		return namesEmpty
	case r.Acks > len(r.Standbys):
		return namesBlocking // too few standbys are left to acknowledge
	}
	epoch = nameEpoch(epoch)
	for i := len(w.rules) - 1; i > namesBlocking; i-- {
		if k := &w.rules[i]; k.acks == r.Acks && k.epoch == epoch && slices.Equal(k.members, r.Standbys) {
			return i
		}
	}
	w.rules = append(w.rules, syncNames{acks: r.Acks, epoch: epoch, members: slices.Clone(r.Standbys)})
	return len(w.rules) - 1
}

// setNames writes synchronous_standby_names and reloads.
func (w *World) setNames(h int, o *operation, names int) stageResult {
	if !w.applyConfig(h, o, func(s *runtimeConfig) {
		s.previousNames = s.names
		s.syncUnverified, s.names = s.syncUnverified || s.names == namesEmpty || names == namesEmpty, names
	}) {
		return repeatAfter(0)
	}
	return nextStage
}

// awaitNames waits until a new session shows the given synchronous_standby_names.
func (w *World) awaitNames(h int, names int) stageResult {
	if w.hosts[h].pg.conf.names == names {
		return nextStage
	}
	return repeatAfter(5 * time.Millisecond)
}

// awaitBlockedCommit issues internal commits until one blocks on synchronous replication.
func (w *World) awaitBlockedCommit(h int) stageResult {
	p := &w.hosts[h].pg
	if slices.ContainsFunc(p.waiting, func(c waiter) bool { return c.internal }) {
		return nextStage
	}
	at := w.write(h)
	if w.flush(h) && p.commitsWait {
		p.waiting = append(p.waiting, waiter{id: p.wal.records[at-1].id, position: at, internal: true})
		w.oracle.begin(p.wal.records[at-1].id, w.now)
	}
	return repeatAfter(5 * time.Millisecond)
}

// awaitSenders waits until no WAL sender can still be using the old names and enough standbys have flushed
// the probe record.
func (w *World) awaitSenders(h int, o *operation) stageResult {
	timedOut := !w.within(o, staleSenderTimeout)
	rule := o.step.Rule
	switch returned := w.hosts[h].pg.released >= o.probe || !w.hosts[h].pg.commitsWait; {
	case mutation.ConfirmWithoutProbe.On(), mutation.ConfirmIgnoresSenders.On() && returned:
		return nextStage
	case mutation.ConfirmIgnoresSenders.On():
		return repeatAfter(5 * time.Millisecond)
	}
	flushed, stale := 0, false
	for i := range w.conns {
		c := &w.conns[i]
		if !c.sending || int(c.up) != h {
			continue
		}
		wanted := rule.Acks > 0 && (c.epoch == nameEpoch(o.step.Epoch) || mutation.JoinByLSN.On()) &&
			rule.HasStandby(c.incarnation)
		answered := !c.streaming || c.answered >= o.probe
		if o.step.Joint.HasStandby(c.incarnation) && c.id <= o.lastOldConn &&
			(w.isSynchronous(c) != wanted || !answered) {
			stale = true
			if timedOut {
				w.count("stubborn sender terminated")
				w.endSender(i)
			}
			continue
		}
		if wanted && c.streaming && c.flushed >= o.probe {
			flushed++
		}
	}
	if stale || flushed < rule.Acks {
		return repeatAfter(5 * time.Millisecond)
	}
	return nextStage
}

// open admits clients. If commits need no acknowledgement, it first verifies the epoch with a linearizable
// read. It mirrors primarySteps.open in node/instance.
func (w *World) open(h int, o *operation) stageResult {
	switch {
	case o.stage == 0 && o.step.VerifyEpoch:
		if !w.linearize(h) {
			if w.within(o, 5*time.Second) {
				return repeatAfter(50 * time.Millisecond)
			}
			return stepFailed("the store is unavailable")
		}
		l := w.raft.latest().leadership
		if l.Primary != w.hosts[h].agent.self.Incarnation || l.Epoch != o.step.Epoch || l.Phase != model.Steady {
			return stepFailed("the epoch has ended")
		}
		return nextStage
	case o.stage == 0:
		return nextStage
	case o.step.Rule == nil:
		w.checkOpening(h)
		if !w.applyConfig(h, o, func(s *runtimeConfig) { s.open = true }) {
			return repeatAfter(0)
		}
		return stepDone
	case o.stage == 1:
		w.updateLocal(h, func(l *ha.Local) { l.RecordRule(o.step) })
		return nextStage
	}
	if !w.applyConfig(h, o, func(s *runtimeConfig) { s.names, s.open = w.namesOf(o.step.Rule, o.step.Epoch), true }) {
		return repeatAfter(0)
	}
	a := &w.hosts[h].agent
	a.confirmed, a.confirmedPID = &ha.Confirmation{Epoch: o.step.Epoch, Version: o.step.Rule.Version}, a.promotedPID
	w.count("opened with its first rule")
	return stepDone
}
