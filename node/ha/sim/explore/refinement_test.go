package explore

import (
	"cmp"
	"hash/maphash"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim"
)

// TestSimulatorRefinesModel checks that every Leadership change that ha.Decide makes in a random simulation
// is also a transition of the model. Otherwise the model checker would verify a different protocol.
func TestSimulatorRefinesModel(t *testing.T) {
	if testing.Short() {
		t.Skip("a long search; make check runs it")
	}

	const walks = 1000
	matched := map[stepKind]int{}
	skipped := map[string]int{}
	for seed := uint64(1); seed <= walks && !t.Failed(); seed++ {
		o := sim.RandomOptions(seed)
		if o.Instances > maxNodes {
			continue
		}
		// Disable the faults and features that the model lacks.
		o.Faults = slices.DeleteFunc(o.Faults, func(f sim.Fault) bool { return f >= sim.StoreRestored })
		o.SpecChanges, o.CrossDataCenter, o.Tags = false, false, [8]model.Tags{}
		if o.Permanent == sim.PermanentDiskFull {
			o.Permanent = sim.NoPermanentFault
		}
		e := newEngine(Config{
			Nodes: o.Instances, Acks: o.Acks, Strict: o.Strict,
			Epochs: 100, RuleChanges: 1, Requests: 1, LossyFailovers: 1,
		}, maphash.MakeSeed())
		o.OnDecision = func(v ha.View, d ha.Decision) {
			p := &projection{engine: e}
			how, reason := p.match(v, *d.Next)
			switch {
			case reason != "":
				skipped[reason]++
			case how == nil:
				t.Errorf("seed %d: no transition from\n%+v to\n%+v\nmembers: %+v",
					seed, p.state.store, p.store(*d.Next), v.Members)
			default:
				for _, kind := range how {
					matched[kind]++
				}
			}
		}
		sim.Walk(o)
	}
	for kind, n := range matched {
		t.Logf("%7d %s", n, step{kind: kind}.text())
	}
	t.Log("decisions skipped:", skipped)
	for _, kind := range []stepKind{
		stepRecruit, stepResume, stepChoose, stepSteady, stepRetryElection, stepSwitchover,
		stepTakeOver, stepShutdownReported, stepProposeRule, stepConfirmRule, stepMarkLost,
	} {
		if matched[kind] == 0 {
			t.Errorf("no simulation covered step %q", step{kind: kind}.text())
		}
	}
}

// projection maps an ha.View to a model state. LSNs and timelines are replaced by their ranks.
type projection struct {
	*engine
	state        state
	incarnations []model.Incarnation
	positions    []model.LSN
	timelines    []model.Timeline
	epoch        model.Epoch // subtracted from every epoch
}

// match returns the steps that lead from v to next, nil if there are none, or a reason why the model cannot
// represent the decision.
func (p *projection) match(v ha.View, next model.Leadership) (how []stepKind, reason string) {
	l := v.Leadership
	switch {
	case l.Mode != model.Quorum || next.Mode != model.Quorum:
		return nil, "lease mode is not modeled"
	case l.ColdStart != "" || next.ColdStart != "" || len(l.History) > 0 && l.History[len(l.History)-1].Comparison != nil:
		return nil, "cold instances are not modeled"
	case l.Phase == model.Bootstrapping || l.Phase == model.Unknown || next.Phase == model.Unknown:
		return nil, "phase is not modeled"
	}
	if reason := p.buildScales(v, next); reason != "" {
		return nil, reason
	}
	p.state.store = p.store(l)
	for i, m := range v.Members {
		p.node(i, m, v)
		if k := next.Switchover; k != nil && k.Lossy && m.Incarnation == k.From {
			p.state.nodes[i].role = down // asserted by the operator
		}
	}
	wanted := p.store(next)
	if wanted == p.state.store {
		return []stepKind{stepInit}, "" // stuttering step
	}
	return p.steps(&p.state, wanted, 3), ""
}

// steps returns a path of at most maxSteps from s to the wanted store, or nil.
func (p *projection) steps(s *state, wanted store, maxSteps int) []stepKind {
	p.out = nil
	p.electionSteps(s)
	p.ruleSteps(s)
	found := p.out
	for i := range found {
		if normalize(found[i].state.store) == normalize(wanted) {
			return []stepKind{found[i].step.kind}
		}
	}
	for i := range found {
		if found[i].step.kind == stepMarkLost && maxSteps > 1 {
			if how := p.steps(&found[i].state, wanted, maxSteps-1); how != nil {
				return append([]stepKind{stepMarkLost}, how...)
			}
		}
	}
	return nil
}

