package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// RecoveryTimeout is the time within which a cluster must accept writes after the faults end (I3): 30 s plus
// an allowance for replay, rewind and cloning.
const RecoveryTimeout = 45 * time.Second

var hostTimeouts = [...]time.Duration{ha.DefaultHostTimeout, ha.MinHostTimeout}

// RandomOptions derives options from seed. Each walk omits some faults so that the others coincide more
// often.
func RandomOptions(seed uint64) Options {
	o := drawBase(seed)
	o.Calm = seed%7 > 1
	o.Floor = seed%11 > 2
	if !o.Benign {
		o.drawExtended()
		o.normalize()
	}
	return o
}

// drawBase draws the cluster size, the timing and the base faults.
func drawBase(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 2))
	o := Options{
		Seed: seed, Instances: []int{3, 3, 3, 2, 2, 4, 5}[r.IntN(7)], Strict: r.IntN(6) == 0,
		FaultPeriod:    time.Duration(8+r.IntN(25)) * time.Second,
		FaultInterval:  time.Duration(250+r.IntN(3000)) * time.Millisecond,
		WriteInterval:  []time.Duration{40, 40, 150, 800, 5000}[r.IntN(5)] * time.Millisecond,
		SlowReloadOdds: []int{1000, 30, 4}[r.IntN(3)], ReplayBatch: []int{100, 5, 1}[r.IntN(3)],
		LossPercent: []int{0, 0, 0, 5, 30}[r.IntN(5)],
	}
	o.Acks = o.Instances / 2
	if r.IntN(8) == 0 {
		o.Acks = r.IntN(o.Instances)
	}
	o.HostTimeout = hostTimeouts[seed/12%2]
	if seed%12 == 0 {
		o.Instances = max(o.Instances, 3) // with two instances, one cut link can justify a failover
		o.Acks = o.Instances / 2
		o.Benign, o.Faults, o.LossPercent = true, []Fault{benignFaults[r.IntN(len(benignFaults))]}, 0
		o.FaultInterval, o.FaultPeriod = 20*time.Second, time.Duration(20+r.IntN(40))*time.Second
		return o
	}
	omitPercent := r.IntN(80) + 10
	for _, f := range Faults()[:numBaseFaults] {
		included := r.IntN(100) >= omitPercent
		rare := f == ExternalPromotion || f == LossyFailover || f == DiskLoss || f == DataLoss ||
			f == DataRollback || f == Pause
		if rare {
			included = included && r.IntN(4) == 0
		}
		weight := []int{1, 1, 2, 4, 8}[r.IntN(5)]
		if f == PowerLoss || f == PostgresKill || f == Freeze || f == Isolate || f == Split || f == Switchover {
			weight *= 3 // these cause elections
		}
		for range weight {
			if included {
				o.Faults = append(o.Faults, f)
			}
		}
	}
	if r.IntN(6) == 0 {
		o.Permanent = PermanentFault(1 + r.IntN(int(numBasePermanent)-1))
	}
	if o.Lease = seed%10 == 5; o.Lease {
		o.Strict = false
	}
	o.ReadFencing = seed%10 == 7
	if r.IntN(12) == 0 {
		o.NoFailover = 1 + r.IntN(o.Instances)
	}
	if r.IntN(12) == 0 {
		o.MinRewindTime = time.Duration(5+r.IntN(15)) * time.Second
	}
	return o
}

// drawExtended adds further faults and features to some walks. It uses a separate generator so that the
// remaining walks are unaffected.
func (o *Options) drawExtended() {
	r := rand.New(rand.NewPCG(o.Seed, 6))
	if r.IntN(8) == 0 {
		o.add(StoreRestored, 20)
	}
	if r.IntN(8) == 0 {
		o.add(SpecChange, 10)
	}
	// Strict clusters get no tags: whether their commits block would depend on which instance is primary.
	if r.IntN(8) == 0 && !o.Strict && !o.Benign {
		o.drawTags(r)
	}
	if r.IntN(8) == 0 {
		o.add(DiskFull, 10)
		if o.Permanent == NoPermanentFault && r.IntN(2) == 0 {
			o.Permanent = PermanentDiskFull
		}
	}
	if r.IntN(8) == 0 {
		o.add(PartitionedElection, 10)
	}
	o.LongTransactions = r.IntN(8) == 0
	for f := RaftDataLoss; f <= Stutter; f++ {
		if r.IntN(8) == 0 {
			o.add(f, 15)
		}
	}
	if o.DataCenters = 2 + r.IntN(2); r.IntN(8) == 0 {
		o.CrossDataCenter = true
	}
	if r.IntN(8) == 0 {
		o.add(Firewall, 6)
	}
	if r.IntN(8) == 0 {
		o.addReverts(r)
	}
}

