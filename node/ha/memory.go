package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// Memory is what a controller remembers about a cluster between two looks: durations that no single
// report shows. All times are punctual ones of the observer.
type Memory struct {
	epoch   model.Epoch
	phase   model.Phase
	ordered bool          // the old leader of a switchover was told to stop
	since   time.Duration // of all that
	now     time.Duration // of the last look
	members map[model.Incarnation]*past
	behind  model.CatchUp // who was last told to catch up
	crashes []time.Duration
	crashed model.Epoch   // the epoch whose leader's crash was counted
	told    bool          // that commits wait
	heeded  time.Duration // when members last saw no silent leader whose commits cannot return
	reached time.Duration // when the leader was last not cut off, or nobody else could have led
}

// past is what is remembered about a member.
type past struct {
	streaming time.Duration // since; 0 when it does not
	epoch     model.Epoch   // in which it was looked at last
	flushed   model.LSN
	moved     time.Duration // its flush position, or it was owed nothing
	progress  uint64
	state     State
	since     time.Duration // it is in that state
	ends      int           // how often its server, or a copy, ended since it last ran for a while
	furthest  [2]uint64     // its progress since then: bytes read before it runs, and its log when it does
	lively    time.Duration // its progress last moved
	removals  []time.Duration
	had       model.Position // what it has replayed of the last steady timeline
	quiet     time.Duration  // until then no handicap of its is an event
}

// NewMemory remembers nothing; now is punctual time.
func NewMemory(now time.Duration) *Memory {
	return &Memory{since: now, members: map[model.Incarnation]*past{}}
}

// Complete adds to a view what is remembered, after noting what it shows.
// Reports from before the observer's clocks began anew look young, so no phase may look older than that.
func (m *Memory) Complete(v *View, now, began time.Duration) {
	l := v.Leadership
	m.now = now
	if ordered := l.Switchover != nil && l.Switchover.Prepared; m.epoch != l.Epoch || m.phase != l.Phase || m.ordered != ordered {
		m.epoch, m.phase, m.ordered, m.since = l.Epoch, l.Phase, ordered, now
		m.heeded, m.reached = now, now
	}
	v.PhaseAge = now - max(m.since, began)
	leader := v.member(l.Primary)
	if leader != nil && leader.crashed() && leader.Age <= Fresh && m.crashed != l.Epoch {
		m.crashed = l.Epoch
		m.crashes = append(m.crashes, now)
	}
	if leader == nil || !unheeded(v, leader) {
		m.heeded = now
	}
	v.Unheeded = now - m.heeded
	if !cutOff(v, leader) {
		m.reached = now
	}
	v.CutOff = now - max(m.reached, began)
	m.told = m.told && leader != nil && leader.Report.Waiting >= WaitTold
	v.WaitTold = m.told
	m.crashes = recent(m.crashes, now, CrashMemory)
	v.Crashes = len(m.crashes)
	behind := model.CatchUp{}
	if l.CatchUp != nil {
		behind = *l.CatchUp
	}
	for i := range v.Members {
		member := &v.Members[i]
		p := m.members[member.Incarnation]
		if p == nil {
			p = &past{moved: now, lively: now}
			m.members[member.Incarnation] = p
		}
		p.note(member, leader, l.Epoch, now)
		member.Had = p.witness(&l, member)
		if behind != m.behind && behind.Incarnation == member.Incarnation {
			p.lively = now // it was told to move only now
		}
		p.removals = recent(p.removals, now, RemovalMemory)
		member.Removals = len(p.removals)
		if member.Told = now < p.quiet; member.Told && leader != nil && member.handicap(leader.Report.Version) != "" {
			p.quiet = now + handicapQuiet
		}
		member.Stalled, member.Idle = now-p.moved, now-p.lively
		if p.streaming > 0 {
			member.Streaming = now - p.streaming
		}
	}
	m.behind = behind
	if leader != nil && l.Phase == model.Steady {
		m.members[leader.Incarnation].gave(v.Members)
	}
}

