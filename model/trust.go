package model

import (
	"cmp"
	"iter"
	"slices"
	"time"
)

// BackupIDLayout is the layout of the time, in UTC, that is the ID of a base backup.
const BackupIDLayout = "20060102T150405Z"

// BlockSource is a data directory from which a backup has read or inherited blocks.
type BlockSource struct {
	Instance    string      `json:"instance"`
	Incarnation Incarnation `json:"incarnation"`
	// Proven is true if all those blocks were inherited by way of a backup that had passed a drill.
	Proven bool `json:"proven,omitempty"`
}

// UnprovenSources returns the sources of b whose blocks no earlier drill has checked. b.Checked is about those.
func (b BaseBackup) UnprovenSources() []BlockSource {
	return slices.DeleteFunc(slices.Clone(b.Sources), func(s BlockSource) bool { return s.Proven })
}

// HasSource reports whether a data directory is among sources.
func HasSource(sources []BlockSource, incarnation Incarnation) bool {
	return slices.ContainsFunc(sources, func(s BlockSource) bool { return s.Incarnation == incarnation })
}

// Suspicion is why a backup may have wrong data, although it has failed no check. The zero value means none.
type Suspicion struct {
	Reason string `json:"reason,omitempty"` // such as "it has blocks of shop-2, which was found damaged"
	// Hidden is true if a backup does not notice such damage when it reads it. Then it may have begun at any time.
	Hidden bool `json:"hidden,omitempty"`
}

// IsZero reports whether nothing is suspected.
func (s Suspicion) IsZero() bool { return s.Reason == "" }

// SourceFault is damage that was found in a data directory, or a difference for which that may be to blame.
type SourceFault struct {
	Incarnation Incarnation `json:"incarnation"`
	Suspicion   Suspicion   `json:"suspicion"` // on the backups with its blocks
	// Through is set once the directory has passed a scrub again. The fault concerns no backup with a higher ID.
	Through string `json:"through,omitempty"`
}

// maxFaults is enough because a backup keeps its Suspicion. A fault only waits for the backups that are not listed yet.
const maxFaults = 16

// Fault returns what the result of a scrub of an instance means for backups, or false if it has passed.
func (s Scrub) Fault(instance string) (SourceFault, bool) {
	suspicion := Suspicion{Reason: "it has blocks of " + instance + ", which was found damaged", Hidden: s.Hidden}
	if s.Damage == "" {
		suspicion = Suspicion{Reason: "it has blocks of " + instance + ", which differed from another instance", Hidden: true}
	}
	return SourceFault{Incarnation: s.Incarnation, Suspicion: suspicion}, s.Damage != "" || s.Dispute != ""
}

// Mark returns a copy of backups in which those that f concerns have its Suspicion, and whether that is news.
func (f SourceFault) Mark(backups []BaseBackup) (marked []BaseBackup, isNews bool) {
	marked = slices.Clone(backups)
	for i := range marked {
		b := &marked[i]
		concerns := HasSource(b.Sources, f.Incarnation) && (f.Through == "" || b.ID <= f.Through)
		if concerns && (b.Suspicion.IsZero() || (f.Suspicion.Hidden && !b.Suspicion.Hidden)) {
			b.Suspicion = f.Suspicion
			isNews = true
		}
	}
	return marked, isNews
}

// Marked returns s with the Suspicion in each backup that one of its Faults concerns. It does not modify s.
func (s BackupState) Marked() BackupState {
	for _, f := range s.Faults {
		s.Backups, _ = f.Mark(s.Backups)
	}
	return s
}

// WithScrub returns s with the result of a scrub of an instance, and whether that is news. It does not modify s.
func (s BackupState) WithScrub(instance string, result Scrub) (BackupState, bool) {
	isOpen := func(f SourceFault) bool { return f.Incarnation == result.Incarnation && f.Through == "" }
	fault, found := result.Fault(instance)
	if (found && slices.Contains(s.Faults, fault)) || (!found && !slices.ContainsFunc(s.Faults, isOpen)) {
		return s, false
	}

	s.Faults = slices.Clone(s.Faults)
	if found {
		s.Faults = append(s.Faults[max(0, len(s.Faults)+1-maxFaults):], fault)
		return s.Marked(), true
	}

	for i, f := range s.Faults {
		if isOpen(f) {
			s.Faults[i].Through = result.Finished.UTC().Format(BackupIDLayout)
		}
	}
	return s, true
}

// Trust is the decision whether a backup can be relied on: it is proven, unproven, suspect or bad. The first two are
// sound. See Judge.
type Trust struct {
	Verdict   Verdict
	Suspicion Suspicion // zero if the backup is bad
	damaged   bool      // it is known to have damaged pages
}

