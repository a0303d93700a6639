package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

const (
	busyPollInterval = 25 * time.Millisecond // as in package node
	retryAfter       = time.Second
	sourceRetry      = 20 * time.Millisecond
	sourceTimeout    = 2 * time.Second
)

// agent is a daemon's in-memory state for its instance. It models the agent of package node (node/agent.go)
// and the volatile state of package node/instance, and must be kept in step with them by hand.
type agent struct {
	assigned        bool
	self            model.Instance
	iteration       uint64 // ID of the iteration scheduled last
	stateVersion    int    // store version that the current iteration read
	op              operation
	failedAt        time.Duration
	lastError       string
	lostReason      string
	sourceCache     ha.SourceCache
	cascade         ha.CascadeTracker
	cascadeBypassed bool // the configured cascading upstream is unusable
	sourcePending   bool
	sourceRequestID uint64
	sourceSentAt    time.Duration
	sourceRetryAt   time.Duration
	sourceReply     *ha.Source
	sourceReplied   bool

	report        ha.Report
	reportedAt    time.Duration // when a changed report was last sent
	observed      ha.Observation
	healthyAt     time.Duration
	starvedFor    time.Duration
	checkedAt     time.Duration
	loginEnds     time.Duration // of the health check's pending login, or 0
	port          portProbes
	diskFull      bool // result of the last health check
	progressAt    time.Duration
	probe         *ha.Probe
	probedAt      time.Duration
	probeDeadline time.Duration
	reconciledAt  time.Duration
	ackedAt       time.Duration // when enough standbys last replied to release commits
	replies       ha.ReplyTracker
	ackLag        time.Duration

	failsafe failsafeState
	pacing   pacing
	share    budgetShare

	confirmed       *ha.Confirmation
	confirmedPID    uint64
	promotedPID     uint64
	stopped         *ha.Shutdown
	replayDonePolls int
	walWaitSince    time.Duration
	scannedPID      uint64 // postmaster whose end of WAL was found by ha.ScanWAL
	downSince       time.Duration
	scannedEnd      model.Position // found by ha.ScanWAL while PostgreSQL is down
	comparedIn      model.Epoch
	acknowledged    model.Position
	answerAt        time.Duration // when the repository answers a cold instance; 0 until it is asked
}

// wake schedules the agent's next iteration, replacing any that is pending.
func (w *World) wake(h int, after time.Duration) {
	a := &w.hosts[h].agent
	if !a.assigned {
		return
	}
	w.lastID++
	a.iteration = w.lastID
	w.after(after, evIterate, h, 0, a.iteration)
}

// onIterate starts an iteration. As in production, the store is read before the instance is observed, and
// other events can occur in between.
func (w *World) onIterate(h int, id uint64) {
	a := &w.hosts[h].agent
	if !a.assigned || a.iteration != id {
		return
	}
	if w.staysCalm(h, id) {
		w.rest(h)
		return
	}
	if a.stateVersion != w.hosts[h].applied {
		a.share.poller.NoteNews(w.now)
	}
	a.stateVersion = w.hosts[h].applied
	m := w.hosts[h].machine
	m.observations++
	w.after(w.localDelay()/4+m.run(w.now, observationCost), evObserve, h, 0, id)
}

// onObserve observes the instance, calls ha.Act and starts the next step. It mirrors agent.iterate in package
// node.
func (w *World) onObserve(h int, id uint64) {
	x := &w.hosts[h]
	a := &x.agent
	if !a.assigned || a.iteration != id || a.stateVersion >= len(w.raft.versions) {
		return
	}
	now := &w.raft.versions[a.stateVersion]
	l := now.leadership
	if a.op.active && a.op.step.Outdated(a.op.leadership, l) {
		w.cancelOperation(h)
	}
	observed := w.observe(h)
	w.reuseObservation(h, &observed, &l)
	observed.DiskFull = a.diskFull
	observed.Frozen = w.isSuspended(h)
	observed.Readiness = w.Readiness[h]
	if a.observed.State != ha.Running && observed.Primary {
		a.port.failure = ""
	}
	observed.DiskLevel = w.hosts[h].diskLevel
	v := ha.InstanceView{
		Self: now.instances[h], Leadership: l, Members: now.instances, Local: observed.Local,
		Postgres: observed.PostgresStatus,
		StoreAge: w.now - x.contactAt, LeaseRemaining: w.leaseLeft(h, l.Epoch), LeaseAcquired: w.leaseAcquired(h, l),
	}
	if a.self.Incarnation != v.Self.Incarnation { // ensureAgent is about to replace this agent
		return
	}
	if a.op.active && !a.op.step.Preemptible() {
		v.Postgres.Busy = string(a.op.step.Action)
	}
	if v.IsBeingCompared() {
		a.comparedIn = l.Epoch
	}
	v.ComparedIn = a.comparedIn
	v.UnackedFor, a.ackLag = a.replies.Update(&v, &observed, w.now)
	w.resolveSource(h, &v)
	w.applyCascade(h, &v)
	if a.op.active && a.op.ended {
		w.collectOperation(h, &v)
	}
	steps := ha.Act(v)
	queued := w.queueStart(h, &v, steps)
	w.publish(h, v, observed, queued)
	busy := l.Phase != model.Steady || a.op.active
	if len(steps) == 0 || queued != "" {
		w.cancelSuperseded(h, nil)
		w.maybeReconcile(h, l)
	} else {
		busy = true
		w.cancelSuperseded(h, steps)
		if a.failedAt == 0 || w.now-a.failedAt >= retryAfter {
			if len(steps) > 1 && steps[0].Action == ha.ReconcileSlots {
				w.reconcileSlots(h, steps[0])
				steps = steps[1:]
			}
			if !a.op.active {
				w.startOperation(h, steps[0], v)
			}
			w.maybeReconcile(h, l)
		}
	}
	if w.Calm && w.slowDown(h, &v, a.op.active || len(steps) > 0) {
		w.spacePoll(h, a.pacing.pace, 0)
		return
	}
	w.wake(h, w.spacePoll(h, ha.Suspicious, w.pollInterval(h, &v, busy))+w.localDelay()/8)
}

