package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// Memory is what a controller remembers about a cluster between two looks: durations that no single
// report shows. All times are punctual ones of the observer.
type Memory struct {
	epoch            model.Epoch
	phase            model.Phase
	prepared         bool          // the old leader of a switchover was told to stop
	since            time.Duration // of all that
	now              time.Duration // of the last look
	members          map[model.Incarnation]*memberTracker
	catchUp          model.CatchUp // who was last told to catch up
	crashes          []time.Duration
	crashEpoch       model.Epoch   // the epoch whose leader's crash was counted
	commitWaitWarned bool          // that commits wait
	unblockedAt      time.Duration // when members last saw no silent leader whose commits cannot return
	reachableAt      time.Duration // when the leader was last not cut off, or nobody else could have led
}

// memberTracker is what is remembered about a member.
type memberTracker struct {
	streamingSince time.Duration // since; 0 when it does not
	epoch          model.Epoch   // in which it was looked at last
	flushed        model.LSN
	flushedAt      time.Duration // its flush position, or it was owed nothing
	progress       uint64
	state          State
	stateSince     time.Duration // it is in that state
	exits          int           // how often its server, or a copy, ended since it last ran for a while
	maxProgress    [2]uint64     // its progress since then: bytes read before it runs, and its log when it does
	progressAt     time.Duration // its progress last moved
	removals       []time.Duration
	highWater      model.Position // what it has replayed of the last steady timeline
	quietUntil     time.Duration  // until then no handicap of its is an event
}

// NewMemory remembers nothing; now is punctual time.
func NewMemory(now time.Duration) *Memory {
	return &Memory{since: now, members: map[model.Incarnation]*memberTracker{}}
}

// Complete adds to a view what is remembered, after noting what it shows.
// Reports from before the observer's clocks began anew look young, so no phase may look older than that.
func (m *Memory) Complete(v *View, now, resetAt time.Duration) {
	l := v.Leadership
	m.now = now
	if prepared := l.Switchover != nil && l.Switchover.Prepared; m.epoch != l.Epoch || m.phase != l.Phase || m.prepared != prepared {
		m.epoch, m.phase, m.prepared, m.since = l.Epoch, l.Phase, prepared, now
		m.unblockedAt, m.reachableAt = now, now
	}
	v.PhaseAge = now - max(m.since, resetAt)
	primary := v.member(l.Primary)
	if primary != nil && primary.crashed() && primary.Age <= Fresh && m.crashEpoch != l.Epoch {
		m.crashEpoch = l.Epoch
		m.crashes = append(m.crashes, now)
	}
	if primary == nil || !commitsBlocked(v, primary) {
		m.unblockedAt = now
	}
	v.CommitsBlockedFor = now - m.unblockedAt
	if !cutOff(v, primary) {
		m.reachableAt = now
	}
	v.CutOffFor = now - max(m.reachableAt, resetAt)
	m.commitWaitWarned = m.commitWaitWarned && primary != nil && primary.Report.Waiting >= CommitWaitWarning
	v.CommitWaitWarned = m.commitWaitWarned
	m.crashes = recent(m.crashes, now, CrashWindow)
	v.Crashes = len(m.crashes)
	catchUp := model.CatchUp{}
	if l.CatchUp != nil {
		catchUp = *l.CatchUp
	}
	for i := range v.Members {
		member := &v.Members[i]
		p := m.members[member.Incarnation]
		if p == nil {
			p = &memberTracker{flushedAt: now, progressAt: now}
			m.members[member.Incarnation] = p
		}
		p.observe(member, primary, l.Epoch, now)
		member.HighWater = p.updateHighWater(&l, member)
		if catchUp != m.catchUp && catchUp.Incarnation == member.Incarnation {
			p.progressAt = now // it was told to move only now
		}
		p.removals = recent(p.removals, now, RemovalWindow)
		member.Removals = len(p.removals)
		if member.ImpairmentWarned = now < p.quietUntil; member.ImpairmentWarned && primary != nil && member.impairment(primary.Report.Version) != "" {
			p.quietUntil = now + impairmentQuietPeriod
		}
		member.StalledFor, member.Idle = now-p.flushedAt, now-p.progressAt
		if p.streamingSince > 0 {
			member.StreamingFor = now - p.streamingSince
		}
	}
	m.catchUp = catchUp
	if primary != nil && l.Phase == model.Steady {
		m.members[primary.Incarnation].inheritHighWater(v.Members)
	}
}

