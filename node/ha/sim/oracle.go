package sim

import (
	"fmt"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// acked is a commit that a client saw succeed.
type acked struct {
	id       uint32
	position int
	host     int
	epoch    model.Epoch // under which its server acknowledged
}

// oracle knows everything that was promised to clients. It sees the world as nobody in it does.
type oracle struct {
	acked     []acked
	since     map[uint32]time.Duration // commits that wait
	by        map[model.Epoch]model.Incarnation
	violation string
	accepted  bool              // an operator accepted loss: what was acknowledged before may be missing
	judged    model.Incarnation // who has everything, as an operator saw who decided after the store was restored
	last      time.Duration
	lost      int // disks

	unserved time.Duration // since when a client of a calm walk has waited; 0: none does
	thaws    time.Duration // everything stands still until then

	relievable time.Duration // for so long a leader without room could have handed over
	despaired  time.Duration // when a full disk last left no hope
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
		w.say(-1, "VIOLATION: %s", w.oracle.violation)
	}
}

// acknowledge tells a client that its commit succeeded.
func (w *World) acknowledge(h int, c waiter) {
	delete(w.oracle.since, c.id)
	if c.own {
		return
	}
	p := &w.hosts[h].pg
	epoch := model.Epoch(0)
	if mark := w.hosts[h].disk.local.Rule; mark != nil {
		epoch = mark.Epoch
	}
	a := acked{id: c.id, position: c.position, host: h, epoch: epoch}
	w.oracle.acked = append(w.oracle.acked, a)
	if w.raft.now().leadership.Primary == p.incarnation { // else an old leader heard at last what its members had before they pledged
		w.judgeWrites()
		w.oracle.last, w.oracle.unserved = w.now, 0
	}
	w.Tally.Acked++
	if w.talks {
		w.say(h, "acknowledges commit %d at %d of epoch %d", c.id, c.position, epoch)
	}
	if w.oracle.by == nil {
		w.oracle.by = map[model.Epoch]model.Incarnation{}
	}
	switch other, known := w.oracle.by[epoch]; {
	case !known:
		w.oracle.by[epoch] = p.incarnation
	case other != p.incarnation:
		w.violate("I2: %s acknowledges commits in epoch %d, in which %s did", p.incarnation, epoch, other)
	}
	l := w.raft.now().leadership
	if l.Phase != model.Steady && !(l.Mode == model.Lease && l.Phase == model.Promoting) || l.Primary == p.incarnation {
		return
	}
	if to := w.raft.now().hostOf(l.Primary); to >= 0 && !w.gone(to) && !w.hosts[to].pg.log.has(c.id, c.position) {
		w.violate("I2: %s of epoch %d acknowledges commit %d at %d, which is not in the history of %s, the leader of epoch %d",
			p.incarnation, epoch, c.id, c.position, l.Primary, l.Epoch)
	}
}

// see: the first client after a recovery sees every commit that is in the log, acknowledged or not (P9).
func (w *World) see(h int) {
	p := &w.hosts[h].pg
	if p.recovered == 0 || w.oracle.accepted {
		return
	}
	l := &w.raft.now().leadership
	if record, known := l.Record(p.timeline()); known && record.Primary == p.incarnation && l.Primary == p.incarnation {
		w.oracle.acked = append(w.oracle.acked, acked{id: p.log.records[p.recovered-1].id, position: p.recovered, host: h, epoch: l.Epoch})
	}
	p.recovered = 0
}

// judgePromotion holds a decision about a promotion against what was known: nobody loses redundancy because others are
// slower, and a leader that is heard is not replaced while somebody is being rewound to follow it.
func (w *World) judgePromotion(v *ha.View, next *model.Leadership) {
	if v.Leadership.Phase != model.Promoting || v.Leadership.Mode == model.Lease {
		return
	}
	well, rewound := 0, false
	var leader *ha.Report
	for i := range v.Members {
		m := &v.Members[i]
		known := m.Age <= ha.Fresh && m.Report.Incarnation == m.Incarnation && m.Report.IncarnationLost == ""
		waitedFor := known && !m.Leaving && !m.Report.DiskFull && !m.Report.Paused && !m.Tags.AsyncOnly()
		near := w.Across && next.Rule.Acks > 0 && w.center(i) == w.center(w.raft.now().hostOf(v.Leadership.Primary)) // see judgeCenters
		switch {
		case m.Incarnation == v.Leadership.Primary && known:
			leader = &m.Report
		case waitedFor && !near && m.Report.State == ha.Running:
			well++
		case waitedFor && m.Report.State == ha.Making && w.hosts[i].agent.op.step.Do == ha.Rewind && m.Idle < ha.PromotionStall:
			rewound = true
		}
	}
	switch {
	case next.Phase == model.Steady && next.Rule.Acks < min(well, v.Declared.Acks) && v.PhaseAge < ha.PromotionStall:
		w.violate("I1: %s leads with %d acknowledgements, although %d others are well", next.Primary, next.Rule.Acks, well)
	case next.Phase == model.Steady && w.Across && well > 0 && next.Rule.Acks > 0 && !w.spans(w.raft.now(), next.Rule) && v.PhaseAge < ha.PromotionStall:
		w.violate("I1: %s leads without waiting for other data centers, where %d are well", next.Primary, well)
	case next.Phase == model.Recruiting && rewound && leader != nil && leader.Failed == "" && leader.Promoted != nil &&
		leader.Promoted.Epoch == v.Leadership.Epoch && leader.Promoted.Timeline == v.Leadership.History[len(v.Leadership.History)-1].Timeline:
		w.violate("I3: epoch %d deposes %s while somebody is being rewound to follow it", next.Epoch, v.Leadership.Primary)
	}
}