// gave remembers that a leader had whatever its members have of its log.
func (p *past) gave(members []Member) {
	for i := range members {
		if had := members[i].Had; had.Compare(p.had) > 0 {
			p.had = had
		}
	}
}

func (p *past) note(member, leader *Member, epoch model.Epoch, now time.Duration) {
	p.live(member.Report, now)
	if leader == nil || leader == member || p.epoch != epoch {
		p.epoch, p.streaming, p.moved = epoch, 0, now
	}
	if leader == nil || leader == member {
		return
	}
	streams := false
	for _, s := range leader.Report.Senders {
		if s.Incarnation != member.Incarnation || s.Epoch != epoch {
			continue
		}
		streams = streams || s.Streaming
		// One that catches up moves too; when it has just connected it may say less than it has.
		moves := s.Flushed > p.flushed || s.Streaming && s.Flushed != p.flushed
		if moves || s.Flushed >= leader.Report.End.LSN {
			p.flushed, p.moved = s.Flushed, now
		}
	}
	switch {
	case !streams: // whoever is not even connected is owed what the leader writes
		p.streaming = 0
		if p.flushed >= leader.Report.End.LSN {
			p.moved = now
		}
	case p.streaming == 0:
		p.streaming = now
	}
}

// witness remembers how much a standby has of the steady leader's log. A host that is put back to an older snapshot as a whole
// takes its own notes along, and cannot know what it lacks. Only what was replayed counts: that is flushed, and ends with a record.
func (p *past) witness(l *model.Leadership, m *Member) model.Position {
	r := &m.Report
	var steady model.TimelineRecord // a leader that resumes stays on it
	for _, steady = range slices.Backward(l.History) {
		if steady.State == model.TimelineSteady {
			break
		}
	}
	if p.had.Timeline != steady.Timeline || l.Phase == model.Unknown || r.State == Making {
		p.had = model.Position{}
	}
	follows := l.Phase == model.Steady && p.streaming > 0 && m.heard() && !r.Primary && r.End.Timeline == steady.Timeline
	if follows && r.Replayed > max(steady.Switch, p.had.LSN) {
		p.had = model.Position{Timeline: steady.Timeline, LSN: r.Replayed}
	}
	return p.had
}

// live notes progress. Of a server that is started again and again, and ends each time, only what gets further than before is any.
func (p *past) live(r Report, now time.Duration) {
	moved := r.Progress != p.progress || r.State != p.state
	if r.State != p.state {
		if r.State == Down || r.State == Absent {
			p.ends++
		}
		p.since = now
	}
	if r.State == Running && now-p.since >= PromotionStall {
		p.ends, p.furthest = 0, [2]uint64{}
	}
	furthest := &p.furthest[0]
	if r.State == Running {
		furthest = &p.furthest[1]
	}
	if moved && (p.ends < VainStarts || r.Progress > *furthest) {
		p.lively = now
	}
	p.progress, p.state, *furthest = r.Progress, r.State, max(*furthest, r.Progress)
}

// Remember notes what a decision does that later ones depend on.
func (m *Memory) Remember(v View, d Decision) {
	for _, e := range d.Events {
		m.told = m.told || e.Kind == WaitKind
		for i := range v.Members {
			if p := m.members[v.Members[i].Incarnation]; p != nil && e.Kind == handicapKind && e.Instance == v.Members[i].Instance {
				p.quiet = m.now + handicapQuiet
			}
		}
	}
	if d.Next == nil || d.Next.Phase != model.Steady || v.Leadership.Phase != model.Steady {
		return
	}
	for _, incarnation := range v.Leadership.EffectiveRule().Standbys {
		if p := m.members[incarnation]; p != nil && !d.Next.EffectiveRule().HasStandby(incarnation) {
			p.removals = append(p.removals, m.now)
		}
	}
}

// recent keeps the times within the last window.
func recent(times []time.Duration, now, window time.Duration) []time.Duration {
	for len(times) > 0 && now-times[0] > window {
		times = times[1:]
	}
	return times
}