// inheritHighWater remembers that a leader had whatever its members have of its log.
func (p *memberTracker) inheritHighWater(members []Member) {
	for i := range members {
		if highWater := members[i].HighWater; highWater.Compare(p.highWater) > 0 {
			p.highWater = highWater
		}
	}
}

func (p *memberTracker) observe(member, primary *Member, epoch model.Epoch, now time.Duration) {
	p.observeProgress(member.Report, now)
	if primary == nil || primary == member || p.epoch != epoch {
		p.epoch, p.streamingSince, p.flushedAt = epoch, 0, now
	}
	if primary == nil || primary == member {
		return
	}
	streams := false
	for _, s := range primary.Report.Senders {
		if s.Incarnation != member.Incarnation || s.Epoch != epoch {
			continue
		}
		streams = streams || s.Streaming
		// One that catches up moves too; when it has just connected it may say less than it has.
		moves := s.Flushed > p.flushed || s.Streaming && s.Flushed != p.flushed
		if moves || s.Flushed >= primary.Report.End.LSN {
			p.flushed, p.flushedAt = s.Flushed, now
		}
	}
	switch {
	case !streams: // whoever is not even connected is owed what the leader writes
		p.streamingSince = 0
		if p.flushed >= primary.Report.End.LSN {
			p.flushedAt = now
		}
	case p.streamingSince == 0:
		p.streamingSince = now
	}
}

// updateHighWater remembers how much a standby has of the steady leader's log. A host that is put back to an older snapshot as a whole
// takes its own notes along, and cannot know what it lacks. Only what was replayed counts: that is flushed, and ends with a record.
func (p *memberTracker) updateHighWater(l *model.Leadership, m *Member) model.Position {
	r := &m.Report
	var steady model.TimelineRecord // a leader that resumes stays on it
	for _, steady = range slices.Backward(l.History) {
		if steady.State == model.TimelineSteady {
			break
		}
	}
	if p.highWater.Timeline != steady.Timeline || l.Phase == model.Unknown || r.State == Making {
		p.highWater = model.Position{}
	}
	follows := l.Phase == model.Steady && p.streamingSince > 0 && m.hasReport() && !r.Primary && r.End.Timeline == steady.Timeline
	if follows && r.Replayed > max(steady.Switch, p.highWater.LSN) {
		p.highWater = model.Position{Timeline: steady.Timeline, LSN: r.Replayed}
	}
	return p.highWater
}

// observeProgress notes progress. Of a server that is started again and again, and ends each time, only what gets further than before is any.
func (p *memberTracker) observeProgress(r Report, now time.Duration) {
	moved := r.Progress != p.progress || r.State != p.state
	if r.State != p.state {
		if r.State == Down || r.State == Absent {
			p.exits++
		}
		p.stateSince = now
	}
	if r.State == Running && now-p.stateSince >= PromotionStall {
		p.exits, p.maxProgress = 0, [2]uint64{}
	}
	furthest := &p.maxProgress[0]
	if r.State == Running {
		furthest = &p.maxProgress[1]
	}
	if moved && (p.exits < CrashLoopThreshold || r.Progress > *furthest) {
		p.progressAt = now
	}
	p.progress, p.state, *furthest = r.Progress, r.State, max(*furthest, r.Progress)
}

// Remember notes what a decision does that later ones depend on.
func (m *Memory) Remember(v View, d Decision) {
	for _, e := range d.Events {
		m.commitWaitWarned = m.commitWaitWarned || e.Kind == EventCommitsWait
		for i := range v.Members {
			if p := m.members[v.Members[i].Incarnation]; p != nil && e.Kind == eventStandbyImpaired && e.Instance == v.Members[i].Instance {
				p.quietUntil = m.now + impairmentQuietPeriod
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