// pollInterval mirrors agent.pollInterval in package node, coarsely.
func (w *World) pollInterval(h int, v *ha.InstanceView, busy bool) time.Duration {
	switch a := &w.hosts[h].agent; {
	case a.report.Queued:
		return ha.CalmInterval
	case busy:
		return busyPollInterval
	default:
		return ha.PollInterval(v, w.now-a.progressAt)
	}
}

func (w *World) startOperation(h int, step ha.Step, v ha.InstanceView) {
	a := &w.hosts[h].agent
	w.Tally.Steps[step.Action]++
	a.failsafe.renounced = max(a.failsafe.renounced, v.Leadership.Epoch)
	if w.tracing {
		w.tracef(h, "begins %s%s: %s", step.Action, standbyText(step), step.Reason)
	}
	w.lastID++
	a.op = operation{
		active: true, id: w.lastID, began: w.now, corrected: v.CorrectedLocal(), step: step,
		leadership: v.Leadership, source: v.Source, members: v.Members, restart: v.Self.Restart,
	}
	w.after(w.localDelay()/4, evOp, h, 0, a.op.id)
}

func standbyText(step ha.Step) string {
	if step.Action == ha.Start && step.Standby {
		return " as a standby"
	}
	return ""
}

// collectOperation consumes the result of a finished operation.
func (w *World) collectOperation(h int, v *ha.InstanceView) {
	a := &w.hosts[h].agent
	failed := a.op.failed
	a.op = operation{}
	a.share.poller.NoteNews(w.now)
	v.Postgres.Busy = "observing again" // this view was observed before the step ended
	if failed != "" {
		w.handleStepError(h, failed)
		return
	}
	a.failedAt, a.lastError = 0, ""
}

func (w *World) handleStepError(h int, problem string) {
	a := &w.hosts[h].agent
	a.failedAt, a.lastError = w.now, problem
	w.tracef(h, "fails: %s", problem)
}

func (w *World) cancelOperation(h int) {
	a := &w.hosts[h].agent
	if a.op.active {
		w.tracef(h, "abandons %s", a.op.step.Action)
		w.count("abandoned " + string(a.op.step.Action))
	}
	a.op = operation{}
}

func (w *World) cancelSuperseded(h int, steps []ha.Step) {
	a := &w.hosts[h].agent
	if !a.op.active || !a.op.step.Preemptible() {
		return
	}
	for i := range steps {
		if s := &steps[i]; s.Action == a.op.step.Action && s.Epoch == a.op.step.Epoch && sameRule(s.Rule, a.op.step.Rule) {
			return
		}
	}
	w.cancelOperation(h)
}

func sameRule(a, b *model.SyncRule) bool {
	return a == b || a != nil && b != nil && a.Version == b.Version && a.Primary == b.Primary && a.Acks == b.Acks &&
		slices.Equal(a.Standbys, b.Standbys) && slices.Equal(a.Lost, b.Lost)
}

