package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

const (
	quickLook   = 25 * time.Millisecond // as node's
	retryAfter  = time.Second
	sourceRetry = 20 * time.Millisecond
	sourceLimit = 2 * time.Second
)

// agent is the volatile memory of the daemon about its instance: node's agent and the local server.
type agent struct {
	employed bool
	self     model.Instance
	turn     uint64 // the turn that was arranged last
	reading  int    // the version of the state that the turn under way goes by
	op       operation
	failed   time.Duration
	problem  string
	lost     string
	sourcing ha.Sourcing
	cascade  ha.Cascade
	detours  bool // it follows the leader, since whom it is to follow does not
	asked    bool // a question to the leader is under way
	question uint64
	askedAt  time.Duration
	askNext  time.Duration
	answer   *ha.Source
	answered bool

	report   ha.Report
	told     time.Duration // when it was last sent as news
	observed ha.Observed
	proven   time.Duration
	full     bool          // its disk had no room at the last proof
	moved    time.Duration // when progress was seen last
	probe    *ha.Probe
	probed   time.Duration
	probing  time.Duration // until then
	tended   time.Duration
	acked    time.Duration // when its members had last answered so that commits could return
	answers  ha.Answers
	lapse    time.Duration

	vouching vouching

	confirmed *ha.Confirmation
	pid       uint64 // of the postmaster that confirmed
	promoted  uint64 // the postmaster that was promoted
	stopped   *ha.Stopped
	atEnd     int
	starved   time.Duration // since when its server waits for log before it takes sessions
	unasked   uint64        // the postmaster of which the end of the log was read from the files
	downSince time.Duration
}

// wake arranges the next turn.
func (w *World) wake(h int, after time.Duration) {
	a := &w.hosts[h].agent
	if !a.employed {
		return
	}
	w.turns++
	a.turn = w.turns
	w.after(after, evTurn, h, 0, a.turn)
}

// onTurn begins a turn: the state is read before the instance is looked at.
func (w *World) onTurn(h int, mark uint64) {
	a := &w.hosts[h].agent
	if !a.employed || a.turn != mark {
		return
	}
	a.reading = w.hosts[h].seen
	w.after(w.soon()/4, evLook, h, 0, mark)
}

// onLook is the rest of a turn, as node's agent does it.
func (w *World) onLook(h int, mark uint64) {
	x := &w.hosts[h]
	a := &x.agent
	if !a.employed || a.turn != mark || a.reading >= len(w.raft.versions) {
		return
	}
	now := &w.raft.versions[a.reading]
	l := now.leadership
	if a.op.active && a.op.step.Outdated(a.op.was, l) {
		w.abandon(h)
	}
	seen := w.observe(h)
	seen.DiskFull = a.full
	v := ha.InstanceView{
		Self: now.instances[h], Leadership: l, Members: now.instances, Local: seen.Local, Server: seen.Server,
		StoreAge: w.now - x.contact, Lease: w.leaseLeft(h, l.Epoch), Held: w.held(h, l),
	}
	if a.self.Incarnation != v.Self.Incarnation { // manage comes soon
		return
	}
	if a.op.active && !a.op.step.Yields() {
		v.Server.Busy = string(a.op.step.Do)
	}
	v.Unacked, a.lapse = a.answers.Missing(&v, seen.Senders, w.now)
	w.source(h, &v)
	w.redirect(h, &v)
	if a.op.active && a.op.ended {
		w.collect(h, &v)
	}
	steps := ha.Act(v)
	w.publish(h, v, seen)
	busy := l.Phase != model.Steady || a.op.active
	if len(steps) == 0 {
		w.supersede(h, nil)
		w.mayTend(h, l)
	} else {
		busy = true
		w.supersede(h, steps)
		if a.failed == 0 || w.now-a.failed >= retryAfter {
			if len(steps) > 1 && steps[0].Do == ha.MakeSlots {
				w.makeSlots(h, steps[0])
				steps = steps[1:]
			}
			if !a.op.active {
				w.begin(h, steps[0], v)
			}
			w.mayTend(h, l)
		}
	}
	next := ha.Rest(&v, w.now-a.moved)
	if busy {
		next = quickLook
	}
	w.wake(h, next+w.soon()/8)
}