// normalize clears the numbers in which the model may differ. Rule versions only have to increase.
func normalize(s store) store {
	s.rule.version, s.next.version, s.joint.version = 0, 0, 0
	for i := range s.timelines {
		if s.timelines[i].epoch <= s.steadyEpoch {
			s.timelines[i].epoch = 0
		}
	}
	return s
}

// buildScales collects the values to rank. It returns a reason if they exceed the model's bounds.
func (p *projection) buildScales(v ha.View, next model.Leadership) string {
	l := v.Leadership
	p.epoch = max(l.SteadyEpoch, 1) - 1
	for _, m := range v.Members {
		p.incarnations = append(p.incarnations, m.Incarnation)
	}
	for _, k := range []*model.Leadership{&l, &next} {
		for _, r := range []*model.SyncRule{&k.Rule, k.NextRule, k.Joint} {
			if r != nil {
				p.incarnations = append(p.incarnations,
					slices.Concat([]model.Incarnation{r.Primary}, r.Standbys, r.Lost)...)
			}
		}
		for _, r := range k.History {
			p.timelines = append(p.timelines, r.Timeline, r.Parent)
			p.positions = append(p.positions, r.Switch)
			p.incarnations = append(p.incarnations, r.Primary)
		}
		if k.Switchover != nil {
			p.incarnations = append(p.incarnations, k.Switchover.From, k.Switchover.To)
		}
	}
	for _, m := range v.Members {
		r := m.Report
		p.positions = append(p.positions, r.Parent.End)
		p.timelines = append(p.timelines, r.Parent.Timeline, r.End.Timeline)
		if r.Promise != nil {
			p.positions = append(p.positions, r.Promise.Position.LSN)
			p.timelines = append(p.timelines, r.Promise.Position.Timeline)
		}
		if r.Promoted != nil {
			p.positions = append(p.positions, r.Promoted.Record)
		}
		if k := l.Switchover; k != nil && k.From == m.Incarnation && r.StoppedAt != nil {
			p.positions = append(p.positions, r.StoppedAt.At.LSN)
		} else if k != nil && k.To == m.Incarnation {
			p.positions = append(p.positions, r.End.LSN)
		}
	}
	seen := map[model.Incarnation]bool{"": true}
	p.incarnations = slices.DeleteFunc(p.incarnations, func(l model.Incarnation) bool {
		twice := seen[l]
		seen[l] = true
		return twice
	})
	p.positions, p.timelines = sortedNonZero(p.positions), sortedNonZero(p.timelines)
	switch {
	case len(p.incarnations) > 8:
		return "too many incarnations"
	case len(p.positions) > maxWAL || len(p.timelines) > 7:
		return "too many WAL positions"
	case len(l.History) >= maxTimelines:
		return "too many timelines"
	}
	return ""
}

func sortedNonZero[T cmp.Ordered](list []T) []T {
	var zero T
	slices.Sort(list)
	return slices.DeleteFunc(slices.Compact(list), func(x T) bool { return x == zero })
}

func (p *projection) incarnation(l model.Incarnation) incarnation {
	return incarnation(slices.Index(p.incarnations, l) + 1)
}

func (p *projection) set(list []model.Incarnation) (s incarnations) {
	for _, l := range list {
		s |= p.incarnation(l).set()
	}
	return s
}

func (p *projection) at(l model.LSN) uint8 { return uint8(slices.Index(p.positions, l) + 1) }

func (p *projection) number(t model.Timeline) uint8 { return uint8(slices.Index(p.timelines, t) + 1) }

func (p *projection) rule(r *model.SyncRule) rule {
	if r == nil {
		return rule{}
	}
	return rule{
		primary: p.incarnation(r.Primary), standbys: p.set(r.Standbys), lost: p.set(r.Lost),
		acks: uint8(r.Acks), version: uint8(r.Version),
	}
}