// publish updates the agent's report and sends a heartbeat immediately if the report changed.
func (w *World) publish(h int, v ha.InstanceView, observed ha.Observation, queued string) {
	a := &w.hosts[h].agent
	d := ha.Activity{Queued: queued, LastError: a.lastError, IncarnationLost: a.lostReason, Restarted: a.report.Restarted}
	if a.op.active {
		d.Step = &a.op.step
	}
	report := ha.NewReport(v, observed, d)
	if !report.SameStateAndProgress(&a.report) {
		a.share.poller.NoteNews(w.now)
	}
	changed := !report.SameState(&a.report) ||
		v.Leadership.Phase != model.Steady &&
			(!report.SameStateAndProgress(&a.report) || w.now-a.reportedAt >= ha.TickInterval)
	if changed {
		a.reportedAt = w.now
	}
	if report.Progress != a.report.Progress {
		a.progressAt = w.now
	}
	if observed.HasStartedSince(&a.observed) {
		a.healthyAt, a.starvedFor = w.now, 0
	}
	a.report, a.observed, a.ackedAt = report, observed, w.now-a.ackLag
	if changed {
		w.onHeartbeat(h, false)
	}
}

// resolveSource sets v.Source, querying the upstream's agent when necessary. It mirrors node/upstream.go.
func (w *World) resolveSource(h int, v *ha.InstanceView) {
	a := &w.hosts[h].agent
	needed, invalidated := a.sourceCache.Lookup(v)
	if invalidated {
		a.sourcePending, a.sourceReplied, a.sourceReply, a.sourceRetryAt = false, false, nil, 0
	}
	if next := v.EarlySource(); next != nil {
		if to := w.localState(h).hostOf(next.Incarnation); to >= 0 {
			next.Address, next.Port, v.Source = w.hosts[to].name, 1, next
		}
		return
	}
	switch {
	case !needed && !a.cascadeBypassed:
	case a.sourceReplied:
		a.sourcePending, a.sourceReplied, a.sourceRetryAt = false, false, w.now+sourceRetry
		a.sourceCache.Store(v, a.sourceReply)
		a.sourceReply = nil
	case a.sourcePending && w.now-a.sourceSentAt > sourceTimeout:
		a.sourcePending, a.sourceRetryAt = false, w.now+sourceRetry
	case !a.sourcePending && w.now >= a.sourceRetryAt:
		of, _ := ha.Upstream(&v.Leadership, v.Self.Incarnation)
		to := w.localState(h).hostOf(of)
		if to < 0 {
			return
		}
		w.lastID++
		a.sourcePending, a.sourceSentAt, a.sourceRequestID = true, w.now, w.lastID
		if w.reaches(h, to) {
			m := message{
				from: int8(h), seq: a.sourceRequestID, epoch: uint64(v.Leadership.Epoch), end: v.Postgres.Position,
			}
			w.after(w.latency(), evSourceRequest, to, w.post(m), 0)
		}
	}
}

// onSourceRequest replies with the instance's timeline history if it can be followed in the requested epoch.
// It mirrors Node.serveSource.
func (w *World) onSourceRequest(h int, at int32) {
	m := w.take(at)
	x := &w.hosts[h]
	if !x.daemon || !x.ready || !x.agent.assigned {
		return
	}
	answer := message{from: int8(h), seq: m.seq}
	l := w.localState(h).leadership
	if ha.Followable(l, x.agent.self.Incarnation, model.Epoch(m.epoch), x.agent.observed, m.end) {
		if o := w.observe(h); ha.Followable(l, x.agent.self.Incarnation, model.Epoch(m.epoch), o, m.end) {
			if !o.Primary && l.Phase == model.Promoting {
				w.count("followed before its promotion")
			}
			var streaming []model.Incarnation
			for _, s := range o.Senders {
				if s.Epoch == model.Epoch(m.epoch) && s.Streaming {
					streaming = append(streaming, s.Incarnation)
				}
			}
			answer.source = &ha.Source{
				Incarnation: x.agent.self.Incarnation, Epoch: model.Epoch(m.epoch), SystemID: o.Local.SystemID,
				Timeline: o.Position.Timeline, History: slices.Clone(o.History), End: o.Position.LSN,
				CheckpointTimeline: o.CheckpointTimeline, Address: x.name, Port: 1, Streaming: streaming,
				Origins: x.pg.wal.origins(int(o.Position.LSN)),
			}
		}
	}
	if w.reaches(h, int(m.from)) {
		w.after(w.latency(), evSourceReply, int(m.from), w.post(answer), 0)
	}
}

func (w *World) onSourceReply(h int, at int32) {
	m := w.take(at)
	if a := &w.hosts[h].agent; a.assigned && a.sourcePending && a.sourceRequestID == m.seq {
		a.sourceReplied, a.sourceReply = true, m.source
		w.wake(h, 0)
	}
}