func (w *World) begin(h int, step ha.Step, v ha.InstanceView) {
	a := &w.hosts[h].agent
	w.Tally.Steps[step.Do]++
	a.vouching.renounced = max(a.vouching.renounced, v.Leadership.Epoch)
	if w.talks {
		w.say(h, "begins %s%s: %s", step.Do, standbyText(step), step.Why)
	}
	w.turns++
	a.op = operation{active: true, id: w.turns, began: w.now, own: v.Disowned(), step: step, was: v.Leadership, source: v.Source, members: v.Members, restart: v.Self.Restart}
	w.after(w.soon()/4, evOp, h, 0, a.op.id)
}

func standbyText(step ha.Step) string {
	if step.Do == ha.Start && step.Standby {
		return " as a standby"
	}
	return ""
}

// collect takes the result of a finished operation.
func (w *World) collect(h int, v *ha.InstanceView) {
	a := &w.hosts[h].agent
	failed := a.op.failed
	a.op = operation{}
	v.Server.Busy = "looking again" // this view was observed before the step ended
	if failed != "" {
		w.complain(h, failed)
		return
	}
	a.failed, a.problem = 0, ""
}

func (w *World) complain(h int, problem string) {
	a := &w.hosts[h].agent
	a.failed, a.problem = w.now, problem
	w.say(h, "fails: %s", problem)
}

func (w *World) abandon(h int) {
	a := &w.hosts[h].agent
	if a.op.active {
		w.say(h, "abandons %s", a.op.step.Do)
		w.count("abandoned " + string(a.op.step.Do))
	}
	a.op = operation{}
}

func (w *World) supersede(h int, steps []ha.Step) {
	a := &w.hosts[h].agent
	if !a.op.active || !a.op.step.Yields() {
		return
	}
	for i := range steps {
		if s := &steps[i]; s.Do == a.op.step.Do && s.Epoch == a.op.step.Epoch && sameRule(s.Rule, a.op.step.Rule) {
			return
		}
	}
	w.abandon(h)
}

func sameRule(a, b *model.SyncRule) bool {
	return a == b || a != nil && b != nil && a.Version == b.Version && a.Primary == b.Primary && a.Acks == b.Acks &&
		slices.Equal(a.Standbys, b.Standbys) && slices.Equal(a.Lost, b.Lost)
}

// publish makes what was seen the host's word; news are sent at once.
func (w *World) publish(h int, v ha.InstanceView, seen ha.Observed) {
	a := &w.hosts[h].agent
	d := ha.Doing{Problem: a.problem, Lost: a.lost, Restarted: a.report.Restarted}
	if a.op.active {
		d.Step = &a.op.step
	}
	report := ha.Describe(v, seen, d)
	news := !report.Same(&a.report) || v.Leadership.Phase != model.Steady && (!report.SameAll(&a.report) || w.now-a.told >= ha.Tick)
	if news {
		a.told = w.now
	}
	if report.Progress != a.report.Progress {
		a.moved = w.now
	}
	a.report, a.observed, a.acked = report, seen, w.now-a.lapse
	if news {
		w.onHeartbeat(h, false)
	}
}

// source asks the leader about its data when that is needed, and takes its answer.
func (w *World) source(h int, v *ha.InstanceView) {
	a := &w.hosts[h].agent
	ask, void := a.sourcing.Look(v)
	if void {
		a.asked, a.answered, a.answer, a.askNext = false, false, nil, 0
	}
	if next := v.Ahead(); next != nil {
		if to := w.current(h).hostOf(next.Incarnation); to >= 0 {
			next.Address, next.Port, v.Source = w.hosts[to].name, 1, next
		}
		return
	}
	switch {
	case !ask && !a.detours:
	case a.answered:
		a.asked, a.answered, a.askNext = false, false, w.now+sourceRetry
		a.sourcing.Take(v, a.answer)
		a.answer = nil
	case a.asked && w.now-a.askedAt > sourceLimit:
		a.asked, a.askNext = false, w.now+sourceRetry
	case !a.asked && w.now >= a.askNext:
		of, _ := ha.Upstream(&v.Leadership, v.Self.Incarnation)
		to := w.current(h).hostOf(of)
		if to < 0 {
			return
		}
		w.turns++
		a.asked, a.askedAt, a.question = true, w.now, w.turns
		if w.reaches(h, to) {
			w.after(w.latency(), evAsk, to, w.post(message{from: int8(h), number: a.question, epoch: uint64(v.Leadership.Epoch), end: v.Server.Position}), 0)
		}
	}
}

