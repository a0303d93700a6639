package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// ClusterTracker derives the parts of a [View] that no single report shows, such as how long a condition has
// lasted. It is not persistent: a new Raft leader starts with an empty one. All times are in observer time.
type ClusterTracker struct {
	epoch            model.Epoch
	phase            model.Phase
	prepared         bool          // Switchover.Prepared
	stopped          bool          // Spec.Instances is 0
	since            time.Duration // when one of the fields above last changed, or stopped was last true
	now              time.Duration // time of the last Observe
	members          map[model.Incarnation]*memberTracker
	catchUp          model.CatchUp // as of the last Observe
	crashes          []time.Duration
	crashEpoch       model.Epoch   // last epoch counted in crashes
	commitWaitWarned bool          // see View.CommitWaitWarned
	unblockedAt      time.Duration // see View.CommitsBlockedFor
	movedUntil       time.Duration // see View.MovedForSpace
}

// memberTracker is the per-member state of a ClusterTracker.
type memberTracker struct {
	streamingSince time.Duration // zero while not streaming
	epoch          model.Epoch   // as of the last observation
	flushed        model.LSN
	flushedAt      time.Duration // when flushed last moved or was up to date
	progress       uint64
	state          State
	stateSince     time.Duration
	exits          int           // of PostgreSQL or a base backup, since the last stable run
	maxProgress    [2]uint64     // since the last stable run: while starting, and while running
	progressAt     time.Duration // when the member last made progress
	fullSince      time.Duration // zero while its disk has room
	removals       []time.Duration
	highWater      model.Position // see Member.HighWater
	quietUntil     time.Duration  // impairment warnings are suppressed until then
	askingSince    time.Duration  // zero unless the answer of the repositories is pending
	silent         bool           // out of contact at the last observation
}

// NewClusterTracker returns an empty tracker. now is the current observer time.
func NewClusterTracker(now time.Duration) *ClusterTracker {
	return &ClusterTracker{since: now, members: map[model.Incarnation]*memberTracker{}}
}

// Clone returns a tracker with the same knowledge, whose observations do not affect t.
func (t *ClusterTracker) Clone() *ClusterTracker {
	other := *t
	other.crashes = slices.Clone(t.crashes)
	other.members = map[model.Incarnation]*memberTracker{}
	for incarnation, p := range t.members {
		member := *p
		member.removals = slices.Clone(p.removals)
		other.members[incarnation] = &member
	}
	return &other
}

// Observe records the state in v and fills in the derived fields of v and its members.
func (t *ClusterTracker) Observe(v *View, now time.Duration) {
	l := v.Leadership
	elapsed := now - t.now
	t.now = now
	prepared := l.Switchover != nil && l.Switchover.Prepared
	stopped := t.stopped || v.Spec.Instances == 0 // the time until the start counts toward no timeout
	newPhase := t.epoch != l.Epoch || t.phase != l.Phase
	if stopped || newPhase || t.prepared != prepared {
		t.epoch, t.phase, t.prepared, t.stopped, t.since = l.Epoch, l.Phase, prepared, v.Spec.Instances == 0, now
		t.unblockedAt = now
	}
	v.PhaseAge = now - t.since
	v.judgeReadiness()
	primary := v.member(l.Primary)
	if primary != nil && primary.crashed() && primary.Age <= ContactTimeout && t.crashEpoch != l.Epoch {
		t.crashEpoch = l.Epoch
		t.crashes = append(t.crashes, now)
	}
	if primary == nil || primary.inContact() || canCommit(v, primary) ||
		!slices.ContainsFunc(v.Members, func(m Member) bool { return m.isWell() }) {
		t.unblockedAt = now
	}
	v.CommitsBlockedFor = now - t.unblockedAt
	t.commitWaitWarned = t.commitWaitWarned && primary != nil && primary.Report.CommitWait >= CommitWaitWarning
	v.CommitWaitWarned = t.commitWaitWarned
	t.crashes = recent(t.crashes, now, CrashWindow)
	v.Crashes = len(t.crashes)
	v.MovedForSpace = now < t.movedUntil
	catchUp := model.CatchUp{}
	if l.CatchUp != nil {
		catchUp = *l.CatchUp
	}
	for i := range v.Members {
		member := &v.Members[i]
		p := t.members[member.Incarnation]
		if p == nil {
			p = &memberTracker{flushedAt: now, progressAt: now}
			t.members[member.Incarnation] = p
		} else if stopped {
			p.flushedAt, p.progressAt, p.exits = now, now, 0
		}
		if primary != nil && !primary.inContact() { // only the primary's reports show a standby's flushes
			p.flushedAt = min(p.flushedAt+elapsed, now)
		}
		p.observe(member, primary, l.Epoch, now)
		p.observeColdStart(member, newPhase, l.Phase != model.Steady || member == primary, now)
		member.HighWater = p.updateHighWater(&l, member)
		if catchUp != t.catchUp && catchUp.Incarnation == member.Incarnation {
			p.progressAt = now // a new catch-up gets the full timeout
		}
		p.removals = recent(p.removals, now, RemovalWindow)
		member.Removals = len(p.removals)
		member.ImpairmentWarned = now < p.quietUntil
		if member.ImpairmentWarned && primary != nil && member.impairment(primary.Report.Version) != "" {
			p.quietUntil = now + impairmentQuietPeriod
		}
		member.StalledFor, member.IdleFor = now-p.flushedAt, now-p.progressAt
		if p.streamingSince > 0 {
			member.StreamingFor = now - p.streamingSince
		}
	}
	t.catchUp = catchUp
	if primary != nil && l.Phase == model.Steady {
		t.members[primary.Incarnation].inheritHighWater(v.Members)
	}
}