// onHealthCheck runs the periodic health check of the local PostgreSQL. On a starved primary, each is a login.
func (w *World) onHealthCheck(h int) {
	x := &w.hosts[h]
	a := &x.agent
	w.after(ha.CheckInterval, evHealthCheck, h, 0, x.generation)
	w.checkDisk(h)
	w.probePort(h)
	a.diskFull = (a.observed.State == ha.Running || a.observed.Crashed) && x.fullUntil > w.now
	if a.loginEnds == 0 && (x.pg.primary && w.now < x.machine.starvedUntil || w.needsLogin(h)) {
		a.loginEnds = w.now + w.login(h)
	}
	switch {
	case a.observed.State != ha.Running || x.pg.state != ha.Running || x.stalledUntil > w.now || w.isSuspended(h):
		a.starvedFor += ha.CheckDelay(a.checkedAt, w.now)
	case a.loginEnds > w.now+ha.CheckInterval && x.machine.cores > 0: // at worst, PostgreSQL is never seen to wait
		a.starvedFor += x.machine.budget.Excuse(w.now - max(a.checkedAt, a.healthyAt))
	case a.loginEnds > w.now+ha.CheckInterval:
		a.starvedFor += w.now - max(a.checkedAt, a.healthyAt)
	default:
		a.healthyAt, a.starvedFor, a.loginEnds = w.now, 0, 0
	}
	a.checkedAt = w.now
}

// onProbe makes the standby on h probe the primary, unless a probe is already running.
func (w *World) onProbe(h int) {
	x := &w.hosts[h]
	l := w.localState(h).leadership
	to := w.localState(h).hostOf(l.Primary)
	if to < 0 || to == h || !x.agent.assigned || w.now < x.agent.probeDeadline {
		return
	}
	p := w.newProbe(h, to)
	x.agent.probeDeadline = w.now + ha.CheckInterval
	switch peer := &w.hosts[to]; {
	case !w.reaches(h, to) || !w.reaches(to, h) || peer.frozenUntil > w.now || w.firewalled(to),
		w.isSuspended(to), !w.carriesData(h, to),
		peer.pg.state != ha.Down && w.login(to) > ha.CheckInterval:
		w.after(ha.CheckInterval, evProbeTimeout, h, int32(x.pg.flushed), x.generation)
		return
	case peer.pg.state == ha.Down:
		p.Refused = true
	default:
		p.Answered = true
		if peer.pg.state == ha.Running && peer.pg.primary && peer.stalledUntil <= w.now {
			written := peer.pg.wal.end() + 1 // position of the next client write
			if !mutation.ProbeWritesNoWAL.On() {
				written = w.write(to)
			}
			w.flush(to)
			x.agent.probeDeadline = w.now + 300*time.Millisecond
			if p.Closed = peer.pg.conf.names == namesBlocking || !peer.pg.conf.open; !p.Closed {
				w.after(20*time.Millisecond, evProbePoll, h, int32(written), x.generation)
				return
			}
		}
	}
	w.recordProbe(h, p)
}

// onProbeTimeout completes a probe whose login got no response. flushed is the standby's position at its start.
func (w *World) onProbeTimeout(h, flushed int) {
	p := w.newProbe(h, -1)
	p.Progress = w.receiverOf(h) >= 0 && w.hosts[h].pg.flushed > flushed
	w.recordProbe(h, p)
}

// newProbe returns a probe result with the synchronous replication settings that h finds on host to.
func (w *World) newProbe(h, to int) ha.Probe {
	l := &w.localState(h).leadership
	p := ha.Probe{Primary: l.Primary, Epoch: l.Epoch}
	if to >= 0 {
		names := &w.rules[w.hosts[to].pg.conf.names]
		up := w.hosts[h].disk.runtimeConfig.upstream
		p.RequiredAcks = names.acks
		p.Synchronous = up.set && up.epoch == names.epoch &&
			slices.Contains(names.members, w.hosts[h].agent.self.Incarnation)
	}
	return p
}

// onProbePoll completes a probe once the record written on the primary has arrived or the deadline has
// passed.
func (w *World) onProbePoll(h int, written int) {
	x := &w.hosts[h]
	l := w.localState(h).leadership
	arrived := x.pg.streamed && x.pg.flushed >= written
	if !arrived && w.now < x.agent.probeDeadline {
		w.after(20*time.Millisecond, evProbePoll, h, int32(written), x.generation)
		return
	}
	x.agent.probeDeadline = w.now
	p := w.newProbe(h, w.localState(h).hostOf(l.Primary))
	p.Answered, p.Progress = true, arrived
	w.recordProbe(h, p)
}

func (w *World) recordProbe(h int, p ha.Probe) {
	a := &w.hosts[h].agent
	a.probe, a.probedAt = &p, w.now
	w.count("probe")
	w.onHeartbeat(h, false)
}