// onAsk answers with what this instance holds, if its data can be followed in that epoch.
func (w *World) onAsk(h int, at int32) {
	m := w.take(at)
	x := &w.hosts[h]
	if !x.daemon || !x.ready || !x.agent.employed {
		return
	}
	answer := message{from: int8(h), number: m.number}
	l := w.current(h).leadership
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
				Incarnation: x.agent.self.Incarnation, Epoch: model.Epoch(m.epoch), SystemID: o.Local.SystemID, Timeline: o.Position.Timeline,
				History: slices.Clone(o.History), End: o.Position.LSN, Checkpoint: o.Checkpoint, Address: x.name, Port: 1, Streaming: streaming,
			}
		}
	}
	if w.reaches(h, int(m.from)) {
		w.after(w.latency(), evSource, int(m.from), w.post(answer), 0)
	}
}

func (w *World) onSource(h int, at int32) {
	m := w.take(at)
	if a := &w.hosts[h].agent; a.employed && a.asked && a.question == m.number {
		a.answered, a.answer = true, m.source
		w.wake(h, 0)
	}
}

// onProve keeps the age of the server's last proof of health.
func (w *World) onProve(h int) {
	x := &w.hosts[h]
	w.after(time.Second, evProve, h, 0, x.generation)
	x.agent.full = (x.agent.observed.State == ha.Running || x.agent.observed.Crashed) && x.full > w.now
	if x.agent.observed.State == ha.Running && x.pg.state == ha.Running && x.stalled <= w.now {
		x.agent.proven = w.now
	}
}

// onProbe: a member looks at the leader by itself, one look at a time.
func (w *World) onProbe(h int) {
	x := &w.hosts[h]
	l := w.current(h).leadership
	to := w.current(h).hostOf(l.Primary)
	if to < 0 || to == h || !x.agent.employed || w.now < x.agent.probing {
		return
	}
	p := w.lookAt(h, to)
	x.agent.probing = w.now + time.Second
	switch there := &w.hosts[to]; {
	case !w.reaches(h, to) || !w.reaches(to, h) || there.frozen > w.now: // no answer in time
		return
	case there.pg.state == ha.Down:
		p.Refused = true
	default:
		p.Answered = true
		if there.pg.state == ha.Running && there.pg.primary && there.stalled <= w.now {
			written := there.pg.log.end() + 1 // the next that a client writes
			if !planted.IdleIsSilent.On() {
				written = w.write(to)
			}
			w.flush(to)
			x.agent.probing = w.now + 300*time.Millisecond
			if p.Closed = there.pg.conf.names == namesNobody || !there.pg.conf.open; !p.Closed {
				w.after(20*time.Millisecond, evProbed, h, int32(written), x.generation)
				return
			}
		}
	}
	w.noteProbe(h, p)
}

// lookAt is what a member sees at its leader before anything is written there: for whom commits wait.
func (w *World) lookAt(h, to int) ha.Probe {
	l := &w.current(h).leadership
	p := ha.Probe{Primary: l.Primary, Epoch: l.Epoch}
	if to >= 0 {
		names := &w.rules[w.hosts[to].pg.conf.names]
		up := w.hosts[h].disk.runtimeConfig.upstream
		p.Needs, p.Counts = names.acks, up.set && up.epoch == names.epoch && slices.Contains(names.members, w.hosts[h].agent.self.Incarnation)
	}
	return p
}

// onProbed: what was written at the leader has arrived here, or has not in time.
func (w *World) onProbed(h int, written int) {
	x := &w.hosts[h]
	l := w.current(h).leadership
	arrived := x.pg.streamed && x.pg.flushed >= written
	if !arrived && w.now < x.agent.probing {
		w.after(20*time.Millisecond, evProbed, h, int32(written), x.generation)
		return
	}
	x.agent.probing = w.now
	p := w.lookAt(h, w.current(h).hostOf(l.Primary))
	p.Answered, p.Progress = true, arrived
	w.noteProbe(h, p)
}

func (w *World) noteProbe(h int, p ha.Probe) {
	a := &w.hosts[h].agent
	a.probe, a.probed = &p, w.now
	w.count("probe")
	w.onHeartbeat(h, false)
}
