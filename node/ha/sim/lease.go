package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// lease is what a host may count on: until then, on its own clock. It outlives the daemon, not the host.
type lease struct {
	epoch model.Epoch
	until time.Duration
}

// guard is the dead-man switch of a host: it runs beside the daemon.
type guard struct {
	armed bool
	until time.Duration // on the host's clock
}

// failsafeState is what an agent knows about who lets its leader go on; volatile.
type failsafeState struct {
	grantedAt time.Duration // on the host's clock, when it last let a leader go on
	renounced model.Epoch
	round     uint64
	sent      time.Duration       // of the round under way
	missing   []model.Incarnation // who has not agreed yet
}

// clock is a host's clock: it runs fast or slow by a little.
func (w *World) clock(h int) time.Duration {
	return w.now + w.now/1000*time.Duration(w.hosts[h].drift)
}

// drawDrift draws by how much, in thousandths: two hosts differ by less over a lease than its margin.
func (w *World) drawDrift(h int) {
	if w.usesLeases() {
		w.hosts[h].drift = min(max(w.intN(121)-60, -40), 40)
	}
}

// leaseLeft is what is left of the lease of a host's instance.
func (w *World) leaseLeft(h int, epoch model.Epoch) time.Duration {
	if l := w.hosts[h].lease; l.epoch != 0 && l.epoch <= epoch {
		return l.until - w.clock(h)
	}
	return 0
}

// renewLease moves the end of a lease, and the guard's deadline with it.
func (w *World) renewLease(h int, epoch model.Epoch, until time.Duration) {
	x := &w.hosts[h]
	if x.lease.epoch > epoch || x.lease.epoch == epoch && x.lease.until >= until {
		return
	}
	x.lease = lease{epoch, until}
	if x.guard.armed {
		x.guard.until = until
	}
}

// runGuard lets the guard of a host act: it is as quick as the server that it ends.
func (w *World) runGuard(h int) {
	x := &w.hosts[h]
	if x.guard.armed && x.up && x.frozenUntil <= w.now && x.pg.pid != 0 && w.clock(h) >= x.guard.until {
		w.tracef(h, "the guard kills its server")
		w.count("killed by its guard")
		w.exitPostgres(h, false, false)
	}
}

// onGrant: a server that believes to lead looks who asked for a lease, then asks a majority whether it leads.
func (w *World) onGrant(s int) {
	x := &w.hosts[s]
	w.after(ha.Heartbeat, evGrant, s, 0, x.generation)
	l := w.localState(s).leadership
	primary, steady := l.Primary, l.Phase == model.Steady
	if planted.GrantedWhileRecruiting.On() && !steady {
		primary, steady = l.Rule.Primary, true
	}
	h := w.localState(s).hostOf(primary)
	if !x.leads || !steady || h < 0 || !l.UsesLease() {
		return
	}
	r, age := x.heartbeats.Report(w.hosts[h].name, w.hosts[h].instance, x.controller.started)
	if age > ha.Fresh || r.Incarnation != primary || r.Epoch != l.Epoch && !planted.GrantedWhileRecruiting.On() {
		return
	}
	number := x.lastHeartbeat[h]
	w.after(w.latency()+w.latency(), evGranted, s, w.post(message{from: int8(s), to: int8(h), generation: number >> 32, seq: number & (1<<32 - 1), epoch: uint64(r.Epoch)}), x.controller.term)
}

// onGranted: the majority has answered, or has not.
func (w *World) onGranted(s int, at int32, term uint64) {
	m := w.take(at)
	x := &w.hosts[s]
	l := w.localState(s).leadership
	confirmed := w.raft.leader == s && w.hasQuorum(s) || planted.GrantedByDeposed.On()
	same := l.Phase == model.Steady && uint64(l.Epoch) == m.epoch
	if !x.daemon || x.controller.term != term || !x.leads || !confirmed || !same && !planted.GrantedWhileRecruiting.On() {
		return
	}
	if same {
		x.controller.granted = x.heartbeats.Punctual()
	}
	w.count("lease granted")
	w.sendDatagram(evLease, m)
}

