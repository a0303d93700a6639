package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// Bound is within which time after everything healed a cluster has to take writes again: 30 s beyond
// what is replayed, rewound or copied meanwhile, which takes a few seconds here.
const Bound = 45 * time.Second

// Draw are the options of a seed. Each walk leaves some faults out, so that the others meet more often.
func Draw(seed uint64) Options {
	o := draw(seed)
	if !o.Calm {
		o.drawLater()
		o.Consist()
	}
	return o
}

// draw are the options without what drawLater adds.
func draw(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 2))
	o := Options{
		Seed: seed, Instances: []int{3, 3, 3, 2, 2, 4, 5}[r.IntN(7)], Strict: r.IntN(6) == 0,
		Chaos: time.Duration(8+r.IntN(25)) * time.Second, Pace: time.Duration(250+r.IntN(3000)) * time.Millisecond,
		Writes: []time.Duration{40, 40, 150, 800, 5000}[r.IntN(5)] * time.Millisecond,
		Lazy:   []int{1000, 30, 4}[r.IntN(3)], Replay: []int{100, 5, 1}[r.IntN(3)], Loss: []int{0, 0, 0, 5, 30}[r.IntN(5)],
	}
	o.Acks = o.Instances / 2
	if r.IntN(8) == 0 {
		o.Acks = r.IntN(o.Instances)
	}
	if seed%12 == 0 {
		o.Instances = max(o.Instances, 3) // of two, one has lost its leader when a link is cut
		o.Acks = o.Instances / 2
		o.Calm, o.Faults, o.Loss = true, []Fault{calm[r.IntN(len(calm))]}, 0
		o.Pace, o.Chaos = 20*time.Second, time.Duration(20+r.IntN(40))*time.Second
		return o
	}
	leave := r.IntN(80) + 10 // percent
	for _, f := range Faults()[:first] {
		likely := r.IntN(100) >= leave
		if rare := f == HandPromotion || f == LossyFailover || f == DiskLoss || f == DataLoss || f == OldData || f == Pause; rare {
			likely = likely && r.IntN(4) == 0
		}
		often := []int{1, 1, 2, 4, 8}[r.IntN(5)] // beside the others
		if f == PowerLoss || f == PostgresKill || f == Freeze || f == Isolate || f == Split || f == Switchover {
			often *= 3 // they end leaderships
		}
		for range often {
			if likely {
				o.Faults = append(o.Faults, f)
			}
		}
	}
	if r.IntN(6) == 0 {
		o.Lasting = Lasting(1 + r.IntN(int(lastings)-1))
	}
	if o.Lease = seed%10 == 5; o.Lease {
		o.Strict = false
	}
	o.Fenced = seed%10 == 7
	if r.IntN(12) == 0 {
		o.Revoked = 1 + r.IntN(o.Instances)
	}
	if r.IntN(12) == 0 {
		o.Rewind = time.Duration(5+r.IntN(15)) * time.Second
	}
	return o
}

// drawLater adds what came later to some walks, by other numbers: the others stay as they were.
func (o *Options) drawLater() {
	r := rand.New(rand.NewPCG(o.Seed, 6))
	if r.IntN(8) == 0 {
		o.add(StoreRestored, 20)
	}
	if r.IntN(8) == 0 {
		o.add(Redeclared, 10)
	}
	if r.IntN(8) == 0 && !o.Strict && !o.Calm { // who may be waited for depends on who leads: strict may then wait with one, and not with another
		o.drawTags(r)
	}
	if r.IntN(8) == 0 {
		o.add(DiskFull, 10)
		if o.Lasting == Nothing && r.IntN(2) == 0 {
			o.Lasting = FullDisk
		}
	}
	if r.IntN(8) == 0 {
		o.add(DeafElected, 10)
	}
	o.Batches = r.IntN(8) == 0
	for f := ServerEmptied; f < faults; f++ {
		if r.IntN(8) == 0 {
			o.add(f, 15)
		}
	}
	if o.Centers = 2 + r.IntN(2); r.IntN(8) == 0 {
		o.Across = true
	}
}

