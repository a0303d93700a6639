package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// lease is a primary's lease, which expires on the host's clock. It survives a daemon restart but not a
// reboot.
type lease struct {
	epoch model.Epoch
	until time.Duration
}

// guard models the process that kills PostgreSQL when the lease expires, independently of the daemon.
type guard struct {
	armed bool
	until time.Duration // on the host's clock
}

// failsafeState is an agent's in-memory state for failsafe checks. See node/failsafe.go.
type failsafeState struct {
	grantedAt time.Duration // when this standby last extended a primary's lease, on the host's clock
	renounced model.Epoch
	round     uint64
	sent      time.Duration       // start of the current round
	missing   []model.Incarnation // standbys that have not agreed yet
}

// clock returns the monotonic clock of h, including drift.
func (w *World) clock(h int) time.Duration {
	return w.now + w.now/1000*time.Duration(w.hosts[h].drift)
}

// drawDrift picks a clock drift of at most 4%, which the lease's safety margin covers.
func (w *World) drawDrift(h int) {
	if w.usesLeases() {
		w.hosts[h].drift = min(max(w.intN(121)-60, -40), 40)
	}
}

// leaseLeft returns the remaining lease time of h. It is not positive if there is no valid lease.
func (w *World) leaseLeft(h int, epoch model.Epoch) time.Duration {
	if l := w.hosts[h].lease; l.epoch != 0 && l.epoch <= epoch {
		return l.until - w.clock(h)
	}
	return 0
}

// renewLease extends the lease and the guard's deadline. It never shortens a lease within an epoch.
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

// runGuard kills PostgreSQL if the guard's deadline has passed. It runs before every event on h, so the guard
// is never slower than PostgreSQL.
func (w *World) runGuard(h int) {
	x := &w.hosts[h]
	if x.guard.armed && x.up && x.frozenUntil <= w.now && x.pg.pid != 0 && w.clock(h) >= x.guard.until {
		w.tracef(h, "the guard kills PostgreSQL")
		w.count("killed by its guard")
		w.exitPostgres(h, false, false)
	}
}

// onGrant starts a lease grant for a primary with a recent heartbeat by verifying Raft leadership.
func (w *World) onGrant(s int) {
	x := &w.hosts[s]
	w.after(ha.HeartbeatInterval, evGrant, s, 0, x.generation)
	l := w.localState(s).leadership
	primary, steady := l.Primary, l.Phase == model.Steady
	if mutation.GrantDuringElection.On() && !steady {
		primary, steady = l.Rule.Primary, true
	}
	h := w.localState(s).hostOf(primary)
	if !x.leads || !steady || h < 0 || !l.UsesLease() {
		return
	}
	r, age := x.heartbeats.Report(w.hosts[h].name, w.hosts[h].instance, x.controller.started)
	if age > ha.ContactTimeout || r.Incarnation != primary || r.Epoch != l.Epoch && !mutation.GrantDuringElection.On() {
		return
	}
	number := x.lastHeartbeat[h]
	m := message{
		from: int8(s), to: int8(h), generation: number >> 32, seq: number & (1<<32 - 1), epoch: uint64(r.Epoch),
	}
	w.after(w.latency()+w.latency(), evGranted, s, w.post(m), x.controller.term)
}

// onGranted sends the lease if a quorum confirmed the Raft leadership and the epoch is unchanged.
func (w *World) onGranted(s int, at int32, term uint64) {
	m := w.take(at)
	x := &w.hosts[s]
	l := w.localState(s).leadership
	confirmed := w.raft.leader == s && w.hasQuorum(s) || mutation.GrantWithoutQuorum.On()
	same := l.Phase == model.Steady && uint64(l.Epoch) == m.epoch
	if !x.daemon || x.controller.term != term || !x.leads || !confirmed ||
		!same && !mutation.GrantDuringElection.On() {
		return
	}
	if same {
		x.controller.granted = x.heartbeats.Now()
	}
	w.count("lease granted")
	w.sendDatagram(evLease, m)
}