// inheritHighWater raises the primary's high-water mark to that of its standbys, whose WAL came from it.
func (p *memberTracker) inheritHighWater(members []Member) {
	for i := range members {
		if highWater := members[i].HighWater; highWater.Compare(p.highWater) > 0 {
			p.highWater = highWater
		}
	}
}

func (p *memberTracker) observe(member, primary *Member, epoch model.Epoch, now time.Duration) {
	p.observeProgress(member.Report, now)
	member.FullFor = p.fullFor(&member.Report, now)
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
		// Catching up is progress too, but a standby that has just connected may report too low an LSN.
		moves := s.Flushed > p.flushed || s.Streaming && s.Flushed != p.flushed
		if moves || s.Flushed >= primary.Report.End.LSN {
			p.flushed, p.flushedAt = s.Flushed, now
		}
	}
	switch {
	case !streams: // a disconnected standby stalls as soon as the primary is ahead
		p.streamingSince = 0
		if p.flushed >= primary.Report.End.LSN {
			p.flushedAt = now
		}
	case p.streamingSince == 0:
		p.streamingSince = now
	}
}

// observeColdStart maintains Member.AskingFor. It also gives a cold member the full timeout when it returns, and when a
// new phase lets it start. If the cluster needs the member, its wait for a CPU is progress too.
func (p *memberTracker) observeColdStart(m *Member, newPhase, needed bool, now time.Duration) {
	r := &m.Report
	if needed && m.awaitsCPU(now-p.stateSince) {
		p.progressAt = now
	}
	if r.Cold && (p.silent && m.inContact() || newPhase && r.State == Down && r.Stored.Known()) {
		p.progressAt = now
	}
	p.silent = !m.inContact()

	switch {
	case r.Archive.Answer != model.ArchivePending || p.silent:
		p.askingSince = 0
	case p.askingSince == 0:
		p.askingSince = now
	default:
		m.AskingFor = now - p.askingSince
	}
}

// fullFor maintains and returns Member.FullFor.
func (p *memberTracker) fullFor(r *Report, now time.Duration) time.Duration {
	if !r.outOfSpace() {
		p.fullSince = 0
		return 0
	}
	if p.fullSince == 0 {
		p.fullSince = now
	}
	return now - p.fullSince
}

// updateHighWater maintains and returns Member.HighWater. The controller has to track it because a host
// restored from a snapshot loses its own records too. Only replayed WAL counts, since it is flushed and ends
// on a record boundary.
func (p *memberTracker) updateHighWater(l *model.Leadership, m *Member) model.Position {
	r := &m.Report
	steady := l.LastSteady() // may be from an earlier epoch if the primary resumed
	if p.highWater.Timeline != steady.Timeline || l.Phase == model.Unknown || r.State == Initializing {
		p.highWater = model.Position{}
	}
	follows := l.Phase == model.Steady && p.streamingSince > 0 && m.hasReport() && !r.Primary &&
		r.End.Timeline == steady.Timeline
	if follows && r.Replayed > max(steady.Switch, p.highWater.LSN) {
		p.highWater = model.Position{Timeline: steady.Timeline, LSN: r.Replayed}
	}
	return p.highWater
}

// observeProgress updates progressAt. In a crash loop, only getting further than all earlier attempts counts.
func (p *memberTracker) observeProgress(r Report, now time.Duration) {
	moved := r.Progress != p.progress || r.State != p.state
	if r.State != p.state {
		if r.State == Down || r.State == Absent {
			p.exits++
		}
		p.stateSince = now
	}
	if r.State == Running && now-p.stateSince >= ProgressTimeout {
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

// RecordDecision records the warnings, moves and sync rule removals in d, on which later decisions depend.
func (t *ClusterTracker) RecordDecision(v View, d Decision) {
	for _, e := range d.Events {
		t.commitWaitWarned = t.commitWaitWarned || e.Kind == model.EventCommitsWait
		for i := range v.Members {
			p := t.members[v.Members[i].Incarnation]
			if p != nil && e.Kind == model.EventStandbyImpaired && e.Instance == v.Members[i].Instance {
				p.quietUntil = t.now + impairmentQuietPeriod
			}
		}
	}
	switchesOver := d.Next != nil && d.Next.Switchover != nil && v.Leadership.Phase == model.Steady
	if primary := v.member(v.Leadership.Primary); switchesOver && primary != nil && primary.Report.outOfSpace() {
		t.movedUntil = t.now + CrashWindow
	}
	if d.Next == nil || d.Next.Phase != model.Steady || v.Leadership.Phase != model.Steady {
		return
	}
	for _, incarnation := range v.Leadership.EffectiveRule().Standbys {
		m := v.member(incarnation)
		isPlanned := m != nil && m.Leaving
		if p := t.members[incarnation]; p != nil && !isPlanned && !d.Next.EffectiveRule().HasStandby(incarnation) {
			p.removals = append(p.removals, t.now)
		}
	}
}

// recent drops the times that are older than window. times must be in ascending order.
func recent(times []time.Duration, now, window time.Duration) []time.Duration {
	for len(times) > 0 && now-times[0] > window {
		times = times[1:]
	}
	return times
}