// add lets a fault be one in so many.
func (o *Options) add(f Fault, part int) {
	for range 1 + len(o.Faults)/part {
		o.Faults = append(o.Faults, f)
	}
}

// Consist leaves out faults after which nobody could say what has to hold.
func (o *Options) Consist() {
	o.Changes = slices.Contains(o.Faults, Redeclared)
	if o.Lasting == FullDisk {
		o.Revoked = 0 // or nobody might be left to lead
	}
	o.Faults = slices.DeleteFunc(o.Faults, func(f Fault) bool {
		return f == HandPromotion && slices.Contains(o.Faults, StoreRestored) || // see restored.go
			(f == DiskLoss || f == DataLoss || f == OldData) && o.Changes // commits may wait for nobody at times
	})
}

// Walk runs a world until it was bad for long enough, heals it, and waits until it takes writes again.
func Walk(o Options) *World {
	w := New(o)
	start := w.now
	w.Run(start + o.Chaos)
	if w.Violation() != "" {
		return w
	}
	w.heal()
	healed, bound := w.now, Bound+2*o.Rewind
	if o.Lasting != Nothing {
		bound *= 2 // it has to be noticed first, and what is tried may fail first
	}
	for w.now < healed+bound || w.reprieved() {
		w.Run(w.now + glance)
		w.watchRoom()
		if w.Violation() != "" {
			return w
		}
		if w.oracle.last > healed && w.well() {
			w.Tally.Healed(w.now - healed)
			return w
		}
	}
	l := w.raft.now().leadership
	elected := l.Phase != model.Promoting || w.hopeless() == "" // not only chosen, over and over, since nobody else is left
	if leader := w.raft.now().hostOf(l.Primary); w.oracle.last > healed && leader >= 0 && elected {
		if h := w.alone(leader, l); h >= 0 {
			w.violate("I3: %s after everything healed host %d does not follow host %d", bound, h, leader)
		}
		return w
	}
	if why := w.hopeless(); why != "" {
		w.Tally.Excused[why]++
		return w
	}
	w.violate("I3: %s after everything healed nothing is acknowledged; %s", bound, w.hosts[max(0, w.raft.leader)].controller.last)
	return w
}

// well says whether there is a leader that takes writes, with everything that was acknowledged.
func (w *World) well() bool {
	l := w.raft.now().leadership
	h := w.raft.now().hostOf(l.Primary)
	if l.Phase != model.Steady || h < 0 || !w.hosts[h].pg.primary || l.NextRule != nil {
		return false
	}
	w.lacking(h, l)
	w.mixed(h, l)
	return w.alone(h, l) < 0
}

// alone is a host that does not follow the leader although nothing keeps it from that, or -1.
func (w *World) alone(leader int, l model.Leadership) int {
	for h := range w.Instances {
		if h == leader || w.useless(h) || w.Lasting == BusyReplay || w.Lasting == StuckPromotion && w.broken == h+1 || w.Lasting == Barren && w.broken == leader+1 || w.useless(leader) {
			continue
		}
		if !slices.ContainsFunc(w.conns, func(c conn) bool {
			return c.sending && c.receiving && c.streaming && !c.stuck && (int(c.up) == leader || w.hosts[c.up].instance == w.Tags[h].From) && int(c.down) == h && c.epoch == named(l.Epoch)
		}) {
			return h
		}
	}
	return -1
}

