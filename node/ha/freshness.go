package ha

import (
	"hash/fnv"
	"time"

	"github.com/pgctl/pgctl/model"
)

// AuditInterval is how often a fact is read although there is no evidence of a change. PostgreSQL's counters can lag
// or be switched off, and some changes move none of them.
const AuditInterval = time.Minute

// Subject is a kind of fact in an instance, by the evidence that its changes leave.
type Subject int

// The subjects of a Need.
const (
	// Untraced facts change without evidence, such as the lag of a subscription.
	Untraced Subject = iota
	// Catalogs are the settings, the databases and the state of replication; see Observation.Unchanged.
	Catalogs
	// Roles are the part of Catalogs that has a version: roles, their memberships and settings, and databases.
	Roles
	// Data is whatever changes by WAL, such as the objects in a database.
	Data
)

// Evidence is what the recent observations of an instance tell about changes. The zero value suspects all subjects.
type Evidence struct {
	Unchanged bool // see Observation.Unchanged
	Idle      bool // and no WAL was written either
}

// A Need declares a fact that is too costly to read with every observation.
type Need struct {
	Subject Subject
	// Within is the time between two readings while there is evidence of a change. It should divide AuditInterval, so
	// that all facts are read together. Zero means always.
	Within time.Duration
}

func (n Need) interval(e Evidence) time.Duration {
	switch {
	case (n.Subject == Catalogs || n.Subject == Roles) && e.Unchanged, n.Subject == Data && e.Idle:
		return max(n.Within, AuditInterval)
	}
	return n.Within
}

// A Timetable decides when the facts of one instance are read again. It divides time into periods, so that the readers
// of a fact ask for it at the same moment, and can share one reading. The periods of each instance begin at another
// time. The zero value has periods that begin at zero.
type Timetable struct {
	offset time.Duration
}

// TimetableOf returns the timetable of an incarnation.
func TimetableOf(i model.Incarnation) Timetable {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(i)) // never fails
	return Timetable{time.Duration(hash.Sum64() % uint64(AuditInterval))}
}

// IsDue reports whether a fact that was last read at readAt, or never if that is 0, is to be read now.
func (t Timetable) IsDue(n Need, e Evidence, readAt, now time.Duration) bool {
	interval := n.interval(e)
	return readAt == 0 || interval == 0 || (readAt+t.offset)/interval != (now+t.offset)/interval
}
