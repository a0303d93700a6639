package model

import (
	"cmp"
	"slices"
	"time"
)

// Scrub is the result of reading all files of an instance. A backup or copy that finds damage records one too.
type Scrub struct {
	Incarnation Incarnation `json:"incarnation"`
	Finished    time.Time   `json:"finished"`
	Index       uint64      `json:"index"`            // of the store, when the reading began or damage was recorded
	Damage      string      `json:"damage,omitempty"` // such as "invalid checksum in page 7 of base/5/16384"
	// Hidden is true if only a comparison with another instance shows the damage, so backups may have it unnoticed.
	Hidden bool `json:"hidden,omitempty"`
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

// Verdict returns what scrubs, backups, copies and queries have found out about the instance's data directory. One
// that differs from another instance, where either may be wrong, is unproven.
func (i *Instance) Verdict() Verdict {
	last := i.LastScrub()
	if last.Damage == "" && last.Dispute != "" {
		return Verdict{}
	}
	return Verdict{At: last.Finished, Reason: last.Damage}
}

// Damaged reports whether the Verdict is bad.
func (i *Instance) Damaged() bool { return i.Verdict().Bad() }

// LastDamaged returns the instance whose damage was recorded last, or false if none is damaged.
func LastDamaged(all []Instance) (last Instance, found bool) {
	for _, i := range all {
		if i.Damaged() && i.LastScrub().Index >= last.LastScrub().Index {
			last = i
			found = true
		}
	}
	return last, found
}

// HoldReason returns why the data of i must not be given up, or "". all has the instances of its cluster, and need not
// include i. Once one is damaged, any other may be the last that is intact, until one that stays has passed a scrub.
func (i *Instance) HoldReason(all []Instance) string {
	damaged, found := LastDamaged(all)
	replacesIt := func(other Instance) bool {
		stays := other.Name != i.Name && other.Desired != DesiredRemoved && !other.Reinit && !other.Lost
		return stays && other.Verdict().Proven() && other.LastScrub().Index >= damaged.LastScrub().Index
	}
	if !found || i.Damaged() || slices.ContainsFunc(all, replacesIt) {
		return ""
	}
	return "it may have the last intact data: " + damaged.Name + " is damaged, and no other instance has passed a " +
		"scrub since"
}

// RepairSource is a backup from which a standby can be built.
type RepairSource struct {
	Repository RepositoryName
	Backup     string // ID
}

// RepairSources returns the backups of c that are not known to be damaged and lead to the present, in the order in
// which to try them; see Trust.Compare.
func (c *Cluster) RepairSources() (sources []RepairSource) {
	trustIn := map[RepairSource]Trust{}
	for _, r := range c.Repositories() {
		s := r.Series()
		for i, trust := range Judge(s.Backups) {
			if b := s.Backups[i]; b.Damage == "" && s.Leads(b, Clone{}) {
				source := RepairSource{Repository: r.Name, Backup: b.ID}
				sources = append(sources, source)
				trustIn[source] = trust
			}
		}
	}

	slices.SortStableFunc(sources, func(a, b RepairSource) int {
		return trustIn[a].Compare(trustIn[b], cmp.Compare(a.Backup, b.Backup))
	})
	return sources
}
