package sim

import (
	"fmt"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// ackedCommit is a commit that a client saw succeed.
type ackedCommit struct {
	id       uint32
	position int
	host     int
	epoch    model.Epoch // under which its server acknowledged
}

// oracle knows everything that was promised to clients. It sees the world as nobody in it does.
type oracle struct {
	acked          []ackedCommit
	since          map[uint32]time.Duration // commits that wait
	ackerByEpoch   map[model.Epoch]model.Incarnation
	violation      string
	lossAccepted   bool              // an operator accepted loss: what was acknowledged before may be missing
	losslessChoice model.Incarnation // who has everything, as an operator saw who decided after the store was restored
	lastAckAt      time.Duration
	disksLost      int // disks

	blockedSince time.Duration // since when a client of a calm walk has waited; 0: none does
	frozenUntil  time.Duration // everything stands still until then

	canSwitchFor    time.Duration // for so long a leader without room could have handed over
	unrecoverableAt time.Duration // when a full disk last left no hope
}

func (o *oracle) begin(id uint32, now time.Duration) {
	if o.since == nil {
		o.since = map[uint32]time.Duration{}
	}
	o.since[id] = now
}

func (o *oracle) waitingSince(id uint32) time.Duration { return o.since[id] }

// violate notes the first thing that is wrong.
func (w *World) violate(format string, args ...any) {
	if w.oracle.violation == "" {
		w.oracle.violation = fmt.Sprintf(format, args...)
		w.Tally.Violations++
		w.tracef(-1, "VIOLATION: %s", w.oracle.violation)
	}
}

// acknowledge tells a client that its commit succeeded.
func (w *World) acknowledge(h int, c waiter) {
	delete(w.oracle.since, c.id)
	if c.internal {
		return
	}
	p := &w.hosts[h].pg
	epoch := model.Epoch(0)
	if mark := w.hosts[h].disk.local.Rule; mark != nil {
		epoch = mark.Epoch
	}
	a := ackedCommit{id: c.id, position: c.position, host: h, epoch: epoch}
	w.oracle.acked = append(w.oracle.acked, a)
	if w.raft.latest().leadership.Primary == p.incarnation { // else an old leader heard at last what its members had before they pledged
		w.checkWriteAvailability()
		w.oracle.lastAckAt, w.oracle.blockedSince = w.now, 0
	}
	w.Tally.Acked++
	if w.tracing {
		w.tracef(h, "acknowledges commit %d at %d of epoch %d", c.id, c.position, epoch)
	}
	if w.oracle.ackerByEpoch == nil {
		w.oracle.ackerByEpoch = map[model.Epoch]model.Incarnation{}
	}
	switch other, known := w.oracle.ackerByEpoch[epoch]; {
	case !known:
		w.oracle.ackerByEpoch[epoch] = p.incarnation
	case other != p.incarnation:
		w.violate("I2: %s acknowledges commits in epoch %d, in which %s did", p.incarnation, epoch, other)
	}
	l := w.raft.latest().leadership
	if l.Phase != model.Steady && !(l.Mode == model.Lease && l.Phase == model.Promoting) || l.Primary == p.incarnation {
		return
	}
	if to := w.raft.latest().hostOf(l.Primary); to >= 0 && !w.dataLost(to) && !w.hosts[to].pg.wal.has(c.id, c.position) {
		w.violate("I2: %s of epoch %d acknowledges commit %d at %d, which is not in the history of %s, the leader of epoch %d",
			p.incarnation, epoch, c.id, c.position, l.Primary, l.Epoch)
	}
}

// see: the first client after a recovery sees every commit that is in the log, acknowledged or not (P9).
func (w *World) recordRecovered(h int) {
	p := &w.hosts[h].pg
	if p.recovered == 0 || w.oracle.lossAccepted {
		return
	}
	l := &w.raft.latest().leadership
	if record, known := l.Record(p.timeline()); known && record.Primary == p.incarnation && l.Primary == p.incarnation {
		w.oracle.acked = append(w.oracle.acked, ackedCommit{id: p.wal.records[p.recovered-1].id, position: p.recovered, host: h, epoch: l.Epoch})
	}
	p.recovered = 0
}

// checkPromotion holds a decision about a promotion against what was known: nobody loses redundancy because others are
// slower, and a leader that is heard is not replaced while somebody is being rewound to follow it.
func (w *World) checkPromotion(v *ha.View, next *model.Leadership) {
	if v.Leadership.Phase != model.Promoting || v.Leadership.Mode == model.Lease {
		return
	}
	healthy, rewound := 0, false
	var primary *ha.Report
	for i := range v.Members {
		m := &v.Members[i]
		known := m.Age <= ha.Fresh && m.Report.Incarnation == m.Incarnation && m.Report.IncarnationLost == ""
		waitedFor := known && !m.Leaving && !m.Report.DiskFull && !m.Report.Paused && !m.Tags.AsyncOnly()
		near := w.Across && next.Rule.Acks > 0 && w.dataCenter(i) == w.dataCenter(w.raft.latest().hostOf(v.Leadership.Primary)) // see checkDataCenters
		switch {
		case m.Incarnation == v.Leadership.Primary && known:
			primary = &m.Report
		case waitedFor && !near && m.Report.State == ha.Running:
			healthy++
		case waitedFor && m.Report.State == ha.Making && w.hosts[i].agent.op.step.Do == ha.Rewind && m.Idle < ha.PromotionStall:
			rewound = true
		}
	}
	switch {
	case next.Phase == model.Steady && next.Rule.Acks < min(healthy, v.Declared.Acks) && v.PhaseAge < ha.PromotionStall:
		w.violate("I1: %s leads with %d acknowledgements, although %d others are well", next.Primary, next.Rule.Acks, healthy)
	case next.Phase == model.Steady && w.Across && healthy > 0 && next.Rule.Acks > 0 && !w.spansDataCenters(w.raft.latest(), next.Rule) && v.PhaseAge < ha.PromotionStall:
		w.violate("I1: %s leads without waiting for other data centers, where %d are well", next.Primary, healthy)
	case next.Phase == model.Recruiting && rewound && primary != nil && primary.Failed == "" && primary.Promoted != nil &&
		primary.Promoted.Epoch == v.Leadership.Epoch && primary.Promoted.Timeline == v.Leadership.History[len(v.Leadership.History)-1].Timeline:
		w.violate("I3: epoch %d deposes %s while somebody is being rewound to follow it", next.Epoch, v.Leadership.Primary)
	}
}

// observeLeadership looks at every change of the leadership when it is committed.
func (w *World) observeLeadership(old, next model.Leadership) {
	phase := phaseOf(old, next)
	w.timelineReused = w.timelineReused || w.restored && next.Phase == model.Promoting
	if phase != "" {
		w.Tally.Phases[phase]++
		if !w.Benign {
			w.maybeScheduleFault()
		}
	}
	if w.Benign && w.Faults != nil && old.Phase == model.Steady && next.Epoch > old.Epoch {
		w.violate("I4: %s made the leader of epoch %d move", w.Faults[0], old.Epoch)
	}
	if !w.Benign && phase == "" && (old.NextRule == nil) != (next.NextRule == nil) {
		w.maybeScheduleFault()
	}
	if old.Mode != next.Mode || old.ReadFencing != next.ReadFencing {
		w.count(fmt.Sprintf("mode %s, reads fenced %v", next.Mode, next.ReadFencing))
	}
	if old.NextRule != nil && next.NextRule == nil {
		w.count("rule confirmed")
	}
	if old.NextRule != nil && next.NextRule != nil && old.NextRule.Version != next.NextRule.Version {
		w.count("rule replaced while pending")
	}
	if phase == string(model.Recruiting) {
		w.Tally.Elections++
		if old.NextRule != nil {
			w.count("election while a rule was pending")
		}
	}
	if next.Switchover != nil && next.Switchover.Lossy && next.Switchover.To != w.oracle.losslessChoice {
		w.oracle.lossAccepted = true
	}
	if w.tracing && phase != "" {
		w.tracef(-1, "epoch %d, %s, leader %q, rule %s", next.Epoch, next.Phase, next.Primary, ruleText(next))
	}
	protects := old.Mode == model.Lease && next.Mode == model.Quorum // from now on: what was lost by then is forgotten
	if next.Phase != model.Steady || old.Phase == model.Steady && !protects {
		return
	}
	h := w.raft.latest().hostOf(next.Primary)
	if h < 0 {
		return
	}
	if w.oracle.lossAccepted || protects { // whatever the chosen one lacks is forgotten; it counts again from here
		w.oracle.lossAccepted = false
		w.oracle.forget(func(a ackedCommit) bool { return !w.hosts[h].pg.wal.has(a.id, a.position) })
	}
	w.checkDurability(h, next)
}

// dataLost says whether an instance's data was lost, or replaced by older data: it says nothing about its history.
func (w *World) dataLost(h int) bool {
	x := &w.hosts[h]
	return !x.pg.exists || x.pg.wal.end() < x.disk.recordedEnd
}

// checkReadFencing: where reads are tied to a lease, nobody reads on an old leader once another one lets clients in.
func (w *World) checkReadFencing() {
	l := w.raft.latest().leadership
	reads := func(h int) bool {
		x := &w.hosts[h]
		return x.up && x.frozenUntil <= w.now && x.pg.state == ha.Running && (!x.pg.stopping || x.pg.sessionsUntil > w.now) &&
			x.pg.primary && x.pg.conf.open && x.pg.conf.names != namesBlocking
	}
	primary := w.raft.latest().hostOf(l.Primary)
	if !w.ReadFencing || w.Changes || l.Phase != model.Steady || primary < 0 || !reads(primary) {
		return
	}
	for h := range w.hosts {
		if w.runGuard(h); h != primary && reads(h) {
			w.violate("R: %s of epoch %d still answers reads, and %s of epoch %d is open", w.hosts[h].pg.incarnation, w.hosts[h].disk.local.Rule.Epoch, l.Primary, l.Epoch)
		}
	}
}

// checkDurability holds I1 against a new leader's history.
func (w *World) checkDurability(h int, l model.Leadership) {
	if w.dataLost(h) || l.Mode == model.Lease {
		return // the next leader is held against what was acknowledged
	}
	log := &w.hosts[h].pg.wal
	for i := len(w.oracle.acked) - 1; i >= 0; i-- {
		if a := w.oracle.acked[i]; !log.has(a.id, a.position) {
			w.violate("I1: commit %d at %d, acknowledged by host %d in epoch %d, is not in the history of %s, the leader of epoch %d, which ends at %d",
				a.id, a.position, a.host, a.epoch, l.Primary, l.Epoch, log.end())
			return
		}
	}
}

// checkDivergence holds that whoever follows a leader has its log and no other: two histories can have the same positions. Not where
// somebody promoted by hand in the very moment of an ordered promotion, and the server was killed before that was seen.
func (w *World) checkDivergence(primary int, l model.Leadership) {
	log := &w.hosts[primary].pg.wal
	for i := range w.conns {
		c := &w.conns[i]
		own := &w.hosts[c.down].pg.wal
		if c.sending && c.receiving && c.streaming && !c.diverged && int(c.up) == primary && c.epoch == nameEpoch(l.Epoch) && !w.promotedExternally && own.commonPrefix(log) < min(own.end(), log.end()) {
			w.violate("I2: host %d follows the leader of epoch %d, and its log is another one from %d on", c.down, l.Epoch, own.commonPrefix(log)+1)
		}
	}
}

func (o *oracle) forget(which func(ackedCommit) bool) {
	kept := o.acked[:0]
	for _, a := range o.acked {
		if !which(a) {
			kept = append(kept, a)
		}
	}
	o.acked = kept
}

func ruleText(l model.Leadership) string {
	text := fmt.Sprintf("%d of %v", l.Rule.Acks, l.Rule.Standbys)
	if len(l.Rule.Lost) > 0 {
		text += fmt.Sprintf(" (lost %v)", l.Rule.Lost)
	}
	if l.NextRule != nil {
		text += fmt.Sprintf(" -> %d of %v", l.NextRule.Acks, l.NextRule.Standbys)
	}
	return text
}
