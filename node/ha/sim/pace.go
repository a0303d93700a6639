package sim

import (
	"hash/fnv"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// pacing mirrors node/pace.go, and the reuse of observations in node/instance/activity.go.
type pacing struct {
	tracker      ha.PaceTracker
	pace         ha.Pace
	stateVersion int // of the store when the pace was last decided

	restID    uint64 // the iteration that only looks for signs
	restUntil time.Duration
	signs     signs // at the last observation
	queriedAt time.Duration
}

// signs is what control.Watch can tell without asking PostgreSQL.
type signs struct {
	state       ha.State
	pid         uint64
	conf        settings
	replication uint64 // a hash of the WAL senders and the WAL receiver
}

func (w *World) signsOf(h int) signs {
	p := &w.hosts[h].pg
	hash := fnv.New64()
	for i := range w.conns {
		if c := &w.conns[i]; c.sending && int(c.up) == h || i == w.receiverOf(h) {
			_, _ = hash.Write(append([]byte(c.incarnation.MemberName(c.epoch)), byte(i))) // documented never to fail
		}
	}
	return signs{state: p.state, pid: p.pid, conf: p.conf, replication: hash.Sum64()}
}

// reuseObservation gives o the senders of the previous observation if a calm agent would not have asked PostgreSQL.
func (w *World) reuseObservation(h int, o *ha.Observation, l *model.Leadership) {
	a := &w.hosts[h].agent
	unchanged := a.pacing.pace == ha.Calm && l.Phase == model.Steady && l.NextRule == nil &&
		o.Progress == a.observed.Progress && o.CommitWait == 0 && w.signsOf(h) == a.pacing.signs
	for _, s := range a.observed.Senders {
		unchanged = unchanged && s.Flushed >= o.End.LSN
	}

	if !unchanged || w.now-a.pacing.queriedAt >= ha.HangTimeout {
		a.pacing.queriedAt = w.now
		return
	}
	o.Senders = a.observed.Senders
	o.Reused = true
	w.count("observation reused")
}

// slowDown schedules the next iteration of a calm or stopped agent, and returns false for any other.
func (w *World) slowDown(h int, v *ha.InstanceView, working bool) bool {
	a := &w.hosts[h].agent
	p := &a.pacing
	if working || p.stateVersion != a.stateVersion {
		p.stateVersion = a.stateVersion
		p.tracker.Suspect(w.now)
	}

	p.pace = p.tracker.Update(v, &a.observed, w.now-a.healthyAt, w.now)
	switch p.pace {
	case ha.Suspicious:
		return false
	case ha.Stopped:
		w.wake(h, ha.StoppedInterval)
	case ha.Calm:
		w.count("calm")
		p.signs = w.signsOf(h)
		p.restUntil = w.now + ha.CalmInterval
		w.rest(h)
	}
	return true
}

func (w *World) rest(h int) {
	w.wake(h, ha.HeartbeatInterval)
	a := &w.hosts[h].agent
	a.pacing.restID = a.iteration
}

// staysCalm reports whether the iteration with the given ID finds no reason to observe the instance.
func (w *World) staysCalm(h int, id uint64) bool {
	x := &w.hosts[h]
	a := &x.agent
	p := &a.pacing
	if id != p.restID {
		return false
	}
	if x.machine.budget.Overloaded() {
		return w.now < p.restUntil
	}
	if ha.Alarming(a.observed.Primary, w.now-x.contactAt, w.now-a.healthyAt) {
		p.pace = ha.Suspicious
		return false
	}

	firstWAL := a.observed.Primary && !p.pace.IsWriting(w.now-a.progressAt) && uint64(x.pg.flushed) != a.observed.Progress
	return w.now < p.restUntil && !firstWAL && w.signsOf(h) == p.signs
}
