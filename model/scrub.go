package model

import "time"

// EventDamaged is the kind of the event that reports invalid pages or read errors in an instance.
const EventDamaged = "data.damaged"

// Scrub is the result of reading all files of an instance. A backup or copy that finds damage records one too.
type Scrub struct {
	Incarnation Incarnation `json:"incarnation"`
	Finished    time.Time   `json:"finished"`
	Index       uint64      `json:"index"`            // of the store, when the reading began or damage was recorded
	Damage      string      `json:"damage,omitempty"` // such as "invalid checksum in page 7 of base/5/16384"
	// Dispute describes a difference from another instance for which either may be to blame. It suspends repairs.
	Dispute string `json:"dispute,omitempty"`
	// NoRoom is true if the disk could not hold a second copy, which a repair needs.
	NoRoom bool `json:"noRoom,omitempty"`
	// Repairs counts the instance's earlier incarnations that were damaged, since Repaired.
	Repairs  int       `json:"repairs,omitempty"`
	Repaired time.Time `json:"repaired,omitzero"`
}

// After maxRepairs within repairPeriod, a disk is likely to damage any further copy too.
const (
	maxRepairs   = 2
	repairPeriod = 30 * 24 * time.Hour
)

// Following returns s with the count of repairs, given the instance's previous result.
func (s Scrub) Following(previous Scrub) Scrub {
	if s.Finished.Sub(previous.Repaired) < repairPeriod {
		s.Repairs = previous.Repairs
		s.Repaired = previous.Repaired
	}
	if previous.Damage != "" && previous.Incarnation != s.Incarnation {
		s.Repairs++
		if s.Repairs == 1 {
			s.Repaired = s.Finished
		}
	}
	return s
}

// RepairObstacle returns why the instance is not reinitialized automatically, or "".
func (s Scrub) RepairObstacle() string {
	switch {
	case s.NoRoom:
		return "its disk has no room for a second copy; make room and scrub again, or move it"
	case s.Repairs >= maxRepairs:
		return "it has been repaired repeatedly; replace its disk, or move it"
	}
	return ""
}

// LastScrub returns the last result for the instance's data directory, or the zero value.
func (i *Instance) LastScrub() Scrub {
	if i.Scrub == nil || i.Scrub.Incarnation != i.Incarnation {
		return Scrub{}
	}
	return *i.Scrub
}

// Damaged reports whether the last scrub of the instance has found damage.
func (i *Instance) Damaged() bool { return i.LastScrub().Damage != "" }