// add adds f with a weight of about 1/part of all faults.
func (o *Options) add(f Fault, part int) {
	for range 1 + len(o.Faults)/part {
		o.Faults = append(o.Faults, f)
	}
}

// normalize sets derived options and removes combinations under which the invariants are not guaranteed.
func (o *Options) normalize() {
	o.SpecChanges = slices.Contains(o.Faults, SpecChange)
	if o.Permanent == PermanentDiskFull {
		o.NoFailover = 0 // otherwise no candidate may be left
	}
	if slices.Contains(o.Faults, HostRevert) {
		o.Faults = slices.DeleteFunc(o.Faults, func(f Fault) bool { return slices.Contains(notWithReverts, f) })
	}
	o.Faults = slices.DeleteFunc(o.Faults, func(f Fault) bool {
		return f == ExternalPromotion && slices.Contains(o.Faults, StoreRestored) || // see restore.go
			(f == DiskLoss || f == DataLoss || f == DataRollback) && o.SpecChanges // commits may be asynchronous
	})
}

// Walk injects faults for o.FaultPeriod, ends them and waits for the cluster to recover. It returns the final
// world, whose Violation method gives the result.
func Walk(o Options) *World {
	w := New(o)
	start := w.now
	w.Run(start + o.FaultPeriod)
	if w.Violation() != "" {
		return w
	}
	w.heal()
	w.StepsAside = false
	healed, bound := w.now, RecoveryTimeout+2*o.MinRewindTime
	if o.Permanent != NoPermanentFault {
		bound *= 2 // allow for detection and a failed first attempt
	}
	for w.now < healed+bound || w.deadlineExtended() {
		w.Run(w.now + recoveryPollInterval)
		w.trackFullDisk()
		if w.Violation() != "" {
			return w
		}
		if w.oracle.lastAckAt > healed && w.healthy() {
			w.Tally.recordRecovery(w.now - healed)
			return w
		}
	}
	l := w.raft.latest().leadership
	// The last remaining candidate may be chosen repeatedly without ever completing its promotion.
	elected := l.Phase != model.Promoting || w.unrecoverableReason() == ""
	if primary := w.raft.latest().hostOf(l.Primary); w.oracle.lastAckAt > healed && primary >= 0 && elected {
		if h := w.missingStandby(primary, l); h >= 0 {
			w.violate("I3: %s after the faults ended, host %d does not stream from host %d", bound, h, primary)
		}
		return w
	}
	if reason := w.unrecoverableReason(); reason != "" {
		w.Tally.Unrecoverable[reason]++
		return w
	}
	w.violate("I3: no commit acknowledged within %s after the faults ended; %s",
		bound, w.hosts[max(0, w.raft.leader)].controller.waitReason)
	return w
}

// healthy reports whether there is a steady primary, no pending sync rule and no missing standby. It also
// checks I1 and I2 against that primary.
func (w *World) healthy() bool {
	l := w.raft.latest().leadership
	h := w.raft.latest().hostOf(l.Primary)
	if l.Phase != model.Steady || h < 0 || !w.hosts[h].pg.primary || l.NextRule != nil {
		return false
	}
	w.checkDurability(h, l)
	w.checkDivergence(h, l)
	return w.missingStandby(h, l) < 0
}

// missingStandby returns a host that should be streaming from the primary but is not, or -1.
func (w *World) missingStandby(primary int, l model.Leadership) int {
	for h := range w.Instances {
		if h == primary || w.permanentlyDown(h) || w.Permanent == BusyReplay || w.pausedForGood(h) ||
			w.Permanent == StuckPromotion && w.broken == h+1 ||
			w.Permanent == NoWALSenders && w.broken == primary+1 || w.permanentlyDown(primary) {
			continue
		}
		if !slices.ContainsFunc(w.conns, func(c conn) bool {
			return c.sending && c.receiving && c.streaming && !c.diverged &&
				(int(c.up) == primary || w.hosts[c.up].instance == w.Tags[h].From) && int(c.down) == h &&
				c.epoch == nameEpoch(l.Epoch)
		}) {
			return h
		}
	}
	return -1
}

