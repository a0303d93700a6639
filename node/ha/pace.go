package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
)

// Pace is how closely an agent watches its instance. It affects only how soon something is noticed: any change of the
// cluster in the store ends the calm, so elections, sync rules and comparisons rest on later observations.
type Pace int

// The paces of an agent.
const (
	// Suspicious is for an instance that has something to do, or shows a sign of trouble; see PollInterval.
	Suspicious Pace = iota
	// Calm is for one that serves and replicates as it should, however much it writes. It is observed every
	// CalmInterval. In between, the agent looks for signs that cost PostgreSQL nothing.
	Calm
	// Stopped is for one that is down and meant to be. It is observed every StoppedInterval.
	Stopped
)

const (
	// CalmInterval is the time between two observations of a calm instance. It is also how long a suspicion lasts.
	CalmInterval = 3 * time.Second
	// StoppedInterval bounds the time until a stopped instance that was started outside pgctl is stopped again.
	StoppedInterval = 9 * time.Second
)

// IsWriting returns Report.Writing for an open primary whose WAL was last seen to advance idle ago.
func (p Pace) IsWriting(idle time.Duration) bool {
	if p == Calm {
		idle -= CalmInterval
	}
	return idle <= ContactTimeout
}

// Alarming reports whether what a daemon knows by itself ends the calm of an instance: its health check is overdue, or
// it is a primary that may be cut off. A standby stays calm while the store is unreachable: if that is due to an
// overload, querying all instances would prolong it.
func Alarming(primary bool, storeAge, healthCheckAge time.Duration) bool {
	return healthCheckAge > CheckInterval*3/2 || primary && storeAge > MaxStoreAge
}

// PaceTracker decides the pace of one agent. The zero value is ready to use.
type PaceTracker struct {
	suspectedAt time.Duration
}

// Suspect keeps the pace Suspicious for CalmInterval from now, as after a step or a change of the cluster.
func (t *PaceTracker) Suspect(now time.Duration) { t.suspectedAt = now }

// Update returns the pace after an observation at time now.
func (t *PaceTracker) Update(v *InstanceView, o *Observation, healthCheckAge, now time.Duration) Pace {
	pace := Suspicious
	switch {
	case v.Self.Desired == model.DesiredStopped && (o.State == Down || o.State == Absent):
		pace = Stopped
	case servesWell(v, o) && !Alarming(o.Primary, v.StoreAge, healthCheckAge):
		pace = Calm
	default:
		t.Suspect(now)
	}

	if now-t.suspectedAt < CalmInterval {
		return Suspicious
	}
	return pace
}

// servesWell reports whether the instance is open and replicating in a steady cluster or a standby cluster. A primary
// with a lease never counts, since it must begin to stop in time.
func servesWell(v *InstanceView, o *Observation) bool {
	l := &v.Leadership
	steady := l.Phase == model.Steady && l.Serving && l.NextRule == nil && o.Primary == (l.Primary == v.Self.Incarnation)
	following := l.Phase == model.Following && !o.Primary
	open := o.State == Running && o.Open && !o.Opening
	troubled := o.Failure != "" || o.Frozen || o.DiskFull || o.DiskLevel != disk.Ample || o.SenderStarting
	settled := steady || following
	if !settled || !open || troubled {
		return false
	}
	if !o.Primary {
		return o.Receiver != "" && !o.ReplayPaused
	}

	isMissing := func(standby model.Incarnation) bool {
		return !slices.ContainsFunc(o.Senders, func(s WALSender) bool {
			return s.Incarnation == standby && s.Epoch == l.Epoch && s.Streaming
		})
	}
	return !l.UsesLease() && o.CommitWait < CheckInterval/2 && !slices.ContainsFunc(l.Rule.Standbys, isMissing)
}

// LoginInterval is the longest time between two new connections to a primary that shows no sign of trouble.
const LoginInterval = 20 * time.Second

// LoginCause is what decides on a login, apart from the instance and its cluster.
type LoginCause struct {
	Due        bool          // LoginInterval has passed
	SinceLast  time.Duration // since a health check last logged in
	Overloaded bool          // the host
}

// NeedsLogin reports whether a health check must open a new connection. Only a primary is replaced for failing checks,
// and it may resume in an election for passing one. On an overloaded host slowness is expected, so suspicion at most
// doubles the logins.
func NeedsLogin(self model.Incarnation, o *Observation, l *model.Leadership, c LoginCause) bool {
	leads := o.Primary || o.Unresponsive && l.Primary == self
	switch {
	case o.Primary && l.Phase == model.Recruiting, o.Unresponsive && l.Phase != model.Steady: // of unknown role
		return true
	case !leads || c.Due:
		return leads
	}
	suspect := o.Unresponsive || o.CommitWait >= CheckInterval
	return suspect && (!c.Overloaded || c.SinceLast >= LoginInterval/2)
}