// onLease: a renewal arrives. It holds from when it was asked for.
func (w *World) onLease(h int, at int32) {
	m := w.take(at)
	x := &w.hosts[h]
	if !x.daemon || x.generation != m.generation || x.heartbeatSeq-m.seq >= uint64(len(x.sent)) {
		return
	}
	from := x.sent[m.seq%uint64(len(x.sent))]
	if planted.LeaseFromReceipt.On() {
		from = w.clock(h)
	}
	w.renewLease(h, model.Epoch(m.epoch), from+ha.LeaseTime)
}

// onFailsafe: a leader by lease tells its members that they will be asked, and asks them when no renewal came.
func (w *World) onFailsafe(h int) {
	x := &w.hosts[h]
	w.after(ha.Heartbeat, evFailsafe, h, 0, x.generation)
	now := w.localState(h)
	l := now.leadership
	if !x.agent.assigned || !l.UsesLease() || l.Primary != x.agent.self.Incarnation || l.Phase != model.Steady && l.Phase != model.Unknown {
		return
	}
	v := &x.agent.failsafe
	w.lastID++
	v.round, v.sent, v.missing = w.lastID, w.clock(h), nil
	extend := w.leaseLeft(h, l.Epoch) < ha.LeaseTime-ha.VouchAfter
	request := ha.VouchRequest{Primary: l.Primary, Epoch: l.Epoch, GoOn: extend}
	for _, i := range now.instances {
		if i.Incarnation != l.Primary {
			request.Members = append(request.Members, i.Incarnation)
		}
	}
	if extend {
		v.missing = slices.Clone(request.Members)
	}
	for _, incarnation := range request.Members {
		if to := now.hostOf(incarnation); w.reaches(h, to) {
			w.after(w.latency(), evFailsafeRequest, to, w.post(message{from: int8(h), seq: v.round, failsafe: &request}), 0)
		}
	}
}

// onFailsafeRequest: a member notes that it will be asked, and agrees or does not.
func (w *World) onFailsafeRequest(h int, at int32) {
	m := w.take(at)
	x := &w.hosts[h]
	a := &x.agent
	if !x.daemon || !a.assigned || a.report.Incarnation == "" ||
		ha.RefuseVouch(*m.failsafe, a.self.Incarnation, max(x.disk.local.Promise, a.failsafe.renounced), w.localState(h).leadership) != nil {
		return
	}
	if x.pg.exists && x.disk.local.Listed != m.failsafe.Primary {
		w.updateLocal(h, func(l *ha.Local) { l.Listed = m.failsafe.Primary })
	}
	if !m.failsafe.GoOn {
		return
	}
	a.failsafe.grantedAt = w.clock(h)
	if w.reaches(h, int(m.from)) {
		w.after(w.latency(), evFailsafeReply, int(m.from), w.post(message{from: int8(h), seq: m.seq, incarnation: a.self.Incarnation, epoch: uint64(m.failsafe.Epoch)}), 0)
	}
}

// onFailsafeReply: when all have agreed, the lease holds from before they were asked.
func (w *World) onFailsafeReply(h int, at int32) {
	m := w.take(at)
	x := &w.hosts[h]
	v := &x.agent.failsafe
	if !x.daemon || !x.agent.assigned || v.round != m.seq || w.clock(h)-v.sent > ha.VouchTimeout || len(v.missing) == 0 {
		return
	}
	v.missing = slices.DeleteFunc(v.missing, func(l model.Incarnation) bool { return l == m.incarnation })
	if len(v.missing) == 0 {
		w.count("members let a leader go on")
		w.renewLease(h, model.Epoch(m.epoch), v.sent+ha.LeaseTime)
	}
}

// initialFailsafeTime is when an agent that just started may have let a leader go on: it does not know.
func (w *World) initialFailsafeTime(h int) time.Duration {
	if planted.VouchForgotten.On() {
		return -time.Hour
	}
	return w.clock(h)
}

// setGuard carries out what concerns the guard.
func (w *World) setGuard(h int, step ha.Step) stageResult {
	x := &w.hosts[h]
	x.guard = guard{armed: step.Do == ha.Arm, until: x.lease.until}
	return stepDone
}