// observeLeadership looks at every change of the leadership when it is committed.
func (w *World) observeLeadership(old, next model.Leadership) {
	phase := phaseOf(old, next)
	w.regiven = w.regiven || w.restored && next.Phase == model.Promoting
	if phase != "" {
		w.Tally.Phases[phase]++
		if !w.Calm {
			w.provoke()
		}
	}
	if w.Calm && w.Faults != nil && old.Phase == model.Steady && next.Epoch > old.Epoch {
		w.violate("I4: %s made the leader of epoch %d move", w.Faults[0], old.Epoch)
	}
	if !w.Calm && phase == "" && (old.NextRule == nil) != (next.NextRule == nil) {
		w.provoke()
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
	if next.Switchover != nil && next.Switchover.Lossy && next.Switchover.To != w.oracle.judged {
		w.oracle.accepted = true
	}
	if w.talks && phase != "" {
		w.say(-1, "epoch %d, %s, leader %q, rule %s", next.Epoch, next.Phase, next.Primary, ruleText(next))
	}
	protects := old.Mode == model.Lease && next.Mode == model.Quorum // from now on: what was lost by then is forgotten
	if next.Phase != model.Steady || old.Phase == model.Steady && !protects {
		return
	}
	h := w.raft.now().hostOf(next.Primary)
	if h < 0 {
		return
	}
	if w.oracle.accepted || protects { // whatever the chosen one lacks is forgotten; it counts again from here
		w.oracle.accepted = false
		w.oracle.forget(func(a acked) bool { return !w.hosts[h].pg.log.has(a.id, a.position) })
	}
	w.lacking(h, next)
}

// gone says whether an instance's data was lost, or replaced by older data: it says nothing about its history.
func (w *World) gone(h int) bool {
	x := &w.hosts[h]
	return !x.pg.exists || x.pg.log.end() < x.disk.noted
}

// judgeReads: where reads are tied to a lease, nobody reads on an old leader once another one lets clients in.
func (w *World) judgeReads() {
	l := w.raft.now().leadership
	reads := func(h int) bool {
		x := &w.hosts[h]
		return x.up && x.frozen <= w.now && x.pg.state == ha.Running && (!x.pg.stopping || x.pg.lingers > w.now) &&
			x.pg.primary && x.pg.conf.open && x.pg.conf.names != namesNobody
	}
	leader := w.raft.now().hostOf(l.Primary)
	if !w.Fenced || w.Changes || l.Phase != model.Steady || leader < 0 || !reads(leader) {
		return
	}
	for h := range w.hosts {
		if w.guards(h); h != leader && reads(h) {
			w.violate("R: %s of epoch %d still answers reads, and %s of epoch %d is open", w.hosts[h].pg.incarnation, w.hosts[h].disk.local.Rule.Epoch, l.Primary, l.Epoch)
		}
	}
}

// lacking holds I1 against a new leader's history.
func (w *World) lacking(h int, l model.Leadership) {
	if w.gone(h) || l.Mode == model.Lease {
		return // the next leader is held against what was acknowledged
	}
	log := &w.hosts[h].pg.log
	for i := len(w.oracle.acked) - 1; i >= 0; i-- {
		if a := w.oracle.acked[i]; !log.has(a.id, a.position) {
			w.violate("I1: commit %d at %d, acknowledged by host %d in epoch %d, is not in the history of %s, the leader of epoch %d, which ends at %d",
				a.id, a.position, a.host, a.epoch, l.Primary, l.Epoch, log.end())
			return
		}
	}
}

// mixed holds that whoever follows a leader has its log and no other: two histories can have the same positions. Not where
// somebody promoted by hand in the very moment of an ordered promotion, and the server was killed before that was seen.
func (w *World) mixed(leader int, l model.Leadership) {
	log := &w.hosts[leader].pg.log
	for i := range w.conns {
		c := &w.conns[i]
		own := &w.hosts[c.down].pg.log
		if c.sending && c.receiving && c.streaming && !c.stuck && int(c.up) == leader && c.epoch == named(l.Epoch) && !w.stray && own.common(log) < min(own.end(), log.end()) {
			w.violate("I2: host %d follows the leader of epoch %d, and its log is another one from %d on", c.down, l.Epoch, own.common(log)+1)
		}
	}
}

func (o *oracle) forget(which func(acked) bool) {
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