// onLease applies a lease grant. The lease counts from when the heartbeat that requested it was sent.
func (w *World) onLease(h int, at int32) {
	m := w.take(at)
	x := &w.hosts[h]
	if !x.daemon || x.generation != m.generation || x.heartbeatSeq-m.seq >= uint64(len(x.sent)) {
		return
	}
	from := x.sent[m.seq%uint64(len(x.sent))]
	if mutation.LeaseFromReceipt.On() {
		from = w.clock(h)
	}
	w.renewLease(h, model.Epoch(m.epoch), from+ha.LeaseDuration)
}

// onFailsafe registers a primary with its standbys and, if its lease renewal is overdue, asks them to extend
// the lease.
func (w *World) onFailsafe(h int) {
	x := &w.hosts[h]
	w.after(ha.HeartbeatInterval, evFailsafe, h, 0, x.generation)
	now := w.localState(h)
	l := now.leadership
	if !x.agent.assigned || !l.UsesLease() || l.Primary != x.agent.self.Incarnation ||
		l.Phase != model.Steady && l.Phase != model.Unknown {
		return
	}
	v := &x.agent.failsafe
	w.lastID++
	v.round, v.sent, v.missing = w.lastID, w.clock(h), nil
	extend := w.leaseLeft(h, l.Epoch) < ha.LeaseDuration-ha.FailsafeAfter
	request := ha.FailsafeRequest{Primary: l.Primary, Epoch: l.Epoch, Extend: extend}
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
			m := message{from: int8(h), seq: v.round, failsafe: &request}
			w.after(w.latency(), evFailsafeRequest, to, w.post(m), 0)
		}
	}
}

// onFailsafeRequest records the requesting primary on a standby, and replies if the standby agrees to an
// extension.
func (w *World) onFailsafeRequest(h int, at int32) {
	m := w.take(at)
	x := &w.hosts[h]
	a := &x.agent
	promised := max(x.disk.local.Promise, a.failsafe.renounced)
	if !x.daemon || !a.assigned || a.report.Incarnation == "" ||
		ha.CheckFailsafe(*m.failsafe, a.self.Incarnation, promised, w.localState(h).leadership) != nil {
		return
	}
	if x.pg.exists && x.disk.local.FailsafePrimary != m.failsafe.Primary {
		w.updateLocal(h, func(l *ha.Local) { l.FailsafePrimary = m.failsafe.Primary })
	}
	if !m.failsafe.Extend {
		return
	}
	a.failsafe.grantedAt = w.clock(h)
	if w.reaches(h, int(m.from)) {
		reply := message{from: int8(h), seq: m.seq, incarnation: a.self.Incarnation, epoch: uint64(m.failsafe.Epoch)}
		w.after(w.latency(), evFailsafeReply, int(m.from), w.post(reply), 0)
	}
}

// onFailsafeReply renews the lease once all standbys have agreed, counting from the start of the round.
func (w *World) onFailsafeReply(h int, at int32) {
	m := w.take(at)
	x := &w.hosts[h]
	v := &x.agent.failsafe
	if !x.daemon || !x.agent.assigned || v.round != m.seq || w.clock(h)-v.sent > ha.FailsafeTimeout ||
		len(v.missing) == 0 {
		return
	}
	v.missing = slices.DeleteFunc(v.missing, func(l model.Incarnation) bool { return l == m.incarnation })
	if len(v.missing) == 0 {
		w.count("members let a leader go on")
		w.renewLease(h, model.Epoch(m.epoch), v.sent+ha.LeaseDuration)
	}
}

// initialFailsafeTime returns the grantedAt of a new agent, which must assume that its predecessor has just
// extended a lease.
func (w *World) initialFailsafeTime(h int) time.Duration {
	if mutation.FailsafeApprovalLost.On() {
		return -time.Hour
	}
	return w.clock(h)
}

// setGuard executes ha.Arm and ha.Disarm.
func (w *World) setGuard(h int, step ha.Step) stageResult {
	x := &w.hosts[h]
	x.guard = guard{armed: step.Action == ha.Arm, until: x.lease.until}
	return stepDone
}