// Suspect reports whether the backup can be restored, but may have wrong data.
func (t Trust) Suspect() bool { return !t.Suspicion.IsZero() }

// Sound reports whether nothing is known against the backup.
func (t Trust) Sound() bool { return !t.Verdict.Bad() && !t.Suspect() }

// State returns "unproven", "proven", "suspect" or "bad".
func (t Trust) State() string {
	if t.Suspect() {
		return "suspect"
	}
	return t.Verdict.State()
}

// String is like Verdict.String, but returns "suspect:" with the reason for a suspect backup.
func (t Trust) String() string {
	if t.Suspect() {
		return "suspect: " + t.Suspicion.Reason
	}
	return t.Verdict.String()
}

// The ranks of backups, beginning with the best.
const (
	rankSound = iota
	rankSuspect
	rankHidden
	rankDamaged
	rankBad
)

func (t Trust) rank() int {
	switch {
	case t.Verdict.Bad():
		return rankBad
	case t.damaged:
		return rankDamaged
	case t.Suspicion.Hidden:
		return rankHidden
	case t.Suspect():
		return rankSuspect
	}
	return rankSound
}

// Compare returns a negative number if t is the better backup to restore, and a positive one if other is. age compares
// when the two were taken, as in t.Finished.Compare(other.Finished). Among equals the newer one is better, unless they
// may have hidden damage, which the older one is more likely to precede.
func (t Trust) Compare(other Trust, age int) int {
	if t.rank() != rankHidden {
		age = -age
	}
	return cmp.Or(cmp.Compare(t.rank(), other.rank()), age)
}

// Judge returns the Trust in each of the backups of one series, which are sorted by age. A backup is suspect if it has
// damaged pages, or if it has had no drill and one of its sources is in doubt. That is so if a fault was found in the
// source, or if the nearest check of the source's blocks in an earlier or later backup has failed.
func Judge(backups []BaseBackup) []Trust {
	all := make([]Trust, len(backups))
	for i, b := range backups {
		all[i].Verdict = b.Verdict()
		switch {
		case all[i].Verdict.Bad():
		case b.Damage != "":
			all[i].Suspicion.Reason = "it has an " + b.Damage
			all[i].damaged = true
		case !all[i].Verdict.Proven():
			all[i].Suspicion = b.Suspicion
		}
	}

	spreadFailures(slices.All(backups), all)
	spreadFailures(slices.Backward(backups), all)
	return all
}

// spreadFailures makes the unproven backups suspect that follow a failed check of a source of theirs, in some order.
func spreadFailures(backups iter.Seq2[int, BaseBackup], all []Trust) {
	failed := map[Incarnation]string{} // the ID of the backup
	for i, b := range backups {
		for _, s := range b.Sources {
			id, hasFailed := failed[s.Incarnation]
			switch {
			case b.Checked.Bad() && !s.Proven:
				failed[s.Incarnation] = b.ID
			case b.Checked.Proven() && !s.Proven:
				delete(failed, s.Incarnation)
			case hasFailed && b.Checked.At.IsZero() && all[i].rank() < rankHidden:
				reason := "it has blocks of " + s.Instance + ", like the bad backup " + id
				all[i].Suspicion = Suspicion{Reason: reason, Hidden: true}
			}
		}
	}
}

// NewestTrust returns the Trust in the newest backup, or the zero value if there is none.
func (s BackupState) NewestTrust() Trust {
	if len(s.Backups) == 0 {
		return Trust{}
	}
	return Judge(s.Backups)[len(s.Backups)-1]
}

// CanReplaceSuspect reports whether the newest backup is suspect, and one that read all of a data directory at the
// given time would be sound.
func (s BackupState) CanReplaceSuspect(from Incarnation, now time.Time) bool {
	if !s.NewestTrust().Suspect() {
		return false
	}

	next := BaseBackup{ID: now.UTC().Format(BackupIDLayout), Sources: []BlockSource{{Incarnation: from}}}
	s.Backups = append(slices.Clip(s.Backups), next)
	return s.Marked().NewestTrust().Sound()
}

// StandIns returns, by the ID of a suspect backup, that of the sound one which a restore takes in its place.
func (s Series) StandIns() map[string]string {
	standIns := map[string]string{}
	var sound BaseBackup
	for i, trust := range Judge(s.Backups) {
		switch b := s.Backups[i]; {
		case b.Detached:
		case trust.Sound():
			sound = b
		case trust.Suspect() && sound.ID != "" && s.gapAfter(sound) == s.gapAfter(b):
			standIns[b.ID] = sound.ID
		}
	}
	return standIns
}