func (p *projection) store(l model.Leadership) store {
	s := store{
		rule: p.rule(&l.Rule), next: p.rule(l.NextRule), joint: p.rule(l.Joint), pending: l.NextRule != nil,
		epoch: uint8(l.Epoch - p.epoch), steadyEpoch: uint8(l.SteadyEpoch - p.epoch), primary: p.incarnation(l.Primary),
		phase: map[model.Phase]uint8{
			model.Steady: steady, model.Recruiting: recruiting, model.Promoting: promoting,
		}[l.Phase],
	}
	if k := l.Switchover; k != nil {
		s.plan = plan{
			active: true, from: p.incarnation(k.From), to: p.incarnation(k.To),
			released: k.Released, stopped: k.StoppedAt.Known(), lossy: k.Lossy,
		}
	}
	for i, r := range l.History {
		if i == maxTimelines {
			break
		}
		s.timelines[i] = timelineRecord{
			number: p.number(r.Timeline), primary: p.incarnation(r.Primary),
			parent: p.number(r.Parent), switchPoint: p.at(r.Switch),
			state: map[model.TimelineState]uint8{
				model.TimelineAllocated: timelineAllocated,
				model.TimelineSteady:    timelineSteady,
				model.TimelineFailed:    timelineFailed,
			}[r.State],
		}
		if r.Epoch > p.epoch {
			s.timelines[i].epoch = uint8(r.Epoch - p.epoch)
		}
	}
	return s
}

// node fills in node i from the member's report.
func (p *projection) node(i int, m ha.Member, v ha.View) {
	n, r := &p.state.nodes[i], m.Report
	*n = node{
		incarnation: p.incarnation(m.Incarnation),
		hasData:     r.Incarnation == m.Incarnation && r.IncarnationLost == "" && r.State != ha.Absent,
		maxTimeline: 7,
	}
	if r.Incarnation != m.Incarnation {
		n.hasData = true // no report yet
		return
	}
	position := r.End
	n.role = standby
	if r.Promise != nil {
		position, n.promise = r.Promise.Position, uint8(r.Promise.Epoch-p.epoch)
		if r.Promise.Foreign {
			n.maxTimeline = 0
		}
		if r.Promise.Epoch == v.Leadership.Epoch && position.Known() && r.State != ha.Initializing {
			p.state.promised |= n.incarnation.set()
		}
	}
	switch {
	case r.State == ha.Down:
		n.role = down
	case r.Primary:
		n.role = primary
	}
	end := p.at(position.LSN)
	if end == 0 {
		end = p.at(r.Parent.End) + 1 // the exact position is irrelevant
	}
	for k := range min(end, maxWAL) {
		timeline := p.number(position.Timeline)
		if k < p.at(r.Parent.End) {
			timeline = p.number(r.Parent.Timeline)
		}
		n.append(newRecord(timeline, 0, false))
	}
	p.addPrimaryState(i, m, v)
}

// addPrimaryState fills in the fields that only a primary reports.
func (p *projection) addPrimaryState(i int, m ha.Member, v ha.View) {
	n, r := &p.state.nodes[i], m.Report
	if k := v.Leadership.Switchover; k != nil && k.From == m.Incarnation &&
		r.StoppedAt != nil && r.StoppedAt.Epoch == v.Leadership.Epoch {
		p.state.shutdownAt = p.at(r.StoppedAt.At.LSN) + 1
		for n.end < min(p.state.shutdownAt, maxWAL) { // a stopped instance reports no WAL end
			n.append(newRecord(p.number(r.StoppedAt.At.Timeline), 0, false))
		}
	}
	if r.Promoted != nil && r.Promoted.Epoch == v.Leadership.Epoch {
		n.promoted, n.promotedAt = uint8(r.Promoted.Epoch-p.epoch), p.at(r.Promoted.Record)
	}
	if c := r.Confirmed; c != nil && c.Epoch > p.epoch {
		n.confirmEpoch, n.confirmVersion = uint8(c.Epoch-p.epoch), uint8(c.Version)
	}
	for _, k := range r.Senders {
		down := slices.IndexFunc(v.Members, func(o ha.Member) bool { return o.Incarnation == k.Incarnation })
		if down < 0 || k.Epoch <= p.epoch || !k.Streaming {
			continue
		}
		c := p.state.conn(i, down)
		*c = conn{
			incarnation: p.incarnation(k.Incarnation), epoch: uint8(k.Epoch - p.epoch), replied: true, receives: true,
		}
		if r.Promoted != nil && k.Flushed >= r.Promoted.Record {
			c.flushed = maxWAL
		}
	}
}