// unrecoverableReason returns why the cluster cannot safely recover without an operator, or "" if I3 requires
// it to recover.
func (w *World) unrecoverableReason() string {
	now := w.raft.latest()
	l := now.leadership
	if l.Phase == model.Unknown {
		return "the store is behind"
	}
	if w.reverts.happened && l.Phase != model.Steady && w.Permanent != NoPermanentFault {
		return "a revert and a permanent fault"
	}
	if !l.Serving {
		return "a new cluster waits for its members"
	}
	if reason := w.noCandidateReason(); reason != "" && l.Phase != model.Steady {
		return reason
	}
	if p := l.Switchover; p != nil && p.Lossy && now.hostOf(p.To) >= 0 && w.permanentlyDown(now.hostOf(p.To)) {
		return "the requested primary is down"
	}
	intact := ha.IncarnationSet{}
	available := 0
	for h := range w.Instances {
		if w.intact(h) {
			intact[now.incarnation(h)] = true
			if now.instances[h].Desired != model.DesiredRemoved &&
				(!w.Tags[h].AsyncOnly() || now.incarnation(h) == l.Primary) {
				available++
			}
		}
	}
	primary := now.hostOf(l.Primary)
	switch {
	case w.oracle.canSwitchFor >= RecoveryTimeout/2:
		return ""
	case l.Mode == model.Lease && !intact[l.Rule.Primary]:
		return "old primary's position unknown"
	case l.Mode == model.Lease:
		return ""
	case w.Strict && w.Permanent == NoWALSenders && primary+1 == w.broken:
		return "strict, and no standby can stream"
	case !ha.HasQuorum(ha.ElectionRule(&l), intact):
		return "too few have their data"
	case w.Strict && available-1 < w.specAcks(now), w.Strict && w.CrossDataCenter && !w.canSpanDataCenters(intact):
		return "strict, and too few are left"
	case available-1 < w.leastAcks(now):
		return "the floor, and no standby is left"
	}
	return ""
}

// noCandidateReason returns why no instance can become primary even if enough have their data, or "".
//
// A lagging candidate must catch up from one of the most advanced instances, which must therefore accept
// replication connections. If the candidate has diverged, that instance must also be promotable, because only
// a primary can be the source of a rewind. Neither matters if there is a quorum without the broken host.
// A cold instance is no part of such a quorum: it may have been reverted, so it must not be behind any copy.
func (w *World) noCandidateReason() string {
	l := w.raft.latest().leadership
	rank := func(h int) model.Position {
		log := &w.hosts[h].pg.wal
		return ha.Rank(&l, log.position(log.end()), log.history(log.end()).Parent())
	}
	var candidates, furthest []int
	others := ha.IncarnationSet{}
	for h := range w.Instances {
		if !w.intact(h) {
			continue
		}
		others[w.hosts[h].pg.incarnation] = w.broken != h+1 && !w.hosts[h].disk.local.Cold
		stuck := w.Permanent == StuckPromotion || w.Permanent == NoWALSenders && w.leastAcks(w.raft.latest()) > 0 ||
			w.Permanent == PermanentDiskFull && w.hosts[h].pg.needsWAL()
		if w.NoFailover != h+1 && !(stuck && w.broken == h+1) {
			candidates = append(candidates, h)
		}
		if len(furthest) > 0 && rank(h).Compare(rank(furthest[0])) > 0 {
			furthest = nil
		}
		if len(furthest) == 0 || rank(h).Compare(rank(furthest[0])) == 0 {
			furthest = append(furthest, h)
		}
	}
	if len(candidates) == 0 {
		return "no candidate can be promoted"
	}
	if ha.HasQuorum(ha.ElectionRule(&l), others) &&
		slices.ContainsFunc(candidates, func(h int) bool { return w.broken != h+1 }) {
		return ""
	}
	for _, to := range candidates {
		for _, from := range furthest {
			log, broken, starved := &w.hosts[to].pg.wal, w.broken == from+1, w.hosts[from].pg.needsWAL()
			fits := log.commonPrefix(&w.hosts[from].pg.wal) == log.end()
			if to == from ||
				!starved && !(broken && (w.Permanent == NoWALSenders || w.Permanent == StuckPromotion && !fits)) {
				return ""
			}
		}
	}
	return "no candidate can catch up with the most advanced instance"
}

// intact reports whether the instance on h could be recruited.
func (w *World) intact(h int) bool {
	x := &w.hosts[h]
	consistent := x.disk.local.RewindEpoch == 0 || x.pg.needsWAL() && w.raft.latest().leadership.Phase == model.Recruiting
	return x.pg.exists && x.pg.incarnation == w.raft.latest().incarnation(h) &&
		x.pg.wal.end() >= x.disk.recordedEnd && !x.pg.rewinding && x.agent.lostReason == "" &&
		!w.onForeignTimeline(h) && !w.permanentlyDown(h) && consistent
}

// onForeignTimeline reports whether h is on a timeline that it has not accepted, that the store never
// allocated, or whose parent differs from the recorded one.
func (w *World) onForeignTimeline(h int) bool {
	x := &w.hosts[h]
	timeline, l := x.pg.wal.timelineAt(x.pg.wal.end()), w.raft.latest().leadership
	record, given := l.Record(timeline)
	parent := x.pg.wal.history(x.pg.wal.end()).Parent().Timeline
	return !x.disk.local.AcceptsTimeline(&l, timeline) || !given || record.Parent != 0 && record.Parent != parent
}