// hopeless says why nothing automatic may make the cluster write again, or "": too many of those that
// may have acknowledged have lost their data.
func (w *World) hopeless() string {
	now := w.raft.now()
	l := now.leadership
	if l.Phase == model.Unknown {
		return "the store is behind"
	}
	if !l.Serving {
		return "a new cluster waits for its members"
	}
	if why := w.leaderless(); why != "" && l.Phase != model.Steady {
		return why
	}
	if p := l.Switchover; p != nil && p.Lossy && now.hostOf(p.To) >= 0 && w.useless(now.hostOf(p.To)) {
		return "whom an operator wants to lead is gone"
	}
	intact := ha.Incarnations{}
	standing := 0
	for h := range w.Instances {
		if w.intact(h) {
			intact[now.incarnation(h)] = true
			if now.instances[h].Desired != model.DesiredRemoved && (!w.Tags[h].AsyncOnly() || now.incarnation(h) == l.Primary) {
				standing++
			}
		}
	}
	leader := now.hostOf(l.Primary)
	switch {
	case w.oracle.relievable >= Bound/2:
		return ""
	case l.Mode == model.Lease && !intact[l.Rule.Primary]:
		return "nobody knows how far the old leader was"
	case l.Mode == model.Lease:
		return ""
	case w.Strict && w.Lasting == Barren && leader+1 == w.broken:
		return "strict, and nobody can follow the leader"
	case !ha.Enough(ha.Binding(&l), intact):
		return "too few have their data"
	case w.Strict && standing-1 < w.declaredAcks(now), w.Strict && w.Across && !w.spannable(intact):
		return "strict, and too few are left"
	}
	return ""
}

// leaderless says why nobody can lead although enough have their data, or "". Whoever may lead and lacks something has to
// catch up from one of the furthest, which takes a server that others can stream from; and if it has left its history, one
// that can be promoted, since only a leader's history can be rewound to. Unless the others are enough without the broken one.
func (w *World) leaderless() string {
	l := w.raft.now().leadership
	rank := func(h int) model.Position {
		log := &w.hosts[h].pg.log
		return ha.Rank(&l, log.position(log.end()), log.history(log.end()).Parent())
	}
	var able, furthest []int
	others := ha.Incarnations{}
	for h := range w.Instances {
		if !w.intact(h) {
			continue
		}
		others[w.hosts[h].pg.incarnation] = w.broken != h+1
		stuck := w.Lasting == StuckPromotion || w.Lasting == Barren && w.Strict && w.Acks > 0 || w.Lasting == FullDisk && w.hosts[h].pg.starved()
		if w.Revoked != h+1 && !(stuck && w.broken == h+1) {
			able = append(able, h)
		}
		if len(furthest) > 0 && rank(h).Compare(rank(furthest[0])) > 0 {
			furthest = nil
		}
		if len(furthest) == 0 || rank(h).Compare(rank(furthest[0])) == 0 {
			furthest = append(furthest, h)
		}
	}
	if len(able) == 0 {
		return "nobody who may lead can be promoted"
	}
	if ha.Enough(ha.Binding(&l), others) && slices.ContainsFunc(able, func(h int) bool { return w.broken != h+1 }) {
		return ""
	}
	for _, to := range able {
		for _, from := range furthest {
			log, broken, starved := &w.hosts[to].pg.log, w.broken == from+1, w.hosts[from].pg.starved()
			fits := log.common(&w.hosts[from].pg.log) == log.end()
			if to == from || !starved && !(broken && (w.Lasting == Barren || w.Lasting == StuckPromotion && !fits)) {
				return ""
			}
		}
	}
	return "the furthest can neither lead nor be streamed from by who could"
}

// intact says whether an instance could be recruited.
func (w *World) intact(h int) bool {
	x := &w.hosts[h]
	consistent := x.disk.local.Rewinding == 0 || x.pg.starved() && w.raft.now().leadership.Phase == model.Recruiting
	return x.pg.exists && x.pg.incarnation == w.raft.now().incarnation(h) && x.pg.log.end() >= x.disk.noted && !x.pg.rewinding && x.agent.lost == "" &&
		!w.foreign(h) && !w.useless(h) && consistent
}

// foreign says whether an instance is on a timeline that was not given to it, or to nobody, or that began elsewhere.
func (w *World) foreign(h int) bool {
	x := &w.hosts[h]
	timeline, l := x.pg.log.at(x.pg.log.end()), w.raft.now().leadership
	record, given := l.Record(timeline)
	parent := x.pg.log.history(x.pg.log.end()).Parent().Timeline
	return !x.disk.local.Ordered(&l, timeline) || !given || record.Parent != 0 && record.Parent != parent
}
